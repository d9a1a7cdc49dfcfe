// The tab "Owners and watchers": who holds a lock, who waits for it, and who watches it.

import * as api from '../api.js';
import { clientColumns, missingMemberWarning } from '../client_table.js';
import { byId, isInUse, setList, setTable, setText } from '../dom.js';
import * as format from '../format.js';
import { parentPath, znodeLink } from '../routes.js';
import { childrenKey, readStat } from './live_znode.js';
import { showNotice } from './notices.js';

/** @import { Who } from '../responses' */
/** @import { Route } from '../routes.js' */

export const panel = byId('lock');

/** `who` scans the children and queries every member, so it pauses this many times its duration. */
const PAUSE_FACTOR = 2;

/**
 * The `childrenKey` of what is shown, and when to read it again even without a change.
 * @type {?{ key: ?string, expiresMs: number }}
 */
let shown = null;
let isServing = true;

export function open() {
  shown = null;
  panel.hidden = true;
  showNotice('Searching…');
}

/** @param {boolean} value Whether the server is known to have the ensemble's current data. */
export function setServing(value) {
  isServing = value;
}

/**
 * @param {Route} route
 * @param {AbortSignal} navigation
 */
export async function refresh({ path }, navigation) {
  const key = childrenKey(await readStat(path));
  if (navigation.aborted) return;

  // Connections and watches change without any change to the znode.
  const isCurrent = key === shown?.key && performance.now() < shown.expiresMs;
  if (panel.hidden || !isCurrent) {
    if (!panel.hidden && isInUse('lock')) {
      showNotice('This list may be outdated. Clear the selection to update it.');
      return;
    }

    const startMs = performance.now();
    const who = await api.get('who', { path });
    if (navigation.aborted) return;
    const endMs = performance.now();
    shown = { key, expiresMs: endMs + PAUSE_FACTOR * (endMs - startMs) };
    render(who);
  }
  showNotice(isServing ? '' : 'This list may be outdated: this server does not serve writes.');
}

/** @param {Who} who */
function render(who) {
  const { ephemerals, watchers } = who;
  const columns = clientColumns([...ephemerals, ...watchers]);
  panel.hidden = false;

  const warnings = who.missing.map(missingMemberWarning);
  if (!who.may_see_all) {
    warnings.push(
      'Addresses, identities and watchers are shown only with ADMIN permission on these znodes.',
    );
  }
  setList('lock-missing', warnings);

  setText('owners-title', ownersTitle(who));
  setText('owners-time', `Read at ${format.time(Date.now())}.`);
  byId('owners').hidden = !ephemerals.length;
  setTable('owners', ephemerals, [
    ['Role', row => row.role],
    ...columns,
    ['Age', row => (row.age_ms === null ? null : format.duration(row.age_ms)), 'number'],
    ['Znode', row => relativeLink(row.path, who.path)],
  ]);

  const watchCount = format.partialCount(watchers.length, who.watch_count, 'watch', 'watches');
  setText('watchers-title', `${watchCount} on it and its ephemerals`);
  byId('watchers').hidden = !watchers.length;
  setTable('watchers', watchers, [
    ['Kind', row => row.kind],
    ...columns,
    ['Connected', row => format.duration(row.connected_ms), 'number'],
    ['Znode', row => relativeLink(row.path, who.path)],
  ]);
}

/** @param {Who} who */
function ownersTitle(who) {
  if (!who.ephemeral_count) return 'Neither this znode nor its children are ephemeral';

  // Persistent contenders for a lock have an age but no session.
  const listed = who.ephemerals.filter(row => row.session || row.age_ms === null);
  const count = format.partialCount(listed.length, who.ephemeral_count, 'ephemeral');
  return who.ephemeral_count > 1 ? `${count}, by sequence number` : count;
}

/**
 * @param {string} path
 * @param {string} parent
 */
function relativeLink(path, parent) {
  const isChild = path !== '/' && parentPath(path) === parent;
  return znodeLink(path, isChild ? path.split('/').at(-1) : path);
}
