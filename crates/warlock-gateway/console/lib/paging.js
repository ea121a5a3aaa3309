// The pages of a list. Each list keeps its position in one parameter of the address.

import { count } from './format.js';
import { pageLinks, pager } from './parts.js';
import { address, parseAddress, word } from './view.js';

/** The address of the open view with other parameters. @param {Record<string, string>} changed */
export function withQuery(changed) {
  const { page, subject, query } = parseAddress(location.hash);
  return address(page, subject, { ...query, ...changed });
}

/** @param {string} parameter */
export const queried = (parameter) => word(parseAddress(location.hash).query[parameter]);

/**
 * The foot of a list that is read with cursors. A list with one page has none.
 * @param {string} parameter
 * @param {string | null} next
 * @param {string} [more] What the foot says if there is a next page.
 */
export function cursorPager(parameter, next, more = 'The scan has not finished.') {
  const from = queried(parameter);
  const links = pageLinks(from, next, (cursor) => withQuery({ [parameter]: cursor }));
  return Boolean(next || from) && pager(next ? more : 'This is the last page.', links);
}

/**
 * The open page of a list whose rows have positions.
 * @param {string} parameter
 * @param {number} size
 */
export function offsetPage(parameter, size) {
  const offset = Math.max(0, parseInt(queried(parameter), 10) || 0);
  const at = (/** @type {number} */ row) => withQuery({ [parameter]: row > 0 ? `${row}` : '' });
  return {
    offset,
    /** The number of rows that fill the page and tell whether another follows. */
    needed: offset + size + 1,
    /** @type {<T>(all: T[]) => T[]} */
    rows: (all) => all.slice(offset, offset + size),
    /** @param {number} total */
    pager: (total) =>
      (offset > 0 || total > size) &&
      pager(offset < total ? `From row ${count(offset + 1)}` : 'The list ends before this page.', [
        ['First', offset > size && at(0)],
        ['Previous', offset > 0 && at(offset - size)],
        ['Next', total > offset + size && at(offset + size)],
      ]),
  };
}
