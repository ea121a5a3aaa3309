// The script of the page in which the tests run. They reach its modules through `window`.

import { WebrtcProvider } from 'y-webrtc';
import { WebsocketProvider } from 'y-websocket';
import * as Y from 'yjs';
import { register } from '../dist/app/index.js';
import { combineStatus, connect } from '../dist/index.js';
import { documentStatus, openDocument, saved } from '../dist/yjs.js';
import { cutLinks } from './room-page.js';

Object.assign(window, { connect, cutLinks, register, saved, Y, WebrtcProvider, WebsocketProvider });
Object.assign(window, { combineStatus, documentStatus, openDocument });
