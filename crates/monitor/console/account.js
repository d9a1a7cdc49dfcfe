// The form for digest authentication.

import * as api from './api.js';
import { onSubmit, setText, typedById } from './dom.js';

/** @param {() => void} onChange Called after logging in or out. */
export function initLogin(onChange) {
  const user = typedById('user', HTMLInputElement);
  const password = typedById('password', HTMLInputElement);

  onSubmit('login', () => {
    const logsIn = !api.hasCredentials() && user.value !== '';
    api.setCredentials(logsIn ? `${user.value}:${password.value}` : '');
    password.value = '';
    setText('log', logsIn ? 'Log out' : 'Log in');
    onChange();
  });
}

export function showLogin() {
  typedById('account', HTMLDetailsElement).open = true;
}
