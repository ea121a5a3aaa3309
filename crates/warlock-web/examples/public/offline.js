/** A service worker that answers with the last copy of a file while no node does. */

const PATIENCE_MS = 3000;

/**
 * @param {Request} request
 * @returns {Promise<Response>}
 */
async function load(request) {
  const files = await caches.open('files');
  const copy = await files.match(request, { ignoreVary: true });
  try {
    const signal = copy && AbortSignal.timeout(PATIENCE_MS);
    const response = await fetch(request.url, { signal });
    if (response.ok) await files.put(request, response.clone());
    return response.status < 500 ? response : (copy ?? response);
  } catch {
    return copy ?? Response.error();
  }
}

self.addEventListener('fetch', (event) => {
  const { origin, pathname } = new URL(event.request.url);
  const isFile = origin === location.origin && !pathname.startsWith('/v1/');
  if (isFile) event.respondWith(load(event.request));
});
