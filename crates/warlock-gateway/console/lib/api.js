// The gateway's public routes, as the user who has logged in. The console has no other way (U1).

/** @typedef {Array<import('./bytes.js').Text | number>} Command */

const TOKEN = 'warlock.token';

// Longer than a node holds a request back while it waits for a master.
const ANSWER_MS_MAX = 15_000;

/** A refusal of the gateway or the node, or the lack of an answer, which has the status 0. */
export class Problem extends Error {
  /** @param {number} status @param {string} code @param {string} detail */
  constructor(status, code, detail) {
    super(detail);
    this.status = status;
    this.code = code;
  }

  /** Whether an action that ends with it may have been carried out. */
  get isUnknown() {
    return this.status === 0 || this.status === 502 || this.status === 504;
  }
}

export const connection = {
  /** The node that has answered last. */
  node: '',
  /** The database of the page that is open, unless it is 0. */
  database: '',
  /** Tokens that are still valid after a logout. */
  unrevoked: new Set(),
  /** Called when the gateway wants a login. */
  onLoginNeeded() {},
};

export const hasToken = () => sessionStorage.getItem(TOKEN) !== null;

/**
 * Sends one request to a route such as `v1/keys`. It is never repeated.
 * @param {string} route
 * @param {{method?: string, body?: unknown, signal?: AbortSignal, isLogin?: boolean,
 *   token?: string | null}} [options]
 */
export async function request(route, options = {}) {
  const { method = 'GET', body, signal, isLogin = false } = options;
  const { token = isLogin ? null : sessionStorage.getItem(TOKEN) } = options;
  /** @type {Record<string, string>} */
  const headers = { 'X-Requested-With': 'console' };
  if (token) headers.Authorization = `Bearer ${token}`;
  const response = await fetch(`../${route}`, {
    method,
    headers,
    body: body === undefined ? undefined : JSON.stringify(body),
    signal: signal ?? AbortSignal.timeout(ANSWER_MS_MAX),
  }).catch(unanswered);
  connection.node = response.headers.get('Warlock-Node') ?? connection.node;
  if (response.ok) return response;
  const answer = await response.json().catch(() => ({}));
  // A script or a transaction that was executed and has failed. The caller reports its error.
  if (response.status === 500 && answer.error) return Response.json(answer);
  const { code = '', detail = response.statusText } = answer;
  if (response.status === 401 && !isLogin && token === sessionStorage.getItem(TOKEN)) {
    sessionStorage.removeItem(TOKEN);
    connection.onLoginNeeded();
  }
  throw new Problem(response.status, code, detail);
}

/** @returns {never} */
function unanswered() {
  throw new Problem(0, '', 'The node does not answer.');
}

/**
 * @param {string} route
 * @param {Parameters<typeof request>[1]} [options]
 * @returns {Promise<any>}
 */
export const json = async (route, options) =>
  (await request(route, options)).json().catch(unanswered);

/** A route with the database of the page. @param {string} route */
export const inDatabase = (route) =>
  connection.database
    ? `${route}${route.includes('?') ? '&' : '?'}db=${encodeURIComponent(connection.database)}`
    : route;

/**
 * Runs one command, and returns its reply.
 * @param {Command} words
 */
export async function command(...words) {
  const { result, error } = await json(inDatabase('v1/command'), { method: 'POST', body: words });
  if (error) throw new Problem(400, error.code, error.detail);
  return result;
}

/**
 * Runs a subcommand of WARLOCK whose reply is JSON.
 * @param {Command} words
 */
export const warlock = async (...words) => JSON.parse(await command('WARLOCK', ...words));

/** Names of the commands that the user may not run, and that are therefore not tried again. */
const denied = new Set();

/**
 * Runs reads. The reply to one that fails or is not allowed is undefined.
 * @param {Command[]} commands
 * @returns {Promise<any[]>}
 */
export async function readAll(commands) {
  if (commands.length === 0) return [];
  if (denied.size === 0) {
    try {
      const { results } = await json(inDatabase('v1/command'), { method: 'POST', body: commands });
      return results.map((/** @type {any} */ it) => (it?.error ? undefined : it));
    } catch (error) {
      if (!(error instanceof Problem) || error.status !== 403) throw error;
      denied.add('MULTI');
    }
  }
  return Promise.all(commands.map(readUnlessDenied));
}

/** @param {Command} words */
export async function readUnlessDenied(words) {
  if (denied.has(words[0])) return undefined;
  try {
    return await command(...words);
  } catch (error) {
    if (!(error instanceof Problem) || ![400, 403, 409].includes(error.status)) throw error;
    if (/run the/.test(error.message)) denied.add(words[0]);
    return undefined;
  }
}

/** @param {string} user @param {string} password */
export async function logIn(user, password) {
  const options = { method: 'POST', body: { user, password, ttl: '12h' }, isLogin: true };
  sessionStorage.setItem(TOKEN, (await json('v1/login', options)).token);
  denied.clear();
}

/** Forgets the token, and has the cluster end it. That is repeated until it succeeds. */
export async function logOut() {
  const token = sessionStorage.getItem(TOKEN);
  const revoke = async () => {
    const isOver = await request('v1/login', { method: 'DELETE', token }).then(
      () => true,
      (error) => error.status === 401,
    );
    if (!token || isOver) return void connection.unrevoked.delete(token);
    connection.unrevoked.add(token);
    setTimeout(revoke, 2000);
  };
  await revoke();
  sessionStorage.removeItem(TOKEN);
  denied.clear();
}

/**
 * The entries of a map in a reply, whichever of its two forms it has.
 * @param {any} map
 * @returns {Array<[import('./bytes.js').Text, any]>}
 */
export const entries = (map) => (Array.isArray(map.map) ? map.map : Object.entries(map));
