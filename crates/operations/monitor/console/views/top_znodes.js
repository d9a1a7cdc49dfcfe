// The busiest and the largest znodes.

import * as api from '../api.js';
import { setTable, setText } from '../dom.js';
import * as format from '../format.js';
import { patternLink } from '../routes.js';

/** @import { Overview } from '../responses' */

export const scope = 'Reads are counted only for the clients of';

export async function refresh() {
  const largest = await api.get('largest');
  const scanned = format.count(largest.searched, 'znode');
  let caption = largest.is_whole
    ? `Scanned ${scanned} within the last minute.`
    : `Only ${scanned} were scanned, so larger ones may exist. ` +
      'For a full scan, run: oxkeeper snapshot --summary / FILE.';
  if (largest.omits_protected) {
    caption +=
      ' Znodes that are not readable by everyone are omitted, with their subtrees. ' +
      'Log in as the superuser to include them.';
  }

  setText('searched', caption);
  setTable('by-data', largest.by_data, [
    ['Path', patternLink, 'wrap'],
    ['Bytes', row => row.size, 'number'],
  ]);
  setTable('by-children', largest.by_children, [
    ['Path', patternLink, 'wrap'],
    ['Children', row => row.size, 'number'],
  ]);
}

/** @param {Overview} overview */
export function showOverview(overview) {
  setText('busy-text', busyPathsCaption(overview));
  setTable('busy-paths', overview.busy_paths, [
    ['Path', patternLink, 'wrap'],
    ['Reads/s', row => row.reads, 'number'],
    ['Writes/s', row => row.writes, 'number'],
  ]);

  setTable('busiest', overview.busiest, [
    ['Path', patternLink, 'wrap'],
    ['Reads', row => row.reads, 'number'],
    ['Bytes read', row => format.size(row.read_bytes), 'number'],
    ['Writes', row => row.writes, 'number'],
    ['Bytes written', row => format.size(row.write_bytes), 'number'],
  ]);
}

/** @param {Overview} overview */
function busyPathsCaption(overview) {
  if (!overview.busy_paths_on) return 'Disabled by oxkeeper.busyPaths.enabled=false.';
  if (!overview.busy_paths.length) return 'No recent reads on this server, and no recent writes.';
  return (
    'Reads on this server and writes on all servers in the last 10 to 20 seconds. ' +
    'A path that ends in /* sums up the children, and any path below them that does not exist ' +
    'or that you cannot read. Log in as the superuser to see their names. ' +
    'Paths below 1 % of the busiest are omitted.'
  );
}
