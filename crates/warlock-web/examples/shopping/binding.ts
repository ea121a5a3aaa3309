/**
 * Keeps a text area and a Yjs text equal. An editor such as CodeMirror has a binding of its own.
 */

import type * as Y from 'yjs';

export function bind(area: HTMLTextAreaElement, text: Y.Text): void {
  area.value = text.toJSON();
  area.oninput = () => {
    // Whole characters are compared, so that no emoji is cut in two.
    const [before, after] = [[...text.toJSON()], [...area.value]];
    const shorter = Math.min(before.length, after.length);
    let [head, tail] = [0, 0];
    while (head < shorter && before[head] === after[head]) head += 1;
    while (head + tail < shorter && before.at(-1 - tail) === after.at(-1 - tail)) tail += 1;
    const middle = (all: string[]) => all.slice(head, all.length - tail).join('');
    const start = before.slice(0, head).join('').length;
    text.doc!.transact(() => {
      text.delete(start, middle(before).length);
      text.insert(start, middle(after));
    });
  };
  text.observe(({ delta, transaction }) => {
    if (transaction.local) return;
    let at = 0;
    for (const { retain = 0, insert, delete: deleted = 0 } of delta) {
      const added = typeof insert === 'string' ? insert : '';
      at += retain;
      area.setRangeText(added, at, at + deleted, 'preserve');
      at += added.length;
    }
    // A text area changes some line endings, which shifts the positions.
    if (area.value !== text.toJSON()) area.value = text.toJSON();
  });
}
