// Builds and updates elements. Strings are always inserted as text, never as HTML.

import * as format from './format.js';

/** @typedef {string | number | Node | null} Content Null is shown as a dash. */

/**
 * @template Row
 * @typedef {[title: string, cell: (row: Row) => Content, className?: string]} Column
 */

/**
 * @template {HTMLElement} T
 * @param {string} id
 * @param {new () => T} type
 */
export function typedById(id, type) {
  const found = document.getElementById(id);
  if (!(found instanceof type)) throw new Error(`The page has no ${type.name} #${id}.`);
  return found;
}

/** @param {string} id */
export function byId(id) {
  return typedById(id, HTMLElement);
}

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Content | Content[]} content
 */
export function element(tag, content = [], className = '') {
  const created = document.createElement(tag);
  if (className) created.className = className;

  for (const part of [content].flat()) {
    if (typeof part === 'string') created.append(format.escaped(part));
    else if (typeof part === 'number') created.append(format.number(part));
    else created.append(part ?? '–');
  }
  return created;
}

/**
 * Leaves unchanged text alone, so that it stays selected.
 * @param {string} id
 * @param {string} text
 */
export function setText(id, text) {
  const escaped = format.escaped(text);
  if (byId(id).textContent !== escaped) byId(id).textContent = escaped;
}

/**
 * @param {Element} target
 * @param {Record<string, string | number | null>} attributes Null removes an attribute.
 */
export function setAttributes(target, attributes) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value === null) target.removeAttribute(name);
    else target.setAttribute(name, String(value));
  }
}

/**
 * Replaces only the children that differ, which keeps the selection and scroll position.
 * @param {string} id
 * @param {HTMLElement[]} children
 */
export function setChildren(id, children) {
  const parent = byId(id);
  const focusedUrl = parent.querySelector('a:focus')?.getAttribute('href');

  const wanted = new Set(children.map(child => child.outerHTML));
  for (const child of Array.from(parent.children)) {
    if (!wanted.has(child.outerHTML)) child.remove();
  }

  let next = parent.firstElementChild;
  for (const child of children) {
    if (next?.isEqualNode(child)) next = next.nextElementSibling;
    else parent.insertBefore(child, next);
  }
  // Reordering leaves the earlier copies at the end.
  while (parent.children.length > children.length) parent.lastElementChild?.remove();

  if (focusedUrl && !parent.contains(document.activeElement)) {
    const links = [...parent.querySelectorAll('a')];
    links.find(link => link.getAttribute('href') === focusedUrl)?.focus({ preventScroll: true });
  }
}

/**
 * @param {string} id
 * @param {Content[]} items
 */
export function setList(id, items) {
  const children = items.map(item => element('li', item));
  setChildren(id, children);
}

/**
 * @param {string} id
 * @param {Record<string, Content>} definitions
 */
export function setDefinitions(id, definitions) {
  const children = Object.entries(definitions).map(([term, value]) =>
    element('div', [element('dt', term), element('dd', value)]),
  );
  setChildren(id, children);
}

/**
 * @template Row
 * @param {string} id
 * @param {Row[]} rows
 * @param {Column<Row>[]} columns
 * @param {(row: Row) => boolean} [isFaulty] Selects the rows to highlight.
 */
export function setTable(id, rows, columns, isFaulty) {
  // A click is lost if its link is replaced while the mouse button is down.
  if (byId(id).querySelector('a:active')) return;

  const headers = columns.map(([title, , className]) => element('th', title, className));
  const body = rows.map(row => {
    const cells = columns.map(([, cell, className]) => element('td', cell(row), className));
    return element('tr', cells, isFaulty?.(row) ? 'bad' : '');
  });
  setChildren(id, [element('tr', headers), ...body]);

  // A table that is wider than its card must be scrollable with the keyboard.
  const container = byId(id).parentElement;
  if (!container) return;
  const overflows = container.scrollWidth > container.clientWidth;
  const title = container.parentElement?.querySelector('h2')?.textContent ?? null;
  setAttributes(container, {
    tabindex: overflows ? 0 : null,
    role: overflows ? 'region' : null,
    'aria-label': overflows ? title : null,
  });
}

/**
 * Returns whether redrawing an element would lose selected text or a click.
 * @param {string} id
 */
export function isInUse(id) {
  const selection = getSelection();
  const isSelected = selection?.isCollapsed === false && selection.containsNode(byId(id), true);
  return isSelected || byId(id).querySelector('a:active') !== null;
}

/**
 * @param {string} id
 * @param {() => unknown} handler
 */
export function onClick(id, handler) {
  byId(id).addEventListener('click', () => handler());
}

/**
 * @param {string} id
 * @param {() => unknown} handler
 */
export function onSubmit(id, handler) {
  byId(id).addEventListener('submit', event => {
    event.preventDefault();
    handler();
  });
}
