// The messages of y-websocket, for tests without a provider.

import * as decoding from 'lib0/decoding';
import * as encoding from 'lib0/encoding';
import { openSocket } from './harness.js';

/** Step 0 has a state vector, step 1 its answer, and step 2 any update. */
export function syncMessage(step, bytes) {
  return encoding.encode((out) => {
    [0, step].forEach((number) => encoding.writeVarUint(out, number));
    encoding.writeVarUint8Array(out, bytes);
  });
}

export const updateMessage = (update) => syncMessage(2, update);

/** The state vector of a stored document, and what it has beyond `known`. */
export async function sync(gateway, name, known = Uint8Array.of(0)) {
  const socket = await openSocket(gateway, `/v1/yjs/${name}`);
  socket.send(syncMessage(0, known));
  const payload = async (step) => {
    const message = await socket.next((it) => it[0] === 0 && it[1] === step);
    return decoding.readVarUint8Array(decoding.createDecoder(new Uint8Array(message.subarray(2))));
  };
  const [vector, update] = [await payload(0), await payload(1)];
  socket.close();
  return { vector, update };
}

export const load = async (gateway, name) => (await sync(gateway, name)).update;
