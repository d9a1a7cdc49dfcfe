// The paths with the most watchers on this server, by kind of watch.

import * as api from '../api.js';
import { setTable, setText } from '../dom.js';
import * as format from '../format.js';
import { patternLink } from '../routes.js';

export const scope = 'These are the watches of the clients of';

export async function refresh() {
  const { paths, watches } = await api.get('watches');
  const title =
    watches.length < paths
      ? `The ${watches.length} paths with the most watchers, of ${format.number(paths)}`
      : format.count(paths, 'watched path');

  setText('watches-title', `${title} on this server`);
  setTable('watched', watches, [
    ['Path', patternLink, 'wrap'],
    ['Watchers', row => row.watchers, 'number'],
    ['Data', row => row.data, 'number'],
    ['Children', row => row.children, 'number'],
    ['Persistent', row => row.persistent, 'number'],
    ['Recursive', row => row.recursive, 'number'],
  ]);
}
