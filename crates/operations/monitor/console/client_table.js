// Columns and warnings for the views that list clients.

import { sessionLink } from './routes.js';

/** @import { Column } from './dom.js' */
/** @import { Client, MissingMember } from './responses' */

/** @param {Client[]} clients */
export function clientColumns(clients) {
  /** @type {Column<Client>[]} */
  const columns = [
    ['Session', client => sessionLink(client.session)],
    ['Address', client => (client.is_connected === false ? 'disconnected' : client.address)],
    ['Identity', identities, 'name'],
  ];

  // A standalone server has no members.
  if (clients.some(client => client.member !== null)) {
    columns.push(['Member', client => client.member, 'number']);
  }
  return columns;
}

/** @param {Pick<Client, 'identities'>} client */
export function identities(client) {
  return client.identities?.join(', ') || null;
}

/** @param {MissingMember} missing */
export function missingMemberWarning({ member, cause }) {
  return `Server ${member} is not responding, so its clients are not listed: ${cause}.`;
}
