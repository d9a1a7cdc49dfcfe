// The tab "History": a znode's changes from the transaction logs, with diffs.

import { showLogin } from '../account.js';
import * as api from '../api.js';
import { identities } from '../client_table.js';
import { byId, element, onClick, setList, setText, typedById } from '../dom.js';
import * as format from '../format.js';
import { sessionLink } from '../routes.js';
import { isProtobuf } from './edit_format.js';
import { contentKey, readStat } from './live_znode.js';
import { showNotice, showStatus } from './notices.js';

/** @import { Change, Changes, Value } from '../responses' */
/** @import { Route } from '../routes.js' */

const CONTEXT_LINES = 2;
const MAX_EXCERPT_LINES = 12;
const MAX_EXCERPT_LENGTH = 2000;
/** Stands for omitted lines in a diff. Other lines begin with +, - or a space. */
const OMISSION = '@';

/** @type {Record<string, string>} */
const OPERATIONS = {
  create: 'Created',
  setData: 'Data set',
  setACL: 'ACL set',
  delete: 'Deleted',
  deleteContainer: 'Deleted by the server',
  reconfig: 'Members changed',
};
const CLOSE_REASONS = { closed: 'was closed', expired: 'expired', operator: 'an operator closed' };

export const panel = byId('history');
const olderButton = typedById('older', HTMLButtonElement);

/**
 * The `contentKey` before the search; undefined until the search starts.
 * @type {string | null | undefined}
 */
let searchedKey;
/**
 * Why the last search failed, and how to repeat it.
 * @type {?{ text: string, run: () => unknown }}
 */
let failure = null;
/** @type {?(() => void)} */
let searchOlder = null;
/**
 * By server id, why a member could not name its clients for one of the pages shown.
 * @type {Map<number, string>}
 */
const memberWarnings = new Map();

onClick('older', () => searchOlder?.());

export function open() {
  searchedKey = undefined;
  failure = null;
  panel.hidden = true;
  showNotice('');
  showStatus('Searching…');
}

/**
 * @param {Route} route
 * @param {AbortSignal} navigation
 */
export async function refresh({ path }, navigation) {
  const key = contentKey(await readStat(path));
  if (navigation.aborted) return;

  const run = () => {
    open();
    searchedKey = key;
    search(path, navigation);
  };
  // A search reads the transaction logs, which is too expensive to repeat for every change.
  if (searchedKey === undefined) run();
  else if (key === searchedKey) showFailure();
  else showNotice('The znode has changed since this search.', { label: 'Search again', run });
}

function showFailure() {
  showNotice(failure?.text ?? '', failure && { label: 'Search again', run: failure.run });
}

/**
 * @param {string} path
 * @param {AbortSignal} navigation
 * @param {string} [until] The zxid at which an earlier search stopped.
 */
async function search(path, navigation, until) {
  const key = searchedKey;
  olderButton.disabled = true;
  failure = null;
  showFailure();
  if (!until) showStatus('Searching…');
  try {
    const page = await api.get('changes', { path, until });
    if (navigation.aborted || key !== searchedKey) return;

    if (!until) {
      byId('changes').replaceChildren();
      memberWarnings.clear();
    }
    appendPage(page);
    warnOfMissingMembers(page);
    searchOlder = () => search(path, navigation, page.older ?? undefined);
    showStatus('');
  } catch (error) {
    if (navigation.aborted || key !== searchedKey) return;

    const text = `The last search failed: ${api.errorMessage(error)}`;
    failure = { text, run: () => search(path, navigation, until) };
    showStatus('');
    showFailure();
    if (api.isDenied(error)) showLogin();
  } finally {
    olderButton.disabled = false;
  }
}

/** @param {Changes} page */
function appendPage(page) {
  const list = byId('changes');
  for (const entry of page.changes) {
    list.append(
      'gap' in entry ? element('li', `History gap: ${entry.gap}`, 'gap') : changeItem(entry),
    );
  }
  panel.hidden = false;
  olderButton.hidden = !page.older;

  let coverage = list.children.length ? '' : 'No changes found. ';
  if (page.older) coverage += `Changes up to zxid ${page.older} have not been searched yet. `;
  if (page.known_since_ms === null) {
    coverage += 'This server has no transaction log.';
  } else {
    const start = `${format.dateTime(page.known_since_ms)}, zxid ${page.known_since_zxid}`;
    coverage += `The transaction logs on this server begin at ${start}.`;
  }
  setText('coverage', coverage);
}

/** @param {Changes} page */
function warnOfMissingMembers({ changes, missing = [] }) {
  const lacksClient = changes.some(entry => 'session' in entry && entry.session && !entry.address);
  for (const { member, cause } of lacksClient ? missing : []) {
    memberWarnings.set(member, `Server ${member} cannot name its clients: ${cause}.`);
  }
  setList('history-missing', [...memberWarnings.values()]);
}

/** @param {Change} change */
function changeItem(change) {
  const item = element('li', [heading(change), metadata(change)]);

  const lines = diffLines(change);
  if (lines.some(line => /^[+-]/.test(line))) {
    item.append(element('pre', lines.map(diffLineElement)));
  } else if (change.difference && change.before?.data) {
    item.append(element('p', 'Data unchanged.', 'soft'));
  }

  if (change.is_hidden) {
    const text = 'Value hidden: the ACL at that time is unknown or denied you read access.';
    item.append(element('p', text, 'soft'));
  }
  if (change.before?.encoding === 'unknown') {
    item.append(element('p', 'The previous value predates the retained logs.', 'soft'));
  }

  const fields = [valueField('Before', change.before), valueField('After', change.after)];
  const values = fields.filter(Boolean);
  if (values.length) {
    const summary = element('summary', values.length > 1 ? 'Both values' : 'The value');
    item.append(element('details', [summary, ...values]));
  }
  return item;
}

/** @param {Change} change */
function heading(change) {
  let title = change.with_session
    ? `Deleted with its session, which ${CLOSE_REASONS[change.with_session]}`
    : (OPERATIONS[change.operation] ?? change.operation);
  if (change.is_in_multi) title += ' in a multi';
  return element('p', [element('strong', title), ` · ${format.dateTime(change.time_ms)}`]);
}

/** @param {Change} change */
function metadata(change) {
  const fields = [
    `zxid ${change.zxid}`,
    change.version !== null && `version ${change.version}`,
    change.size !== null && format.size(change.size),
    change.address,
    identities(change),
    typeof change.member === 'number' && `through server ${change.member}`,
  ];
  const session = change.session ? [' · session ', sessionLink(change.session)] : [];
  return element('p', [fields.filter(Boolean).join(' · '), ...session], 'soft');
}

/**
 * @param {string} name
 * @param {?Value} value
 */
function valueField(name, value) {
  if (!value?.data) return null;

  let label = name;
  if (value.encoding === 'base64') label += ', in base64';
  if (value.is_cut_off) label += ', truncated';

  const field = element('textarea', value.data);
  field.readOnly = true;
  return element('label', [label, field], 'soft');
}

/** @param {Change} change */
function diffLines(change) {
  const { before, after } = change;
  // The server compares stored lines, which are unreadable for protobuf that happens to be UTF-8.
  const isBinary = before?.data !== after?.data && [before, after].some(isProtobuf);
  if (change.difference && !isBinary) return change.difference;

  const oldAcl = change.acl_before ?? [];
  const newAcl = change.acl_after ?? [];
  return [
    ...excerpt('-', before, after),
    ...excerpt('+', after, before),
    ...oldAcl.filter(entry => !newAcl.includes(entry)).map(entry => '-' + entry),
    ...newAcl.map(entry => (oldAcl.includes(entry) ? ' ' : '+') + entry),
  ];
}

/**
 * Returns some lines of a value, from just before it first differs from the other.
 * @param {'+' | '-'} sign
 * @param {?Value} value
 * @param {?Value} other
 */
function excerpt(sign, value, other) {
  if (!value?.view?.text) return [];
  const ownLines = value.view.text.split('\n');
  const otherLines = other?.view?.text.split('\n') ?? [];
  const firstDifference = [...ownLines, null].findIndex(
    (line, index) => line !== otherLines[index],
  );
  const start = Math.max(0, firstDifference - CONTEXT_LINES);

  const rest = ownLines.slice(start).join('\n');
  const lines = rest.slice(0, MAX_EXCERPT_LENGTH).split('\n');
  const diff = lines.slice(0, MAX_EXCERPT_LINES).map(line => sign + line);
  if (start > 0) diff.unshift(OMISSION);
  if (lines.length > MAX_EXCERPT_LINES || rest.length > MAX_EXCERPT_LENGTH) diff.push(OMISSION);
  return diff;
}

/** @param {string} line */
function diffLineElement(line) {
  if (line === OMISSION) return element('span', '⋯', 'soft');

  const text = `${line[0]} ${line.slice(1)}`;
  if (line.startsWith('+')) return element('ins', text);
  return element(line.startsWith('-') ? 'del' : 'span', text);
}
