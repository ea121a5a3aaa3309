// Tabs of a room that can be hidden, frozen and killed. Playwright keeps every page visible, so
// these are driven by Puppeteer.
/* global room, log */

import assert from 'node:assert/strict';
import puppeteer from 'puppeteer-core';
import { serveSite } from './browser.js';
import { chromiumOptions, Cluster, eventually, PATIENCE_MS, Relay, which } from './harness.js';

const AGAINST_THROTTLING = [
  '--disable-background-timer-throttling',
  '--disable-backgrounding-occluded-windows',
  '--disable-renderer-backgrounding',
];

function launch(hidesTabs) {
  const { executablePath, args } = chromiumOptions({ hidesTabs });
  return puppeteer.launch({
    executablePath,
    headless: executablePath.endsWith('shell') ? 'shell' : true,
    args: [...args, '--no-sandbox', '--disable-crash-reporter'],
    ignoreDefaultArgs: AGAINST_THROTTLING,
    protocolTimeout: 5 * PATIENCE_MS,
  });
}

export const launchFirefox = () =>
  puppeteer.launch({
    browser: 'firefox',
    executablePath: process.env.FIREFOX ?? which('firefox-esr'),
  });

export class Tabs {
  /** The tabs that are neither closed nor killed. */
  living = [];
  faults = [];
  /** A browser context for all further tabs. Otherwise each has its own, and stays visible. */
  window;

  /** One node, which is reached through a relay, and a browser. */
  static async start() {
    const tabs = new Tabs();
    tabs.site = await serveSite('room-page.js');
    const options = ['--gateway.origins', tabs.site.origin, '--gateway.rooms_max', 2];
    [tabs.cluster, tabs.browser] = await Promise.all([
      Cluster.start('--nodes', 1, '--restart', ...options),
      launch(true),
    ]);
    tabs.relay = await Relay.start(tabs.cluster.gateway(1));
    return tabs;
  }

  /** Replaces the browser. One that hides tabs takes several times the processor time for each. */
  async relaunch({ hidesTabs }) {
    [, this.browser] = await Promise.all([this.browser.close(), launch(hidesTabs)]);
  }

  /** A page in a process of its own, which is in no room yet. */
  async load(browser = this.browser, url = this.site.origin) {
    const tab = await (this.window ?? (await browser.createBrowserContext())).newPage();
    tab.setDefaultTimeout(PATIENCE_MS);
    tab.on(
      'pageerror',
      (error) => error.message.includes('crashed') || this.faults.push(error.stack),
    );
    await tab.goto(url);
    return tab;
  }

  /** The first tab creates the room. Each has its entries in `log`, and their times in `times`. */
  async enter(tab, options = {}) {
    const enter = async (link, url, options) => {
      [window.log, window.times] = [[], []];
      if (options.snapshots) {
        // The state is only the number of entries.
        const load = (bytes) =>
          (log.length = window.loaded = Number(new TextDecoder().decode(bytes)));
        options.snapshots = { save: () => `${log.length}`, load };
      }
      window.room = await (link
        ? window.Room.join(link, options)
        : window.Room.create(url, options));
      room.onEntry((entry) => {
        log.push(new TextDecoder().decode(entry));
        window.times.push(performance.timeOrigin + performance.now());
      });
      return room.link;
    };
    this.link = await tab.evaluate(enter, this.link, this.relay.url, {
      timeout: PATIENCE_MS,
      ...options,
    });
    this.living.push(tab);
    return tab;
  }

  async open(options) {
    return this.enter(await this.load(), options);
  }

  /** A room of so many tabs that has settled. */
  async furnish(count, options) {
    await this.open(options);
    while (this.living.length < count) await this.open();
    return this.settle(options?.server ? 1 : 0);
  }

  /** Waits for one master, equal members and equal logs. Returns the tabs by role. */
  settle(servers = 0, patienceMs = PATIENCE_MS) {
    const look = () => ({ ...room.status, length: room.length, last: log.at(-1) });
    return eventually(async () => {
      const all = await Promise.all(this.living.map((tab) => tab.evaluate(look)));
      const common = ({ members, ...rest }) => ({
        ...rest,
        members: members.map((it) => [it.id, it.votes]),
      });
      all.forEach((it) => assert.deepEqual(common(it), common(all[0])));
      const [{ phase, members }] = all;
      const counts = [members.length, members.filter((it) => it.votes).length];
      assert.deepEqual(
        [phase, ...counts],
        ['ready', all.length + servers, Math.min(all.length + servers, 7)],
      );
      const having = (fits) =>
        this.living.filter((_, place) => fits(all[place].members.find((it) => it.isSelf)));
      return { master: having((it) => it.isMaster)[0], voters: having((it) => it.votes) };
    }, patienceMs);
  }

  /** Ends its process, so that it says nothing. */
  async kill(tab) {
    this.#forget(tab);
    tab.session ??= await tab.createCDPSession();
    const crashed = new Promise((resolve) => tab.once('error', resolve));
    tab.session.send('Page.crash').catch(() => {});
    await crashed;
  }

  /** As a user closes it. */
  async close(tab) {
    this.#forget(tab);
    await tab.close();
  }

  async hide(tab) {
    await (await tab.browserContext().newPage()).bringToFront();
    await eventually(async () => assert.ok(await tab.evaluate(() => document.hidden)));
  }

  /** `frozen` or `active`. */
  async setState(tab, state) {
    tab.session ??= await tab.createCDPSession();
    await tab.session.send('Page.setWebLifecycleState', { state });
  }

  /** Closes all tabs, and returns their faults. */
  async clear() {
    const [, ...contexts] = this.browser.browserContexts();
    await Promise.all(contexts.map((context) => context.close()));
    [this.living, this.link, this.relay.isCut, this.relay.tap] = [[], undefined, false, undefined];
    return this.faults.splice(0);
  }

  async stop() {
    await Promise.all([this.browser.close(), this.cluster.stop()]);
    this.site.close();
  }

  #forget(tab) {
    this.living = this.living.filter((it) => it !== tab);
  }
}

export const say = (tab, line) => tab.evaluate((line) => room.append(line), line);

export const logOf = (tab) => tab.evaluate(() => log);
