/** Runs the core. A browser slows the timers of a hidden page down, but not those of its worker. */

import { Engine, type Input, type Output } from './engine.js';

/** How often the page is woken, to look after its links. */
const TICK_MS = 250;

let engine: Engine | undefined;
let alarm: { at: number; timer: ReturnType<typeof setTimeout> } | undefined;
let tickAt = 0;

// The first message has the compiled module too.
onmessage = ({ data }: MessageEvent<Input & { module?: WebAssembly.Module }>) =>
  turn(() => {
    engine ??= new Engine(new WebAssembly.Instance(data.module!));
    engine.take(performance.now(), data);
  });

function turn(before: () => void): void {
  let outputs: Output[];
  try {
    before();
    const now = performance.now();
    outputs = engine!.turn(now);
    if (now >= tickAt) outputs.push({ kind: 'tick' });
    if (now >= tickAt) tickAt = now + TICK_MS;
    const at = engine!.nextTimeout;
    if (!alarm || at < alarm.at) {
      clearTimeout(alarm?.timer);
      alarm = { at, timer: setTimeout(() => turn(() => (alarm = undefined)), Math.ceil(at - now)) };
    }
  } catch (error) {
    outputs = [{ kind: 'failed', reason: String(error) }];
    close();
  }
  if (outputs.length > 0) postMessage(outputs);
}
