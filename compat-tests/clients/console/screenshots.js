// Takes the manual's screenshots of the console, on a three-server ensemble under light load.
// It uses the standard ports, so it needs a network namespace of its own; see docs/internals/releasing.md.
'use strict';
const assert = require('node:assert');
const { execFileSync, spawn } = require('node:child_process');
const fs = require('node:fs');
const os = require('node:os');
const path = require('node:path');
const { setTimeout: sleep } = require('node:timers/promises');
const puppeteer = require('puppeteer-core');

const ROOT = path.join(__dirname, '../../..');
const IDS = [1, 2, 3];
// The charts span at least five minutes.
const [binary, seconds = '310', output = path.join(ROOT, 'docs/images')] = process.argv.slice(2);

/** @param {string} directory @param {number} id */
function startServer(directory, id) {
  const dataDir = path.join(directory, String(id));
  const config = path.join(dataDir, 'zoo.cfg');
  fs.mkdirSync(dataDir);
  fs.writeFileSync(path.join(dataDir, 'myid'), String(id));
  fs.writeFileSync(config, [`dataDir=${dataDir}`, 'tickTime=2000', 'initLimit=10', 'syncLimit=5', `admin.serverPort=${8079 + id}`, 'oxkeeper.console.edit=true',
    ...IDS.map(member => `server.${member}=127.0.0.1:${2880 + member}:${3880 + member};${2180 + member}`)].join('\n'));
  return spawn(binary, ['server', config], { stdio: ['ignore', 'ignore', 'inherit'] });
}

/** @returns {Promise<string>} the URL of the leader's console */
async function waitForLeader() {
  for (let poll = 0; poll < 300; poll++) {
    const base = `http://localhost:${8080 + poll % IDS.length}`;
    const health = await fetch(base + '/api/health').then(response => response.json(), () => ({}));
    if (health.role === 'leader' && health.members.every(member => member.state === 'up')) return base;
    await sleep(200);
  }
  throw new Error('The ensemble did not start.');
}

/** @param {string} base @param {string} znode @param {string | Uint8Array} body */
async function create(base, znode, body) {
  const response = await fetch(`${base}/api/node?do=create&path=${znode}`, { method: 'POST', body, headers: { Authorization: 'digest manual:manual' } });
  assert(response.ok, await response.text());
}

/** @param {string} base */
async function takeScreenshots(base) {
  const browser = await puppeteer.launch({ executablePath: process.env.CHROMIUM || '/usr/bin/chromium', args: ['--no-sandbox', '--disable-gpu', '--disable-dev-shm-usage'] });
  try {
    const page = await browser.newPage();
    for (const [name, address, ready, height] of [['console', 'overview', '#syncs svg', 565], ['console-tree', 'tree/hbase/master', '#edit', 640]]) {
      await page.setViewport({ width: 1100, height });
      await page.goto(`${base}/#/${address}`);
      await page.waitForSelector(ready, { visible: true });
      await page.screenshot({ path: path.join(output, name + '.png') });
    }
    assert(await page.$('#health.well'), await page.$eval('#health', health => health.textContent));
  } finally {
    await browser.close();
  }
}

async function main() {
  assert(binary && Number(seconds) > 0, 'Usage: unshare --net node screenshots.js BINARY [SECONDS [DIRECTORY]]');
  assert.deepStrictEqual(Object.keys(os.networkInterfaces()), [], 'Run this under `unshare --net`.');
  execFileSync('ip', ['link', 'set', 'lo', 'up']);
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'oxkeeper-screenshots-'));
  const children = IDS.map(id => startServer(directory, id));
  process.on('SIGINT', () => process.exit(130));
  process.on('exit', () => {
    for (const child of children) child.kill('SIGKILL');
    fs.rmSync(directory, { recursive: true, maxRetries: 5 });
  });
  const base = await waitForLeader();
  await create(base, '/load', '');
  await create(base, '/hbase', '');
  await create(base, '/hbase/master', fs.readFileSync(path.join(ROOT, 'crates/operations/value/tests/vectors/hbase-master.bin')));
  const clientPort = 2181 + Number(new URL(base).port) - 8080;
  const shell = spawn(binary, ['cli', '-server', `127.0.0.1:${clientPort}`], { stdio: ['pipe', 'ignore', 'inherit'] });
  children.push(shell);
  setInterval(() => shell.stdin.write('set /load x\n' + 'get /load\n'.repeat(Math.round(5 + 2 * Math.sin(Date.now() / 30000)))), 20);
  await sleep(1000 * Number(seconds));
  await takeScreenshots(base);
  process.exit(0);
}

main();
