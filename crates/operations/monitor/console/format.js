// Formats text, numbers and times for display.

/** Line separators and bidirectional controls, with which one text could pose as another. */
const DECEPTIVE_CHARACTERS = /[\u2028-\u202e\u2066-\u2069]/g;

/**
 * Escapes deceptive characters as the shell does.
 * @param {string} text
 */
export function escaped(text) {
  return text.replace(DECEPTIVE_CHARACTERS, match => '\\u' + match.charCodeAt(0).toString(16));
}

/** @param {number} value */
export function number(value) {
  return value.toLocaleString('en', { maximumFractionDigits: value < 10 ? 2 : 0 });
}

/**
 * @param {number} value
 * @param {string} singular
 */
export function count(value, singular, plural = singular + 's') {
  return `${number(value)} ${value === 1 ? singular : plural}`;
}

/**
 * Describes a list that may be truncated, as in "200 of 300 watches".
 * @param {number} listed
 * @param {number} total
 * @param {string} singular
 * @param {string} [plural]
 */
export function partialCount(listed, total, singular, plural) {
  return (listed < total ? `${number(listed)} of ` : '') + count(total, singular, plural);
}

/** @param {number} bytes */
export function size(bytes) {
  if (bytes < 1024) return `${bytes} B`;
  if (bytes < 1024 ** 2) return `${(bytes / 1024).toFixed(1)} KB`;
  if (bytes < 1024 ** 3) return `${(bytes / 1024 ** 2).toFixed(1)} MB`;
  return `${(bytes / 1024 ** 3).toFixed(1)} GB`;
}

/** @param {number} bytesPerSecond */
export function byteRate(bytesPerSecond) {
  return size(Math.round(bytesPerSecond)) + '/s';
}

/** @param {number} ms */
export function duration(ms) {
  const seconds = Math.max(0, Math.floor(ms / 1000));
  const minutes = Math.floor(seconds / 60) % 60;
  const hours = Math.floor(seconds / 3600) % 24;
  const days = Math.floor(seconds / 86400);

  if (days) return hours ? `${days} d ${hours} h` : `${days} d`;
  if (hours) return minutes ? `${hours} h ${minutes} min` : `${hours} h`;
  return minutes ? `${minutes} min` : `${seconds} s`;
}

/** @param {number} ms */
export function time(ms) {
  return new Date(ms).toLocaleTimeString();
}

/** @param {number} ms */
export function dateTime(ms) {
  // The Swedish locale writes dates as in ISO 8601.
  return new Date(ms).toLocaleString('sv', { timeZoneName: 'short' });
}

/**
 * @param {number} startMs
 * @param {number} nowMs
 */
export function since(startMs, nowMs) {
  return `since ${time(startMs)} (${duration(nowMs - startMs)})`;
}
