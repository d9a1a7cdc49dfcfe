// The overview: members, charts and events of the last hour, statistics and ports.

import * as api from '../api.js';
import { MAX_RANGE_MS, drawChart } from '../chart.js';
import { byId, setDefinitions, setTable, setText } from '../dom.js';
import * as format from '../format.js';

/** @import { Chart } from '../chart.js' */
/** @import { Column } from '../dom.js' */
/** @import { Health, Incident, Member, Overview, Sample } from '../responses' */

const MAX_EVENTS = 20;
const WILDCARD_HOST = /^(0\.0\.0\.0|\[?[0:]+\]?)(?=:\d+$)/;
const MEMBER_STATES = {
  up: 'up',
  joining: 'syncing',
  missing: 'missing',
  unknown: 'unknown',
};

/** @type {Chart[]} */
const CHARTS = [
  {
    id: 'rates',
    columns: ['reads', 'writes'],
    aggregate: (...values) => values.reduce((sum, value) => sum + value) / values.length,
    describe: ([reads, writes]) => `${reads} reads, ${writes} writes`,
  },
  {
    id: 'latency',
    columns: ['read_p99', 'write_p99'],
    aggregate: Math.max,
    describe: ([reads, writes]) => `${reads} and ${writes} ms`,
  },
  { id: 'syncs', columns: ['sync_p99'], aggregate: Math.max, describe: ([ms]) => `${ms} ms` },
];

/** @type {Sample[]} */
let samples = [];

/** @type {?Health} */
let lastHealth = null;

export const scope = 'The charts, events and statistics are those of';

export function forget() {
  samples = [];
  byId('statistics').hidden = true;
}

export function showOutage() {
  setTable(
    'members',
    lastHealth?.members ?? [],
    [
      ['Server', memberName],
      ['State', member => (member.is_self ? 'cannot be reached' : 'unknown')],
      ['Quorum address', member => member.address],
    ],
    member => member.is_self,
  );
}

export async function refresh() {
  const timeline = await api.get('history', { since: samples.at(-1)?.[0] ?? 0 });
  byId('statistics').hidden = false;
  samples.push(...timeline.samples);
  const endMs = samples.at(-1)?.[0] ?? 0;
  samples = samples.filter(([ms]) => endMs - ms <= MAX_RANGE_MS);
  for (const chart of CHARTS) drawChart(chart, { ...timeline, samples });

  const events = timeline.events.slice(0, MAX_EVENTS);
  byId('events').hidden = !events.length;
  byId('events-legend').hidden = !events.length;
  setText('no-events', events.length ? '' : 'No elections, lost servers or slow fsyncs.');
  setTable(
    'events',
    events,
    [
      ['Time', event => format.time(event.at_ms)],
      ['Event', event => event.what, 'wrap'],
      ['Duration', eventDuration, 'number'],
    ],
    event => event.until_ms === null,
  );
}

/** @param {Health} health */
export function showHealth(health) {
  lastHealth = health;
  byId('ensemble').hidden = health.role === 'standalone';

  // With a plain `clientPort`, no member's line has a client address.
  /** @type {Column<Member>[]} */
  const clientColumns = health.members.some(member => member.client)
    ? [['Client address', clientAddress]]
    : [];
  setTable(
    'members',
    health.members,
    [
      ['Server', memberName],
      [
        'Role',
        member => (member.state === 'missing' || isLooking(member, health) ? null : member.role),
      ],
      ['State', member => memberState(member, health), 'wrap'],
      ['Lag (txns)', member => member.behind ?? '', 'number'],
      ...clientColumns,
      ['Quorum address', member => member.address],
    ],
    member => member.state === 'missing',
  );

  setTable('ports', health.ports, [
    ['Purpose', port => port.purpose],
    ['Port', port => String(port.port ?? '')],
    ['Security', port => port.protection, 'wrap'],
  ]);
}

/** @param {Overview} overview */
export function showOverview(overview) {
  const { elections } = overview;
  setDefinitions('numbers', {
    Connections: overview.connection_count,
    Sessions: overview.sessions,
    'Watches on this server': overview.watches,
    'Outstanding requests': overview.outstanding,
    Znodes: overview.nodes,
    Ephemerals: overview.ephemerals,
    'Paths and data': format.size(overview.data_bytes),
    'Logs and snapshots': format.size(overview.disk_bytes),
    ...(elections && {
      'Last leaderless period': `${format.number(elections.last_leaderless_ms)} ms`,
      'Last election': `${format.number(elections.last_ms)} ms`,
      'Connections kept in failovers': elections.kept,
      'Requests resubmitted': elections.handed_on,
    }),
  });
}

/** @param {Member} member */
function memberName(member) {
  return member.sid + (member.is_self ? ' (this server)' : '');
}

/** @param {Incident} event */
function eventDuration(event) {
  if (event.until_ms === null) return 'ongoing';
  return event.until_ms === event.at_ms ? '' : format.duration(event.until_ms - event.at_ms);
}

/**
 * @param {Member} member
 * @param {Health} health
 */
function isLooking(member, health) {
  return member.is_self && health.role === 'looking';
}

/**
 * @param {Member} member
 * @param {Health} health
 */
function memberState(member, health) {
  let text = MEMBER_STATES[member.state] ?? member.state;
  if (isLooking(member, health)) text = 'looking for a leader';

  if (member.state === 'unknown') {
    const isLeaderElsewhere = ['follower', 'observer'].includes(health.role);
    if (isLeaderElsewhere && member.role !== 'leader') text += ' (see the leader)';
  } else if (member.is_self || member.state !== 'up') {
    // For another member that is up, the time is only that of this server's first contact.
    text += ' ' + format.since(member.since_ms, health.now_ms);
  }
  if (member.agrees === false) text += ', configuration differs';
  return text;
}

/** @param {Member} member */
function clientAddress(member) {
  const quorumHost = member.address.replace(/:\d+$/, '');
  return member.client.replace(WILDCARD_HOST, quorumHost);
}
