// Says which member a view covers, and links to the same view on the other members.

import * as api from '../api.js';
import { element, setChildren } from '../dom.js';

/** @import { ConsoleAddress, Member } from '../responses' */

const REFRESH_INTERVAL_MS = 30_000;
const LOOPBACK_HOST = /^(localhost|127\.[\d.]+|\[?[0:]+1\]?)$/;

/**
 * By server id, what each member has last reported.
 * @type {Map<number | null, ConsoleAddress>}
 */
const consoles = new Map();
let nextRefreshMs = 0;
/**
 * Kept because the links matter most while this server is down.
 * @type {Member[]}
 */
let lastMembers = [];
/** @type {string | undefined} */
let lastScope;

/**
 * @param {string} [scope] What this member's view is limited to. Without it, nothing is shown.
 * @param {Member[]} [members]
 */
export function showScope(scope, members = lastMembers) {
  lastScope = scope;
  lastMembers = members;
  render();
  // Every view needs the addresses, for the banner during an outage.
  if (members.length > 1 && Date.now() >= nextRefreshMs) refreshConsoles();
}

/** Returns links to the consoles of the other members, separated by commas. */
export function consoleLinks() {
  const others = lastMembers.filter(member => !member.is_self);
  return others.flatMap(member => [', ', consoleLink(member)]).slice(1);
}

function render() {
  const self = lastMembers.find(member => member.is_self);
  const links = consoleLinks();
  if (!lastScope || !self || !links.length) {
    setChildren('scope', []);
    return;
  }

  const subject = [`${lastScope} `, element('strong', `server ${self.sid}`)];
  setChildren('scope', [element('span', [...subject, '. Other members: ', ...links])]);
}

async function refreshConsoles() {
  nextRefreshMs = Date.now() + REFRESH_INTERVAL_MS;
  const response = await api.get('consoles').catch(() => null);
  // A login may lift a denial, so the next poll tries again.
  if (!response) nextRefreshMs = 0;
  for (const address of response?.consoles ?? []) consoles.set(address.member, address);
  render();
}

/** @param {Member} member */
function consoleLink(member) {
  const name = `server ${member.sid}`;
  const known = consoles.get(member.sid);
  if (known?.port === null) return `${name} (no console)`;

  // A member that has not answered probably uses the same port as this one, except on this host.
  const self = lastMembers.find(other => other.is_self);
  if (!known && self && consoleHost(self) === consoleHost(member)) return `${name} (port unknown)`;

  const isHttps = known?.requires_https ?? location.protocol === 'https:';
  const origin = `${isHttps ? 'https' : 'http'}://${consoleHost(member, known?.address)}`;
  const href = `${origin}:${known?.port ?? location.port}/${location.hash}`;
  return Object.assign(element('a', known ? name : `${name} (port guessed)`), { href });
}

/**
 * @param {Member} member
 * @param {?string} [bound] The only address on which its AdminServer listens.
 */
function consoleHost(member, bound) {
  const host = member.address.replace(/:\d+$/, '');
  // The loopback address of another machine would lead to the browser's own.
  if (!bound || (LOOPBACK_HOST.test(bound) && !LOOPBACK_HOST.test(host))) return host;
  return bound.includes(':') ? `[${bound}]` : bound;
}
