// The clients of this node, on the page Speed.

import { command } from '../lib/api.js';
import { name } from '../lib/bytes.js';
import { Outdated, act } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { counted, duration } from '../lib/format.js';
import { offsetPage, withQuery } from '../lib/paging.js';
import {
  badge,
  button,
  card,
  empty,
  facts,
  link,
  muted,
  notice,
  search,
  table,
  twoLines,
} from '../lib/parts.js';
import { may } from '../lib/rights.js';
import { address, live, word } from '../lib/view.js';
import { cluster } from '../shell.js';

/** CLIENT LIST has no pages, so a node with more clients is asked only on request. */
const ROWS_MAX = 200;

/** @param {string} filter An IP address, or the name of a client. */
const conditionOf = (filter) => [/^[\d.]+$|:.*:/.test(filter) ? 'IP' : 'NAME', filter];

/** @param {import('../lib/view.js').Page} page */
export function clients(page) {
  const filter = word(page.query.client).trim();
  const [wantsAll, part] = [page.query.all !== undefined, offsetPage('clients', ROWS_MAX)];
  const load = async () => {
    await cluster.known;
    const open = cluster.overview?.reports[cluster.overview.node].connections ?? 0;
    if (open > ROWS_MAX && !filter && !wantsAll) return { open, all: null };
    const text = await command(
      'CLIENT',
      'LIST',
      ...(filter ? conditionOf(filter) : []),
      'SCOPE',
      'NODE',
    );
    const lines = (typeof text === 'string' ? text : atob(text.base64)).split('\n').filter(Boolean);
    return { open: lines.length, all: part.rows(lines).map(parse) };
  };
  const render = (/** @type {Awaited<ReturnType<typeof load>>} */ { open, all }) =>
    card(
      'Clients',
      muted(counted(open, 'connection')),
      all === null
        ? empty('There are many clients', [
            'Enter the name or the IP address of a client, or ',
            link(withQuery({ all: '1' }), 'list them all'),
            ' once.',
          ])
        : open === 0
          ? empty('No client matches', 'The name or address must be exact.')
          : [list(all), part.pager(open)],
    );
  return h(
    'div.stack',
    null,
    h(
      'div.tools',
      null,
      search('Client name or IP address', filter, (client) =>
        address('speed', undefined, { ...page.query, client, clients: '' }),
      ),
    ),
    live(page, { load, render, every: wantsAll ? Infinity : 3000 }),
  );
}

/** @param {string} line @returns {Record<string, string>} */
const parse = (line) => Object.fromEntries(line.split(' ').map((it) => it.split(/=(.*)/s)));

/** @param {Array<Record<string, string>>} all */
function list(all) {
  return table(
    ['Client', 'User', 'Last command', '>Age', '>Idle', 'Actions'],
    all.map((client) => ({
      key: client.id,
      cells: [
        twoLines(client.name ? name(client.name) : muted('unnamed'), name(client.addr)),
        name(client.user ?? 'default'),
        [name(client.cmd), ' ', client.flags.includes('b') && badge('plain', 'blocked')],
        seconds(client.age),
        seconds(client.idle),
        may('CLIENT', 'KILL', 'ID', 1) &&
          button('Kill', () => kill(client), { label: `Kill client ${client.id}` }),
      ],
    })),
  );
}

/** @param {string} text */
const seconds = (text) => (Number(text) < 10 ? `${text} s` : duration(1000 * Number(text)));

/** @param {Record<string, string>} client */
const kill = (client) =>
  act({
    title: `Kill client ${client.id}`,
    verb: 'Kill',
    plan: () => ({
      effect: [
        facts([
          ['Name', client.name ? name(client.name) : 'unnamed'],
          ['Address', name(client.addr)],
          ['Last command', name(client.cmd)],
        ]),
        notice(
          'info',
          'Its connection is closed',
          'Its locks stay until they expire, and most clients connect again.',
        ),
      ],
      async run() {
        const killed = await command('CLIENT', 'KILL', 'ID', client.id, 'ADDR', client.addr);
        if (killed === 0) throw new Outdated('The connection had closed already.');
        return `Client ${client.id} is disconnected.`;
      },
    }),
  });
