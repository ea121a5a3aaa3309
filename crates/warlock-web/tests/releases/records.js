// @ts-check
// Reads and writes the records in tests/releases/COMMIT/ at the top of the repository.

import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';

const RECORDS = new URL('../../../../tests/releases/', import.meta.url);

/**
 * The commits of the releases that have a gateway, and therefore the web package.
 * @returns {string[]}
 */
export function releases() {
  return readdirSync(RECORDS).filter((name) => existsSync(new URL(`${name}/http.list`, RECORDS)));
}

/**
 * The lines of a file, without empty lines and comments.
 * @param {string} path
 * @returns {string[]}
 */
export function readList(path) {
  const lines = readFileSync(new URL(path, RECORDS), 'utf8').split('\n');
  return lines.filter((line) => line && !line.startsWith('#'));
}

/**
 * @param {string} commit
 * @param {string} name
 * @param {string[]} lines
 */
export function writeList(commit, name, lines) {
  const head = `# Recorded from ${commit} by scripts/web.sh. Do not edit.`;
  writeFileSync(new URL(`${commit}/${name}`, RECORDS), [head, ...lines, ''].join('\n'));
}

/**
 * Removes the losses that exceptions.list allows. Each loss starts with its name.
 * @param {string} commit
 * @param {string[]} losses
 */
export function withoutExceptions(commit, losses) {
  const rows = readList('exceptions.list').map((line) => line.split(' | '));
  const names = rows.filter((row) => row[0] === commit).map((row) => row[1]);
  return losses.filter((loss) => !names.some((name) => `${loss}: `.startsWith(`${name}: `)));
}
