// Parses and builds the console's URLs, such as #/clients, #/client/0x1 and #/tree/a?tab=history.

import { element } from './dom.js';

/** @import { Health, Overview } from './responses' */

/**
 * @typedef {object} Route
 * @property {string} view
 * @property {string} path The znode, or a slash and the session id.
 * @property {string} tab
 * @property {{ filter: string, after: string, before: string }} page Selects children.
 */

/**
 * What a module in views/ exports.
 * @typedef {object} View
 * @property {(route: Route, previous: ?Route) => void} [open] Called after navigation or a login.
 * @property {() => Promise<void>} refresh Called on each poll while the view is visible.
 * @property {(health: Health) => void} [showHealth] Receives /api/health.
 * @property {(overview: Overview) => void} [showOverview] Receives /api/overview.
 * @property {() => void} [showOutage] Called if the server cannot be reached.
 * @property {() => void} [forget] Drops the responses that the view has kept for a user.
 * @property {string} [scope] For a view of only one member: the words before that member's name.
 */

/** @returns {Route} */
export function currentRoute() {
  const [fragment, search] = location.hash.split('?');
  const [, view = '', ...segments] = fragment.split('/');
  const query = new URLSearchParams(search);

  let path = '/';
  try {
    path += segments.map(decodeURIComponent).join('/').replace(/\/+$/, '');
  } catch {
    // Invalid percent-encoding leads to the root.
  }

  const page = {
    filter: query.get('filter') ?? '',
    after: query.get('after') ?? '',
    before: query.get('before') ?? '',
  };
  return { view, path, tab: query.get('tab') ?? '', page };
}

/**
 * @param {string} path
 * @param {Record<string, string>} parameters Empty ones are omitted.
 */
export function treeUrl(path, parameters = {}) {
  const query = String(
    new URLSearchParams(Object.entries(parameters).filter(([, value]) => value)),
  );
  return '#/tree' + path.split('/').map(encodeURIComponent).join('/') + (query && '?' + query);
}

/** @param {string} session */
export function sessionUrl(session) {
  return '#/client/' + encodeURIComponent(session);
}

/** @param {string} path */
export function znodeLink(path, text = path, tab = '') {
  return Object.assign(element('a', text), { href: treeUrl(path, { tab }) });
}

/**
 * Links to a path from the statistics, where a final asterisk stands for all children.
 * @param {{ path: string }} row
 */
export function patternLink({ path }) {
  return znodeLink(path.endsWith('/*') ? parentPath(path) : path, path);
}

/** @param {string | null | undefined} session */
export function sessionLink(session) {
  return session ? Object.assign(element('a', session), { href: sessionUrl(session) }) : null;
}

/** @param {string} path */
export function parentPath(path) {
  return path.slice(0, path.lastIndexOf('/')) || '/';
}

/**
 * @param {string} path
 * @param {string} name
 */
export function childPath(path, name) {
  return `${path === '/' ? '' : path}/${name}`;
}
