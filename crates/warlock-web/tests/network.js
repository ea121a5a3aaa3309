// A local network without an uplink, whose machines are network namespaces.

import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { launch } from './browser.js';
import { eventually, run, windowlessChromiumPath } from './harness.js';

const AVAHI = '[server]\nuse-ipv6=no\nenable-dbus=no\n[publish]\ndisable-publishing=yes\n';

const ip = (...words) => execFileSync('ip', words);

export class Network {
  directory = mkdtempSync(join(tmpdir(), 'warlock-lan-'));
  machines = [];
  #browsers = [];

  constructor() {
    if (!process.env.WARLOCK_TEST_ISOLATED) throw new Error('run this with scripts/web.sh');
    ip('link', 'add', 'lan', 'up', 'type', 'bridge', 'mcast_snooping', '0');
  }

  async machine() {
    const machine = new Machine(this.machines.length + 1, this.directory);
    this.machines.push(machine);
    await machine.boot();
    return machine;
  }

  /** Starts the app on one machine, and pastes the line that it prints on the others. */
  async serve(directory, count, ...options) {
    const servers = [await this.machine()];
    await servers[0].serve(directory, ...options);
    while (servers.length < count) {
      servers.push(await this.machine());
      await servers.at(-1).serve(...servers[0].invitation, ...options);
    }
    return servers;
  }

  /** A browser on a further machine, which resolves `.local` as Debian does. */
  async device() {
    const machine = await this.machine();
    // Chromium aborts its requests when an address comes into use.
    await eventually(async () => assert.doesNotMatch(await machine.addresses(), /tentative/));
    const [settings, program] = ['avahi', 'chromium'].map((it) => `${machine.home}.${it}`);
    writeFileSync(settings, AVAHI);
    const avahi = machine.start(
      'avahi-daemon',
      '--no-chroot',
      '--no-drop-root',
      '--no-rlimits',
      '-f',
      settings,
    );
    await avahi.said(/startup complete/);
    const command = [...machine.inside, windowlessChromiumPath()].join(' ');
    const script = `#!/bin/sh\nexec nsenter ${command} "$@"\n`;
    writeFileSync(program, script, { mode: 0o755 });
    this.#browsers.push(Object.assign(await launch(program), { machine }));
    return this.#browsers.at(-1);
  }

  async close() {
    await Promise.all(this.#browsers.map((browser) => browser.close()));
    await Promise.all(this.machines.map((machine) => machine.remove()));
    ip('link', 'delete', 'lan');
    rmSync(this.directory, { recursive: true, force: true, maxRetries: 10 });
  }
}

class Machine {
  #processes = [];

  constructor(number, directory) {
    this.address = `198.51.100.${number}`;
    this.link = `machine${number}`;
    this.home = join(directory, this.link);
  }

  async boot() {
    const script = 'mount --types tmpfs tmpfs /run && echo && exec sleep infinity';
    const holder = spawn('unshare', ['--net', '--mount', 'sh', '-c', script]);
    await once(holder.stdout, 'data');
    this.#processes.push(holder);
    this.inside = ['--target', `${holder.pid}`, '--net', '--mount'];
    ip(
      'link',
      'add',
      this.link,
      'up',
      'master',
      'lan',
      'type',
      'veth',
      'peer',
      'eth0',
      'netns',
      `${holder.pid}`,
    );
    await this.run('ip', 'address', 'add', `${this.address}/24`, 'dev', 'eth0');
    for (const link of ['lo', 'eth0']) await this.run('ip', 'link', 'set', link, 'up');
    await eventually(async () => assert.match(await this.addresses(), /state UP/));
  }

  addresses() {
    return this.run('ip', 'address', 'show', 'eth0');
  }

  run(...words) {
    return run('nsenter', [...this.inside, ...words]).then(({ stdout }) => stdout);
  }

  start(...words) {
    const env = { ...process.env, XDG_STATE_HOME: this.home };
    const child = Object.assign(spawn('nsenter', [...this.inside, ...words], { env }), {
      output: '',
      said: (pattern) => eventually(() => assert.match(child.output, pattern)),
    });
    for (const it of [child.stdout, child.stderr]) it.on('data', (text) => (child.output += text));
    this.#processes.push(child);
    return child;
  }

  get output() {
    return this.app.output;
  }

  /** The words that it has printed for a further machine. */
  get invitation() {
    return /^ +warlockd app (.*)$/m.exec(this.output)[1].split(' ');
  }

  /** Runs `warlockd app` until it serves. Without words, it repeats the last command. */
  async serve(...words) {
    if (words.length > 0) this.words = words;
    this.plug();
    this.app = this.start(process.env.WARLOCKD, 'app', ...this.words);
    await this.app.said(/Ctrl-C stops/);
  }

  plug() {
    ip('link', 'set', this.link, 'master', 'lan');
  }

  unplug() {
    ip('link', 'set', this.link, 'nomaster');
  }

  /** Gives it another address, as DHCP may. */
  async move(address) {
    await this.run('ip', 'address', 'delete', `${this.address}/24`, 'dev', 'eth0');
    this.address = address;
    await this.run('ip', 'address', 'add', `${address}/24`, 'dev', 'eth0');
  }

  /** The peer addresses of all members, as its node knows them. */
  async members() {
    const { members } = JSON.parse(
      await this.run('redis-cli', '-p', '7501', 'WARLOCK', 'MEMBERSHIP'),
    );
    return members.map(({ peer }) => peer.split(':')[0]).sort();
  }

  admin(...words) {
    const program = join(dirname(process.env.WARLOCKD), 'warlock-admin');
    return this.run(program, '--addr', '127.0.0.1:7501', ...words);
  }

  async isMaster() {
    return (await this.run('redis-cli', '-p', '7501', 'ROLE')).startsWith('master');
  }

  /** `kill -9`. The machine also leaves the network, so that nobody gets a reset from it. */
  crash() {
    const { pid } = this.app;
    const children = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').split(' ');
    this.unplug();
    for (const it of [pid, ...children.filter(Boolean)]) process.kill(Number(it), 'SIGKILL');
  }

  /** Ctrl-C. Returns the exit status. */
  async stop() {
    this.app.kill('SIGINT');
    return (await once(this.app, 'close'))[0];
  }

  /** Bytes that it has sent and received. */
  async traffic() {
    const [{ stats64 }] = JSON.parse(
      await this.run('ip', '-json', '-stats', 'link', 'show', 'eth0'),
    );
    return stats64.rx.bytes + stats64.tx.bytes;
  }

  async remove() {
    ip('link', 'delete', this.link);
    const running = this.#processes.filter((it) => it.exitCode === null && it.signalCode === null);
    await Promise.all(running.map((it) => (it.kill('SIGKILL'), once(it, 'exit'))));
  }
}
