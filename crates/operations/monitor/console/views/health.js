// The health banner above every view, and the page title.

import { byId, element, setChildren, setText } from '../dom.js';
import * as format from '../format.js';
import { consoleLinks } from './scope.js';

/** @import { Finding, Health } from '../responses' */

const UNHEALTHY_TITLES = {
  none: 'Not serving clients',
  reads: 'Serving reads only',
  all: 'Serving clients, but needs attention',
};

let lastResponseMs = 0;

/** @param {Health} health */
export function showHealth(health) {
  lastResponseMs = Date.now();
  if (health.verdict === 'well') {
    const duration = format.duration(health.now_ms - health.since_ms);
    showVerdict('well', 'Healthy', `${health.role} for ${duration}`);
  } else {
    const summary = health.findings.length ? '' : health.summary;
    showVerdict(health.verdict, UNHEALTHY_TITLES[health.serving], summary);
  }

  const findings = health.findings.map(finding => findingItem(finding, health.now_ms));
  setChildren('findings', findings);

  const self = health.members.find(member => member.is_self);
  const labels = [location.host, self && `server ${self.sid}`, health.role];
  setText('who', labels.filter(Boolean).join(' · '));
}

export function showUnreachable() {
  const summary = lastResponseMs ? `Last updated at ${format.time(lastResponseMs)}.` : '';
  showVerdict('critical', 'Server not responding', summary);

  const remedy =
    'What to do: run oxkeeper status, and check that the process is running, reachable and not ' +
    'frozen.';
  const links = consoleLinks();
  const others = links.length ? [" Or open another member's console: ", ...links] : [];
  setChildren('findings', [element('li', [remedy, ...others])]);
}

/** @param {string} reason */
export function showBlocked(reason) {
  showVerdict('warning', 'Blocked by a proxy', reason);
  setChildren('findings', []);
}

/**
 * @param {Health['verdict']} verdict
 * @param {string} title
 * @param {string} summary
 */
function showVerdict(verdict, title, summary) {
  byId('health').className = `card ${verdict}`;
  setText('verdict', title);
  setText('summary', summary);
  document.title = `${verdict === 'well' ? '' : '⚠ '}Oxkeeper ${location.host}`;
}

/**
 * @param {Finding} finding
 * @param {number} nowMs
 */
function findingItem(finding, nowMs) {
  return element('li', [
    element('strong', finding.what.charAt(0).toUpperCase() + finding.what.slice(1)),
    ` ${format.since(finding.since_ms, nowMs)}. `,
    element('span', `What to do: ${finding.remedy}. `, 'soft'),
    element('code', `[${finding.kind}]`),
  ]);
}
