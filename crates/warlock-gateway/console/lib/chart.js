// Line charts. Each series has a stroke of its own, so that none depends on its colour.

import { h, svg } from './dom.js';
import { ago } from './format.js';

/**
 * @typedef {{ago_ms: number} & Record<string, any>} Point
 * @typedef {{label: string, value: (point: Point) => number | undefined}} Series
 */

const [WIDTH, HEIGHT] = [600, 100];

/**
 * @param {object} chart
 * @param {string} chart.title
 * @param {Point[]} chart.points The oldest first.
 * @param {number} chart.spanMs The time from the left edge to now.
 * @param {number} chart.stepMs The time between two points.
 * @param {Series[]} chart.series
 * @param {(value: number) => string} chart.format
 */
export function chart({ title, points, spanMs, stepMs, series, format }) {
  const values = series.flatMap(({ value }) => points.map((point) => value(point) ?? 0));
  const top = ceiling(Math.max(...values, 0));
  const x = (/** @type {Point} */ point) => (WIDTH * (1 - point.ago_ms / spanMs)).toFixed(1);
  const path = (/** @type {Series} */ { value }) =>
    points
      .map((point, place) => {
        if (value(point) === undefined) return '';
        const y = (HEIGHT * (1 - (value(point) ?? 0) / top)).toFixed(1);
        // A point without a neighbour is drawn as a dot.
        const follows = place > 0 && value(points[place - 1]) !== undefined;
        return follows ? `L${x(point)} ${y}` : `M${x(point)} ${y}h0`;
      })
      .join('');
  const text = (/** @type {number | undefined} */ it) => (it === undefined ? '\u2013' : format(it));
  const describe = (/** @type {Point} */ point) =>
    series.map(({ label, value }) => `${label} ${text(value(point))}`).join(', ');
  const width = (WIDTH * stepMs) / spanMs;
  const tips = points.map((point) =>
    svg(
      'rect',
      { x: Number(x(point)) - width / 2, width, height: HEIGHT },
      svg('title', null, `${ago(point.ago_ms)}: ${describe(point)}`),
    ),
  );
  const legend = series.map(({ label, value }, place) =>
    h(
      'li',
      null,
      svg(
        'svg',
        { viewBox: '0 0 20 4', 'aria-hidden': 'true' },
        svg(`path.line.s${place}`, { d: 'M1 2h18' }),
      ),
      label,
      h('strong', null, text(points.slice(-1).map(value)[0])),
    ),
  );
  const label = `${title}, at most ${format(Math.max(...values, 0))}`;
  return h(
    'figure.card.chart',
    null,
    h('figcaption', null, h('h2', null, title), h('ul', null, legend)),
    h(
      'div.axis',
      { 'aria-hidden': 'true' },
      [top, top / 2].map((it) => h('span', null, format(it))),
      h('span', null, '0'),
    ),
    svg(
      'svg.plot',
      {
        viewBox: `0 0 ${WIDTH} ${HEIGHT}`,
        preserveAspectRatio: 'none',
        role: 'img',
        'aria-label': label,
      },
      svg('path.grid', { d: [0, HEIGHT / 2, HEIGHT].map((y) => `M0 ${y}H${WIDTH}`).join('') }),
      series.map((it, place) => svg(`path.line.s${place}`, { d: path(it) })),
      tips,
    ),
    h(
      'div.times',
      { 'aria-hidden': 'true' },
      h('span', null, `${spanMs / 60_000} min ago`),
      h('span', null, 'now'),
    ),
  );
}

/** The least round number that is not below `value`. @param {number} value */
function ceiling(value) {
  const power = 10 ** Math.floor(Math.log10(Math.max(value, 1)));
  return power * ([2, 4, 6, 8].find((it) => it * power >= value) ?? 10);
}
