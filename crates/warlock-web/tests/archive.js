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

const project = mkdtempSync(join(tmpdir(), 'warlock-project-'));
const inProject = (program, ...words) =>
  run(program, words, { cwd: project, timeout: 5 * PATIENCE_MS });
const write = (name, text) => writeFileSync(join(project, name), text);

let cluster;

/** The blocks of JavaScript on a page of the manual, for this cluster. */
function examples(page) {
  const text = readFileSync(join(PACKAGE, '../../docs/using', page), 'utf8');
  const port = (_, node) => `${cluster.base + 299 + Number(node)}`;
  return [...text.matchAll(/^```js\n(.*?)^```/gms)].map(([, it]) => it.replace(/730(\d)/g, port));
}

async function printed(source) {
  write('example.js', source);
  return (await inProject('node', 'example.js')).stdout.trim().split('\n');
}

before(async () => {
  cluster = await Cluster.start();
  const { devDependencies } = JSON.parse(readFileSync(join(PACKAGE, 'package.json')));
  const tools = ['vite', 'typescript', 'yjs', 'y-websocket'].map(
    (it) => `${it}@${devDependencies[it]}`,
  );
  const { stdout } = await inProject('npm', 'pack', '--silent', PACKAGE);
  write('package.json', '{"private": true, "type": "module"}');
  await inProject(
    'npm',
    'install',
    '--prefer-offline',
    '--no-audit',
    `./${stdout.trim()}`,
    ...tools,
  );
});

after(async () => {
  await cluster.stop();
  rmSync(project, { recursive: true });
});

test('the examples of the manual run in Node', async () => {
  const [first, ...rest] = examples('web.md');
  const all = first.replace('await warlock.close();', (close) => [...rest, close].join('\n'));
  const lines = ['hello', '2', 'the session has ended', 'set config:mode fast'];
  assert.deepEqual(await printed(all), lines);
  const objects = await printed(`${examples('shared-objects.md')[0]} await warlock.close();`);
  assert.equal(objects.at(-1), "[ 'ana' ]");
  await printed(examples('yjs.md')[1]);
  const keys = [
    ['GET', 'report:state'],
    ['GET', 'party:cakes'],
    ['XLEN', 'notes:2'],
  ];
  assert.deepEqual(await cluster.send(keys), ['done', '2', 1]);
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
     await app.call('add', 'one');`,
  );
  await inProject('npx', 'tsc', '--strict', '--noEmit', '--module', 'nodenext', 'typed.ts');
});

test('the app of the manual is built by Vite, and works in a browser', async (t) => {
  write('main.js', examples('local-apps.md')[0]);
  write('index.html', '<body><script type="module" src="main.js"></script>');
  assert.equal((await inProject('npx', 'vite', 'build')).stderr, '');
  cluster.admin(1, 'app', 'deploy', 'poll', join(project, 'dist'));
  const browser = await launch();
  t.after(() => browser.close());
  const page = await visit(browser, cluster.gateway(1).replace('127.0.0.1', 'poll.localhost'));
  await page.getByText('{}').click();
  await eventually(async () => assert.equal(await page.textContent('body'), '{"tea":1}'));
  assert.deepEqual(page.faults, []);
});
