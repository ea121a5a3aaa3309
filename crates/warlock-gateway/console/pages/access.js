// The page Access: the protection of the cluster, its users, and what they did and were denied.

import { command, warlock } from '../lib/api.js';
import { name, plain, shown } from '../lib/bytes.js';
import { Invalid, Outdated, act } from '../lib/dialog.js';
import { h, update } from '../lib/dom.js';
import { ago, count, counted, dateTime, duration } from '../lib/format.js';
import { cursorPager, offsetPage, queried } from '../lib/paging.js';
import {
  badge,
  button,
  card,
  empty,
  facts,
  heading,
  muted,
  notice,
  table,
  twoLines,
} from '../lib/parts.js';
import { may } from '../lib/rights.js';
import { live, sentence } from '../lib/view.js';

/** @typedef {import('../lib/bytes.js').Text} Text */

const [USERS, DENIALS, ACTS] = [100, 20, 50];
const DAY_SECONDS = 86_400;

/** @param {import('../lib/view.js').Page} page */
export function accessPage(page) {
  const [every, denied, before] = [3000, offsetPage('denials', DENIALS), queried('before')];
  const loadAudit = () => warlock('AUDIT', ACTS + 1, ...(before ? ['BEFORE', before] : []));
  return [
    heading('Access', 'Who may use the cluster, and what was done to it.'),
    live(page, { every, load: () => warlock('SECURE', 'STATUS'), render: security }),
    live(page, { every, load: loadUsers, render: users }),
    live(page, {
      every,
      load: () => command('ACL', 'LOG', denied.needed),
      render: (entries) => denials(entries, denied),
    }),
    live(page, { every, load: loadAudit, render: audit }),
  ];
}

/** @param {any} status */
function security(status) {
  const setting = (/** @type {string} */ value) =>
    badge(['required', 'yes'].includes(value) ? 'good' : 'plain', plain(value));
  const stragglers = (/** @type {any} */ it) =>
    it.count === 0
      ? 'none'
      : twoLines(
          count(it.count),
          it.examples.slice(0, 2).map((/** @type {string} */ text) => h('div', null, name(text))),
        );
  /** @type {Array<[string, import('../lib/dom.js').Child]>} */
  const certificates = Object.entries(status.certificate_expiry_seconds).map(([kind, left]) => [
    plain(kind),
    left <= 0
      ? badge('bad', 'expired')
      : badge(left < 14 * DAY_SECONDS ? 'warn' : 'good', `expires in ${duration(1000 * left)}`),
  ]);
  const user = { open: badge('warn', 'no password'), password: badge('good', 'has a password') };
  return [
    status.warnings.map((/** @type {string} */ it) =>
      notice('warn', 'Open to the network', sentence(it)),
    ),
    h(
      'div.columns',
      null,
      card(
        'Protection',
        null,
        facts([
          ['User default', Reflect.get(user, status.default_user) ?? badge('good', 'off')],
          ...Object.entries(status.policy).map(
            ([key, value]) => /** @type {[string, HTMLElement]} */ ([key, setting(value)]),
          ),
          ['Clients without TLS', stragglers(status.plain_clients)],
          ['Clients without a login', stragglers(status.anonymous_clients)],
          [
            'Peers without TLS',
            status.plain_peers.map((/** @type {number} */ id) => `n${id}`).join(', ') || 'none',
          ],
        ]),
      ),
      card(
        'Certificates',
        muted(`of n${status.node}`),
        certificates.length === 0
          ? empty('No certificate', [
              'Set up TLS with ',
              h('code', null, 'warlock-admin secure init'),
              '.',
            ])
          : facts([
              ...certificates,
              status.authority !== null && ['Built-in CA', name(status.authority)],
              status.next_authority !== null && ['Its successor', name(status.next_authority)],
            ]),
      ),
    ),
  ];
}

/** The name and the rules of each user. Passwords are only counted. */
async function loadUsers() {
  /** @type {Text[]} */
  const lines = await command('ACL', 'LIST');
  return lines.map((line) => {
    const [, user, ...words] = (typeof line === 'string' ? line : atob(line.base64)).split(' ');
    const isHash = (/** @type {string} */ it) => /^#[0-9a-f]{64}$/.test(it);
    const rules = words.filter((it) => !isHash(it) && !['on', 'off', 'nopass'].includes(it));
    return {
      user,
      line: words.join(' '),
      rules: rules.join(' '),
      isOn: words.includes('on'),
      login: words.includes('nopass')
        ? 'any password'
        : counted(words.filter(isHash).length, 'password'),
    };
  });
}

/** @typedef {Awaited<ReturnType<typeof loadUsers>>[0]} User */

/** @param {string} rules */
const allOf = (rules) =>
  h(
    'bdi.name',
    null,
    rules.split(' ').map((it) => [h('span.rule', null, shown(it)), ' ']),
  );

/** @param {User[]} all */
function users(all) {
  const [part, mayEdit] = [offsetPage('users', USERS), may('ACL', 'SETUSER', 'name')];
  return card(
    'Users',
    mayEdit && button('Add a user', () => edit(undefined)),
    table(
      ['User', 'State', 'Login', 'Rules', 'Actions'],
      part
        .rows(all)
        .map((it) => ({
          key: it.user,
          cells: [
            h('strong', null, name(it.user)),
            it.isOn ? badge('good', 'on') : badge('plain', 'off'),
            it.login,
            allOf(it.rules),
            [
              may('ACL', 'DRYRUN', 'name', 'PING') &&
                button('Dry run', () => dryRun(it), { label: `Dry run: ${plain(it.user)}` }),
              mayEdit && button('Edit', () => edit(it), { label: `Edit: ${plain(it.user)}` }),
            ],
          ],
        })),
    ),
    part.pager(all.length),
  );
}

/** The words of a command line. Double quotes keep spaces. @param {string} line */
const wordsOf = (line) =>
  (line.match(/\([^)]*\)|"[^"]*"|\S+/g) ?? []).map((it) => it.replace(/^"(.*)"$/s, '$1'));

const PREFIX_FIELD = {
  name: 'prefix',
  label: 'Key prefix',
  hint: 'Such as app: for an application. It gives the rights of warlock-admin user add.',
  isOptional: true,
};

/**
 * The rules of `warlock-admin user add --prefix`. A test compares them.
 * @param {string} prefix
 */
function applicationRules(prefix) {
  if (/\*$|\s/.test(prefix)) throw new Invalid('A prefix has no space, and no * at its end.');
  const own = `${prefix.replace(/[*?[\]\\]/g, '\\$&')}*`;
  const rules = `on ~__watch__:${own} ~${own} &${own} +@write +@lock -function +eval +evalsha +fcall
    +@read +@pubsub +@transaction +@connection +cluster +sentinel -@dangerous
    +info +role +time +keys +sort_ro +acl|whoami +warlock|ready +warlock|version
    +script|load +script|exists +eval_ro +evalsha_ro +fcall_ro +sort +restore +warlock|watch`;
  const events = `&+sentinel &+slave &+slave-reconf-done &[-+]* &[-+]odown &[-+]sdown
    &__keyevent@0__:* &__keyspace@0__:${own} &__lock__:${own} &__redis__:invalidate &${own}
    &switch-master +subscribe +psubscribe`;
  return [
    ...rules.split(/\s+/),
    `(${events.replace(/\s+/g, ' ')})`,
    `(&__session__:* ~${own} +subscribe +lock.acquire)`,
  ];
}

/** @param {User | undefined} seen The user to change, or none for a new one. */
const edit = (seen) =>
  act({
    title: seen ? ['Edit the user ', name(seen.user)] : 'Add a user',
    verb: 'Apply',
    isHarmless: true,
    plan: () => ({
      effect: seen && [
        facts([
          ['State', seen.isOn ? 'on' : 'off'],
          ['Login', seen.login],
          ['Rules', allOf(seen.rules)],
        ]),
        notice(
          'info',
          'Changes take effect at once, on all nodes',
          'A right that is taken away ends the waits and streams that need it. Held locks stay.',
        ),
      ],
      fields: [
        ...(seen ? [] : [{ name: 'user', label: 'Name' }, PREFIX_FIELD]),
        {
          name: 'rules',
          label: seen ? 'Rules to apply on top of these' : 'Rules',
          hint: seen
            ? 'As in ACL SETUSER, such as: off, +get, resetkeys ~app:*, resetpass >password'
            : 'As in ACL SETUSER. With a prefix, only the password is needed, such as >secret',
        },
      ],
      async run({ user = seen?.user ?? '', prefix = '', rules }) {
        const now = (await loadUsers()).find((it) => it.user === user.trim());
        if (!seen && now) throw new Invalid('There is a user with this name.');
        if (now?.line !== seen?.line)
          throw new Outdated('The user has changed since it was shown.');
        const given = prefix.trim() ? applicationRules(prefix.trim()) : [];
        await command('ACL', 'SETUSER', user.trim(), ...given, ...wordsOf(rules));
        const saved = (await loadUsers().catch(() => [])).find((it) => it.user === user.trim());
        const lacks = [
          saved?.isOn === false && 'is off',
          saved?.login === counted(0, 'password') && 'has no password',
          saved?.login === 'any password' && 'takes any password',
        ].filter(Boolean);
        const but = lacks.length > 0 ? `, but ${lacks.join(' and ')}` : '';
        return `The user ${plain(user)} is saved${but}.`;
      },
    }),
  });

/** Asks whether a user may run a command, without running it. @param {User} seen */
function dryRun({ user }) {
  const input = /** @type {HTMLInputElement} */ (
    h('input', { placeholder: 'GET app:mode', autocomplete: 'off', spellcheck: 'false' })
  );
  const verdict = h('div.trouble', { role: 'status' });
  const check = async () => {
    const line = input.value;
    const reply = await command('ACL', 'DRYRUN', user, ...wordsOf(line)).catch((error) => error);
    if (line !== input.value) return;
    update(
      verdict,
      reply === 'OK'
        ? notice('good', 'Allowed', 'The command was not run.')
        : reply instanceof Error
          ? notice('warn', 'Not checked', sentence(plain(reply.message)))
          : notice('denied', 'Denied', sentence(plain(reply))),
    );
  };
  input.addEventListener('keydown', (event) => event.key === 'Enter' && check());
  const effect = [
    h('label.field', null, h('span', null, 'Command'), input),
    h('div', null, button('Check', check, { kind: 'primary' })),
    verdict,
  ];
  act({ title: ['What may ', name(user), ' do?'], verb: '', plan: () => ({ effect }) }).then(() =>
    input.focus(),
  );
}

/** @param {any[]} entries @param {ReturnType<typeof offsetPage>} part */
function denials(entries, part) {
  const rows = part
    .rows(entries)
    .map((it) => ({
      key: it['entry-id'],
      cells: [
        name(it.username),
        badge('denied', it.reason === 'auth' ? 'login' : plain(it.reason)),
        name(it.object),
        name(/\baddr=(\S*)/.exec(it['client-info'])?.[1] ?? ''),
        count(it.count),
        ago(1000 * Number(it['age-seconds'])),
      ],
    }));
  return card(
    'Denials',
    muted('of this node, the newest first'),
    entries.length > 0
      ? table(['User', 'Denied', 'Object', 'Client', '>Times', '>Last'], rows)
      : empty('Nothing was denied', 'Failed logins and refused commands appear here.'),
    part.pager(entries.length),
  );
}

/** @param {any[]} records */
function audit(records) {
  const rows = records
    .slice(-ACTS)
    .reverse()
    .map((it) => ({
      key: it.number,
      cells: [
        h('bdi.name', null, shown(it.act, { most: 1000 })),
        twoLines(it.user === null ? `n${it.node}` : name(it.user), it.address && name(it.address)),
        dateTime(new Date(it.date_us / 1000)),
      ],
    }));
  return card(
    'Audit trail',
    muted('the newest first'),
    rows.length > 0
      ? table(['Act', 'By', '>When'], rows)
      : empty(
          'Nothing on record',
          'Changes of users, settings and members, and forced locks, appear here.',
        ),
    cursorPager(
      'before',
      records.length > ACTS ? `${records[1].number}` : null,
      'There are older acts.',
    ),
  );
}
