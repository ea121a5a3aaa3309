// @ts-check
// Reads and writes the records in tests/releases/COMMIT/ at the top of the repository.

import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';

const RECORDS = new URL('../../../../tests/releases/', import.meta.url);

/**
 * The commits of the releases that have this record.
 * @param {string} record
 * @returns {string[]}
 */
export function releases(record) {
  const all = readdirSync(RECORDS);
  const commits = all.filter((name) => existsSync(new URL(`${name}/${record}`, RECORDS)));
  assert.notDeepEqual(commits, [], `no release has ${record}`);
  return commits;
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
