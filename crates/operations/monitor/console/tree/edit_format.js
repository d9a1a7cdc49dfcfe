// Converts between stored bytes and the editor's text, without changing any other byte.

/** @import { Value } from '../responses' */

/**
 * @typedef {object} EditFormat
 * @property {string} text The editor's initial text.
 * @property {string} hint
 * @property {(text: string) => Uint8Array<ArrayBuffer>} encode Returns the stored bytes for the initial text.
 */

const BOM = '\ufeff';
const CR_SYMBOL = '␍';
const HEX_BYTES_PER_LINE = 16;
const utf8 = new TextEncoder();

/**
 * @param {Value} value
 * @param {boolean} prefersHex
 * @returns {EditFormat}
 */
export function editFormat(value, prefersHex) {
  const usesHex = prefersHex || value.encoding === 'base64' || isProtobuf(value);
  return (usesHex ? null : textFormat(value.data ?? '')) ?? hexFormat(storedBytes(value));
}

/** @param {?Value} value */
export function isProtobuf(value) {
  return value?.view?.format === 'protobuf' || value?.view?.format === 'hbase';
}

/** @param {Value} value */
export function isJson(value) {
  // Only the server has seen all of a truncated value.
  return value.is_cut_off ? value.view?.format === 'json' : !jsonError(storedBytes(value));
}

/**
 * Returns why the bytes are not JSON, or null. A BOM is allowed.
 * @param {Uint8Array} bytes
 */
export function jsonError(bytes) {
  try {
    JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(bytes));
    return null;
  } catch (error) {
    return String(error);
  }
}

/** @param {Value} value */
function storedBytes(value) {
  const data = value.data ?? '';
  if (value.encoding !== 'base64') return utf8.encode(data);
  return Uint8Array.from(atob(data), character => character.charCodeAt(0));
}

/**
 * Protects carriage returns, which a textarea turns into newlines, and keeps a BOM at the start.
 * @param {string} stored
 * @returns {?EditFormat} Null if the text cannot be represented unambiguously.
 */
function textFormat(stored) {
  const bom = stored.startsWith(BOM) ? BOM : '';
  const body = stored.slice(bom.length);
  if (!body.includes('\r')) {
    return { text: body, hint: '', encode: text => utf8.encode(bom + text) };
  }

  const hasOnlyCrlf = !/[\r\n]/.test(body.replaceAll('\r\n', ''));
  if (hasOnlyCrlf) {
    return {
      text: body.replaceAll('\r', ''),
      hint: 'Lines are saved with CRLF.',
      encode: text => utf8.encode(bom + text.replaceAll('\n', '\r\n')),
    };
  }

  if (body.includes(CR_SYMBOL)) return null;
  return {
    text: body.replaceAll('\r', CR_SYMBOL),
    hint: `${CR_SYMBOL} is saved as a carriage return.`,
    encode: text => utf8.encode(bom + text.replaceAll(CR_SYMBOL, '\r')),
  };
}

/**
 * @param {Uint8Array} stored
 * @returns {EditFormat}
 */
function hexFormat(stored) {
  let text = '';
  for (const [offset, byte] of stored.entries()) {
    if (offset > 0) text += offset % HEX_BYTES_PER_LINE ? ' ' : '\n';
    text += byte.toString(16).padStart(2, '0');
  }
  return { text, hint: 'Editing in hex: two digits per byte.', encode: parseHex };
}

/** @param {string} text */
function parseHex(text) {
  for (const [index, line] of text.split('\n').entries()) {
    const invalid = line.split(/\s+/).find(word => word.length % 2 === 1 || /[^\da-f]/i.test(word));
    if (invalid) {
      throw new Error(
        `Invalid hex "${invalid.slice(0, 20)}" in line ${index + 1}: ` +
          'expected two digits per byte. Nothing was saved.',
      );
    }
  }
  return Uint8Array.from(text.match(/\S\S/g) ?? [], digits => parseInt(digits, 16));
}
