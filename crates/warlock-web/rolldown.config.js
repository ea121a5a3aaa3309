// Joins the compiled modules for Node, which takes about a millisecond to load each file.
// Bundlers for pages take the separate modules.

import { defineConfig } from 'rolldown';

/** What a client of `redis://` needs. */
const CLIENT = /dist[\\/](util|status|client[\\/](resp[\\/])?[\w-]+)\.js$/;

export default defineConfig({
  input: {
    index: 'dist/index.js',
    app: 'dist/app/index.js',
    objects: 'dist/objects/index.js',
    yjs: 'dist/yjs.js',
  },
  platform: 'node',
  external: ['ws', 'yjs'],
  preserveEntrySignatures: 'strict',
  output: {
    dir: 'dist/node',
    cleanDir: true,
    comments: { jsdoc: false },
    chunkFileNames: 'shared-[name].js',
    codeSplitting: { groups: [{ name: 'client', test: CLIENT }] },
  },
});
