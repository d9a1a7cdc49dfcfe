// Calls the admin API of the server that served the page.

/** @import { Responses } from './responses' */
/** @typedef {Record<string, string | number | undefined>} Query */

/** Without a timeout, a hung server would stop the polling and keep looking healthy. */
const READ_TIMEOUT_MS = 30_000;

/** USER:PASSWORD for digest authentication. It is kept only in memory. */
let credentials = '';

class HttpError extends Error {
  /**
   * @param {number} status
   * @param {string} message
   */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** @param {string} userAndPassword Empty to log out. */
export function setCredentials(userAndPassword) {
  credentials = userAndPassword;
}

export function hasCredentials() {
  return credentials !== '';
}

/**
 * @template {keyof Responses} Endpoint
 * @param {Endpoint} endpoint
 * @param {Query} query
 * @returns {Promise<Responses[Endpoint]>}
 */
export async function get(endpoint, query = {}) {
  const response = await request(endpoint, query, { signal: AbortSignal.timeout(READ_TIMEOUT_MS) });
  return response.json();
}

/**
 * @param {'node' | 'disconnect' | 'end_session'} endpoint
 * @param {Query} query
 * @param {Uint8Array} [body]
 */
export async function post(endpoint, query, body) {
  const response = await request(endpoint, query, { method: 'POST', body });
  // A proxy's login page has status 200 too, but is not JSON.
  await response.json();
}

/**
 * @param {unknown} error
 * @param {number[]} statuses
 */
export function hasStatus(error, ...statuses) {
  return error instanceof HttpError && statuses.includes(error.status);
}

/** @param {unknown} error */
export function isDenied(error) {
  return hasStatus(error, 401, 403);
}

/** @param {unknown} error */
export function errorMessage(error) {
  return error instanceof Error ? error.message : String(error);
}

/**
 * @param {string} endpoint
 * @param {Query} query
 * @param {RequestInit} options
 */
async function request(endpoint, query, options) {
  // The URL is relative, because a proxy may add a path prefix.
  const url = new URL('api/' + endpoint, location.href);
  for (const [name, value] of Object.entries(query)) {
    if (value !== undefined) url.searchParams.set(name, String(value));
  }

  const headers = credentials ? { Authorization: 'digest ' + credentials } : undefined;
  const response = await fetch(url, {
    ...options,
    headers,
    cache: 'no-store',
    credentials: 'omit',
  });
  if (response.ok) return response;

  const body = await response.json().catch(() => ({}));
  throw new HttpError(response.status, body.error || `HTTP status ${response.status}`);
}
