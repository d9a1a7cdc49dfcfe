// Tests the console as a user who is not the superuser, and as a caller on another machine.
// tests/monitoring/console.rs creates the znodes, the lock and the load.
'use strict';
const assert = require('node:assert/strict');
const { PREFIX, createFixture } = require('./live.js');

/** @typedef {import('puppeteer-core').Page} Page */
/** @typedef {import('./live.js').Fixture & { base: string, others: string[] }} Fixture */

/** @type {(fixture: Fixture, hash: string) => Promise<unknown>} */
const go = ({ page }, hash) => page.evaluate(target => (location.hash = target), hash);

/** @type {(page: Page, user: string, password: string) => Promise<void>} */
async function logIn(page, user, password) {
  await page.$eval('#account', account => (account.open = true));
  await page.$eval('#user', (input, name) => (input.value = name), user);
  await page.type('#password', password + '\n');
}

/** @type {(page: Page) => Promise<string>} Includes hidden elements and the values of fields. */
const everything = page =>
  page.$eval('main', main => {
    const fields = [...main.querySelectorAll('input, textarea')];
    return main.innerHTML + fields.map(field => field.value).join();
  });

/** @type {(fixture: Fixture) => () => void} Holds all requests until the result is called. */
function hang({ hooks }) {
  let release;
  const released = new Promise(resolve => (release = resolve));
  hooks.intercept = () => released;
  return release;
}

/** @param {Fixture} fixture */
async function loadIsShownWithoutHiddenNames(fixture) {
  const { page, has, picture, others } = fixture;
  await go(fixture, '#/busy');
  for (const pattern of ['/polled/*', '/queue/*', '/wide/*', '/app/*']) {
    await has('#busy-paths', pattern);
  }
  await has('#busiest', '/*');
  await has('#busy-text', 'Log in as the superuser');
  await has('#searched', 'are omitted, with their subtrees');
  assert.doesNotMatch(await everything(page), /classified/);

  await has('#scope', 'only for the clients of server 1');
  const expected = others.map(base => `${base}/#/busy`).join();
  const hasLinks = wanted => [...document.querySelectorAll('#scope a')].join() === wanted;
  await page.waitForFunction(hasLinks, {}, expected);
  await picture('user-busy');
}

/** @param {Fixture} fixture */
async function waiterIsNotCalledHolder(fixture) {
  for (const [path, role] of [
    ['/lock/lock-0000000000', 'holder'],
    ['/lock/lock-0000000001', 'waiter'],
    ['/unlisted/lock-0000000001', 'owner'],
  ]) {
    await go(fixture, `#/tree${path}?tab=who`);
    await fixture.has('#owners', path);
    assert.equal(await fixture.text('#owners td'), role);
  }
}

/** @param {Fixture} fixture */
async function ownersAreCurrentOrHidden(fixture) {
  const { page, base, has, text, picture } = fixture;
  await go(fixture, '#/tree/lock?tab=who');
  await has('#owners-title', '2 ephemerals');
  assert.doesNotMatch(await text('#owners'), /disconnected/);

  // This changes no znode.
  const session = await text('#owners a');
  const options = { method: 'POST', headers: { Authorization: 'digest user:password' } };
  assert((await fetch(`${base}/api/disconnect?session=${session}`, options)).ok);
  await has('#owners', 'disconnected');
  await picture('user-owners');

  const release = hang(fixture);
  await has('#verdict', 'Server not responding');
  await has('#findings', 'What to do: run oxkeeper status');
  await has('#findings a', 'server 2');
  await page.waitForSelector('#lock', { hidden: true });
  await go(fixture, '#/overview');
  await has('#members', 'cannot be reached');
  await has('#scope', 'server 2');
  await picture('user-hung');
  release();
  await has('#members', 'up since');
}

/** @param {Fixture} fixture */
async function wrongPasswordCanBeCorrected(fixture) {
  const { page, has, text } = fixture;
  await go(fixture, '#/tree/private');
  await logIn(page, 'user', 'wrong');
  await has('#data-title', 'permission denied');
  await page.type('#password', 'password\n');
  await has('#value', 'confidential');
  assert.equal(await text('#notice-text'), '');

  await page.keyboard.press('Enter');
  assert.equal(await text('#account summary'), 'Logged in as user');
  await fixture.picture('user-login');
}

/** @param {Fixture} fixture */
async function editIsNotDiscardedSilently(fixture) {
  const { page, has, dialogs } = fixture;
  await page.locator('#edit').click();
  await page.keyboard.type('draft ');

  dialogs.accepts = false;
  for (const discard of [
    () => page.click('#commands'),
    () => page.evaluate(() => location.reload()),
    () => page.click('#cancel'),
    () => page.click('#log'),
    () => page.click('#up'),
  ]) {
    const asked = new Promise(resolve => page.once('dialog', resolve));
    await discard();
    await asked;
    await page.waitForFunction(() => location.hash === '#/tree/private');
  }
  dialogs.accepts = true;

  await logIn(page, 'user', 'wrong');
  await has('#data-title', 'permission denied');
  await logIn(page, 'user', 'password');
  await has('#value', 'confidential');
  assert.equal(await page.$eval('#data', editor => editor.value), 'draft confidential');
  await page.click('#cancel');
}

/** @param {Fixture} fixture */
async function wrongPasswordAcknowledgesNoChange({ page, base, has, write }) {
  await page.locator('#edit').click();
  await page.keyboard.type('draft ');
  await logIn(page, 'user', 'wrong');
  await has('#notice', 'Your access to the znode has changed');

  // Accepts whatever the notice offers: "Show current data", then "Acknowledge".
  for (let count = 0; count < 2; count++) await page.$eval('#notice-action', it => it.click());
  await write('set', '/private', 'theirs');
  await logIn(page, 'user', 'password');
  await has('#acl', 'digest:user');
  await page.click('#save');
  await page.waitForFunction(() => document.querySelector('#note').textContent);

  const headers = { Authorization: 'digest user:password' };
  const stored = async () =>
    (await (await fetch(`${base}/api/node?path=/private`, { headers })).json()).data;
  assert.equal(await stored(), 'theirs');
  await has('#note', 'from version 0 to 1. Nothing was saved.');

  // Once the operator has seen the change, the draft can replace it.
  await page.click('#notice-action');
  await has('#value', 'theirs');
  await page.click('#notice-action');
  await page.click('#save');
  await has('#note', 'Done.');
  assert.equal(await stored(), 'draft confidential');
}

/** @param {Fixture} fixture */
async function errorsAreNamed(fixture) {
  const { page, has } = fixture;
  for (const [parent, name, error] of [
    ['/app', '.', 'Invalid path'],
    ['/lock/lock-0000000001', 'child', 'ephemeral znode cannot have children'],
  ]) {
    await go(fixture, `#/tree${parent}`);
    await has('#crumbs', parent.split('/').at(-1));
    await page.locator('#child').fill(name);
    await page.click('#create');
    await has('#note', error);
  }
}

/** @param {Fixture} fixture */
async function childListKeepsSpacesAndItsPosition(fixture) {
  const { page, has } = fixture;
  await go(fixture, '#/tree/wide');
  await has('#children', 'child-150');
  assert.equal(await page.$eval('#children a', link => link.innerText), 'a  b');

  await page.click('#children a[href$="child-150"]');
  await has('#crumbs', 'child-150');
  await has('#children-title', '0 children');
  await page.goBack();
  await has('#children', 'child-150');
  assert((await page.$eval('#children', list => list.scrollTop)) > 0);

  await page.type('#filter', 'CHILD\n');
  await has('#range', 'case-sensitive');
}

/** @param {Fixture} fixture */
async function logoutClearsThePageWhileTheServerHangs(fixture) {
  const { page, has } = fixture;
  const secrets = /confidential|digest:user|tpUq/;
  await go(fixture, '#/tree/private?tab=history');
  await has('#changes', 'confidential');
  await page.click('#tab-data');
  await has('#acl', 'digest:user');

  // The page has asked for the data as the user, and gets it only after the logout.
  const release = hang(fixture);
  const requested = page.waitForRequest(request => request.url().includes('data%2Cacl'));
  await page.click('#go button');
  await requested;
  await page.click('#log');
  assert.doesNotMatch(await everything(page), secrets);

  release();
  await has('#data-title', 'permission denied');
  assert.doesNotMatch(await everything(page), secrets);
}

/**
 * @param {Page} page
 * @param {string} base
 * @param {Parameters<typeof createFixture>[2]} helpers
 * @param {string[]} others The consoles of the other members.
 * @returns {Promise<string>} The origin of the proxy through which the page is loaded.
 */
async function testAsUser(page, base, helpers, others) {
  const fixture = { ...(await createFixture(page, base, helpers)), base, others };
  await page.goto(`${fixture.origin}${PREFIX}/`);
  await logIn(page, 'user', 'password');

  for (const test of [
    loadIsShownWithoutHiddenNames,
    waiterIsNotCalledHolder,
    ownersAreCurrentOrHidden,
    wrongPasswordCanBeCorrected,
    editIsNotDiscardedSilently,
    wrongPasswordAcknowledgesNoChange,
    errorsAreNamed,
    childListKeepsSpacesAndItsPosition,
    logoutClearsThePageWhileTheServerHangs,
  ]) {
    await test(fixture);
  }
  return fixture.origin;
}

/**
 * @param {Page} page
 * @param {string} base Has a host other than localhost.
 * @param {{ has: Function, picture: Function }} helpers
 */
async function testRemoteCaller(page, base, { has, picture }) {
  const visibleText = () => page.$eval('main', main => main.innerText);
  for (const view of ['tree', 'busy', 'watches', 'clients', 'overview']) {
    await page.goto('about:blank');
    await page.goto(`${base}/#/${view}`);
    await has('#refused', 'oxkeeper.console.enabled');

    const shown = await visibleText();
    assert.match(shown, /The console and its API show znodes and clients only/);
    assert.equal(shown.split('oxkeeper.console.enabled').length, 2, shown);
    assert.match(shown, /Healthy|Serving clients/);
    assert.doesNotMatch(shown, /per second|No data|No recent|Busiest|Watched|Searching/);
  }
  assert.match(await visibleText(), /1 \(this server\)/);
  await picture('remote');

  await logIn(page, 'super', 'secret');
  await page.waitForSelector('#refused', { hidden: true });
  await page.waitForSelector('#rates svg', { visible: true });
  await picture('remote-superuser');
  await page.click('#to-tree');
  await page.waitForSelector('#children a', { visible: true });

  await page.click('#log');
  await page.waitForSelector('#refused', { visible: true });
  assert.doesNotMatch(await everything(page), /#\/tree\/zookeeper/);
}

module.exports = { testAsUser, testRemoteCaller };
