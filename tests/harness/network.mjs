// Networks for all tests and benchmarks in JavaScript: a relay, and machines that are namespaces.

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { adminPath, chromiumOptions, Cluster, eventually, run, start } from './cluster.mjs';

/** Runs lines of `ip`. */
function ip(...lines) {
  // Browsers and nodes announce themselves by multicast, which must not leave this machine.
  if (!process.env.WARLOCK_TEST_ISOLATED) throw new Error('run this with scripts/web.sh');
  return execFileSync('ip', ['-batch', '-'], { input: lines.join('\n'), encoding: 'utf8' });
}

/** Adds a route that leads nowhere. Chromium offers no WebRTC candidate without one. */
export async function addDefaultRoute() {
  ip(
    'link add outside up type bridge',
    'link add stub up master outside type veth peer name stub-end',
    'link set stub-end up',
    'address add 192.0.2.1/24 dev outside',
    'route add default via 192.0.2.254',
  );
  // Chromium aborts its requests when an address comes into use.
  await eventually(() => assert.doesNotMatch(ip('address'), /NO-CARRIER|tentative/));
}

/** Passes connections on to a gateway, until it is cut. */
export class Relay {
  url = '';
  isCut = false;
  /** While it is set, responses are dropped and their connection is ended. */
  losesResponses = false;
  #sockets = new Set();

  static async start(gateway) {
    const relay = new Relay();
    relay.server = createServer({ noDelay: true }, (near) => relay.#join(near, new URL(gateway)));
    await once(relay.server.listen(0, '127.0.0.1').unref(), 'listening');
    relay.url = `http://127.0.0.1:${relay.server.address().port}`;
    return relay;
  }

  cut() {
    this.isCut = true;
    this.#sockets.forEach((socket) => socket.destroy());
  }

  #join(near, { hostname, port }) {
    if (this.isCut) return near.destroy();
    const far = connect({ host: hostname, port, noDelay: true });
    near.pipe(far);
    this.tap?.(near, far);
    far.on('data', (bytes) => (this.losesResponses ? far.destroy() : near.write(bytes)));
    for (const socket of [near, far]) {
      this.#sockets.add(socket.unref().on('error', () => {}));
      socket.on('close', () => [this.#sockets.delete(socket), near.end(), far.destroy()]);
    }
  }
}

/** A local network without an uplink. */
export class Network {
  directory = mkdtempSync(join(tmpdir(), 'warlock-lan-'));
  machines = [];
  #browsers = [];

  /** `launch` starts a browser with the options that it gets. */
  constructor(launch) {
    this.launch = launch;
    ip('link add lan up type bridge mcast_snooping 0');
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
    await machine.startAvahi('[publish]\ndisable-publishing=yes');
    const [options, executablePath] = [chromiumOptions(), `${machine.home}.chromium`];
    const command = [...machine.inside, options.executablePath].join(' ');
    const script = `#!/bin/sh\nexec nsenter ${command} "$@"\n`;
    writeFileSync(executablePath, script, { mode: 0o755 });
    this.#browsers.push(
      Object.assign(await this.launch({ ...options, executablePath }), { machine }),
    );
    return this.#browsers.at(-1);
  }

  async close() {
    await Promise.all(this.#browsers.map((browser) => browser.close()));
    await Promise.all(this.machines.map((machine) => machine.remove()));
    ip('link delete lan');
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
    const holder = start(['unshare', '--net', '--mount', 'sh', '-c', script]);
    this.#processes.push(holder);
    await holder.said(/^\n/);
    this.inside = ['--target', `${holder.pid}`, '--net', '--mount'];
    ip(`link add ${this.link} up master lan type veth peer eth0 netns ${holder.pid}`);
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
    const variables = { ...Cluster.settings, XDG_STATE_HOME: this.home };
    this.#processes.push(start(['nsenter', ...this.inside, ...words], variables));
    return this.#processes.at(-1);
  }

  /** `settings` continue its section `[server]`. */
  startAvahi(settings) {
    const file = `${this.home}.avahi`;
    writeFileSync(file, `[server]\nuse-ipv6=no\nenable-dbus=no\n${settings}\n`);
    const options = ['--no-chroot', '--no-drop-root', '--no-rlimits', '-f', file];
    return this.start('avahi-daemon', ...options).said(/startup complete/);
  }

  startApp(...words) {
    return this.start(process.env.WARLOCKD, 'app', ...words);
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
    this.app = this.startApp(...this.words);
    await this.app.said(/Ctrl-C stops/);
  }

  plug() {
    ip(`link set ${this.link} master lan`);
  }

  unplug() {
    ip(`link set ${this.link} nomaster`);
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
    return this.run(adminPath(), '--addr', '127.0.0.1:7501', ...words);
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
    ip(`link delete ${this.link}`);
    const running = this.#processes.filter((it) => it.exitCode === null && it.signalCode === null);
    await Promise.all(running.map((it) => (it.kill('SIGKILL'), once(it, 'exit'))));
  }
}
