/** What the examples need so that a shared page does not surprise the person who uses it. */

const DOUBLE_TAP_MS = 500;

let tappedAt = -Infinity;

/**
 * For an action that puts another button under the finger. The second half of a double tap is
 * ignored, whichever of these buttons it hits.
 */
export function once(act: () => void): (event: Event) => void {
  return (event) => {
    event.preventDefault();
    if (event.timeStamp - tappedAt < DOUBLE_TAP_MS) return;
    tappedAt = event.timeStamp;
    act();
  };
}

/** Shows a row for each key. Rows that stay are not touched, so focus and scrolling stay too. */
export function showRows(
  list: HTMLElement,
  keys: string[],
  make: (key: string, place: number) => HTMLElement,
): void {
  const wanted = new Set(keys);
  const rows = [...list.children] as HTMLElement[];
  rows.filter((row) => !wanted.has(row.dataset['key']!)).forEach((row) => row.remove());
  let next = list.firstElementChild as HTMLElement | null;
  for (const [place, key] of keys.entries()) {
    if (next?.dataset['key'] === key) next = next.nextElementSibling as HTMLElement | null;
    else list.insertBefore(make(key, place), next).dataset['key'] = key;
  }
  while (list.childElementCount > keys.length) list.lastElementChild!.remove();
}
