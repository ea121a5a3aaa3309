// The benchmark K1 of docs/internals/rooms.md, in seconds. All tabs read the clock of this machine.
/* global room */

import { setTimeout as delay } from 'node:timers/promises';
import { Cluster } from './harness.js';
import { Tabs } from './tabs.js';

Cluster.useDefaults();

const isQuick = process.argv.includes('--quick');
const COUNTS = process.env.TABS?.split(',').map(Number) ?? (isQuick ? [3, 7] : [3, 7, 11, 15, 21]);
const RUNS = Number(process.env.RUNS ?? (isQuick ? 1 : 7));

const now = () => performance.timeOrigin + performance.now();
const median = (all) => all.toSorted((a, b) => a - b)[all.length >> 1];

const tabs = await Tabs.start();

/** When the last of the tabs has a master and so many members. */
async function settled(all, count) {
  const wait = (count) =>
    new Promise((resolve) =>
      room.onStatus(({ phase, members }) => {
        if (phase !== 'ready' || members.length !== count) return;
        resolve(performance.timeOrigin + performance.now());
      }),
    );
  return Math.max(...(await Promise.all(all.map((tab) => tab.evaluate(wait, count)))));
}

/** Until all have the line that one tab after the other types. */
async function timeLine(round) {
  const { living } = tabs;
  const type = async () => {
    const began = performance.timeOrigin + performance.now();
    await room.append('a line of a chat');
    return [began, room.length];
  };
  const [began, length] = await living[round % living.length].evaluate(type);
  await delay(100);
  const time = async (length) => {
    while (room.length < length) await new Promise((done) => setTimeout(done, 20));
    return window.times[length - 1];
  };
  return Math.max(...(await Promise.all(living.map((tab) => tab.evaluate(time, length))))) - began;
}

/** Kills the master and so many tabs in all, of which less than half of the voters. */
async function timeKill(count) {
  const { master, voters } = await tabs.settle();
  const observers = tabs.living.filter((tab) => !voters.includes(tab));
  const others = voters.filter((tab) => tab !== master).slice(0, ((voters.length - 1) >> 1) - 1);
  const victims = [master, ...others, ...observers].slice(0, count);
  const rest = tabs.living.filter((tab) => !victims.includes(tab));
  for (const tab of victims) tab.session ??= await tab.createCDPSession();
  const [end, began] = [settled(rest, rest.length), now()];
  await Promise.all(victims.map((tab) => tabs.kill(tab)));
  return (await end) - began;
}

async function measure(count) {
  tabs.window = await tabs.browser.createBrowserContext();
  // The time of a room includes the loading of its pages.
  const began = now();
  let loading = 0;
  while (tabs.living.length < count) {
    const [before, tab] = [now(), await tabs.load()];
    loading += now() - before;
    await tabs.enter(tab);
  }
  const [up, lines] = [(await settled(tabs.living, count)) - began, []];
  await tabs.settle();
  await delay(1000);
  while (lines.length < 9) lines.push(await timeLine(lines.length));
  const leader = await timeKill(1);
  await tabs.open();
  await tabs.settle();
  await delay(1000);
  const half = await timeKill((count - 1) >> 1);
  await tabs.clear();
  return [up, leader, half, median(lines), loading];
}

console.log('| tabs | up | leader | half | line |\n|---|---|---|---|---|');
for (const count of COUNTS) {
  const runs = [];
  while (runs.length < RUNS) {
    runs.push(await measure(count));
    const [up, leader, half, line, loading] = runs.at(-1).map(Math.round);
    const times = `${up} (${loading} for loading pages), ${leader}, ${half}, ${line} ms`;
    console.error(`${count} tabs, run ${runs.length}: ${times}`);
  }
  const cells = [1, 2, 2, 3].map((digits, column) =>
    (median(runs.map((it) => it[column])) / 1000).toFixed(digits),
  );
  console.log(`| ${count} | ${cells.join(' | ')} |`);
}
await tabs.stop();
