// Calls the admin API of the server that served the page.

/** @import { Responses } from './responses' */
/** @typedef {Record<string, string | number | undefined>} Query */

/** Without a timeout, a hung server would stop the polling permanently. */
const READ_TIMEOUT_MS = 30_000;
/** Longer than the server waits for a write, so that its own explanation arrives first. */
const WRITE_TIMEOUT_MS = 60_000;
/** What a proxy answers if the server is down or hung. */
const GATEWAY_STATUSES = [502, 503, 504];
const NO_RESPONSE = 'The server did not respond.';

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

class NoResponseError extends Error {
  message = NO_RESPONSE;
}

/** A proxy has answered instead of the server, usually because the login there has expired. */
export class ProxyError extends Error {
  /** @param {Response} response */
  constructor(response) {
    super(
      'A proxy did not forward the request to the server. If your login there has expired, ' +
        'reload the page.',
    );
    /** Whether the browser asks for a password on each such response. */
    this.opensDialog = /\bbasic\b/i.test(response.headers.get('WWW-Authenticate') ?? '');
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
  const sent = credentials;
  const response = request(endpoint, query, { signal: AbortSignal.timeout(READ_TIMEOUT_MS) });
  await Promise.allSettled([response]);

  // A response for the previous user must not reach the page after a logout.
  return sent === credentials ? response : get(endpoint, query);
}

/**
 * @param {'node' | 'disconnect' | 'end_session'} endpoint
 * @param {Query} query
 * @param {Uint8Array<ArrayBuffer>} [body]
 */
export async function post(endpoint, query, body) {
  const signal = AbortSignal.timeout(WRITE_TIMEOUT_MS);
  try {
    await request(endpoint, query, { method: 'POST', body, signal });
  } catch (error) {
    if (!(error instanceof NoResponseError)) throw error;
    const advice = 'The change may still take effect, so check before you try again.';
    throw new Error(`${NO_RESPONSE} ${advice}`, { cause: error });
  }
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
  return hasStatus(error, 403);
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

  const response = await fetch(url, {
    ...options,
    // The browser needs `Authorization` for a proxy's Basic authentication.
    headers: { 'X-Oxkeeper-Authorization': authorization() },
    cache: 'no-store',
    // A redirect leads to a login page, which must not receive the password.
    redirect: 'manual',
  }).catch(failWithoutResponse);
  const isJson = response.headers.get('Content-Type')?.startsWith('application/json') ?? false;
  if (response.ok && isJson) return response.json().catch(failWithoutResponse);
  if (isFromProxy(response, isJson)) throw new ProxyError(response);

  const body = await response.json().catch(() => null);
  if (!body?.error && GATEWAY_STATUSES.includes(response.status)) failWithoutResponse();

  const status = `The request failed: ${response.statusText || 'error'} (HTTP ${response.status}).`;
  throw new HttpError(response.status, body?.error || status);
}

/**
 * Replaces the browser's own texts, such as "Failed to fetch" and "signal timed out".
 * @returns {never}
 */
function failWithoutResponse() {
  throw new NoResponseError();
}

/** Returns a value even without a login, because the server recognises the console by it. */
function authorization() {
  if (!credentials) return 'none';

  // A header value is a string of bytes, and other clients send their passwords as UTF-8.
  return 'digest ' + String.fromCharCode(...new TextEncoder().encode(credentials));
}

/**
 * The server sends the console neither a redirect nor 401, and its results and denials are JSON.
 * @param {Response} response
 * @param {boolean} isJson
 */
function isFromProxy(response, isJson) {
  if (response.type === 'opaqueredirect' || response.status === 401) return true;

  // A login page can have status 200 or 403. nginx answers an expired certificate with 400.
  return !isJson && (response.ok || [400, 403].includes(response.status));
}
