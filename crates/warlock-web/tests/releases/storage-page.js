// @ts-check
// Runs in the page: uses the package, and copies the browser's storage without the package.

import { connect } from '../../dist/index.js';

/**
 * @typedef {[key: IDBValidKey, value: unknown][]} Rows
 * @typedef {{ name: string, version: number, stores: Record<string, Rows> }} Database
 * @typedef {{ local: Record<string, string>, databases: Database[] }} Stored
 */

/**
 * @param {string} gateway
 * @param {number} timeout
 */
export async function openObjects(gateway, timeout) {
  const warlock = await connect(gateway, { timeout });
  const guests = await warlock.objects.set('guests');
  const total = await warlock.objects.counter('total');
  return { warlock, guests, total };
}

/** @returns {Promise<Stored>} */
export async function readStorage() {
  const databases = [];
  for (const { name = '' } of await indexedDB.databases()) {
    const database = await resultOf(indexedDB.open(name));
    /** @type {Record<string, Rows>} */
    const stores = {};
    for (const storeName of database.objectStoreNames) {
      const store = database.transaction(storeName).objectStore(storeName);
      const keys = await resultOf(store.getAllKeys());
      const values = await resultOf(store.getAll());
      stores[storeName] = keys.map((key, place) => [key, values[place]]);
    }
    databases.push({ name, version: database.version, stores });
    database.close();
  }
  return { local: { ...localStorage }, databases };
}

/** @param {Stored} stored */
export async function writeStorage({ local, databases }) {
  Object.assign(localStorage, local);
  for (const { name, version, stores } of databases) {
    const request = indexedDB.open(name, version);
    request.onupgradeneeded = () => {
      for (const [storeName, rows] of Object.entries(stores)) {
        const store = request.result.createObjectStore(storeName);
        rows.forEach(([key, value]) => store.put(value, key));
      }
    };
    (await resultOf(request)).close();
  }
}

/**
 * @template T
 * @param {IDBRequest<T>} request
 * @returns {Promise<T>}
 */
function resultOf(request) {
  return new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error);
  });
}
