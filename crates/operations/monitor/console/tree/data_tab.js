// The tab "Data and children": shows a znode as it changes, and saves, creates and deletes.

import { showLogin } from '../account.js';
import * as api from '../api.js';
import {
  byId,
  element,
  isInUse,
  onClick,
  onSubmit,
  setChildren,
  setDefinitions,
  setList,
  typedById,
} from '../dom.js';
import * as format from '../format.js';
import { childPath, currentRoute, parentPath, sessionLink, treeUrl } from '../routes.js';
import { resetChildren, showChildren } from './children.js';
import { isJson, jsonError } from './edit_format.js';
import { LiveZnode } from './live_znode.js';
import { showError, showNotice, showStatus } from './notices.js';
import { ValuePane } from './value_pane.js';

/** @import { Stat, Znode } from '../responses' */
/** @import { Route } from '../routes.js' */

export const panel = byId('znode');
const valuePane = new ValuePane();
const childInput = typedById('child', HTMLInputElement);

let znode = new LiveZnode(currentRoute());
/**
 * What Save and Delete expect; null if the znode did not exist. A refresh never advances it.
 * @type {?Pick<Stat, 'czxid' | 'version'>}
 */
let expected = null;
/** Whether the operator has opened the znode, so that the next load sets `expected`. */
let isOpening = true;
/** Whether the current route has been rendered. */
let isLoaded = false;
/** A message to show after the navigation that follows a write. */
let pendingStatus = '';

onClick('edit', () => {
  acknowledge();
  valuePane.startEditing();
});
onClick('cancel', () => {
  if (!mayDiscardChanges()) return;
  valuePane.stopEditing();
  showStatus('');
  render();
});
onClick('save', () => valuePane.whileLocked(save).catch(showError));
onClick('delete', () => deleteZnode().catch(showError));
onSubmit('add', () => createChild().catch(showError));

/** @param {boolean} mayEdit */
export function allowEditing(mayEdit) {
  valuePane.allowEditing(mayEdit);
  for (const id of ['add', 'delete']) byId(id).hidden = !mayEdit;
}

/** Returns the path of the znode with unsaved changes, if any. */
export function unsavedPath() {
  return valuePane.hasChanges ? znode.route.path : null;
}

/** Asks the operator if there are unsaved changes. */
export function mayDiscardChanges() {
  const path = unsavedPath();
  return !path || confirm(`Discard your changes to ${format.escaped(path)}?`);
}

/** Drops what has been loaded, and any edit. */
export function forget() {
  znode = new LiveZnode(znode.route);
  isOpening = true;
  valuePane.reset();
  panel.hidden = true;
}

/**
 * Starts afresh at a znode, unless it is being edited. Paging or a login does not call this.
 * @param {string} path
 */
export function select(path) {
  if (path !== znode.route.path || !valuePane.isEditing) forget();
}

/** @param {Route} route */
export function open(route) {
  znode = new LiveZnode(route);
  isLoaded = false;
  resetChildren(route.page.filter);
  showStatus(pendingStatus);
  pendingStatus = '';
}

export async function refresh() {
  const requested = znode;
  await requested.update();
  if (!isVisible(requested)) return;

  if (!isLoaded) showFirstResponse(znode.content);
  render();
}

/**
 * Returns false if the operator has navigated elsewhere during a request.
 * @param {LiveZnode} requested
 */
function isVisible(requested) {
  const { path, tab } = currentRoute();
  return requested === znode && path === znode.route.path && tab === znode.route.tab;
}

/** @param {?Znode} content */
function showFirstResponse(content) {
  // After a login, the operator may see the Stat for the first time. No edit expects a hidden one.
  const wasHidden = expected !== null && !expected.czxid;
  if (isOpening || wasHidden) expected = content?.stat ?? null;
  isOpening = false;
  isLoaded = true;

  if (!content) return;
  panel.className = layout(content);
  setDefinitions('stat', {});
  if (!content.may_read) {
    if (!valuePane.hasChanges) valuePane.reset();
    showLogin();
  }
}

/**
 * Gives the width to whichever the znode has: data, children or both.
 * @param {Znode} response
 */
function layout(response) {
  if (!response.may_read) return '';
  if (!response.child_count) return 'leaf';
  return response.stat.dataLength ? '' : 'directory';
}

function render() {
  const { content, listing, latest, route } = znode;
  panel.hidden = !content && !valuePane.isEditing;

  if (content && listing && latest) {
    // The layout changes only to show the first child, and not during an edit.
    if (listing.child_count && !valuePane.isEditing) panel.classList.remove('leaf');
    showChildren(listing, route.page.filter);
    valuePane.update(content);
    showStat(latest);
    setList('acl', content.acl);
    byId('delete').toggleAttribute('disabled', route.path === '/');
  }
  showChangeNotice();
}

/** @param {Znode} response */
function showStat(response) {
  const owner = ['Ephemeral, owned by session ', sessionLink(response.stat.ephemeralOwner)];
  setChildren('owner', response.is_ephemeral ? [element('span', owner)] : []);
  if (isInUse('stat')) return;

  const fields = Object.entries(response.stat).map(([name, value]) => [
    name,
    name.endsWith('time') && value ? new Date(value).toISOString() : String(value),
  ]);
  setDefinitions('stat', Object.fromEntries(fields));
}

function showChangeNotice() {
  const { content } = znode;
  const conflict = describeConflict();
  // An edit may replace only data that the operator has seen. It therefore keeps `expected` while
  // the znode is unreadable, as after a mistyped password.
  if (!conflict || !content || (valuePane.isEditing && !content.may_read)) {
    showNotice(conflict);
  } else if (valuePane.visibleZnode === content) {
    showNotice(conflict, { label: 'Acknowledge', run: acknowledge });
  } else {
    // The operator must see a change before acknowledging it.
    const run = () => {
      valuePane.reveal(content);
      showChangeNotice();
    };
    showNotice(conflict, { label: 'Show current data', run });
  }
}

/** Returns how the znode differs from the expected one, or an empty string. */
function describeConflict() {
  if (!znode.content) {
    return 'There is no such znode. If it was deleted, its history says when and by whom.';
  }
  if (!expected) return 'The znode was created after you opened this path.';

  const { czxid, version } = znode.content.stat;
  if (Boolean(czxid) !== Boolean(expected.czxid)) return 'Your access to the znode has changed.';
  if (czxid !== expected.czxid) return 'The znode was deleted and created again.';
  if (version !== expected.version) {
    return `The data has changed from version ${expected.version} to ${version}.`;
  }
  return '';
}

function acknowledge() {
  expected = valuePane.visibleZnode?.stat ?? expected;
  showStatus('');
  showChangeNotice();
}

async function save() {
  const bytes = valuePane.editedBytes();
  if (!bytes) {
    valuePane.stopEditing();
    showStatus('No changes to save.');
    return;
  }

  const error = znode.content && isJson(znode.content) && jsonError(bytes);
  const question = 'The stored data is valid JSON, but your edit is not. Save anyway?';
  if (error && !confirm(`${question}\n\n${error}`)) return;

  const { path } = znode.route;
  const { czxid, version } = await writeIfUnchanged('set', bytes);
  if (path !== znode.route.path) return;

  // Rereading the version could acknowledge another client's write. It wraps at 32 bits.
  expected = { czxid, version: version === undefined ? undefined : (version + 1) | 0 };
  valuePane.stopEditing();
  // The write has succeeded even if this read fails, which the next poll reports.
  await refresh().catch(() => {});
  showStatus('Done.');
}

async function deleteZnode() {
  const { path } = znode.route;
  if (!confirm(`Delete ${format.escaped(path)}?`)) return;

  await writeIfUnchanged('delete');
  if (path !== znode.route.path) return;

  valuePane.stopEditing();
  navigateAfterWrite(parentPath(path));
}

async function createChild() {
  const path = childPath(znode.route.path, childInput.value);
  await api.post('node', { do: 'create', path });
  childInput.value = '';
  navigateAfterWrite(path);
}

/**
 * Returns the czxid and version that the write applied to.
 * @param {'set' | 'delete'} action
 * @param {Uint8Array<ArrayBuffer>} [bytes]
 */
async function writeIfUnchanged(action, bytes) {
  const target = znode;
  const { czxid, version } = expected ?? {};

  // The server checks both values too, but only this read can explain a conflict.
  const obstacle = await refresh().then(
    () => (isVisible(target) ? describeConflict() : 'You have left the znode.'),
    api.errorMessage,
  );
  if (obstacle) {
    throw new Error(`${obstacle} Nothing was ${action === 'set' ? 'saved' : 'deleted'}.`);
  }

  await api.post('node', { do: action, path: target.route.path, czxid, version }, bytes);
  return { czxid, version };
}

/** @param {string} path */
function navigateAfterWrite(path) {
  pendingStatus = 'Done.';
  location.hash = treeUrl(path);
}
