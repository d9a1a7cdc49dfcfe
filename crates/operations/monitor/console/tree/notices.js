// The tree view's messages: the result of an action, and the notice that a znode has changed.

import { showLogin } from '../account.js';
import * as api from '../api.js';
import { byId, setText } from '../dom.js';

/** @typedef {{ label: string, run: () => unknown }} Action */

/** @type {?Action} */
let noticeAction = null;

byId('notice-action').addEventListener('click', event => {
  // A double click on "Show current data" would also hit "Acknowledge", which replaces it.
  if (event.detail < 2) noticeAction?.run();
});

/** @param {string} text */
export function showStatus(text) {
  setText('note', text);
  byId('note').className = 'success';
}

/** @param {unknown} error */
export function showError(error) {
  setText('note', api.errorMessage(error));
  byId('note').className = '';
  if (api.isDenied(error)) showLogin();
}

/**
 * Shows a notice beside the tabs, where it does not move the content.
 * @param {string} text
 * @param {?Action} action
 */
export function showNotice(text, action = null) {
  noticeAction = action;
  setText('notice-text', text);
  setText('notice-action', action?.label ?? '');
  byId('notice-action').hidden = !action;
}
