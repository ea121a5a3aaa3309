// Builds and updates elements. A string always becomes a text node, never markup.

/**
 * @typedef {Node | string | number | null | undefined | false} Leaf
 * @typedef {Leaf | Array<Leaf | Array<Leaf | Array<unknown>>>} Child
 * @typedef {Record<string, unknown>} Properties
 */

const SVG = 'http://www.w3.org/2000/svg';
const HANDLERS = ['onclick', 'onsubmit', 'oninput', 'onchange'];

/**
 * An HTML element. `name` may have classes, as in `div.card.wide`.
 * @param {string} name
 * @param {Properties | null} [properties] Attributes, and handlers such as `onclick`.
 * @param {...Child} children
 * @returns {HTMLElement}
 */
export function h(name, properties, ...children) {
  const [tag, ...classes] = name.split('.');
  return fill(document.createElement(tag), classes, properties, children);
}

/**
 * The same for an SVG element.
 * @param {string} name
 * @param {Properties | null} [properties]
 * @param {...Child} children
 */
export function svg(name, properties, ...children) {
  const [tag, ...classes] = name.split('.');
  return fill(document.createElementNS(SVG, tag), classes, properties, children);
}

/**
 * @template {Element} E
 * @param {E} element
 * @param {string[]} classes
 * @param {Properties | null | undefined} properties
 * @param {Child[]} children
 */
function fill(element, classes, properties, children) {
  if (classes.length > 0) element.classList.add(...classes.filter(Boolean));
  for (const [name, value] of Object.entries(properties ?? {})) {
    if (HANDLERS.includes(name)) Reflect.set(element, name, value);
    else if (value === true) element.setAttribute(name, '');
    else if (value !== false && value != null) element.setAttribute(name, String(value));
  }
  element.append(...nodes(children));
  return element;
}

/**
 * @param {unknown} children
 * @returns {Node[]}
 */
function nodes(children) {
  if (Array.isArray(children)) return children.flatMap(nodes);
  if (children == null || children === false) return [];
  return [children instanceof Node ? children : document.createTextNode(String(children))];
}

/**
 * Gives `parent` these children, and keeps the nodes that fit. Focus, selected text and scroll
 * positions survive. An element with `data-key` is only ever reused for the same key, so a button
 * never comes to act on another row.
 * @param {Element} parent
 * @param {Child} children
 */
export function update(parent, children) {
  const wanted = nodes(children);
  const keys = new Set(wanted.map(keyOf));
  const kept = new Map();
  for (const old of [...parent.childNodes]) {
    const key = keyOf(old);
    if (key !== null && keys.has(key)) kept.set(key, old);
    else if (key !== null) old.remove();
  }
  wanted.forEach((node, place) => {
    const there = parent.childNodes[place] ?? null;
    const key = keyOf(node);
    const fits = there?.nodeName === node.nodeName && keyOf(there) === null;
    const old = key !== null ? kept.get(key) : fits ? there : undefined;
    kept.delete(key);
    if (old) patch(old, node);
    if (old !== there) parent.insertBefore(old ?? node, there);
  });
  while (parent.childNodes.length > wanted.length) parent.lastChild?.remove();
}

/** @param {Node} node */
function keyOf(node) {
  return node instanceof Element ? node.getAttribute('data-key') : null;
}

/**
 * @param {Node} old
 * @param {Node} node
 */
function patch(old, node) {
  if (!(old instanceof Element && node instanceof Element)) {
    if (old.nodeValue !== node.nodeValue) old.nodeValue = node.nodeValue;
    return;
  }
  for (const name of old.getAttributeNames()) {
    if (!node.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of node.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  for (const name of HANDLERS) Reflect.set(old, name, Reflect.get(node, name));
  update(old, [...node.childNodes]);
}
