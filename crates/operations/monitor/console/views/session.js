// One session: its statistics, ephemerals and watches, and buttons to disconnect or close it.

import { showLogin } from '../account.js';
import * as api from '../api.js';
import { identities, missingMemberWarning } from '../client_table.js';
import { byId, isInUse, onClick, setDefinitions, setList, setTable, setText } from '../dom.js';
import * as format from '../format.js';
import { znodeLink } from '../routes.js';

/** @import { Overview, Session } from '../responses' */
/** @import { Route } from '../routes.js' */

let sessionId = '';

onClick('disconnect', () => {
  const question = `Close the connection of session ${sessionId}? The client can reconnect.`;
  if (confirm(question)) runAction('disconnect', 'The connection was closed.');
});
onClick('end', () => {
  const warning = 'This deletes its ephemeral znodes and releases its locks.';
  if (confirm(`Close session ${sessionId}? ${warning}`)) runAction('end_session', '');
});

/** @param {Route} route */
export function open(route) {
  sessionId = route.path.split('/')[1];
  setText('client-title', `Session ${sessionId}`);
  setText('action-result', '');
  clear();
}

/** @param {Overview} overview */
export function showOverview(overview) {
  for (const id of ['disconnect', 'end']) byId(id).hidden = !overview.ends_sessions;
}

export async function refresh() {
  const id = sessionId;
  try {
    const session = await api.get('session', { id });
    if (id === sessionId && !isInUse('session-stats')) render(session);
  } catch (error) {
    if (id !== sessionId) throw error;
    clear();
    setText('client-state', api.errorMessage(error));
    if (!api.hasStatus(error, 400, 404)) throw error;
  }
}

export function showOutage() {
  clear();
  setText('client-state', 'The state of this session is unknown until the server responds.');
}

function clear() {
  for (const id of ['client-state', 'client-missing', 'session-stats']) setText(id, '');
  for (const id of ['session-actions', 'session-znodes']) byId(id).hidden = true;
}

/** @param {Session} session */
function render(session) {
  const { client, ephemerals, watches } = session;
  setText('client-title', `Session ${session.session}`);
  setText('client-state', stateText(session));
  setList('client-missing', session.missing.map(missingMemberWarning));
  renderStatistics(session);

  for (const id of ['session-actions', 'session-znodes']) byId(id).hidden = false;
  byId('disconnect').toggleAttribute('disabled', !client);
  byId('end').toggleAttribute('disabled', session.is_ending);

  setText(
    'ephemerals-title',
    format.partialCount(ephemerals.length, session.ephemeral_count, 'ephemeral'),
  );
  byId('ephemerals').hidden = !ephemerals.length;
  setTable('ephemerals', ephemerals, [['Path', path => znodeLink(path), 'wrap']]);

  const watchCount = Math.max(watches.length, client?.watches ?? 0);
  const title = format.partialCount(watches.length, watchCount, 'watch', 'watches');
  setText('own-watches-title', client ? title : 'Watches unavailable');
  byId('own-watches').hidden = !watches.length;
  setTable('own-watches', watches, [
    ['Path', watch => znodeLink(watch.path), 'wrap'],
    ['Kind', watch => watch.kinds.join(', ')],
  ]);
}

/** @param {Session} session */
function stateText(session) {
  if (session.is_ending) {
    return 'Disconnected. The session will be closed once the client has had time to notice.';
  }
  if (session.client) return '';
  if (session.missing.length) return 'Not connected to any reachable server.';
  return 'Not connected. The session expires unless the client reconnects.';
}

/** @param {Session} session */
function renderStatistics(session) {
  const { client } = session;
  const timeoutMs = client?.timeout_ms ?? session.timeout_ms ?? 0;
  const timeout = format.duration(timeoutMs) + (session.is_local ? ', local session' : '');
  if (!client) {
    setDefinitions('session-stats', { Timeout: timeout });
    return;
  }

  setDefinitions('session-stats', {
    Address: client.address,
    Identity: identities(client),
    ...(client.member !== null && { Member: String(client.member) }),
    'Connected since': format.dateTime(client.established_ms),
    Timeout: timeout,
    CPU: `${client.cpu_percent.toFixed(1)} %, ${format.number(client.cpu_us / 1000)} ms total`,
    Requests: `${format.number(client.requests_per_s)}/s, ${format.number(client.requests)} total`,
    In: `${format.byteRate(client.bytes_in_per_s)}, ${format.size(client.bytes_in)} total`,
    Out: `${format.byteRate(client.bytes_out_per_s)}, ${format.size(client.bytes_out)} total`,
    Unsent: format.size(client.unsent_bytes),
    Latency: `mean ${client.average_ms} ms, max ${client.max_ms} ms`,
    'Last request': `${client.last_operation}, ${client.queued} queued`,
    ...(client.delayed_ms > 0 && { 'Delayed by rate limits': format.duration(client.delayed_ms) }),
  });
}

/**
 * @param {'disconnect' | 'end_session'} endpoint
 * @param {string} successMessage
 */
async function runAction(endpoint, successMessage) {
  try {
    await api.post(endpoint, { session: sessionId });
    setText('action-result', successMessage);
  } catch (error) {
    setText('action-result', api.errorMessage(error));
    if (api.isDenied(error)) showLogin();
  }

  // If this fails, the next poll tries again.
  await refresh().catch(() => {});
}
