// The script of the page in which the tests of rooms run.

import { Room } from '../dist/room/index.js';

const connections = new Set();

window.RTCPeerConnection = class extends RTCPeerConnection {
  constructor(...options) {
    super(...options);
    connections.add(this);
  }
};

export const cutLinks = () => connections.forEach((connection) => connection.close());

Object.assign(window, { cutLinks, Room });
