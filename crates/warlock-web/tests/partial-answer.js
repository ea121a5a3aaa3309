// Answers one mDNS query for a node, without its TXT record: partial-answer.js NAME ADDRESS

import { createSocket } from 'node:dgram';
import { networkInterfaces } from 'node:os';

if (!process.env.WARLOCK_TEST_ISOLATED) throw new Error('run this with scripts/web.sh');

const [GROUP, PORT, SERVICE] = ['224.0.0.251', 5353, '_warlock._tcp.local'];
const [A, PTR, SRV] = [1, 12, 33];
const [name, address] = process.argv.slice(2);

const shorts = (...numbers) => numbers.flatMap((it) => [it >> 8, it & 255]);
const labels = (text) => `${text}.`.split('.').flatMap((it) => [it.length, ...Buffer.from(it)]);
const record = (owner, type, data) => [
  ...labels(owner),
  ...shorts(type, 1, 0, 4500, data.length),
  ...data,
];
const answer = Buffer.from([
  ...shorts(0, 0x8400, 0, 1, 0, 2),
  ...record(SERVICE, PTR, labels(`${name}.${SERVICE}`)),
  ...record(`${name}.${SERVICE}`, SRV, [...shorts(0, 0, 7601), ...labels(`${name}.local`)]),
  ...record(`${name}.local`, A, address.split('.').map(Number)),
]);

const socket = createSocket({ type: 'udp4', reuseAddr: true }).bind(PORT, () => {
  const own = networkInterfaces().eth0[0].address;
  socket.addMembership(GROUP, own);
  socket.setMulticastInterface(own);
  console.log('listening');
});
socket.once('message', () => socket.send(answer, PORT, GROUP, () => console.log('answered')));
