// One page of a znode's children, with a filter and marks for parents and ephemerals.

import { byId, onClick, onSubmit, setList, setText, typedById } from '../dom.js';
import * as format from '../format.js';
import { childPath, currentRoute, treeUrl, znodeLink } from '../routes.js';

/** @import { ChildMarks, Znode } from '../responses' */

const MIN_CHILDREN_FOR_FILTER = 10;
const filterInput = typedById('filter', HTMLInputElement);

/** @type {?Znode} */
let listing = null;

onSubmit('child-filter', () => openPage({ filter: filterInput.value }));
onClick('next', () => openPage({ after: listing?.children.at(-1) ?? '' }));
onClick('previous', () => openPage({ before: listing?.children[0] ?? '' }));
// Back returns to this position.
onClick('children', () => history.replaceState({ childrenTop: byId('children').scrollTop }, ''));

/** @param {string} filter */
export function resetChildren(filter) {
  listing = null;
  filterInput.value = filter;
}

/**
 * @param {Znode} znode
 * @param {string} filter
 */
export function showChildren(znode, filter) {
  if (znode === listing) return;
  const isFirst = !listing;

  // A refresh never hides the filter, because the operator may be typing in it.
  const needsFilter = znode.child_count >= MIN_CHILDREN_FOR_FILTER || filter !== '';
  if (needsFilter || isFirst) byId('child-filter').hidden = !needsFilter;
  listing = znode;

  const { children, first, matching } = znode;
  const title = format.count(znode.child_count, 'child', 'children');
  const links = children.map((name, at) => childLink(znode.path, name, znode.child_marks?.[at]));
  setText('children-title', znode.may_read ? title : 'Children: permission denied');
  setList('children', links);

  const isOnePage = children.length === matching;
  byId('pages').hidden = isOnePage && !filter;
  for (const id of ['previous', 'next']) byId(id).hidden = isOnePage;
  byId('previous').toggleAttribute('disabled', first === 0);
  byId('next').toggleAttribute('disabled', first + children.length >= matching);
  setText('range', rangeText(znode));
  if (isFirst) byId('children').scrollTo(0, history.state?.childrenTop ?? 0);
}

/**
 * The style sheet draws the marks, so they are not copied with a name, and no name can fake them.
 * @param {string} parent
 * @param {string} name
 * @param {ChildMarks} [marks]
 */
function childLink(parent, name, marks) {
  const link = znodeLink(childPath(parent, name), name);
  if (marks?.has_children) Object.assign(link, { className: 'parent', title: 'Has children' });
  if (marks?.is_ephemeral) Object.assign(link, { className: 'ephemeral', title: 'Ephemeral' });
  return link;
}

/** @param {Znode} znode */
function rangeText({ children, first, matching }) {
  if (!children.length) return matching ? 'No more.' : 'No matches. The filter is case-sensitive.';
  if (children.length === matching) return format.count(matching, 'match', 'matches');

  const last = first + children.length;
  return `${format.number(first + 1)} to ${format.number(last)} of ${format.number(matching)}`;
}

/** @param {Record<string, string>} parameters */
function openPage(parameters) {
  const { path, page } = currentRoute();
  location.hash = treeUrl(path, { filter: page.filter, ...parameters });
}
