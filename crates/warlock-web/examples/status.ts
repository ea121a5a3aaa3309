/** Shows the status of the package in the header of a page. */

import type { DroppedChange, StatusSource } from 'warlock-web';
import { byId, element, keepFocus } from './page.js';

export function showStatus(source: StatusSource): void {
  byId('dismiss').onclick = () => source.clearDropped();
  source.onStatus(({ summary, reason, dropped }) => {
    byId('status').textContent = summary;
    byId('status').classList.toggle('trouble', reason !== null || dropped.length > 0);
    byId('reason').textContent = reason;
    byId('changes').replaceChildren(...describe(dropped));
    keepFocus(() => (byId('dropped').hidden = dropped.length === 0));
  });
}

/** One paragraph for each object and cause. */
function describe(dropped: readonly DroppedChange[]): HTMLElement[] {
  const groups = Map.groupBy(dropped, ({ object, error }) => `${object} (${error.code})`);
  return [...groups].map(([group, all]) =>
    element('p', `Not saved in ${group}: ${all.map((it) => it.change).join(', ')}`),
  );
}
