/** What the examples need so that a shared page does not surprise the person who uses it. */

const DOUBLE_TAP_MS = 500;

let tappedAt = -Infinity;

export const byId = <T extends HTMLElement>(id: string) => document.getElementById(id) as T;

/** What people type goes into `textContent`, so it never becomes markup. */
export const element = (tag: string, textContent: string): HTMLElement =>
  Object.assign(document.createElement(tag), { textContent });

/**
 * Wraps an action that puts another button under the finger. The second half of a double tap is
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

/**
 * Changes the page. If that takes the focus away, the next part with `tabindex="-1"` gets it.
 * A button would not do, because the next Enter would act on something that the user has not seen.
 */
export function keepFocus(change: () => void): void {
  const focused = document.activeElement;
  const parts = [...document.querySelectorAll<HTMLElement>('[tabindex="-1"]')];
  const index = parts.findIndex((part) => part.contains(focused));
  change();
  if (index < 0 || focused!.checkVisibility()) return;
  const others = [...parts.slice(index), ...parts.slice(0, index).reverse()];
  others.find((part) => part.checkVisibility())?.focus({ preventScroll: true });
}

/** Lets the page load without a node. A browser allows that only on `https://` and `localhost`. */
export async function keepFiles(): Promise<void> {
  if (!navigator.serviceWorker || navigator.serviceWorker.controller) return;
  const files = [...document.querySelectorAll('script[src], link[rel=stylesheet]')];
  const urls = files.map((file) => file.getAttribute('src') ?? file.getAttribute('href')!);
  try {
    await (await caches.open('files')).addAll([location.pathname, ...urls]);
    await navigator.serviceWorker.register('/offline.js');
  } catch (error) {
    console.warn('This page will not load without a node:', error);
  }
}
