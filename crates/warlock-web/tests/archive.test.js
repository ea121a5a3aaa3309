// The packed archive in a new Vite project, with the examples of the manual as they are printed.

import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { launch, visit } from './browser.js';
import { Cluster, eventually, PATIENCE_MS, run } from './harness.js';

const PACKAGE = fileURLToPath(new URL('..', import.meta.url));

/** That of Vite. The test has a network of its own. */
const PORT = 5173;

/** A copy of the project that `scripts/web.sh --prepare` has installed the archive in. */
const project = mkdtempSync(join(tmpdir(), 'warlock-project-'));
const inProject = (program, ...words) =>
  run(program, words, { cwd: project, timeout: 5 * PATIENCE_MS });
const tool = (name, ...words) => inProject(`node_modules/.bin/${name}`, ...words);
const write = (name, text) => writeFileSync(join(project, name), text);

let cluster;

/** The blocks of JavaScript in a section of a page, or in the whole page, for this cluster. */
function examples(heading, name = 'web.md') {
  const page = readFileSync(join(PACKAGE, '../../docs/using', name), 'utf8');
  const text = heading ? page.split(/^## /m).find((it) => it.startsWith(`${heading}\n`)) : page;
  assert.ok(text, `the page has no section ${heading}`);
  const port = (_, kind, node) => `${cluster.base - 1 + 100 * Number(kind) + Number(node)}`;
  return [...text.matchAll(/^```[jt]s\n(.*?)^```/gms)].map(([, it]) =>
    it.replace(/\b7([03])0(\d)\b/g, port),
  );
}

/** The first example, with the others before its client is closed. */
const joined = ([first, ...rest]) =>
  first.replace('await warlock.close();', (close) => [...rest, close].join('\n'));

async function printed(source) {
  write('example.js', source);
  return (await inProject('node', 'example.js')).stdout.trim().split('\n');
}

before(async () => {
  await run('cp', ['--archive', `${process.env.PROJECT}/.`, project]);
  cluster = await Cluster.start('--gateway.origins', `http://127.0.0.1:${PORT}`);
});
after(() => cluster.stop().then(() => rmSync(project, { recursive: true })));

test('the examples of the manual run in Node', async () => {
  const lines = ['hello', '2', 'the session has ended', 'set config:mode fast'];
  assert.deepEqual(await printed(joined(examples('The client'))), lines);
  const guide = (await printed(joined(examples(null, 'node.md')))).join('\n');
  assert.match(guide, /^working with \d+\nhas run: true\nnext task: nightly\n/);
  const objects = await printed(`${examples('Shared objects')[0]} await warlock.close();`);
  assert.equal(objects.at(-1), "[ 'ana' ]");
  await printed(examples('Yjs documents')[0]);
  const ending = `await tasks.saved();
    await (await import('warlock-web/yjs')).saved(provider);
    await new Promise(setImmediate);
    console.log('end');
    await warlock.close();
    provider.doc.destroy();`;
  const statuses = await printed(examples('Show whether changes are saved')[0] + ending);
  assert.equal(statuses[statuses.indexOf('end') - 1], 'Saved ');
  const keys = [
    ['GET', 'report:state'],
    ['GET', 'report:runs'],
    ['GET', 'party:cakes'],
    ['XLEN', 'notes:2'],
  ];
  assert.deepEqual(await cluster.send(keys), ['done', '1', '2', 1]);
});

test('the whiteboard of the manual works under the development server of Vite', async (t) => {
  write('main.ts', examples('Rooms')[0]);
  write('index.html', '<body><script type="module" src="main.ts"></script>');
  await tool('tsc', '--strict', '--noEmit', '--module', 'nodenext', 'main.ts');
  const { createServer } = await import(join(project, 'node_modules/vite/dist/node/index.js'));
  const server = await createServer({
    root: project,
    logLevel: 'warn',
    server: { host: '127.0.0.1', port: PORT },
  });
  const [browser] = await Promise.all([launch(), server.listen()]);
  t.after(() => Promise.all([browser.close(), server.close()]));
  const first = await visit(browser, `http://127.0.0.1:${PORT}`);
  await first.locator('canvas').click({ position: { x: 20, y: 30 } });
  const second = await visit(browser, first.url());
  await second.getByText('2 here').waitFor();
  await second.waitForFunction(
    () => document.querySelector('canvas').getContext('2d').getImageData(20, 30, 1, 1).data[3],
  );
  await second.close();
  await first.getByText('1 here').waitFor();
  await first.reload();
  await first.getByText('1 here').waitFor();
  assert.deepEqual([...first.faults, ...second.faults], []);
});

test('the types check a program', async () => {
  write(
    'typed.ts',
    `import { connect } from 'warlock-web';
     import { register } from 'warlock-web/app';
     import type { SharedSet } from 'warlock-web/objects';
     export const set: SharedSet = await (await connect()).objects.set('set');
     const init = { n: 0 };
     const app = register('n', { init, operations: { add: (it, n: number) => (it.n += n) } });
     export const sum: number = await app.call('add', 1);
     // @ts-expect-error
     await app.call('add', 'one');
     await using lock = await (await connect()).lock('typed');`,
  );
  await tool('tsc', '--strict', '--noEmit', '--module', 'nodenext', 'typed.ts');
});

test('the app of the manual is built by Vite, and works in a browser', async (t) => {
  write('main.ts', examples('Apps')[0]);
  write('index.html', '<body><script type="module" src="main.ts"></script>');
  await tool('tsc', '--strict', '--noEmit', '--module', 'nodenext', 'main.ts');
  assert.equal((await tool('vite', 'build')).stderr, '');
  cluster.admin(1, 'app', 'deploy', 'poll', join(project, 'dist'));
  const browser = await launch();
  t.after(() => browser.close());
  const page = await visit(browser, cluster.gateway(1).replace('127.0.0.1', 'poll.localhost'));
  await page.getByText('{}').click();
  await eventually(async () => assert.equal(await page.textContent('body'), '{"tea":1}'));
  assert.deepEqual(page.faults, []);
});
