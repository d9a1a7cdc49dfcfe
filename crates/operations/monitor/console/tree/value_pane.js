// Shows and edits the data of a znode. The editor starts from the stored bytes, never from the
// view that the server has decoded.

import { byId, isInUse, onClick, setText, typedById } from '../dom.js';
import * as format from '../format.js';
import { editFormat } from './edit_format.js';

/** @import { Znode } from '../responses' */
/** @import { EditFormat } from './edit_format.js' */

const FORMAT_NAMES = {
  text: 'Text',
  json: 'JSON',
  protobuf: 'Protobuf',
  hbase: 'HBase',
  binary: 'Binary',
};
const MODES = /** @type {const} */ (['decoded', 'raw', 'hex']);

export class ValuePane {
  /** @type {?Znode} */
  #znode = null;
  /** @type {typeof MODES[number]} */
  #selectedMode = 'decoded';
  /** @type {?EditFormat} */
  #draft = null;
  /** Whether the stored data is shown together with the editor. */
  #isComparing = false;
  #mayEdit = false;
  #editor = typedById('data', HTMLTextAreaElement);

  constructor() {
    for (const mode of MODES) {
      onClick(`mode-${mode}`, () => {
        this.#selectedMode = mode;
        this.#render();
      });
    }
  }

  get isEditing() {
    return this.#draft !== null;
  }

  get hasChanges() {
    return this.#draft !== null && this.#editor.value !== this.#draft.text;
  }

  /** The znode whose stored data the operator can see. */
  get visibleZnode() {
    return this.isEditing && !this.#isComparing ? null : this.#znode;
  }

  /** Prepares for another znode, and discards any edit. */
  reset() {
    this.#znode = null;
    this.#draft = null;
    this.#selectedMode = 'decoded';
    setText('value', '');
    byId('value').scrollTo(0, 0);
  }

  /**
   * Updates the stored data unless text in it is selected. Never changes the editor.
   * @param {Znode} znode
   */
  update(znode) {
    if (znode === this.#znode || (this.#znode && isInUse('value'))) return;
    this.#znode = znode;
    this.#render();
  }

  /**
   * Shows the stored data despite a selection or an edit.
   * @param {Znode} znode
   */
  reveal(znode) {
    this.#znode = znode;
    this.#isComparing = true;
    this.#render();
  }

  /** @param {boolean} mayEdit */
  allowEditing(mayEdit) {
    this.#mayEdit = mayEdit;
    this.#render();
  }

  startEditing() {
    if (!this.#znode) return;
    this.#draft = editFormat(this.#znode, this.#mode() === 'hex');
    this.#isComparing = false;
    this.#render();

    this.#editor.value = this.#draft.text;
    this.#editor.setSelectionRange(0, 0);
    this.#editor.focus();
  }

  stopEditing() {
    this.#draft = null;
    this.#render();
    byId('edit').focus();
  }

  /**
   * Runs a save with a read-only editor, because text typed meanwhile would be lost. Ignores a
   * second save, which would conflict with the first.
   * @param {() => Promise<void>} save
   */
  async whileLocked(save) {
    if (this.#editor.readOnly) return;

    this.#editor.readOnly = true;
    try {
      await save();
    } finally {
      this.#editor.readOnly = false;
    }
  }

  /** Returns null without a change, so that null data stays null. Throws on invalid hex. */
  editedBytes() {
    return this.#draft && this.hasChanges ? this.#draft.encode(this.#editor.value) : null;
  }

  #mode() {
    // Binary data has no decoded view.
    const isBinary = this.#znode?.view?.format === 'binary';
    return this.#selectedMode === 'decoded' && isBinary ? 'hex' : this.#selectedMode;
  }

  #render() {
    const znode = this.#znode;
    if (!znode) return;
    const { data, view, hex, stat } = znode;

    const size = format.count(stat.dataLength ?? 0, 'byte');
    setText('data-title', znode.may_read ? 'Data' : 'Data: permission denied');
    setText('data-facts', data && view ? `${FORMAT_NAMES[view.format]} · ${size}` : '');
    setText('data-warning', this.#warning(znode));

    const placeholder = data === null ? 'No data (null)' : 'Empty (0 bytes)';
    setText('value', { decoded: view?.text, raw: data, hex }[this.#mode()] ?? '');
    byId('value').className = this.#mode();
    byId('value').dataset.placeholder = znode.may_read && !data ? placeholder : '';
    byId('value').hidden = !this.visibleZnode;

    this.#renderControls(znode);
  }

  /** @param {Znode} znode */
  #renderControls(znode) {
    if (!this.isEditing) this.#editor.value = '';
    for (const id of ['data', 'save', 'cancel']) byId(id).hidden = !this.isEditing;

    const edit = typedById('edit', HTMLButtonElement);
    edit.hidden = this.isEditing || !this.#mayEdit || !znode.may_read || znode.path === '/';
    edit.disabled = Boolean(znode.is_cut_off);
    edit.title = znode.is_cut_off ? 'Too large to edit in the console.' : '';

    byId('modes').hidden = this.isEditing || !znode.data;
    byId('mode-decoded').hidden = znode.view?.format === 'binary';
    setText('mode-raw', znode.encoding === 'base64' ? 'Base64' : 'Raw');
    for (const mode of MODES) {
      byId(`mode-${mode}`).setAttribute('aria-pressed', String(mode === this.#mode()));
    }
  }

  /** @param {Znode} znode */
  #warning(znode) {
    if (this.#draft) {
      const { text, hint } = this.#draft;
      if (format.escaped(text) === text) return hint;
      return `${hint} Contains invisible characters that may reorder the text.`;
    }

    const isTruncated = this.#mode() === 'decoded' ? znode.view?.is_cut_off : znode.is_cut_off;
    return isTruncated ? 'Truncated. To read all of the data, use oxkeeper cli get.' : '';
  }
}
