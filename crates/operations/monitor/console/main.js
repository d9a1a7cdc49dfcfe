// The entry point: shows the view that the URL names, polls the server, and handles shortcuts.

import { initLogin, showLogin } from './account.js';
import * as api from './api.js';
import { blankPage } from './blank_page.js';
import { byId, setAttributes, setText } from './dom.js';
import { currentRoute, treeUrl } from './routes.js';
import { initTheme } from './theme.js';
import * as clients from './views/clients.js';
import { showBlocked, showHealth, showUnreachable } from './views/health.js';
import * as overview from './views/overview.js';
import { showScope } from './views/scope.js';
import * as session from './views/session.js';
import * as topZnodes from './views/top_znodes.js';
import * as tree from './views/tree.js';
import * as watches from './views/watches.js';

/** @import { Health } from './responses' */
/** @import { Route, View } from './routes.js' */

const POLL_INTERVAL_MS = 2000;
/** The server answers /api/health without waiting for a disk or peer, so this means that it hangs. */
const HEALTH_TIMEOUT_MS = 4000;
/**
 * Each key is the view's name in URLs, and the id of its section.
 * @type {Record<string, View>}
 */
const VIEWS = { overview, clients, client: session, watches, busy: topZnodes, tree };
const MENU = ['overview', 'clients', 'watches', 'busy', 'tree'];

/** @type {?Route} */
let route = null;
let isPolling = false;
/** Whether /api/overview has been read since the last navigation or error. */
let hasSettings = false;
/**
 * Set if a proxy has blocked the last poll.
 * @type {?api.ProxyError}
 */
let proxyError = null;

initTheme();
initLogin({ mayLogOut: tree.mayDiscardChanges, onChange: changeUser });
addEventListener('hashchange', navigate);
document.addEventListener('keydown', handleShortcut);
document.addEventListener('visibilitychange', poll);
setInterval(poll, POLL_INTERVAL_MS);
navigate();

function navigate() {
  tree.guardUnsavedChanges(currentRoute());
  const previous = route;
  route = currentRoute();
  if (!Object.hasOwn(VIEWS, route.view)) route.view = 'overview';

  const menuItem = route.view === 'client' ? 'clients' : route.view;
  for (const name of MENU) {
    setAttributes(byId(`to-${name}`), { 'aria-current': name === menuItem ? 'page' : null });
  }
  for (const name of Object.keys(VIEWS)) byId(name).hidden = name !== route.view;
  document.body.classList.toggle('tree', route.view === 'tree');

  showScope(VIEWS[route.view].scope);
  hasSettings = false;
  proxyError = null;
  VIEWS[route.view].open?.(route, previous);
  poll();
}

/** @param {{ endsLogin: boolean }} change */
function changeUser({ endsLogin }) {
  // Correcting a mistyped password must not cost an edit.
  const keepsEdit = api.hasCredentials() && tree.hasUnsavedChanges();
  if (endsLogin && !keepsEdit) {
    for (const view of Object.values(VIEWS)) view.forget?.();
    blankPage();
  }
  navigate();
}

async function poll() {
  if (isPolling || document.hidden || !route) return;
  // The user has cancelled the proxy's password dialog, and each poll would open it again.
  if (proxyError?.opensDialog) return;
  const polled = route;

  isPolling = true;
  try {
    const health = await readHealth();
    // If a proxy forwards only this request without a login, the banner must not flicker.
    if (!proxyError) showHealth(health);
    VIEWS[route.view].showHealth?.(health);

    // A view may be slow on a healthy server, so only another health request can tell a hang.
    const timer = setTimeout(() => readHealth().catch(showFailure), HEALTH_TIMEOUT_MS);
    await refreshView(route.view, health).finally(() => clearTimeout(timer));
    proxyError = null;
  } catch (error) {
    hasSettings = false;
    showFailure(error);
  }
  isPolling = false;

  if (route !== polled) poll();
}

/** Reports an outage early, but keeps waiting: a proxy may be asking for a password. */
function readHealth() {
  const timer = setTimeout(showOutage, HEALTH_TIMEOUT_MS);
  return api.get('health').finally(() => clearTimeout(timer));
}

function showOutage() {
  showUnreachable();
  for (const view of Object.values(VIEWS)) view.showOutage?.();
}

/** @param {unknown} error */
function showFailure(error) {
  proxyError = error instanceof api.ProxyError ? error : null;
  showOutage();

  // The server denies its health to nobody, so a denial also comes from a proxy.
  if (proxyError || api.isDenied(error)) showBlocked(api.errorMessage(error));
}

/**
 * @param {string} name
 * @param {Health} health
 */
async function refreshView(name, health) {
  const view = VIEWS[name];
  const requests = [view.refresh()];
  // The tree needs only the settings, not the statistics.
  if (view !== tree || !hasSettings) requests.push(refreshOverview(view));

  const results = await Promise.allSettled(requests);
  if (name !== route?.view) return;

  // Without a leader some endpoints fail, which the health banner explains.
  const failures = results.filter(result => result.status === 'rejected');
  hasSettings = !failures.length;

  const blocked = failures.find(failure => failure.reason instanceof api.ProxyError);
  if (blocked) throw blocked.reason;

  const denial = failures.find(failure => api.isDenied(failure.reason));
  if (denial && byId('refused').hidden) showLogin();
  byId('refused').hidden = !denial;
  setText('refused', denial ? api.errorMessage(denial.reason) : '');
  if (view === clients || view === session) byId(name).hidden = Boolean(denial);

  // Whoever may not read the overview gets nothing but health.
  const [, settings] = results;
  const isShutOut = settings?.status === 'rejected' && api.isDenied(settings.reason);
  document.body.classList.toggle('health-only', isShutOut);
  showScope(view.scope, health.members);
}

/** @param {View} view */
async function refreshOverview(view) {
  const response = await api.get('overview');
  setText('version', ` · ${response.version}`);
  byId('commands').setAttribute('href', '.' + response.commands);
  view.showOverview?.(response);
}

/** @param {KeyboardEvent} event */
function handleShortcut(event) {
  const isTyping = document.activeElement?.matches('input, select, textarea');
  if (isTyping || event.ctrlKey || event.metaKey || event.altKey) return;

  const menuItem = MENU[Number(event.key) - 1];
  if (menuItem) {
    byId(`to-${menuItem}`).click();
  } else if (event.key === 'u' && route?.view === 'tree') {
    byId('up').click();
  } else if (event.key === '/') {
    event.preventDefault();
    if (route?.view !== 'tree') {
      history.pushState(null, '', treeUrl('/'));
      navigate();
    }
    tree.focusPath();
  }
}
