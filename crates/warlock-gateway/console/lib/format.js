// Numbers, sizes and times as people read them.

const whole = new Intl.NumberFormat('en');

/** @param {number} number */
export const count = (number) => whole.format(number);

/** @param {number} number @param {string} noun */
export const counted = (number, noun) => `${count(number)} ${noun}${number === 1 ? '' : 's'}`;

/** @param {number} number With three significant digits, or more before the point. */
const rounded = (number) =>
  number >= 100 ? count(Math.round(number)) : String(Number(number.toPrecision(3)));

/** @param {number} perSecond */
export const rate = (perSecond) =>
  perSecond >= 1e5 ? `${rounded(perSecond / 1000)}k` : rounded(Math.round(perSecond * 10) / 10);

/** @param {number} bytes */
export function size(bytes) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${rounded(bytes / 1024 ** power)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB'][power]}`;
}

/** @param {number} micros */
export function latency(micros) {
  if (micros < 1000) return `${Math.round(micros)} \u00b5s`;
  return micros < 1e6 ? `${rounded(micros / 1000)} ms` : `${rounded(micros / 1e6)} s`;
}

/** @param {number} millis */
export const duration = (millis) => spelled(millis).replaceAll(' ', '\u00a0');

/** @param {number} millis */
function spelled(millis) {
  const seconds = Math.floor(millis / 1000);
  if (seconds < 10) return `${(Math.floor(millis / 100) / 10).toFixed(1)} s`;
  if (seconds < 60) return `${seconds} s`;
  const [minutes, hours] = [Math.floor(seconds / 60), Math.floor(seconds / 3600)];
  if (minutes < 60) return `${minutes} min ${seconds % 60} s`;
  if (hours < 48) return `${hours} h ${minutes % 60} min`;
  return `${count(Math.floor(hours / 24))} days`;
}

/** @param {number} millis */
export const ago = (millis) => `${duration(Math.max(0, millis))} ago`;

/** @param {Date} date */
export const clock = (date) => date.toLocaleTimeString('en-GB');

/** @param {Date} date In the time zone of the browser. */
export const dateTime = (date) => date.toLocaleString('sv-SE');

/**
 * The milliseconds of a time such as `90`, `30s` or `1h 30m`; null if it is none.
 * @param {string} text
 */
export function parseDuration(text) {
  /** @type {Record<string, number>} */
  const units = { ms: 1, '': 1e3, s: 1e3, m: 6e4, min: 6e4, h: 36e5, d: 864e5 };
  const part = /(\d+(?:\.\d+)?)\s*(ms|min|[smhd]|)\s*/gy;
  const parts = [...text.trim().toLowerCase().matchAll(part)];
  if (parts.map((it) => it[0]).join('').length < text.trim().length) return null;
  // In `1h30` and `3 600`, nobody means seconds by the number without a unit.
  if (parts.length > 1 && parts.some((it) => it[2] === '')) return null;
  return Math.round(parts.reduce((sum, it) => sum + Number(it[1]) * units[it[2]], 0)) || null;
}
