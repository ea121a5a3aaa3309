// The picture of the nodes and the links between them.

import { svg } from '../lib/dom.js';

const [WIDTH, HEIGHT] = [480, 300];

/**
 * Each pair of members, with the round trips that either has measured. A value is undefined if its
 * node has sent no report, and null if that node does not hear the other.
 * @param {any} overview
 */
function pairs({ status, reports }) {
  /** @type {any[]} */
  const nodes = status.nodes;
  const measured = (/** @type {any} */ from, /** @type {any} */ to) =>
    reports[from.id] && (reports[from.id].round_trip_ms[to.id] ?? null);
  return nodes.flatMap((one, place) =>
    nodes
      .slice(place + 1)
      .map((other) => ({ one, other, times: [measured(one, other), measured(other, one)] })),
  );
}

/**
 * The pairs of nodes that run, and of which one does not hear the other.
 * @param {any} overview
 * @returns {number[][]}
 */
export const cutLinks = (overview) =>
  pairs(overview)
    .filter(({ times }) => !times.includes(undefined) && times.includes(null))
    .map(({ one, other }) => [one.id, other.id]);

/** @param {any} overview */
export function topology(overview) {
  /** @type {any[]} */
  const nodes = overview.status.nodes;
  const radius = nodes.length > 7 ? 24 : 34;
  const places = new Map(
    nodes.map((node, place) => {
      const angle =
        (2 * Math.PI * place) / nodes.length - (nodes.length === 2 ? Math.PI : Math.PI / 2);
      const spread = nodes.length > 1 ? 1 : 0;
      const middle = HEIGHT / 2 + (nodes.length === 3 ? 24 : 0);
      return [
        node,
        [WIDTH / 2 + 175 * spread * Math.cos(angle), middle + 108 * spread * Math.sin(angle)],
      ];
    }),
  );
  const links = pairs(overview).map(({ one, other, times }) => {
    const [[x1, y1], [x2, y2]] = [places.get(one) ?? [], places.get(other) ?? []];
    const known = times.filter((it) => typeof it === 'number');
    const isCut = times.includes(null);
    const worst = Math.max(...known);
    const text = isCut
      ? 'no link'
      : known.length === 0
        ? '?'
        : worst < 1
          ? '< 1 ms'
          : `${worst} ms`;
    // Off the middle, where the links of a ring with many nodes cross.
    const along = nodes.length > 3 ? 0.4 : 0.5;
    const [x, y] = [x1 + (x2 - x1) * along, y1 + (y2 - y1) * along];
    return svg(
      `g.link.${isCut ? 'cut' : ''}`,
      null,
      svg('title', null, `n${one.id} and n${other.id}: ${text}`),
      svg('line', { x1, y1, x2, y2 }),
      (nodes.length <= 7 || isCut) && svg('text', { x, y: y + 4 }, text),
    );
  });
  const circles = nodes.map((node) => {
    const [x, y] = places.get(node) ?? [];
    return svg(
      `g.node.${node.role}.${node.state}`,
      { transform: `translate(${x} ${y})` },
      svg('circle', { r: radius }),
      svg('text.id', { y: -1 }, `n${node.id}`),
      svg('text', { y: 14 }, node.state === 'up' ? node.role : node.state),
    );
  });
  const label = nodes.map((node) => `n${node.id} is ${node.role} and ${node.state}`).join('; ');
  const properties = { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, role: 'img', 'aria-label': label };
  return svg('svg.topology', properties, links, circles);
}
