// The tree view's navigation: path, breadcrumbs and tabs. The tabs are in ../tree.

import * as api from '../api.js';
import { byId, onClick, onSubmit, setAttributes, typedById } from '../dom.js';
import { currentRoute, parentPath, treeUrl, znodeLink } from '../routes.js';
import * as dataTab from '../tree/data_tab.js';
import * as historyTab from '../tree/history_tab.js';
import { showNotice, showStatus } from '../tree/notices.js';
import * as ownersTab from '../tree/owners_tab.js';

/** @import { Health, Overview } from '../responses' */
/** @import { Route } from '../routes.js' */

/**
 * @typedef {object} Tab
 * @property {HTMLElement} panel
 * @property {(route: Route) => void} open
 * @property {(route: Route, navigation: AbortSignal) => Promise<void>} refresh
 */

/** @type {Record<string, Tab>} */
const TABS = { data: dataTab, who: ownersTab, history: historyTab };
const pathInput = typedById('path', HTMLInputElement);

let route = currentRoute();
let activeTab = TABS.data;
/** Aborted when the route changes, so that late responses are dropped. */
let navigation = new AbortController();
/**
 * The refresh in progress for this route.
 * @type {?Promise<void>}
 */
let pendingRefresh = null;

onSubmit('go', () => {
  const path = pathInput.value.startsWith('/') ? pathInput.value : '/' + pathInput.value;
  const url = treeUrl(path, { tab: route.tab });
  if (location.hash === url) open(route, null);
  else location.hash = url;
});
onClick('up', () => {
  location.hash = treeUrl(parentPath(route.path), { tab: route.tab });
});

// Covers a reload, a closed tab and links to other pages.
addEventListener('beforeunload', event => {
  if (hasUnsavedChanges()) event.preventDefault();
});

export function hasUnsavedChanges() {
  return dataTab.unsavedPath() !== null;
}

export const mayDiscardChanges = dataTab.mayDiscardChanges;

/**
 * Asks before a route discards unsaved changes, and returns to them if the operator declines.
 * @param {Route} next
 */
export function guardUnsavedChanges(next) {
  const path = dataTab.unsavedPath();
  if (!path || next.view !== 'tree' || next.path === path) return;
  if (!mayDiscardChanges()) history.replaceState(null, '', treeUrl(path));
}

/**
 * @param {Route} next
 * @param {?Route} previous
 */
export function open(next, previous) {
  navigation.abort();
  navigation = new AbortController();
  pendingRefresh = null;
  route = next;
  activeTab = Object.hasOwn(TABS, route.tab) ? TABS[route.tab] : dataTab;

  pathInput.value = route.path;
  showBreadcrumbs();
  showTabs();
  showStatus('');
  showNotice('');

  if (previous?.view !== 'tree' || previous.path !== route.path) dataTab.select(route.path);
  activeTab.open(route);
  // Browsing does not wait for the next poll. The notice shows any error.
  refresh().catch(() => {});
}

export function refresh() {
  pendingRefresh ??= refreshTab(navigation.signal);
  return pendingRefresh;
}

/** @param {Overview} overview */
export function showOverview(overview) {
  dataTab.allowEditing(overview.edit);
}

/** @param {Health} health */
export function showHealth(health) {
  ownersTab.setServing(health.serving === 'all');
}

export function showOutage() {
  ownersTab.panel.hidden = true;
  showNotice('Cannot update this view: the server cannot be reached.');
}

export function forget() {
  dataTab.forget();
}

export function focusPath() {
  pathInput.focus();
  pathInput.select();
}

/** @param {AbortSignal} signal */
async function refreshTab(signal) {
  try {
    await activeTab.refresh(route, signal);
  } catch (error) {
    if (signal.aborted) return;
    // After other errors data stays, so that an outage does not interrupt an edit. Old owners would
    // mislead.
    const isGone = api.isDenied(error) || api.hasStatus(error, 404);
    if (isGone || activeTab === ownersTab) activeTab.panel.hidden = true;
    showNotice(`Cannot update this view: ${api.errorMessage(error)}`);
    throw error;
  } finally {
    if (!signal.aborted) pendingRefresh = null;
  }
}

function showBreadcrumbs() {
  const links = [znodeLink('/', 'Root', route.tab)];
  let path = '';
  for (const name of route.path.split('/').filter(Boolean)) {
    path += '/' + name;
    links.push(znodeLink(path, name, route.tab));
  }
  const current = links[links.length - 1];
  current.setAttribute('aria-current', 'page');

  const hadFocus = byId('crumbs').contains(document.activeElement);
  byId('crumbs').replaceChildren(...links.flatMap(link => [' / ', link]).slice(1));
  if (hadFocus) current.focus();
}

function showTabs() {
  for (const [name, tab] of Object.entries(TABS)) {
    setAttributes(byId(`tab-${name}`), {
      href: treeUrl(route.path, { tab: tab === dataTab ? '' : name }),
      'aria-current': tab === activeTab ? 'page' : null,
    });
    if (tab !== activeTab) tab.panel.hidden = true;
  }
}
