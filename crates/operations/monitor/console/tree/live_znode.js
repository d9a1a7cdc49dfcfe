// Keeps a copy of a znode current by polling its Stat and rereading what has changed.

import * as api from '../api.js';

/** @import { Znode } from '../responses' */
/** @import { Route } from '../routes.js' */

/** A child can become a parent without changing this znode's Stat, so lists are also reread. */
const POLLS_PER_LISTING = 5;

export class LiveZnode {
  /**
   * The last response with the data and ACL; null if the znode does not exist.
   * @type {?Znode}
   */
  content = null;
  /**
   * The last response with the children.
   * @type {?Znode}
   */
  listing = null;
  /**
   * The last response of any kind, which has the newest Stat.
   * @type {?Znode}
   */
  latest = null;
  #isLoaded = false;
  #pollsSinceListing = 0;
  #queue = Promise.resolve();

  /** @param {Route} route */
  constructor(route) {
    this.route = route;
  }

  /** Runs after earlier updates, so that a slow response cannot replace a newer one. */
  update() {
    const update = this.#queue.then(() => this.#readChanges());
    this.#queue = update.catch(() => {});
    return update;
  }

  async #readChanges() {
    const { path, page } = this.route;
    const parts = this.#isLoaded ? await this.#changedParts() : ['data', 'acl', 'children'];
    if (!parts.length) return;

    this.latest = await read({ path, ...page, order: 'natural', parts: parts.join() });
    this.#isLoaded = true;
    if (!this.latest || parts.includes('data')) this.content = this.latest;
    if (!this.latest || parts.includes('children')) this.listing = this.latest;
    if (parts.includes('children')) this.#pollsSinceListing = 0;
  }

  async #changedParts() {
    const current = await readStat(this.route.path);
    this.#pollsSinceListing++;
    const hasMarks = Boolean(this.listing?.children.length);
    const areMarksOld = hasMarks && this.#pollsSinceListing >= POLLS_PER_LISTING;

    const parts = [];
    if (contentKey(current) !== contentKey(this.content)) parts.push('data', 'acl');
    if (areMarksOld || childrenKey(current) !== childrenKey(this.listing)) parts.push('children');
    return parts;
  }
}

/** @param {string} path */
export function readStat(path) {
  return read({ path, parts: 'stat' });
}

/**
 * Returns a value that changes with the data and ACL.
 * @param {?Znode} znode
 */
export function contentKey(znode) {
  return znode && [znode.stat.czxid, znode.stat.mzxid, znode.stat.aclVersion].join();
}

/**
 * Returns a value that changes with the children and the permission to list them.
 * @param {?Znode} znode
 */
export function childrenKey(znode) {
  return znode && [znode.stat.czxid, znode.stat.pzxid, znode.stat.aclVersion].join();
}

/**
 * Returns null if the znode does not exist.
 * @param {api.Query} query
 */
async function read(query) {
  try {
    return await api.get('node', query);
  } catch (error) {
    if (api.hasStatus(error, 404)) return null;
    throw error;
  }
}
