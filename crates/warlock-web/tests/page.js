// The script of the page in which the tests run. They reach its modules through `window`.

import { WebrtcProvider } from 'y-webrtc';
import { WebsocketProvider } from 'y-websocket';
import * as Y from 'yjs';
import { register } from '../dist/app/index.js';
import { connect } from '../dist/index.js';
import { Room } from '../dist/room/index.js';
import { saved } from '../dist/yjs.js';

const connections = new Set();

window.RTCPeerConnection = class extends RTCPeerConnection {
  constructor(...options) {
    super(...options);
    connections.add(this);
  }
};

Object.assign(window, { connect, register, Room, saved, Y, WebrtcProvider, WebsocketProvider });
window.cutLinks = () => connections.forEach((connection) => connection.close());
