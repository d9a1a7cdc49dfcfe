// Tests the console in Chromium: it loads, updates, searches, opens and edits, interprets nothing as HTML, sends no
// requests elsewhere, logs no errors, and passes an accessibility check. Arguments: what to test, the addresses of the
// AdminServers, and a directory for screenshots. tests/monitoring/console.rs makes what is tested.
'use strict';
const assert = require('node:assert');
const path = require('node:path');
const axe = require('axe-core');
const puppeteer = require('puppeteer-core');
const { testLiveTree } = require('./live.js');
const { testAsUser, testRemoteCaller } = require('./user.js');
const testValues = require('./values.js');

const [what, addresses, pictures] = process.argv.slice(2);
const bases = addresses.split(',');
const wrong = [];
const asked = new Set();
const dialogs = { accepts: true, last: '' };
let page;

const until = (what, ...given) => page.waitForFunction(what, { timeout: 30000, polling: 20 }, ...given);
const has = (selector, wanted) =>
  until((selector, wanted) => document.querySelector(selector)?.textContent.includes(wanted), selector, wanted);
const text = selector => page.$eval(selector, found => found.textContent);
const back = () => page.evaluate(() => getComputedStyle(document.body).backgroundColor);

// Takes a picture, after a check of contrast, names and labels.
async function picture(name) {
  if (!await page.evaluate(() => 'axe' in window)) await page.evaluate(axe.source);
  const found = await page.evaluate(`axe.run(document, { resultTypes: ['violations'], runOnly: ['wcag2a', 'wcag2aa', 'wcag21a', 'wcag21aa'] })
    .then(result => result.violations.map(rule => rule.id + ': ' + rule.nodes.map(node => node.html + ' ' + node.failureSummary).join('\\n')))`);
  assert.deepStrictEqual(found, [], name);
  const [wide, screen] = await page.evaluate(() => [document.documentElement.scrollWidth, window.innerWidth]);
  assert(wide <= screen, `${name} is ${wide} wide on a screen of ${screen}`);
  await page.screenshot({ path: path.join(pictures, name + '.png'), optimizeForSpeed: true });
}

async function open(base, address = '') {
  // Another address behind # would not load the page again.
  await page.goto('about:blank');
  await page.goto(base + '/' + address);
}

const link = async name => {
  const found = await page.evaluateHandle(name => [...document.querySelectorAll('#children a')].find(link => link.textContent === name), name);
  assert(found.asElement(), name + ' is not among the children');
  return found.asElement();
};

// Holds the mouse button on a link across a refresh. It aims at a position, because a refresh invalidates element handles.
async function clickDuringRefresh(selector) {
  const [x, y] = await page.evaluate(selector => {
    const found = document.querySelector(selector);
    found.scrollIntoView({ block: 'center' });
    const { left, top, width, height } = found.getBoundingClientRect();
    return [left + width / 2, top + height / 2];
  }, selector);
  await page.mouse.move(x, y);
  await page.mouse.down();
  // The second refresh starts only after the first has drawn.
  for (let count = 0; count < 2; count++) await page.waitForRequest(request => request.url().includes('/health'));
  await page.mouse.up();
}

// A server under load, whose nodes have names and data that are dangerous if interpreted as HTML.
async function alone([base]) {
  await open(base);
  await has('#verdict', 'Healthy');
  await has('#summary', 'standalone');
  // The charts change under load.
  await until(() => /: [1-9][\d.,]* reads, [1-9][\d.,]* writes/.test(document.querySelector('#rates ~ .axis').textContent));
  await picture('overview-light');
  const light = await back();
  await page.click('#theme');
  assert.notStrictEqual(await back(), light, 'dark looks like light');
  await picture('overview-dark');

  // Uses only the keyboard.
  await page.keyboard.press('2');
  await has('#connections', '127.0.0.1:');
  await page.select('#order', 'requests_per_s');
  await until(() => parseFloat(document.querySelector('#connections tr:nth-child(2) td:nth-child(5)').textContent) > 0);
  await picture('clients-dark');
  await page.keyboard.press('3');
  await has('#watched', '/load');
  await has('#watches-title', '1 watched path on this server');
  await page.keyboard.press('4');
  await has('#busiest', '/load');
  // The load's node has the most requests, and its full path is shown.
  await until(() => {
    const cells = [...document.querySelectorAll('#busy-paths tr:nth-child(2) td')].map(cell => cell.textContent);
    return cells[0] === '/load/x' && Number(cells[1]) > 0 && Number(cells[2]) > 0;
  });
  await has('#by-data', '/big');
  await has('#searched', 'within the last minute');
  await picture('busy-dark');

  // A reload and a new window show the same part, in the same colours.
  await page.reload();
  await has('#busiest', '/load');
  assert.notStrictEqual(await back(), light);
  await page.keyboard.press('/');
  assert.strictEqual(await page.evaluate(() => document.activeElement.id), 'path');
  await page.keyboard.type('/');
  await page.keyboard.press('Enter');
  await has('#children', '<script>');

  // A node's name and data are shown as text.
  const scripts = await page.$$eval('script', found => found.length);
  for (const name of ['<script>window.hacked = 1', '<img src=x onerror="window.hacked = 1">', 'a?b#c%2F d']) {
    await (await link(name)).click();
    await until(name => document.querySelector('#path').value === '/' + name && document.querySelector('#value').textContent.includes('&amp;'), name);
    assert.strictEqual(await text('#value'), '<b onclick="hacked = 1">&amp;</b>');
    // The address of a path can be sent to somebody else.
    await page.reload();
    await until(name => document.querySelector('#path').value === '/' + name && document.querySelector('#value').textContent.includes('&amp;'), name);
    await page.goBack();
    await has('#children', '<script>');
  }
  assert.strictEqual(await page.$$eval('script', found => found.length), scripts);
  assert.strictEqual(await page.$$eval('main img', found => found.length), 0);
  assert.strictEqual(await page.evaluate(() => window.hacked), undefined);

  // Data that the ACL protects is hidden until a login.
  await (await link('users')).click();
  await has('#data-title', 'permission denied');
  assert(!(await page.content()).includes('of the user'));
  await page.type('#user', 'user');
  await page.type('#password', 'password');
  await page.click('#log');
  await until(() => document.querySelector('#value').textContent === 'of the user');

  // Edits, creates and deletes nodes.
  await page.click('#edit');
  await page.keyboard.type('new ');
  await page.click('#save');
  await has('#note', 'Done.');
  await has('#value', 'new of the user');
  await page.type('#child', 'made <here>');
  await page.click('#create');
  await until(() => document.querySelector('#path').value === '/users/made <here>' && !document.querySelector('#znode').hidden);
  await has('#children-title', '0 children');
  await page.click('#delete');
  await until(() => document.querySelector('#path').value === '/users');
  await has('#children-title', '0 children');
  await has('#note', 'Done.');
  await testValues(page, base, { has, text, picture });
  await page.$eval('#path', found => { found.value = '/nothing'; });
  await page.focus('#path');
  await page.keyboard.press('Enter');
  await has('#notice', 'There is no such znode.');
  assert.strictEqual(await page.$eval('#znode', found => found.hidden), true, 'the last znode is shown under another path');

  // All of many children can be reached: by page, by a part of the name, and back.
  await open(base, '#/tree/many');
  await has('#range', '1 to 200 of 100,000');
  await picture('tree-of-100000');
  await page.click('#next');
  await has('#range', '201 to 400 of 100,000');
  await has('#children', 'c0000399');
  await page.click('#previous');
  await has('#range', '1 to 200 of 100,000');
  await page.type('#filter', '9999');
  await page.keyboard.press('Enter');
  await has('#range', '19 matches');
  await (await link('c0099990')).click();
  await until(() => document.querySelector('#path').value === '/many/c0099990');
  await page.goBack();
  await has('#range', '19 matches');

  // From a lock to its holder, and on to what that client owns and watches.
  await open(base, '#/tree/lock');
  await has('#children .ephemeral', '<b>-lock-');
  await page.click('#tab-who');
  await has('#owners', 'digest:<img src=x>');
  await picture('who');
  await clickDuringRefresh('#owners a[href^="#/tree/"]');
  await has('#owner', 'Ephemeral, owned by session 0x');
  await page.click('#owner a');
  await has('#ephemerals', '/lock/<b>-lock-0000000000');
  await has('#own-watches', '/load');
  await has('#session-stats', 'digest:<img src=x>');
  await picture('client');
  const client = new URL(page.url()).hash;

  // A deleted znode has its history, with differences.
  await open(base, '#/tree/config?tab=history');
  await has('#changes li:nth-child(1)', 'Deleted');
  await has('#changes li:nth-child(2) del', 'workers=4');
  await has('#changes li:nth-child(2) ins', 'workers=<img src=x>\\u202eabc');
  assert.strictEqual(await page.$$eval('main img, main b', found => found.length), 0);
  await picture('history');

  // The page fits the width of a phone.
  await page.setViewport({ width: 375, height: 740, isMobile: true, hasTouch: true });
  for (const part of ['overview', 'clients', 'watches', 'busy', 'tree']) {
    await page.click('#to-' + part);
    await until(part => !document.getElementById(part).hidden, part);
    await picture('phone-' + part);
  }
  for (const [name, address, selector, wanted] of [['who', '#/tree/lock?tab=who', '#owners', 'holder'], ['client', client, '#ephemerals', '/lock'],
    ['history', '#/tree/config?tab=history', '#changes', 'Created']]) {
    await open(base, address);
    await has(selector, wanted);
    await picture('phone-' + name);
  }
}

async function live([base]) {
  // The page must talk only to the proxy.
  bases[0] = await testLiveTree(page, base, { has, text, picture, dialogs });
}

// One of three members, as a user who is not the superuser.
async function user([base, ...others]) {
  bases[0] = await testAsUser(page, base, { has, text, picture, dialogs }, others);
}

// With this host name, the server treats the browser as a caller on another machine.
async function remote([base]) {
  bases[0] = `http://zk1.test:${new URL(base).port}`;
  await testRemoteCaller(page, bases[0], { has, picture });
}

// The leader of three members, one of which was killed.
async function missing([base]) {
  await open(base);
  await has('#verdict', 'Serving clients, but needs attention');
  await has('#findings', 'is missing');
  await has('#members tr.bad', 'missing since');
  await has('#events', 'is missing');
  // Only this server knows its own uptime, and only a running member reports its port.
  assert.strictEqual((await text('#members')).split('up since').length, 2);
  await until(() => document.querySelector('#scope').textContent.split('(port guessed)').length === 2);
  await picture('member-missing');

  // The history names a client of the other member.
  await open(base, '#/tree/held?tab=history');
  await has('#changes', 'through server');

  // The clients of the other member are there, and one of them can be stopped after a login.
  await page.click('#to-clients');
  await has('#connections', 'digest:elsewhere');
  await has('#clients-missing', 'is not responding');
  await picture('clients-of-ensemble');
  await clickDuringRefresh('#connections a');
  await has('#ephemerals', '/held');
  await page.click('#account summary');
  await page.type('#user', 'super');
  await page.type('#password', 'secret');
  await page.click('#log');
  await page.waitForSelector('#end', { visible: true });
  await page.click('#end');
  await has('#client-state', 'will be closed once the client has had time to notice');
  await picture('ending');
}

// A member that has lost both others.
async function without([base]) {
  await open(base);
  await has('#verdict', 'Not serving clients');
  await has('#findings', 'quorum');
  assert.strictEqual(await page.$$eval('#members tr.bad', rows => rows.length), 2);
  await has('#events', 'no ');
  await picture('no-quorum');

  // Another member may have given the lock away.
  await open(base, '#/tree/?tab=who');
  await has('#notice', 'may be outdated');

  await open(base, '#/tree/edited');
  await page.click('#account summary');
  await page.type('#user', 'user');
  await page.type('#password', 'password\n');
  await page.locator('#edit').click();
  await page.keyboard.type('new');
  await page.click('#save');
  await has('#note', 'Nothing was changed');
}

async function full([base]) {
  await open(base);
  await has('#verdict', 'Serving reads only');
  await has('#findings', 'full');
  await picture('disk-full');
}

(async () => {
  const browser = await puppeteer.launch({
    executablePath: process.env.CHROMIUM || '/usr/bin/chromium',
    args: ['--no-sandbox', '--disable-gpu', '--disable-dev-shm-usage', `--host-resolver-rules=MAP zk1.test ${new URL(bases[0]).hostname}`],
  });
  try {
    page = await browser.newPage();
    // The browser logs a missing znode and a version conflict, which are not errors of the page.
    const isZnodeStatus = said => said.location().url?.includes('/api/node?') && /status of 40[49]/.test(said.text());
    page.on('console', said => ['error', 'warn'].includes(said.type()) && !isZnodeStatus(said) && wrong.push(said.text()));
    page.on('pageerror', error => wrong.push(String(error)));
    page.on('request', request => request.url().startsWith('http') && asked.add(new URL(request.url()).origin));
    page.on('dialog', dialog => {
      dialogs.last = dialog.message();
      return dialogs.accepts ? dialog.accept() : dialog.dismiss();
    });
    await page.setViewport({ width: 1366, height: 768 });
    await page.emulateMediaFeatures([{ name: 'prefers-color-scheme', value: 'light' }]);
    await { alone, live, user, remote, missing, without, full }[what](bases);
    // A server that serves nobody says so in the status of some answers.
    const expectedStatuses = { alone: [], user: [400, 403], remote: [403] }[what] ?? [503];
    assert.deepStrictEqual(wrong.filter(said => !expectedStatuses.some(status => said.includes(status))), []);
    assert.deepStrictEqual([...asked], [new URL(bases[0]).origin]);
    console.log('the console works');
  } finally {
    await browser.close();
  }
})().catch(error => {
  console.error(error, wrong);
  process.exit(1);
});
