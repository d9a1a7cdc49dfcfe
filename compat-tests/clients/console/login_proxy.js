// Tests the console in Chromium behind nginx. The arguments are nginx's ports, and the working
// directory has its files. tests/monitoring/login_proxy.rs prepares both.
'use strict';
const assert = require('node:assert/strict');
const fs = require('node:fs');
const puppeteer = require('puppeteer-core');

const HOST = 'zk1.example.com';
const [basicPort, certificatePort, cookiePort, plainPort, otherPort] = process.argv.slice(2);
const PLAIN = `http://${HOST}:${plainPort}`;
const OPS_PASSWORD = 'pä€ss';
const WAIT = { timeout: 60_000, polling: 20 };

/** A tab whose user answers the browser's password dialog. */
class Tab {
  dialogCount = 0;
  cancelsDialog = false;
  /** @type {string[]} */
  urls = [];

  /** @param {import('puppeteer-core').Page} page */
  constructor(page) {
    this.page = page;
  }

  /** @param {import('puppeteer-core').Browser} browser */
  static async create(browser) {
    const tab = new Tab(await browser.newPage());
    await tab.page.evaluateOnNewDocument(speedUpPolling);

    // `page.authenticate` would hide how often the browser asks. A request may be gone by the time
    // of the reply.
    const session = await tab.page.createCDPSession();
    const reply = (method, parameters) => session.send(method, parameters).catch(() => {});
    session.on('Fetch.requestPaused', ({ requestId, request }) => {
      tab.urls.push(request.url);
      reply('Fetch.continueRequest', { requestId });
    });
    session.on('Fetch.authRequired', ({ requestId }) => {
      tab.dialogCount++;
      const authChallengeResponse = tab.cancelsDialog
        ? { response: 'CancelAuth' }
        : { response: 'ProvideCredentials', username: 'alice', password: 'wonderland' };
      reply('Fetch.continueWithAuth', { requestId, authChallengeResponse });
    });
    await session.send('Fetch.enable', { handleAuthRequests: true });
    return tab;
  }

  /** @param {string} base */
  async open(base) {
    await this.page.goto(`${base}/#/tree/`);
    await this.has('#children', 'protected');
  }

  /** @param {string} path */
  async show(path) {
    await this.page.evaluate(hash => (location.hash = hash), `#/tree${path}`);
    await this.has('#crumbs', path.slice(1));
  }

  /** @param {string} password */
  logIn(password) {
    return this.page.evaluate(text => {
      const button = document.querySelector('#log');
      if (button.textContent === 'Log out') button.click();
      document.querySelector('#user').value = 'ops';
      document.querySelector('#password').value = text;
      button.click();
    }, password);
  }

  /** @param {string} name */
  async createChild(name) {
    await this.page.waitForSelector('#child', { visible: true, timeout: WAIT.timeout });
    await this.page.$eval(
      '#child',
      (input, text) => {
        input.value = text;
        input.form.requestSubmit();
      },
      name,
    );
  }

  /** @type {(selector: string, text: string) => Promise<void>} */
  async has(selector, text) {
    const contains = (query, wanted) => document.querySelector(query).textContent.includes(wanted);
    await this.page.waitForFunction(contains, WAIT, selector, text).catch(async () => {
      const found = await this.page.$eval('main', main => main.innerText);
      assert.fail(`${selector} lacks "${text}":\n${found}`);
    });
  }

  /** The host's disk decides whether the server is healthy, so both verdicts count. */
  async showsHealth() {
    const isShown = () => /^(Healthy|Serving)/.test(document.querySelector('#verdict').textContent);
    await this.page.waitForFunction(isShown, WAIT);
  }

  /** @type {(name: string, value: string) => Promise<void>} */
  setCookie(name, value) {
    return this.page.browser().setCookie({ name, value, domain: HOST, httpOnly: true });
  }
}

/** Runs in the page. Counts the console's timer events in `window.ticks`. */
function speedUpPolling() {
  const original = window.setInterval;
  window.ticks = 0;
  window.setInterval = callback =>
    original(() => {
      window.ticks++;
      callback();
    }, 100);
}

/** @type {(tab: Tab, name: string) => Promise<void>} */
async function checkOwnLogin(tab, name) {
  await tab.createChild(name);
  await tab.has('#note', 'Authentication is required');

  await tab.logIn('wrong');
  await tab.createChild(name);
  await tab.has('#note', 'Permission denied by the ACL');

  await tab.logIn(OPS_PASSWORD);
  await tab.createChild(name);
  await tab.has('#crumbs', name);
  await tab.show('/protected');
  await tab.has('#value', 'classified');
}

/** @param {Tab} tab */
async function basicAuthentication(tab) {
  await tab.open(`https://${HOST}:${basicPort}`);
  await checkOwnLogin(tab, 'by-basic');
  assert.equal(tab.dialogCount, 1);
}

/** @param {Tab} tab */
async function clientCertificate(tab) {
  await tab.open(`https://${HOST}:${certificatePort}`);
  await checkOwnLogin(tab, 'by-certificate');

  // The server would accept these credentials, but the proxy removes them.
  const status = await tab.page.evaluate(async () => {
    const headers = { Authorization: 'digest super:secret' };
    return (await fetch('/commands/snapshot', { headers })).status;
  });
  assert.equal(status, 401);
}

/** @param {Tab} tab */
async function cookieThatExpires(tab) {
  await tab.setCookie('sso', 'alice');
  await tab.open(`https://${HOST}:${cookiePort}`);
  await checkOwnLogin(tab, 'by-cookie');

  await tab.setCookie('sso', 'expired');
  await tab.has('#verdict', 'Blocked by a proxy');
  await tab.setCookie('sso', 'alice');
  await tab.showsHealth();
  assert(!tab.urls.some(url => url.includes('login.example.com')));
}

/** @param {Tab} tab */
async function plainHttpUnderAPrefix(tab) {
  await tab.open(`${PLAIN}/zk1`);
  await checkOwnLogin(tab, 'by-prefix');
  assert.equal(tab.dialogCount, 1);

  const znode = await tab.page.evaluate(async () =>
    (await fetch('api/node?path=/by-address')).json(),
  );
  assert.equal(znode.may_read, false);

  await tab.open(`${PLAIN}/default`);
  await tab.logIn(OPS_PASSWORD);
  await tab.createChild('rejected');
  await tab.has('#note', 'X-Forwarded-Host');
}

/** @param {Tab} tab */
async function anotherPortIsAnotherSite(tab) {
  await tab.open(`${PLAIN}/zk1`);
  for (const target of [`${PLAIN}/zk1`, `https://${HOST}:${basicPort}`]) {
    await tab.page.goto(`http://${HOST}:${otherPort}/`);
    const navigation = tab.page.waitForNavigation(WAIT);
    await tab.page.evaluate(action => {
      const form = Object.assign(document.createElement('form'), { method: 'POST', action });
      document.body.appendChild(form).submit();
    }, `${target}/api/node?do=create&path=/forged`);
    assert.equal((await navigation).status(), 403);
    await tab.has('body', 'Cross-site request rejected');
  }
}

/** @param {Tab} tab */
async function bannerNamesWhatFailed(tab) {
  await tab.open(`${PLAIN}/failing`);
  for (const [status, verdict] of [
    ['200', 'Blocked by a proxy'],
    ['502', 'Server not responding'],
    ['403', 'Blocked by a proxy'],
    ['502', 'Server not responding'],
    ['401', 'Blocked by a proxy'],
  ]) {
    await tab.setCookie('status', status);
    await tab.has('#verdict', verdict);
  }

  await tab.page.goto(`${PLAIN}/partly/`);
  await tab.has('#verdict', 'Blocked by a proxy');
}

/** @param {Tab} tab */
async function cancelledDialogStaysClosed(tab) {
  await tab.open(`https://${HOST}:${basicPort}`);
  tab.cancelsDialog = true;
  fs.writeFileSync('console.htpasswd', 'alice:{PLAIN}changed\n');
  await tab.has('#verdict', 'Blocked by a proxy');

  const { dialogCount } = tab;
  const ticks = await tab.page.evaluate(() => window.ticks);
  await tab.page.waitForFunction(wanted => window.ticks > wanted, WAIT, ticks + 3);
  assert.equal(tab.dialogCount, dialogCount);
}

function launch() {
  // Headless Chromium cannot ask which client certificate to present.
  const sites = { [`https://${HOST}:${certificatePort},*`]: { setting: { filters: [{}] } } };
  const profile = { content_settings: { exceptions: { auto_select_certificate: sites } } };
  fs.mkdirSync('profile/Default', { recursive: true });
  fs.writeFileSync('profile/Default/Preferences', JSON.stringify({ profile }));

  return puppeteer.launch({
    executablePath: process.env.CHROMIUM || '/usr/bin/chromium',
    userDataDir: 'profile',
    args: [
      '--no-sandbox',
      '--disable-gpu',
      '--disable-dev-shm-usage',
      '--no-proxy-server',
      `--host-resolver-rules=MAP ${HOST} 127.0.0.1, MAP * ~NOTFOUND`,
    ],
  });
}

async function main() {
  const browser = await launch();
  try {
    for (const test of [
      basicAuthentication,
      clientCertificate,
      cookieThatExpires,
      plainHttpUnderAPrefix,
      anotherPortIsAnotherSite,
      bannerNamesWhatFailed,
      cancelledDialogStaysClosed,
    ]) {
      console.log(test.name);
      const tab = await Tab.create(browser);
      await test(tab);
      await tab.page.close();
    }
    console.log('the console works');
  } finally {
    await browser.close();
  }
}

main().catch(error => {
  console.error(error);
  process.exit(1);
});
