// The page Live: the changes of keys and locks as they happen. It marks where some may be missing.

import { Problem, request } from '../lib/api.js';
import { name, patternOf, plain } from '../lib/bytes.js';
import { h, update } from '../lib/dom.js';
import { clock } from '../lib/format.js';
import { badge, button, card, empty, heading, link, muted, search, table } from '../lib/parts.js';
import { address, explain, pause, word } from '../lib/view.js';

const ROWS_MAX = 200;

/** With more changes in a second, the page lets go of the stream for a while, to spare the node. */
const [RATE_MAX, REST_MS] = [1000, 5000];

/** The gateway sends a sign of life every 10 seconds. */
const SILENCE_MS_MAX = 25_000;

const TOO_FAST = `over ${RATE_MAX} changes a second: narrow the filter`;

/** @type {Record<string, import('../lib/parts.js').Tone>} */
const LOCK_TONES = { granted: 'good', forced: 'bad', expired: 'warn', overdue: 'warn' };

/**
 * The events of a stream, as they come.
 * @param {Response} response
 * @param {() => void} onBytes
 */
async function* eventsOf(response, onBytes) {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = ''; reader;) {
    const { value, done } = await reader.read();
    if (done) return;
    onBytes();
    const blocks = (rest + value).split('\n\n');
    rest = blocks.pop() ?? '';
    for (const block of blocks) {
      const data = /^data: (.*)$/ms.exec(block);
      if (data) yield JSON.parse(data[1]);
    }
  }
}

/**
 * Passes on the events of one stream. Returns why it has ended.
 * @param {string} pattern
 * @param {AbortSignal} signal
 * @param {{opened: () => void, take: (event: any) => void}} sink
 */
async function watch(pattern, signal, { opened, take }) {
  const stream = new AbortController();
  const end = () => stream.abort();
  let timer = setTimeout(end, SILENCE_MS_MAX);
  const onBytes = () => {
    clearTimeout(timer);
    timer = setTimeout(end, SILENCE_MS_MAX);
  };
  signal.addEventListener('abort', end, { signal: stream.signal });
  try {
    const route = `v1/watch?match=${encodeURIComponent(pattern)}`;
    const response = await request(route, { signal: stream.signal });
    opened();
    let [second, seen] = [0, 0];
    try {
      for await (const event of eventsOf(response, onBytes)) {
        const now = Math.floor(performance.now() / 1000);
        [second, seen] = [now, now === second ? seen + 1 : 1];
        if (seen > RATE_MAX) return TOO_FAST;
        take(event);
      }
    } catch {
      // However a stream ends, what follows is missing.
    }
    return 'the connection to the node was lost';
  } finally {
    clearTimeout(timer);
    end();
  }
}

/** @param {import('../lib/view.js').Page} page */
export function livePage({ query, signal, noteFresh }) {
  const filter = word(query.q);
  const [trouble, content] = [h('div.trouble', { role: 'status' }), h('div')];
  /** The newest first. @type {any[]} */
  const rows = [];
  let [number, isPaused, isOpen, isDirty] = [0, false, false, true];
  let stream = new AbortController();
  const take = (/** @type {any} */ event) => {
    if (event.reason && rows[0]?.reason) return;
    rows.unshift({ ...event, number: (number += 1), time: new Date() });
    rows.length = Math.min(rows.length, ROWS_MAX);
    isDirty = true;
  };
  const opened = () => {
    [isOpen, isDirty] = [true, true];
    update(trouble, null);
  };
  const run = async (/** @type {AbortSignal} */ running) => {
    while (!running.aborted) {
      let wait = 500;
      try {
        const reason = await watch(patternOf(filter, ''), running, { opened, take });
        take({ reason: isPaused ? 'the view was paused' : reason });
        wait = reason === TOO_FAST ? REST_MS : wait;
      } catch (error) {
        if (!running.aborted) update(trouble, explain(error));
        wait = error instanceof Problem && [400, 403].includes(error.status) ? Infinity : 1000;
      }
      [isOpen, isDirty] = [false, true];
      if (!running.aborted) await pause(wait, running);
    }
  };
  const toggle = () => {
    [isPaused, isDirty] = [!isPaused, true];
    stream.abort();
    stream = new AbortController();
    if (!isPaused) run(stream.signal);
    draw();
  };
  const draw = () => {
    if (isOpen) noteFresh(performance.now());
    if (!isDirty || document.hidden) return;
    isDirty = false;
    const state = isPaused
      ? badge('plain', 'Paused')
      : isOpen
        ? badge('good', 'Watching')
        : badge('warn', 'Not watching');
    update(
      content,
      card(
        'Changes',
        [state, button(isPaused ? 'Resume' : 'Pause', toggle)],
        rows.length > 0
          ? changes(rows)
          : empty(
              'No change yet',
              'Writes to Redis keys, and grants of native locks, appear here as they happen.',
            ),
        rows.length >= ROWS_MAX &&
          h('footer', null, muted(`Only the newest ${ROWS_MAX} are kept.`)),
      ),
    );
  };
  const timer = setInterval(draw, 250);
  signal.addEventListener('abort', () => {
    clearInterval(timer);
    stream.abort();
  });
  run(stream.signal);
  draw();
  return [
    heading(
      'Live',
      'The changes of keys and locks in the order of the log, the newest first.',
      search('Prefix or pattern', filter, (q) => address('live', undefined, { q })),
    ),
    trouble,
    content,
  ];
}

/** @param {any[]} rows */
function changes(rows) {
  return table(
    ['Name', 'Event', 'Details', '>Slot', '>Time'],
    rows.map((row) => {
      const time = muted(clock(row.time));
      if (row.reason) {
        const cells = [
          badge('warn', 'Gap'),
          'Changes may be missing',
          plain(row.reason),
          null,
          time,
        ];
        return { key: row.number, kind: 'gap', cells };
      }
      const isLock = row.kind === 'lock';
      const isLinked = row.kind !== 'database';
      const subject = row.kind === 'database' ? muted('all keys') : name(row.name);
      return {
        key: row.number,
        cells: [
          isLinked
            ? link(address(isLock ? 'locks' : 'keys', row.name, { db: row.database }), subject)
            : subject,
          badge(
            isLock ? (LOCK_TONES[row.event] ?? 'info') : 'plain',
            `${isLock ? 'lock ' : ''}${plain(row.event)}`,
          ),
          isLock
            ? name(row.owner ?? '')
            : (!isLinked || row.database !== 0) && `database ${row.database}`,
          h('span.name', null, row.slot),
          time,
        ],
      };
    }),
  );
}
