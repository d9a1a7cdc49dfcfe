// The busiest clients of all members, and the hosts with the most connections.

import * as api from '../api.js';
import { clientColumns, identities, missingMemberWarning } from '../client_table.js';
import {
  byId,
  isInUse,
  onSubmit,
  setChildren,
  setList,
  setTable,
  setText,
  typedById,
} from '../dom.js';
import * as format from '../format.js';
import { sessionUrl } from '../routes.js';

/** @import { Connection, EnsembleClients, Usage } from '../responses' */

const MAX_CLIENTS = 200;
const MAX_HOSTS = 20;
const SESSION_ID = /^(0x[\da-f]+|-?\d{10,})$/i;

const filterInput = typedById('client-filter', HTMLInputElement);
const orderSelect = typedById('order', HTMLSelectElement);

/** @type {?EnsembleClients} */
let response = null;

byId('find').addEventListener('input', render);
onSubmit('find', () => {
  const text = filterInput.value.trim();
  if (SESSION_ID.test(text)) location.hash = sessionUrl(text);
});

export function forget() {
  response = null;
}

export function open() {
  // The list may have been loaded with other credentials.
  forget();
  setChildren('connections', []);
}

export async function refresh() {
  response = await api.get('ensemble_clients');
  if (!isInUse('connections')) render();
}

function render() {
  if (!response) return;
  const { clients, members, missing } = response;

  const total = members.reduce((sum, member) => sum + member.connection_count, 0);
  const scope = members[0].member === null ? '' : ` on ${format.count(members.length, 'member')}`;
  setText('clients-title', format.count(total, 'connection') + scope);
  setList('clients-missing', missing.map(missingMemberWarning));

  const rows = filterAndSort(clients).slice(0, MAX_CLIENTS);
  setTable('connections', rows, [
    ...clientColumns(clients),
    ['CPU', client => `${client.cpu_percent.toFixed(1)} %`, 'number'],
    ['Requests/s', client => client.requests_per_s, 'number'],
    ['In', client => format.byteRate(client.bytes_in_per_s), 'number'],
    ['Out', client => format.byteRate(client.bytes_out_per_s), 'number'],
    ['Unsent', client => format.size(client.unsent_bytes), 'number'],
    ['Watches', client => client.watches, 'number'],
    ['Ephemerals', client => client.ephemerals, 'number'],
  ]);
  const hint =
    `${rows.length} shown. Each server reports its top sessions for each column. ` +
    'To open another session, type its id and press Enter.';
  setText('clients-text', rows.length < total ? hint : '');

  renderHosts(members);
}

/** @param {Connection[]} clients */
function filterAndSort(clients) {
  const filter = filterInput.value.trim().toLowerCase();
  const order = /** @type {keyof Usage} */ (orderSelect.value);
  const matches = clients.filter(client =>
    [client.session, client.address, identities(client)].join(' ').toLowerCase().includes(filter),
  );
  return matches.toSorted((a, b) => b[order] - a[order] || b.requests - a.requests);
}

/** @param {EnsembleClients['members']} members */
function renderHosts(members) {
  /** @type {Map<string, number>} */
  const counts = new Map();
  for (const { host, connections } of members.flatMap(member => member.addresses)) {
    counts.set(host, (counts.get(host) ?? 0) + connections);
  }

  const rows = [...counts].toSorted((a, b) => b[1] - a[1]).slice(0, MAX_HOSTS);
  setTable('hosts', rows, [
    ['Host', ([host]) => host],
    ['Connections', ([, count]) => count, 'number'],
  ]);
}
