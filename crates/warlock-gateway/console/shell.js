// What surrounds every page: the navigation, the state of the cluster, and the age of the data.

import { Problem, command, connection, hasToken, json, logOut } from './lib/api.js';
import { name, plain } from './lib/bytes.js';
import { h, update } from './lib/dom.js';
import { duration } from './lib/format.js';
import { badge, button, icon, link, notice } from './lib/parts.js';
import { pause, sentence } from './lib/view.js';

const THEME = 'warlock.theme';
const THEMES = ['auto', 'light', 'dark'];

/** The overview waits for nothing, so a node that takes longer is reported as silent. */
const OVERVIEW_MS_MAX = 6000;

/** Data that is older has missed several loads. */
const OLD_MS = 8000;

/** The last reply to WARLOCK OVERVIEW, which all pages share. */
export const cluster = {
  /** @type {any} */
  overview: null,
  /** When it was asked for. */
  readAt: 0,
  /** @type {unknown} */
  error: null,
  /** The name of the user. @type {string | null} */
  user: null,
  /** The address of each member's console, as far as it was ever known. */
  consoles: /** @type {Map<number, string>} */ (new Map()),
  /** Resolves once there is an overview or an error. */
  known: Promise.resolve(),
};

/**
 * Whether the node of this console is a member. One that was removed no longer hears the others.
 * @param {any} overview
 */
export const isMember = ({ node, status }) =>
  status.nodes.some((/** @type {any} */ it) => it.id === node);

/** Links to the same page in the consoles of the other nodes. */
export const otherConsoles = () =>
  [...cluster.consoles]
    .filter(([id]) => `${id}` !== connection.node)
    .map(([id, href]) => [' ', link(href + location.hash, `Open n${id}`)]);

/**
 * How the cluster is, in a tone and a word.
 * @param {any} overview
 * @returns {[import('./lib/parts.js').Tone, string]}
 */
export function verdict(overview) {
  const { status, problems, reports } = overview;
  if (!isMember(overview)) return ['warn', 'No member'];
  if (status.master === null) return ['bad', 'No master'];
  const running = status.nodes.filter((/** @type {any} */ it) => it.state !== 'down');
  const isCut = Object.entries(reports).some(([id, report]) =>
    running.some((/** @type {any} */ it) => `${it.id}` !== id && !(it.id in report.round_trip_ms)),
  );
  const isWhole = status.nodes.every((/** @type {any} */ it) => it.state === 'up');
  return isWhole && !isCut && problems.length === 0 ? ['good', 'Healthy'] : ['warn', 'Degraded'];
}

/** @param {any} overview */
function noteConsoles({ status, reports }) {
  for (const node of status.nodes) {
    const [, ip, port] = /^(.*):(\d+)$/.exec(reports[node.id]?.gateway ?? '') ?? [];
    const announced = node.addr?.replace(/:\d+$/, '') ?? '';
    // A certificate is for the name of a node, if it has one.
    const isName = /^[^[]*[a-z]/i.test(announced);
    const host = isName || ip === '0.0.0.0' || ip === '[::]' ? announced : ip;
    if (port && /^[\w.:[\]-]+$/.test(host)) cluster.consoles.set(node.id, `//${host}:${port}/ui/`);
  }
}

/**
 * Asks for the overview until `signal` ends that.
 * @param {AbortSignal} signal
 * @param {() => void} onAnswer
 */
async function follow(signal, onAnswer) {
  while (!signal.aborted) {
    const began = performance.now();
    const body = ['WARLOCK', 'OVERVIEW'];
    const options = { method: 'POST', body, signal: AbortSignal.timeout(OVERVIEW_MS_MAX) };
    const answer = await json('v1/command', options).then(
      (it) => [JSON.parse(it.result), null],
      (error) => [null, error],
    );
    if (signal.aborted) return;
    const [overview, error] = answer;
    const isDenied = error instanceof Problem && error.status === 403;
    cluster.overview = overview ?? (isDenied ? null : cluster.overview);
    cluster.error = error;
    if (overview) {
      cluster.readAt = began;
      noteConsoles(overview);
    }
    onAnswer();
    const isCalm = overview && verdict(overview)[0] === 'good';
    await pause(isDenied ? Infinity : isCalm ? 700 : 300, signal);
  }
}

function banner() {
  const { overview, error } = cluster;
  if (error instanceof Problem && error.status === 0) {
    const node = connection.node ? `n${connection.node}` : 'The node';
    const text = 'It serves this console, which keeps trying. The cluster may be well without it.';
    return notice('bad', `${node} does not answer`, [text, otherConsoles()]);
  }
  if (overview && !isMember(overview)) {
    const text = 'It serves this console, and cannot tell how the cluster is.';
    return notice('warn', `n${overview.node} is no member`, [text, otherConsoles()]);
  }
  if (overview?.status.master === null && !/^(#\/?(cluster.*)?)?$/.test(location.hash)) {
    const reason = plain(overview.status.unready ?? '').replace(/^no master: /, '');
    return notice('bad', 'No master', [
      sentence(reason),
      ' ',
      link('#/cluster', 'See the cluster'),
    ]);
  }
  return null;
}

const failedLogout = () =>
  notice(
    'bad',
    'The logout has failed',
    'This tab has forgotten the token, but the cluster still accepts it for up to 12 hours. ' +
      'Keep the tab open: it tries again until the node and a master answer.',
  );

function themeButton() {
  const theme = localStorage.getItem(THEME) ?? 'auto';
  document.documentElement.dataset.theme = theme;
  return button(
    `Theme: ${theme}`,
    () => {
      localStorage.setItem(THEME, THEMES[(THEMES.indexOf(theme) + 1) % THEMES.length]);
      dispatchEvent(new Event('storage'));
    },
    { kind: 'quiet' },
  );
}

/**
 * @param {Array<[string, string]>} pages The name and the title of each.
 * @param {{logIn: () => void, loggedOut: () => void}} handlers
 */
export function createShell(pages, { logIn, loggedOut }) {
  const [nav, bar] = [h('nav', { 'aria-label': 'Pages' }), h('header.bar')];
  const [alarm, main] = [h('div.trouble', { role: 'alert' }), h('main.stack')];
  const skip = button('Skip to the content', () => main.querySelector('h1')?.focus(), {
    kind: 'skip',
  });
  const brand = h(
    'a.brand',
    { href: '#/cluster' },
    h('img', { src: 'icon.svg', alt: '' }),
    'Warlock',
  );
  document.body.append(
    skip,
    h('aside', null, brand, nav),
    h('div.content', null, bar, h('div.page.stack', null, alarm, main)),
    h('div.toasts', { role: 'status' }),
  );
  let [following, isRunning, fresh] = [new AbortController(), false, /** @type {number?} */ (null)];
  const draw = () => {
    const { overview, error, user } = cluster;
    const age = fresh === null || !isRunning ? null : performance.now() - fresh;
    const account = hasToken()
      ? button('Log out', () => logOut().then(loggedOut), { kind: 'quiet' })
      : button('Log in', logIn, { kind: 'quiet' });
    update(bar, [
      h(
        'div.state',
        null,
        overview && h('strong', null, name(overview.status.cluster)),
        overview && (error ? badge('warn', 'Unknown') : badge(...verdict(overview))),
        h(
          `span.age.${(age ?? 0) > OLD_MS ? 'old' : ''}`,
          null,
          connection.node && `From n${connection.node}`,
          age !== null && `, ${age < 2000 ? 'just now' : `${duration(age)} ago`}`,
        ),
      ),
      h('div.account', null, themeButton(), isRunning && [user && name(user), account]),
    ]);
    update(alarm, [connection.unrevoked.size > 0 && failedLogout(), isRunning && banner()]);
  };
  setInterval(draw, 500);
  addEventListener('storage', draw);
  const stop = () => {
    following.abort();
    [isRunning, cluster.overview, cluster.error, cluster.user] = [false, null, null, null];
    draw();
  };
  return {
    main,
    stop,
    start() {
      stop();
      [following, isRunning] = [new AbortController(), true];
      cluster.known = new Promise((resolve) =>
        follow(following.signal, () => {
          resolve();
          draw();
        }),
      );
      command('ACL', 'WHOAMI').then(
        (user) => Object.assign(cluster, { user }),
        () => {},
      );
    },
    /** Marks a page as open. Returns what takes the time of its data. @param {string} open */
    open(open) {
      update(
        nav,
        pages.map(([page, title], place) =>
          h(
            'a',
            {
              href: `#/${page}`,
              'aria-current': page === open && 'page',
              'aria-keyshortcuts': place + 1,
            },
            icon(page),
            h('span', null, title),
          ),
        ),
      );
      fresh = null;
      draw();
      return (/** @type {number} */ at) => {
        const isFirst = fresh === null;
        fresh = Math.max(at, fresh ?? 0);
        if (isFirst) draw();
      };
    },
  };
}
