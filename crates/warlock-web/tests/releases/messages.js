// @ts-check
// Records the answers of a gateway to tests/releases/messages.list, and replays them.
// A recorded line is a step and, after a tab, the JSON of what it received.

import { clientId, Cluster, inTime, openSocket } from '../harness.js';

/** Members of which only the type counts. */
const VARYING = ['date', 'detail', 'position', 'secret', 'since'];

/**
 * Takes the steps on a new node.
 * @param {string[]} steps
 * @returns {Promise<string[]>}
 */
export async function recordMessages(steps) {
  const cluster = await Cluster.start('--nodes', '1', '--gateway.rooms_max', '1');
  const conversation = new Conversation(cluster);
  const lines = [];
  try {
    for (const step of steps) {
      const received = await inTime(step, conversation.take(step));
      lines.push(received === undefined ? step : `${step}\t${received}`);
    }
  } finally {
    await cluster.stop();
  }
  return lines;
}

/**
 * Takes the recorded steps again, and describes each message that differs.
 * @param {string[]} recorded
 */
export async function changedMessages(recorded) {
  const current = await recordMessages(recorded.map((line) => line.replace(/\t.*/, '')));
  return recorded.flatMap((line, place) => {
    const [step, was = 'null'] = line.split('\t');
    const is = current[place]?.split('\t')[1] ?? 'null';
    if (covers(JSON.parse(is), JSON.parse(was))) return [];
    return [`websocket step ${place + 1}, ${step}: was ${was}, is ${is}`];
  });
}

class Conversation {
  #client = clientId(10);
  /** The last position of a shared object that the gateway has sent. */
  #position = '';
  /** @type {Awaited<ReturnType<typeof openSocket>> | undefined} */
  #socket;

  /** @param {Cluster} cluster */
  constructor(cluster) {
    this.cluster = cluster;
  }

  /**
   * @param {string} step
   * @returns {Promise<string | undefined>} The JSON of what the step receives, if anything.
   */
  async take(step) {
    const filled = step.replaceAll('$client', this.#client).replace('$position', this.#position);
    const [verb = '', ...words] = filled.split(' ');
    if (verb === 'command') return void (await this.cluster.send(words));
    if (verb === 'open') {
      const [path = '', ...protocols] = words;
      this.#socket?.close();
      this.#socket = await openSocket(this.cluster.gateway(1), path, { protocols });
      return JSON.stringify({ protocol: this.#socket.raw.protocol });
    }
    const received = await this.#exchange(verb, words.join(' '));
    this.#position = received?.position ?? this.#position;
    // The store takes its serial numbers from the time.
    const varying = received?.client === 'store' ? [...VARYING, 'serial'] : VARYING;
    const text = JSON.stringify(received, (name, value) =>
      varying.includes(name) && value !== null ? `any ${typeof value}` : value,
    );
    return text?.replaceAll(this.#client, '$client');
  }

  /**
   * @param {string} verb
   * @param {string} argument
   */
  async #exchange(verb, argument) {
    const socket = this.#socket;
    if (!socket) throw new Error(`open a socket before ${verb}`);
    /** @param {{ toString(encoding: string): string }} bytes */
    const hasPrefix = (bytes) => bytes.toString('hex').startsWith(argument);
    switch (verb) {
      case 'send':
        return socket.send(argument);
      case 'send-bytes':
        return socket.send(Buffer.from(argument, 'hex'));
      case 'receive':
        return socket.next(argument);
      case 'receive-bytes':
        return (await socket.next(hasPrefix)).toString('hex');
      case 'receive-length':
        return (await socket.next(hasPrefix)).length;
      case 'closed':
        return (await socket.closed).split(':')[0];
      default:
        throw new Error(`${verb} is no step: see the head of messages.list`);
    }
  }
}

/**
 * Whether a program that expects `released` can read `current`. Objects may have more members.
 * @param {unknown} current
 * @param {unknown} released
 * @returns {boolean}
 */
function covers(current, released) {
  if (!(released instanceof Object && current instanceof Object)) return current === released;
  const lengths = [current, released].map((it) => (Array.isArray(it) ? it.length : undefined));
  return (
    lengths[0] === lengths[1] &&
    Object.entries(released).every(([name, value]) => covers(Reflect.get(current, name), value))
  );
}
