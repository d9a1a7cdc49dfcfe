// The form for digest authentication.

import * as api from './api.js';
import { byId, onSubmit, setText, typedById } from './dom.js';

const user = typedById('user', HTMLInputElement);
const password = typedById('password', HTMLInputElement);

/**
 * @typedef {object} LoginHandlers
 * @property {() => boolean} mayLogOut Can ask the operator.
 * @property {(change: { endsLogin: boolean }) => void} onChange Called after logging in or out.
 */

/** @param {LoginHandlers} handlers */
export function initLogin({ mayLogOut, onChange }) {
  password.addEventListener('input', showButton);
  for (const input of [user, password]) {
    // Enter would press the button, but must never log out.
    input.addEventListener('keydown', event => {
      if (event.key === 'Enter' && logsOut()) event.preventDefault();
    });
  }

  onSubmit('login', () => {
    const endsLogin = api.hasCredentials();
    if (logsOut()) {
      if (!mayLogOut()) return;
      user.value = '';
    } else if (!user.value) {
      user.focus();
      return;
    }

    api.setCredentials(user.value && `${user.value}:${password.value}`);
    password.value = '';
    setText(
      'login-state',
      user.value ? `Logged in as ${user.value}` : 'Log in with digest authentication',
    );
    byId('login-hint').hidden = !user.value;
    showButton();
    onChange({ endsLogin });
  });
}

export function showLogin() {
  typedById('account', HTMLDetailsElement).open = true;
}

/** With a password typed, the button logs in again instead. */
function logsOut() {
  return api.hasCredentials() && !password.value;
}

function showButton() {
  setText('log', logsOut() ? 'Log out' : 'Log in');
}
