// Tests that the tree view follows changes, and that Save and Delete never act on an unseen one.
// The page is loaded through a proxy that adds a path prefix.
'use strict';
const assert = require('node:assert/strict');
const { once } = require('node:events');
const http = require('node:http');

const PREFIX = '/ensemble/zk1';

/** @typedef {Awaited<ReturnType<typeof createFixture>>} Fixture */

/**
 * @param {import('puppeteer-core').Page} page
 * @param {string} base
 * @param {{ has: Function, text: Function, picture: Function, dialogs: { accepts: boolean, last: string } }} helpers
 */
async function createFixture(page, base, helpers) {
  /** @type {{ intercept: (url: URL, response: http.ServerResponse) => unknown }} */
  const hooks = { intercept: () => {} };
  const proxy = http.createServer(async (request, response) => {
    assert(request.url.startsWith(PREFIX + '/'), request.url);
    const url = new URL(base + request.url.slice(PREFIX.length));
    await hooks.intercept(url, response);
    if (response.writableEnded) return;

    const upstream = http.request(url, { method: request.method, headers: request.headers });
    upstream.on('response', reply =>
      reply.pipe(response.writeHead(reply.statusCode, reply.headers)),
    );
    request.pipe(upstream);
  });
  await once(proxy.listen(0, '127.0.0.1').unref(), 'listening');
  const origin = `http://127.0.0.1:${proxy.address().port}`;

  /** @type {(query: string, body?: string) => Promise<number>} */
  const post = async (query, body) => {
    const headers = { Authorization: 'digest user:password' };
    return (await fetch(`${base}/api/node?${query}`, { method: 'POST', body, headers })).status;
  };
  /** @type {(action: string, path: string, data?: string) => Promise<void>} */
  const write = async (action, path, data) =>
    assert.equal(await post(`do=${action}&path=${path}`, data), 200);
  /** @type {(path: string, data: string) => Promise<void>} */
  const recreate = async (path, data) => {
    await write('delete', path);
    await write('create', path, data);
  };
  /** @type {(path: string, query?: string) => Promise<Record<string, unknown>>} */
  const read = async (path, query = '') =>
    (await fetch(`${base}/api/node?path=${path}${query}`)).json();
  /** @type {(path: string, data: string) => Promise<void>} */
  const show = async (path, data) => {
    await write('create', path, data);
    await page.goto(`${origin}${PREFIX}/#/tree${path}`);
    await helpers.has('#crumbs', path.slice(1));
    await page.waitForSelector('#edit', { visible: true });
  };
  return { ...helpers, page, origin, hooks, post, write, recreate, read, show };
}

/** @param {Fixture} fixture */
async function deleteNeedsAcknowledgement({ page, show, recreate, read, has, picture }) {
  await show('/master', 'old-master');
  await recreate('/master', 'new-master');
  await has('#value', 'new-master');

  // Logging in rereads the znode, but acknowledges nothing.
  await page.click('#account summary');
  await page.type('#user', 'user');
  await page.type('#password', 'password\n');
  await page.click('#delete');
  await has('#note', 'deleted and created again. Nothing was deleted.');
  assert.equal((await read('/master')).data, 'new-master');
  await picture('live-recreated');

  await page.click('#notice-action');
  await page.click('#delete');
  await has('#note', 'Done.');
  assert.equal((await read('/master')).error, 'There is no such znode.');
}

/** @param {Fixture} fixture */
async function serverRejectsAChangeAfterTheLastPoll({
  page,
  hooks,
  show,
  post,
  recreate,
  read,
  has,
}) {
  await show('/race', 'old');
  hooks.intercept = url => url.searchParams.has('do') && recreate('/race', 'new');
  await page.click('#delete');
  await has('#note', 'Version conflict');

  assert.equal(await post('do=set&path=/race&czxid=0x1', 'lost'), 409);
  assert.equal(await post('do=delete&path=/race&czxid='), 400);
  assert.equal((await read('/race')).data, 'new');
}

/** @param {Fixture} fixture */
async function editSurvivesAChange({ page, show, write, read, has, text, picture }) {
  await show('/edited', '!');
  await page.click('#edit');
  await page.keyboard.type('mi');
  await write('set', '/edited', 'theirs');
  await has('#notice', 'from version 0 to 1');
  await page.keyboard.type('ne');
  await page.click('#save');
  await has('#note', 'Nothing was saved.');
  assert.equal((await read('/edited')).data, 'theirs');

  await page.click('#notice-action', { count: 2 });
  await page.waitForSelector('#value', { visible: true });
  assert.equal(await text('#notice-action'), 'Acknowledge');
  await picture('live-conflict');
  await page.click('#notice-action');
  await page.click('#save');
  await has('#note', 'Done.');
  assert.equal((await read('/edited')).data, 'mine!');
}

/** @param {Fixture} fixture */
async function refreshKeepsSelectionAndScrollPosition({ page, hooks, show, write, read, has }) {
  const lines = 'line\n'.repeat(200);
  const view = () => page.$eval('#value', value => [value.scrollTop, String(getSelection())]);
  await show('/long', lines);
  await page.$eval('#value', value => {
    value.scrollTop = 300;
    getSelection().setBaseAndExtent(value.firstChild, 0, value.firstChild, 4);
  });

  const requested = new Set();
  hooks.intercept = url =>
    url.pathname === '/api/node' && requested.add(url.searchParams.get('parts'));
  await write('create', '/long/child');
  await has('#children', 'child');
  assert.deepEqual([...requested].sort(), ['children', 'stat']);

  requested.clear();
  await write('set', '/long', lines + 'end');
  await has('#notice', 'Show current data');
  assert.deepEqual([...requested].sort(), ['data,acl', 'stat']);
  assert.deepEqual(await view(), [300, 'line']);

  await page.$eval('#children a', link => getSelection().selectAllChildren(link));
  await write('create', '/long/another');
  await has('#children', 'another');
  await has('#value', 'end');
  assert.deepEqual(await view(), [300, 'child']);

  const { stat, data, acl, children } = await read('/long', '&parts=stat');
  assert.deepEqual([stat.numChildren, data, acl, children], [2, null, [], []]);
}

/** @param {Fixture} fixture */
async function breakingJsonAsksFirst({ page, dialogs, show, read, has }) {
  await show('/json', '{}');
  await page.click('#edit');
  await page.keyboard.type(',');
  dialogs.accepts = false;
  await page.click('#save');
  assert.match(dialogs.last, /valid JSON, but your edit is not/);
  assert.equal((await read('/json')).data, '{}');

  dialogs.accepts = true;
  await page.click('#save');
  await has('#note', 'Done.');
  assert.equal((await read('/json')).data, ',{}');
}

/** @param {Fixture} fixture */
async function slowSaveLocksTheEditor({ page, hooks, show, read, has }) {
  await show('/slow', '!');
  await page.click('#edit');
  await page.keyboard.type('once');

  let writeCount = 0;
  let release;
  const released = new Promise(resolve => (release = resolve));
  hooks.intercept = async url => {
    if (!url.searchParams.has('do')) return;
    writeCount++;
    await released;
  };
  await page.click('#save');
  await page.click('#save');
  await page.type('#data', 'lost');
  const draft = await page.$eval('#data', editor => editor.value);
  release();

  await has('#value', 'once!');
  assert.deepEqual([writeCount, (await read('/slow')).data], [1, draft]);
  await has('#note', 'Done.');
}

/** @param {Fixture} fixture */
async function otherTabsNoticeChanges({ page, show, write, has }) {
  await show('/tabs', 'first');
  await page.click('#tab-history');
  await has('#changes', 'first');
  await write('set', '/tabs', 'second');
  await has('#notice', 'Search again');
  await page.click('#notice-action');
  await has('#changes', 'second');

  await page.click('#tab-who');
  await page.waitForSelector('#lock', { visible: true });
  const reread = page.waitForResponse(response => response.url().includes('/api/who'));
  await write('create', '/tabs/child');
  await reread;
}

/** @param {Fixture} fixture */
async function failedSearchCanBeRepeated({ page, hooks, show, has, text }) {
  await show('/searched', 'found');
  let searchCount = 0;
  hooks.intercept = (url, response) => {
    if (url.pathname === '/api/changes' && ++searchCount === 1) response.writeHead(503).end();
  };
  await page.click('#tab-history');
  await has('#notice', 'The last search failed: The server did not respond.');

  // A search reads the transaction logs, so polls do not repeat it.
  for (let count = 0; count < 2; count++) {
    await page.waitForResponse(response => response.url().includes('parts=stat'));
  }
  assert.equal(searchCount, 1);

  await page.click('#notice-action');
  await has('#changes', 'found');
  assert.deepEqual([await text('#notice-text'), await text('#note')], ['', '']);
}

/** @param {Fixture} fixture */
async function childrenAreSortedNaturallyAndMarked({ page, show, write, has, picture }) {
  const names = () => page.$$eval('#children a', links => links.map(link => link.textContent));
  await show('/sorted', '');
  for (const name of ['10', '2', '1', '01']) await write('create', `/sorted/${name}`);
  await has('#children-title', '4 children');
  assert.deepEqual(await names(), ['01', '1', '2', '10']);
  assert.equal(await page.$('#children .parent'), null);

  // A grandchild does not change the polled Stat. The event makes the page poll at once.
  await write('create', '/sorted/2/child');
  const pollUntilMarked = () => {
    document.dispatchEvent(new Event('visibilitychange'));
    return document.querySelector('#children .parent')?.textContent === '2';
  };
  await page.waitForFunction(pollUntilMarked, { polling: 20 });
  await picture('live-children');
}

/** @param {Fixture} fixture */
async function linksDoNotPassAGuessAsKnown({ page, origin, hooks, has }) {
  const health = await (await fetch(`${origin}${PREFIX}/api/health`)).json();
  const members = ['a', 'a', 'a', 'b'].map((host, index) => ({
    sid: index + 1,
    is_self: index === 0,
    state: 'unknown',
    address: `${host}:${2888 + index}`,
  }));
  const answers = {
    '/api/health': { ...health, members },
    '/api/consoles': { consoles: [{ member: 2, port: 8082 }] },
  };
  hooks.intercept = ({ pathname }, response) => {
    if (!answers[pathname]) return;
    response.setHeader('Content-Type', 'application/json').end(JSON.stringify(answers[pathname]));
  };

  await page.click('#to-watches');
  await has('#scope', 'server 2, server 3 (port unknown), server 4 (port guessed)');
  const hosts = await page.$$eval('#scope a', links => links.map(link => link.host));
  assert.deepEqual(hosts, ['a:8082', `b:${new URL(origin).port}`]);
}

/**
 * @param {Parameters<typeof createFixture>} parameters
 * @returns {Promise<string>} The proxy's origin.
 */
async function testLiveTree(...parameters) {
  const fixture = await createFixture(...parameters);
  for (const test of [
    deleteNeedsAcknowledgement,
    serverRejectsAChangeAfterTheLastPoll,
    editSurvivesAChange,
    refreshKeepsSelectionAndScrollPosition,
    breakingJsonAsksFirst,
    slowSaveLocksTheEditor,
    otherTabsNoticeChanges,
    failedSearchCanBeRepeated,
    childrenAreSortedNaturallyAndMarked,
    linksDoNotPassAGuessAsKnown,
  ]) {
    fixture.hooks.intercept = () => {};
    await test(fixture);
  }
  return fixture.origin;
}

module.exports = { PREFIX, createFixture, testLiveTree };
