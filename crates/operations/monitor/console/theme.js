// Follows the system's light or dark theme until the user chooses one.

import { onClick } from './dom.js';

const STORAGE_KEY = 'oxkeeper-theme';
const prefersDark = matchMedia('(prefers-color-scheme: dark)');

export function initTheme() {
  applyTheme();
  prefersDark.addEventListener('change', applyTheme);
  onClick('theme', () => {
    localStorage.setItem(STORAGE_KEY, isDark() ? 'light' : 'dark');
    applyTheme();
  });
}

function isDark() {
  const choice = localStorage.getItem(STORAGE_KEY);
  return choice ? choice === 'dark' : prefersDark.matches;
}

function applyTheme() {
  document.documentElement.classList.toggle('dark', isDark());
}
