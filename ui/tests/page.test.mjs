// The page in a real browser, on real clusters.
import assert from 'node:assert/strict';
import { createServer } from 'node:http';
import { createRequire } from 'node:module';
import { mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { chromium } from 'playwright-core';
import { Cluster, Dev, certificate, forward, status, until } from './cluster.mjs';

const PICTURES = process.env.PICTURES;
const AXE = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');
// Nothing that looks for other hosts.
const ARGUMENTS = ['--disable-background-networking', '--disable-component-update', '--disable-sync', '--no-first-run'];

let browser;
before(async () => {
  mkdirSync(PICTURES, { recursive: true });
  browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ARGUMENTS });
});
after(() => browser?.close());

/** A page that fails its test if anything goes wrong in it. */
async function open(url, view = 'cluster', options = {}) {
  const page = await browser.newPage({ viewport: { width: 1280, height: 900 }, ...options });
  page.troubles = [];
  page.on('pageerror', (error) => page.troubles.push(error.stack));
  page.asked = new Set();
  page.on('request', (request) => page.asked.add(new URL(request.url()).origin));
  await page.goto(`${url}/ui#${view}`);
  return page;
}

async function close(page) {
  assert.deepEqual(page.troubles, []);
  await page.close();
}

const says = (page, text) => page.locator('.sentence').filter({ hasText: text }).waitFor({ timeout: 60_000 });
const take = (page, name) => page.screenshot({ path: join(PICTURES, `${name}.png`) });
const button = (page, name) => page.getByRole('button', { name, exact: true });

describe('three nodes of kuberaft dev', () => {
  let dev;
  before(async () => { dev = await Dev.start(3); });
  after(() => dev?.stop());

  test('each view passes axe in both colour schemes, and asks the node only that serves it', async () => {
    await fetch(`${dev.url}/v1/kv/app%2Fgreeting`, { method: 'PUT', body: '{"text":"hello"}' });
    for (const colorScheme of ['light', 'dark']) {
      for (const [view, isThere] of [['cluster', 'text=follower'], ['timeline', 'text=won the election'], ['keys', 'text=app/greeting'], ['learn', 'text=1. The first election'], ['members', 'table >> text=follower']]) {
        const page = await open(dev.url, view, { colorScheme });
        await says(page, '3 of 3 voters answer; tolerates one failure');
        await page.locator(isThere).first().waitFor();
        if (view === 'keys') await page.getByText('app/greeting').click();
        if (view === 'learn') await button(page, 'n2 has the vote of n3 for term 2: 2 of 3').click();
        await page.evaluate(AXE);
        const { violations } = await page.evaluate(() => globalThis.axe.run());
        assert.deepEqual(violations.map(({ id, nodes }) => `${id}: ${nodes.map((node) => node.html).join(' ')}`), [], `${view}, ${colorScheme}`);
        await take(page, `${view}-${colorScheme}`);
        assert.deepEqual([...page.asked], [dev.url]);
        await close(page);
      }
    }
  });

  test('a scenario can be played, stepped forward and back', async () => {
    const page = await open(dev.url, 'learn');
    const current = () => page.locator('[aria-current="step"]').innerText();
    await page.getByRole('combobox', { name: 'Scenario' }).selectOption('replicate-log-2');
    await page.getByText('Raft paper, 5.3').waitFor();
    const first = await until('the first step', current);
    await button(page, 'Step ▶').click();
    const second = await current();
    assert.notEqual(second, first);
    await button(page, '◀ Back').click();
    assert.equal(await current(), first);
    await page.getByLabel('Speed').selectOption('4');
    await button(page, 'Play').click();
    await until('the story plays', async () => ![first, second].includes(await current()));
    await button(page, 'Pause').click();
    await close(page);
  });

  test('keys are made, changed and deleted, unless somebody else was faster', async () => {
    const page = await open(dev.url, 'keys');
    await page.getByLabel('Key', { exact: true }).fill('page/one');
    await page.getByLabel('Value', { exact: true }).fill('first');
    await button(page, 'Create').click();
    await page.getByText('Written at revision').waitFor();
    const key = `${dev.url}/v1/kv/page%2Fone`;
    assert.equal(await (await fetch(key)).text(), 'first');
    await page.getByLabel('New value').fill('second');
    await button(page, 'Save').click();
    await until('it is written', async () => (await (await fetch(key)).text()) === 'second');

    // What another client writes comes by itself, and what is written on top of it unseen is refused.
    await fetch(key, { method: 'PUT', body: 'third' });
    await page.locator('pre').filter({ hasText: 'third' }).waitFor();
    await page.getByText('History').click();
    await page.locator('.history').getByText('second').waitFor();
    await page.route('**/v1/kv/page%2Fone', async (route) => {
      if (route.request().method() === 'PUT') await fetch(key, { method: 'PUT', body: 'fourth' });
      await route.continue();
    });
    await page.getByLabel('New value').fill('mine');
    await button(page, 'Save').click();
    await page.getByText('Somebody else has changed the key').waitFor();
    await page.locator('pre').filter({ hasText: 'fourth' }).waitFor();
    await button(page, 'Delete').click();
    await until('it is deleted', async () => (await fetch(key)).status === 404);
    await close(page);
  });

  test('of many keys the first are listed, and all are counted', async () => {
    const put = (at, body) => fetch(`${dev.url}/v1/kv/many%2F${String(at).padStart(3, '0')}`, { method: 'PUT', body });
    for (let at = 0; at < 205; at++) await put(at, 'old');
    const page = await open(dev.url, 'keys');
    await page.getByLabel('Prefix').fill('many/');
    await page.getByText('205 keys, the first 200 of them shown').waitFor();
    await put(204, 'new');
    await put(0, 'new');
    await page.locator('.entries .fresh').getByText('many/000').waitFor();
    await page.getByText('205 keys, the first 200 of them shown').waitFor();
    await close(page);
  });

  test('hostile keys and values are text', async () => {
    const hostile = {
      '%3Cimg%20src%3Dx%20onerror%3Dalert(1)%3E': '<img src=x onerror=alert(1)>',
      '%E2%80%AEgpj.exe': 'right to left',
      'nul%00%FF': Buffer.from([0, 0xff, 0x3c]),
      'long': 'x'.repeat(1 << 20),
    };
    for (const [key, body] of Object.entries(hostile)) assert.equal((await fetch(`${dev.url}/v1/kv/hostile%2F${key}`, { method: 'PUT', body })).status, 200);
    const page = await open(dev.url, 'keys');
    page.on('dialog', () => page.troubles.push('a dialog'));
    await page.getByLabel('Prefix').fill('hostile/');
    const shown = ['hostile/<img src=x onerror=alert(1)>', 'hostile/\\u{202e}gpj.exe', 'hostile/nul\\x00\\xff', 'hostile/long'];
    for (const [text, value] of [[shown[0], '<img src=x'], [shown[1], 'right to left'], [shown[2], '00 ff 3c'], [shown[3], 'bytes more']]) {
      await page.locator('.entries').getByText(text, { exact: true }).click();
      await page.locator('pre').filter({ hasText: value }).waitFor();
    }
    assert.equal(await page.locator('img').count(), 0);
    await take(page, 'hostile');
    await close(page);
  });

  test('a page of another origin can neither read nor write', async () => {
    const other = createServer((_, response) => response.setHeader('Content-Type', 'text/html').end('<p>another page')).listen(0, '127.0.0.1');
    await until('the other page', () => other.address());
    const page = await browser.newPage();
    await page.goto(`http://127.0.0.1:${other.address().port}/`);
    const tried = await page.evaluate(async (url) => {
      const outcomes = [];
      for (const [path, options] of [
        ['/v1/cluster', {}], ['/v1/log', {}], ['/v1/kv/app%2Fgreeting', {}], ['/v1/kv/stolen', { method: 'PUT', body: 'x' }],
        ['/set?key=stolen&value=x', { method: 'POST', mode: 'no-cors' }], ['/v1/leader/transfer', { method: 'POST', mode: 'no-cors' }],
      ]) {
        const read = await fetch(url + path, options).then((response) => response.text(), () => '');
        outcomes.push(read);
      }
      const stream = new EventSource(`${url}/v1/cluster/events`);
      outcomes.push(await new Promise((resolve) => { stream.onmessage = () => resolve('heard'); stream.onerror = () => resolve(''); }));
      return outcomes;
    }, dev.url);
    assert.deepEqual(tried, Array(tried.length).fill(''));
    assert.equal((await fetch(`${dev.url}/v1/kv/stolen`)).status, 404);
    await page.close();
    other.close();
  });

  test('it can be used with the keyboard alone, and without motion', async () => {
    const page = await open(dev.url, 'cluster', { reducedMotion: 'reduce' });
    await says(page, 'voters answer');
    const isStill = await page.evaluate(() => document.getAnimations().every((animation) => animation.playState !== 'running'));
    assert.ok(isStill, 'something moves');
    const reach = async (name) => {
      for (let presses = 0; presses < 60; presses++) {
        await page.keyboard.press('Tab');
        if ((await page.evaluate(() => document.activeElement.textContent)) === name) return;
      }
      assert.fail(`Tab does not lead to ${name}`);
    };
    await reach('Learn');
    await page.keyboard.press('Enter');
    await page.getByText('1. The first election').first().waitFor();
    await reach('Step ▶');
    await page.keyboard.press('Enter');
    await page.locator('[aria-current="step"]').filter({ hasText: 'n2 has heard no leader' }).waitFor();
    await close(page);
  });

  test('leadership is handed over, and the election is replayed', async () => {
    const page = await open(dev.url, 'learn');
    await says(page, 'leads in term');
    const { term } = await status(dev.url);
    await button(page, 'Hand leadership over').click();
    await page.getByText('Done. The page').waitFor();
    await says(page, new RegExp(`leads in term (?!${term}\\b)`));
    await page.getByRole('link', { name: 'Timeline' }).click();
    await page.locator('.chips button').first().click();
    await page.locator('.narration').getByText(/votes for node/).first().waitFor();
    await take(page, 'election');
    await close(page);
  });

  test('the page names the next leader once the leader is killed', async () => {
    const { leader } = await status(dev.url);
    // The page is served by one that stays.
    const nodes = (await (await fetch(`${dev.url}/v1/cluster`)).json()).members;
    const stays = nodes.find(({ name }) => name !== leader.name).status;
    const address = stays.voters.find(({ node_id }) => node_id === stays.node_id).client_addr;
    const page = await open(`http://${address}`);
    await says(page, `Node ${leader.name} leads`);
    dev.kill(leader.name);
    const killed = Date.now();
    await says(page, new RegExp(`Node (?!${leader.name})\\d leads in term \\d+ since .*2 of 3 voters answer; tolerates no failures`));
    console.log(`the page names the next leader ${Date.now() - killed} ms after the kill`);
    await page.locator('.troubles').getByText(`node ${leader.name}`).waitFor();
    await take(page, 'killed');
    await close(page);
  });
});

describe('what is wrong is said in words', () => {
  let cluster;
  before(async () => { cluster = await Cluster.start(3); });
  after(() => cluster?.stop());

  test('a link that is cut, a member without power, no majority', async () => {
    const leader = await cluster.leader();
    const [here, other] = cluster.nodes.filter((node) => node !== leader);
    const page = await open(here.url);
    await says(page, '3 of 3 voters answer');
    cluster.cut(here, other);
    await page.locator('.troubles').getByText(`only the way from node ${here.name} to node ${other.name} is cut`).waitFor({ timeout: 60_000 });
    await says(page, '3 of 3 voters answer; tolerates one failure');
    await take(page, 'cut');
    cluster.kill(other);
    await says(page, '2 of 3 voters answer; tolerates no failures');
    cluster.kill(leader);
    await says(page, 'No leader: 1 of 3 voters answers, 2 are needed');
    await take(page, 'no-majority');
    cluster.kill(here);
    await says(page, 'does not answer any more');
    await close(page);
  });
});

describe('five nodes of kuberaft dev', () => {
  let dev;
  before(async () => { dev = await Dev.start(5); });
  after(() => dev?.stop());

  test('all five are seen through the forwarded port of one', async () => {
    const relay = await forward(dev.url);
    const page = await open(`http://127.0.0.1:${relay.port}`);
    await says(page, '5 of 5 voters answer; tolerates two failures');
    assert.equal(await page.locator('.disc.follower').count(), 4);
    await take(page, 'five');
    await close(page);
    relay.stop();
  });
});

test('under TLS, and on the port for operations, which has no keys', async () => {
  const { key, cert, remove } = certificate();
  const cluster = await Cluster.start(1, [`--client-tls-cert=${cert}`, `--client-tls-key=${key}`]);
  try {
    const [node] = cluster.nodes;
    const secure = await open(node.url.replace('http', 'https'), 'keys', { ignoreHTTPSErrors: true });
    await says(secure, 'it is the only voter');
    await button(secure, 'Create').waitFor();
    await close(secure);
    const operations = await open(node.opsUrl, 'keys');
    await operations.getByText('serves no keys').waitFor();
    await operations.getByRole('link', { name: 'Members' }).click();
    await operations.getByText('Members are changed from').waitFor();
    assert.equal(await operations.locator('main button').count(), 0);
    await close(operations);
  } finally {
    await cluster.stop();
    remove();
  }
});

describe('a cluster with tenants', () => {
  let cluster;
  let url;
  const asRoot = async (method, path, body) => {
    const headers = { Authorization: `Basic ${btoa('root:root-secret')}`, 'Content-Type': 'application/json' };
    const response = await fetch(url + path, { method, headers, body: JSON.stringify(body) });
    assert.ok(response.ok, await response.text());
    return true;
  };
  const declare = (permissions, password = 'alice-secret') => asRoot('PUT', '/v1/auth/declared', {
    enabled: true,
    roles: [{ name: 'a', permissions }],
    users: [{ name: 'root', password: 'root-secret', roles: ['root'] }, { name: 'alice', password, roles: ['a'] }],
  });
  const own = [{ prefix: 'a/', access: 'readwrite' }, { key: 'shared', access: 'read' }];
  const logIn = async (page, name, password) => {
    await page.getByLabel('User name').fill(name);
    await page.getByLabel('Password').fill(password);
    await button(page, 'Log in').click();
  };
  const passesAxe = async (page, name) => {
    await page.evaluate(AXE);
    assert.deepEqual((await page.evaluate(() => globalThis.axe.run())).violations.map(({ id }) => id), []);
    await take(page, name);
  };
  before(async () => {
    cluster = await Cluster.start(1, ['--bcrypt-cost=4']);
    ({ url } = cluster.nodes[0]);
    await until('access is declared', () => declare(own));
    for (const key of ['a/one', 'b/private', 'shared']) await asRoot('PUT', `/v1/kv/${key}`, key.length);
  });
  after(() => cluster?.stop());

  test('a tenant logs in, sees its own keys live, and nothing of the others', async () => {
    const page = await open(url, 'keys');
    await logIn(page, 'alice', 'wrong');
    await page.getByText('Wrong user name or password.').waitFor();
    await passesAxe(page, 'login');
    await logIn(page, 'alice', 'alice-secret');
    await page.getByText('a/one').waitFor();
    await asRoot('PUT', '/v1/kv/a/two', 2);
    await page.getByText('a/two').waitFor();
    await button(page, 'shared').click();
    await page.getByText('written 1 time').waitFor();
    await passesAxe(page, 'tenant');
    await page.getByLabel('Prefix').fill('');
    await page.getByRole('alert').filter({ hasText: 'alice' }).waitFor();
    for (const view of ['Keys', 'Cluster', 'Members']) {
      await page.getByRole('link', { name: view, exact: true }).click();
      assert.doesNotMatch(await page.locator('body').innerText(), /private/);
    }
    await page.getByText('Only users with the role').waitFor();
    await close(page);
  });

  test('root sees the log and the members’ controls until it logs out', async () => {
    const page = await open(url, 'keys');
    await logIn(page, 'root', 'root-secret');
    await page.getByText('b/private').waitFor();
    await page.getByRole('link', { name: 'Members' }).click();
    await page.getByText('Add a member').waitFor();
    await page.getByRole('link', { name: 'Cluster' }).click();
    await page.reload();
    await page.locator('.log-entries').getByText('b/private').waitFor();
    await button(page, 'Log out').click();
    await page.getByRole('link', { name: 'Log in' }).waitFor();
    assert.doesNotMatch(await page.locator('body').innerText(), /private/);
    await close(page);
  });

  test('a revocation takes the keys off the page, and a new password ends the login', async () => {
    const page = await open(url, 'keys');
    await logIn(page, 'alice', 'alice-secret');
    await page.getByText('a/one').waitFor();
    await declare([]);
    await page.getByText('Your roles do not allow reading any key.').waitFor();
    assert.equal(await page.getByText('a/one').count(), 0);
    await declare(own, 'another-secret');
    await page.getByLabel('Prefix').fill('a/o');
    await page.getByText('Your login has expired.').waitFor();
    await close(page);
  });
});
