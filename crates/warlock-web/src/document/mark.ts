/** Tells later visits and other tabs that a document has unsaved changes. */

/** The values of the mark. The second makes the other tabs upload the changes. */
const [UNSAVED, LEFT] = ['unsaved', 'left'];

/** A mark in `localStorage`. It does nothing in Node, or if the browser forbids its storage. */
export class UnsavedMark {
  #isOwn = false;

  /** `inherit` is called when another tab has closed with unsaved changes. */
  constructor(
    private readonly key: string | undefined,
    signal: AbortSignal,
    inherit: () => void,
  ) {
    if (key === undefined || typeof document === 'undefined') return;
    const leave = () => this.#isOwn && this.#use((storage, key) => storage.setItem(key, LEFT));
    const hear = (event: StorageEvent) => event.key === key && event.newValue === LEFT && inherit();
    addEventListener('pagehide', leave, { signal });
    addEventListener('storage', hear, { signal });
  }

  get isSet(): boolean {
    return Boolean(this.#use((storage, key) => storage.getItem(key)));
  }

  update(isUnsaved: boolean): void {
    if (isUnsaved === this.#isOwn) return;
    this.#isOwn = isUnsaved;
    this.#use((storage, key) =>
      isUnsaved ? storage.setItem(key, UNSAVED) : storage.removeItem(key),
    );
  }

  #use<T>(action: (storage: Storage, key: string) => T): T | undefined {
    try {
      const isPossible = this.key !== undefined && typeof document !== 'undefined';
      return isPossible ? action(localStorage, this.key) : undefined;
    } catch {
      return undefined;
    }
  }
}
