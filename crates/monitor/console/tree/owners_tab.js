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

/**
 * The `childrenKey` of what is shown; undefined until the first response.
 * @type {string | null | undefined}
 */
let shownKey;

export function open() {
  shownKey = undefined;
  panel.hidden = true;
  showNotice('Searching…');
}

/**
 * @param {Route} route
 * @param {AbortSignal} navigation
 */
export async function refresh({ path }, navigation) {
  // `who` queries every member, so it runs only after a change.
  const key = childrenKey(await readStat(path));
  if (navigation.aborted) return;

  if (key !== shownKey) {
    if (!panel.hidden && isInUse('lock')) {
      showNotice('The znode has changed. Clear the selection to update this list.');
      return;
    }

    const who = await api.get('who', { path });
    if (navigation.aborted) return;
    shownKey = key;
    render(who);
  }
  panel.hidden = false;
  showNotice('');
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
