// Tests the tree view's layout and value pane. console.js calls this with a page that is logged in.
'use strict';
const assert = require('node:assert');
const fs = require('node:fs');
const path = require('node:path');

/** @type {(name: string) => Buffer} */
const vector = name => fs.readFileSync(path.join(__dirname, '../../../crates/operations/value/tests/vectors', name + '.bin'));

/** Stored data, the editor's expected text, and the data after replacing every 1 in the editor with 2. */
const EDITS = [
  ['{"id": 9007199254740993 ,"n":1.0}\n', '{"id": 9007199254740993 ,"n":1.0}\n', '{"id": 9007299254740993 ,"n":2.0}\n'],
  ['\ufeffa=1\r\nb=1\r\n', 'a=1\nb=1\n', '\ufeffa=2\r\nb=2\r\n'],
  ['\n1\r\nb\nc\r1', '\n1␍\nb\nc␍1', '\n2\r\nb\nc\r2'],
  ['1\0\u00a0\u202e😀␍\ufffd', '1\0\u00a0\u202e😀␍\ufffd', '2\0\u00a0\u202e😀␍\ufffd'],
  ['␍\r1', 'e2 90 8d 0d 31', '␍\r2'],
  [[0xe9, 0x0d, 0x31, 0xff], 'e9 0d 31 ff', [0xe9, 0x0d, 0x32, 0xff]],
];

/**
 * @param {import('puppeteer-core').Page} page @param {string} base
 * @param {{ has: Function, text: Function, picture: Function }} helpers
 */
module.exports = async function testValues(page, base, { has, text, picture }) {
  const read = async name => (await fetch(`${base}/api/node?path=/values/${name}`)).json();
  const write = async (action, name, data) => {
    const options = { method: 'POST', body: Buffer.from(data), headers: { Authorization: 'digest user:password' } };
    assert((await fetch(`${base}/api/node?do=${action}&path=/values/${name}`, options)).ok, name);
  };
  const visit = async name => {
    await page.evaluate(name => { location.hash = '#/tree/values/' + name; }, name);
    await page.waitForFunction(`document.querySelector('#path').value === '/values/${name}' && !document.querySelector('#znode').hidden`);
  };
  const show = async (name, data) => {
    await write('create', name, data);
    await visit(name);
  };
  const draft = () => page.$eval('#data', editor => editor.value);
  const save = async (value, note) => {
    await page.$eval('#data', (editor, value) => { editor.value = value; }, value);
    await page.click('#save');
    await has('#note', note);
  };

  await show('master', vector('hbase-master'));
  await has('#value', '1: "master1.example.com"');
  assert.strictEqual(await text('#crumbs'), 'Root / values / master');
  const pane = await (await page.$('#value')).boundingBox();
  const { width, height } = page.viewport();
  assert(pane.width > width / 2 && pane.height > height / 2, JSON.stringify(pane));
  await page.click('#mode-hex');
  await has('#value', '|.....master:1600|');
  await page.click('#edit');
  await save('ff\n0 0', 'Invalid hex "0" in line 2');
  assert.strictEqual((await read('master')).data, vector('hbase-master').toString('base64'));
  await page.click('#tab-history');
  await has('#changes pre', '1: "master1.example.com"');

  await show('broker', vector('kafka-broker'));
  await has('#value', '\n  "host": "broker1.example.com",\n');
  await picture('value-json');
  await page.click('#mode-raw');
  assert.strictEqual(await text('#value'), vector('kafka-broker').toString());

  // A concurrent write is detected, and the draft is kept.
  await page.click('#edit');
  await write('set', 'broker', 'theirs');
  await save('mine', 'changed from version 0 to 1. Nothing was saved.');
  assert.strictEqual(await draft(), 'mine');
  await page.click('#cancel');
  await has('#value', 'theirs');

  await show('recreated', 'old');
  await page.click('#edit');
  await write('delete', 'recreated', '');
  await write('create', 'recreated', 'theirs');
  await save('mine', 'deleted and created again');
  assert.strictEqual((await read('recreated')).data, 'theirs');
  const question = new Promise(resolve => page.once('dialog', dialog => resolve(dialog.message())));
  await visit('broker');
  assert.strictEqual(await question, 'Discard your changes to /values/recreated?');

  for (const [index, [stored, shown, expected]] of EDITS.entries()) {
    await show(index, stored);
    await page.click('#mode-raw');
    await page.click('#edit');
    assert.strictEqual(await draft(), shown);
    await save(shown.replaceAll('1', '2'), 'Done.');
    const { data, encoding } = await read(index);
    assert.deepStrictEqual(Buffer.from(data, encoding === 'text' ? 'utf8' : 'base64'), Buffer.from(expected));
  }

  await visit('null');
  assert.strictEqual(await page.$eval('#value', value => value.dataset.placeholder), 'No data (null)');
  await page.click('#edit');
  await save('', 'No changes to save.');
  assert.strictEqual((await read('null')).data, null);

  // Data above the editor's limit is still decoded in full, and scrolls inside the pane.
  await visit('large');
  await has('#value', '\n  18446744073709551617\n]');
  assert(await page.$('#edit:disabled'));
  assert.strictEqual(await page.evaluate(() => document.documentElement.scrollHeight), height);
  await page.click('#mode-raw');
  await has('#data-warning', 'Truncated');
  assert((await text('#value')).startsWith('["€'));

  await page.click('#crumbs a:nth-child(2)');
  await has('#children', 'broker');
  assert.strictEqual(await page.$eval('#value', value => value.dataset.placeholder), 'Empty (0 bytes)');
};
