// The live views and access control, in a real browser on real clusters.
import assert from 'node:assert/strict';
import { createServer } from 'node:http';
import { after, before, describe, test } from 'node:test';
import { assertFits, assertStripsAreLegible, browser, button, close, hasFocus, inEveryLook, open, region, rewriteStatus, row, says, visit } from './browser.mjs';
import { Cluster, certificate, pause, status, until } from './cluster.mjs';

describe('three nodes of kuberaft dev', () => {
  let dev;
  before(async () => { dev = await Cluster.start(3); });
  after(() => dev?.stop());

  test('the live views pass in every look, and no view talks to another node', async () => {
    // Enough to fill the log strips.
    for (let at = 0; at < 20; at++) await fetch(`${dev.url}/v1/kv/app%2Fgreeting`, { method: 'PUT', body: '{"text":"hello"}' });
    const page = await open(dev.url, 'overview');
    await says(page, '3 of 3 voters are responding; the cluster tolerates one failure');
    const views = { Keys: 'text=app/', Learn: '.caption', Cluster: 'text=app/greeting', Timeline: 'text=won the election', Members: 'table >> text=follower' };
    for (const [view, isThere] of Object.entries(views)) {
      await page.getByRole('link', { name: view, exact: true }).click();
      await page.locator(isThere).first().waitFor();
      if (view === 'Members') assert.equal(await page.getByText(/rollback/).count(), 0);
      if (view === 'Cluster') await inEveryLook(page, 'cluster', () => assertStripsAreLegible(page));
      if (['Timeline', 'Members'].includes(view)) await inEveryLook(page, view.toLowerCase());
    }
    assert.deepEqual([...page.asked], [dev.url]);
    await close(page);
  });

  test('long names of members and users widen no view', async () => {
    const prepare = async (page) => {
      await page.route('**/v1/auth', (route) => route.fulfill({ json: { enabled: true, user: 'user'.repeat(30), root: true, permissions: [] } }));
      await page.addInitScript(() => {
        const { parse } = JSON;
        JSON.parse = (text) => parse(text, (field, value) => (['name', 'summary', 'from', 'to'].includes(field) && typeof value === 'string' ? value.replace(/^\d$|(?<=Node )\d/, `${'member'.repeat(10)}$&`) : value));
        Response.prototype.json = async function json() { return JSON.parse(await this.text()); };
      });
    };
    const page = await open(dev.url, 'overview', { prepare });
    await says(page, /membermember.*3 of 3/);
    const views = { Overview: 'option:has-text("member3")', Cluster: '.strip', Members: '.actions', Timeline: '.elections button', Learn: '.try' };
    for (const [view, isThere] of Object.entries(views)) {
      await visit(page, view);
      await page.locator(isThere).first().waitFor({ state: 'attached' });
      await assertFits(page, `long-names-${view.toLowerCase()}`);
    }
    await close(page);
  });

  test('during an upgrade, the new version says whether a rollback is possible', async () => {
    const statuses = await Promise.all(dev.nodes.map(({ url }) => status(url)));
    const upgraded = dev.nodes[statuses.findIndex(({ role }) => role !== 'leader')];
    const page = await open(upgraded.url, 'members');
    await rewriteStatus(page, (own, name) => {
      const possible = own.name === name;
      own.rollback = { possible, summary: possible ? 'It is possible.' : 'It is not possible.' };
      if (!possible) own.version = 'earlier';
    }, upgraded.name);
    await page.locator('td', { hasText: 'earlier' }).nth(1).waitFor();
    await page.locator('.rollback', { hasText: 'It is possible.' }).waitFor();
    await close(page);
  });

  test('a learner is shown as one while there is no leader', async () => {
    const page = await open(dev.url, 'members');
    await rewriteStatus(page, (own) => Object.assign(own, { role: 'follower', leader: null, learners: own.voters.filter(({ name }) => name === '3') }));
    await page.getByRole('row', { name: /^3 follower, learner/ }).waitFor();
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
        ['/v1/cluster', {}], ['/v1/log', {}], ['/v1/folders', {}], ['/v1/kv/app%2Fgreeting', {}], ['/v1/kv/stolen', { method: 'PUT', body: 'x' }],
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
    await says(page, 'voters are responding');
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
    await page.getByText('Why there is a leader').first().waitFor();
    await reach('Next');
    await page.keyboard.press('Enter');
    await page.locator('[aria-current="step"]').filter({ hasText: 'decides the order' }).waitFor();
    await close(page);
  });

  test('a repeated Enter confirms no change of the members', async () => {
    const page = await open(dev.url, 'members');
    const methods = [];
    page.on('request', (request) => methods.push(request.method()));
    const dialog = page.getByRole('dialog');
    await button(page, 'Demote').first().press('Enter');
    await button(dialog, 'Demote').click({ trial: true });
    await assertFits(page, 'demote');
    await hasFocus(button(dialog, 'Cancel'));
    await page.keyboard.press('Enter');
    await dialog.waitFor({ state: 'detached' });
    assert.ok(!methods.includes('POST'));
    await close(page);
  });

  test('leadership is transferred, and the election is replayed', async () => {
    const page = await open(dev.url, 'learn');
    const { term } = await status(dev.url);
    await button(page, 'Transfer leadership').click();
    await page.getByText('Done.').waitFor();
    await page.getByRole('link', { name: 'Timeline' }).click();
    await says(page, new RegExp(`is the leader \\(term (?!${term}\\b)`));
    await page.getByRole('row', { name: 'hand-over' }).getByRole('button').first().click();
    await page.locator('.transcript').getByText(/grants node \d a vote/).first().click();
    await inEveryLook(page, 'election');
    await close(page);
  });
});

describe('five nodes of kuberaft dev', () => {
  let dev;
  // Long enough that a busy machine causes no election of its own.
  before(async () => { dev = await Cluster.start(5, ['--election-timeout=3s']); });
  after(() => dev?.stop());

  test('all five are seen through the forwarded port of one', async () => {
    const relay = await dev.forward(dev.url);
    const page = await open(`http://${relay.addr}`, 'cluster');
    await says(page, '5 of 5 voters are responding; the cluster tolerates two failures');
    // The verdict comes from one member, and can be there before the others have reported their roles.
    await page.locator('.disc.follower').nth(3).waitFor();
    assert.equal(await page.locator('.disc.follower').count(), 4);
    await inEveryLook(page, 'five');
    await close(page);
  });

  test('every write is drawn to each follower, and reads look like heartbeats', async () => {
    const leader = dev.firstLeader;
    const follower = dev.nodes.find((node) => node !== leader);
    const page = await open(follower.url, 'cluster');
    await page.locator('.disc.follower').nth(3).waitFor();
    // A dot is counted when it is made, because a busy browser may skip the pictures that have it.
    await page.evaluate(() => {
      const create = document.createElement.bind(document);
      globalThis.spans = [];
      document.createElement = (name) => {
        const element = create(name);
        if (name === 'span') globalThis.spans.push(element);
        return element;
      };
    });
    const dots = (selector) => page.evaluate((wanted) => globalThis.spans.filter((span) => span.matches(wanted)).length, selector);
    await until('a read is drawn', async () => (await fetch(`${follower.url}/v1/kv/none`)) && dots('.dot[title=ReadIndexAt]'));
    assert.equal(await dots('.dot[title^=ReadIndex]:not(.beat)'), 0);
    for (let writes = 1; writes <= 6; writes++) {
      await fetch(`${leader.url}/v1/kv/drawn`, { method: 'PUT', body: `${writes}` });
      await until(`write ${writes} is drawn to four followers`, async () => (await dots('.dot[title=AppendEntries]')) >= 4 * writes, 20_000);
      await page.locator('.dot[title=AppendEntries]').first().waitFor({ state: 'detached' });
      await pause(300);
    }
    const reads = await dots('.dot[title=ReadIndexAt]');
    await until('more reads are drawn', async () => (await fetch(`${follower.url}/v1/kv/none`)) && (await dots('.dot[title=ReadIndexAt]')) > reads + 2);
    assert.equal(await dots('.dot[title=StateDigests]'), 0);
    const lines = await page.locator('.messages li').allInnerTexts();
    assert.deepEqual(lines.filter((line) => !/Append/.test(line)), []);
    assert.ok(lines.filter((line) => line.includes('AppendEntries')).length >= 4, lines.join('\n'));
    await assertFits(page, 'five-after-a-write');
    await close(page);
  });

  test('a double-click, a double tap or a held key runs an action once', async () => {
    const page = await open(dev.url, 'learn');
    const changes = [];
    page.on('request', (request) => request.method() !== 'GET' && changes.push(request.method()));
    // The second press comes after the response, and counts no clicks, as on a touch screen.
    await page.route('**/v1/leader/transfer', (route) => route.fulfill({ json: {} }));
    await button(page, 'Transfer leadership').click({ trial: true });
    await page.clock.install();
    await page.clock.pauseAt(Date.now() + 1_000);
    await button(page, 'Transfer leadership').dispatchEvent('click', { detail: 1 });
    await page.getByText('Done.').waitFor();
    await button(page, 'Transfer leadership').dispatchEvent('click', { detail: 1 });
    await page.clock.resume();
    await button(page, 'Transfer leadership').dispatchEvent('click', { detail: 2 });
    const repeat = (element) => element.dispatchEvent(new KeyboardEvent('keydown', { key: 'Enter', repeat: true, cancelable: true }));
    assert.equal(await button(page, 'Transfer leadership').evaluate(repeat), false);

    await visit(page, 'Members');
    const { name } = dev.nodes.findLast((node) => node.name !== dev.firstLeader.name);
    await button(page.getByRole('row', { name: new RegExp(`^${name} `) }), 'Remove').dblclick();
    await page.getByLabel(`Type ${name} to confirm`).fill(name);
    await button(page.getByRole('dialog'), 'Remove').dblclick();
    await page.getByText('Remove: done.').waitFor();
    assert.deepEqual(changes, ['POST', 'DELETE']);
    await hasFocus(page.getByText('Remove: done.'));
    await close(page);
  });
});

test('under TLS, and on the port for operations, which has no keys', async () => {
  const { key, cert, remove } = certificate();
  const cluster = await Cluster.start(1, [`--client-tls-cert=${cert}`, `--client-tls-key=${key}`]);
  try {
    const [node] = cluster.nodes;
    const secure = await open(node.url.replace('http', 'https'), 'keys', { ignoreHTTPSErrors: true });
    await says(secure, 'It is the only voter');
    await button(secure, 'Create').waitFor();
    await close(secure);
    const operations = await open(node.opsUrl, 'keys');
    await operations.getByText('serves no keys').waitFor();
    await operations.getByRole('link', { name: 'Members' }).click();
    await operations.getByText('To change members, open').waitFor();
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
    quotas: [{ name: 'team-a', prefix: 'a/', max_keys: 100 }, { name: 'private-team', prefix: 'b/', max_keys: 100 }],
    users: [{ name: 'root', password: 'root-secret', roles: ['root'] }, { name: 'alice', password, roles: ['a'] }],
  });
  const own = [{ prefix: 'a/', access: 'readwrite' }, { key: 'shared', access: 'read' }];
  const logIn = async (page, name, password) => {
    await page.getByLabel('User name').fill(name);
    await page.getByLabel('Password').fill(password);
    await button(page, 'Log in').click();
  };
  before(async () => {
    cluster = await Cluster.start(1, ['--bcrypt-cost=4']);
    ({ url } = cluster.nodes[0]);
    await until('access is declared', () => declare(own));
    for (const key of ['a/one', 'b/private', 'shared']) await asRoot('PUT', `/v1/kv/${key}`, key.length);
  });
  after(() => cluster?.stop());

  test('a tenant logs in, sees its own keys live, and nothing of the others', async () => {
    const page = await open(url, 'overview');
    await page.getByText('1 of 1 member reporting').waitFor();
    assert.doesNotMatch(await page.locator('body').innerText(), /team/);
    await region(page, 'Tenants').getByRole('link', { name: 'Log in' }).click();
    await logIn(page, 'alice', 'wrong');
    await page.getByText('Wrong user name or password.').waitFor();
    await inEveryLook(page, 'login');
    await logIn(page, 'alice', 'alice-secret');
    await row(page, 'one').waitFor();
    await asRoot('PUT', '/v1/kv/a/two', 2);
    await row(page, 'two').waitFor();
    await button(page, 'shared').click();
    await page.getByText('version 1').waitFor();
    await inEveryLook(page, 'tenant');
    await page.getByLabel('Prefix').fill('');
    await page.getByRole('alert').filter({ hasText: 'alice' }).waitFor();
    await page.getByRole('link', { name: 'Overview' }).click();
    await page.getByRole('row', { name: /team-a.*2 of 100/ }).waitFor();
    for (const view of ['Overview', 'Keys', 'Cluster', 'Members']) {
      await page.getByRole('link', { name: view, exact: true }).click();
      assert.doesNotMatch(await page.locator('body').innerText(), /private/);
    }
    await page.getByText('Only users with the role').waitFor();
    await close(page);
  });

  test('root sees the log, all tenants and the members’ controls until it logs out', async () => {
    const page = await open(url, 'keys');
    await logIn(page, 'root', 'root-secret');
    await row(page, 'b/').waitFor();
    await page.getByRole('link', { name: 'Members' }).click();
    await page.getByText('Add a member').click();
    await hasFocus(page.getByLabel('Name', { exact: true }));
    await page.getByRole('link', { name: 'Cluster' }).click();
    await page.reload();
    await page.locator('.log-entries').getByText('b/private').waitFor();
    for (const view of ['Cluster', 'Overview']) {
      await page.getByRole('link', { name: view, exact: true }).click();
      await page.getByText('private').first().waitFor();
      await button(page, 'Log out').click();
      await page.getByRole('banner').getByRole('link', { name: 'Log in' }).waitFor();
      assert.doesNotMatch(await page.locator('body').innerText(), /private/);
      await page.getByRole('link', { name: 'Keys' }).click();
      await logIn(page, 'root', 'root-secret');
    }
    await close(page);
  });

  test('a user is offered only the changes that its roles allow', async () => {
    const offered = (page) => page.locator('#key').getByRole('button').allInnerTexts();
    const page = await open(url, 'keys?key=shared');
    await hasFocus(page.getByLabel('User name'));
    await logIn(page, 'alice', 'alice-secret');
    await page.getByText('Your roles do not allow changing this key.').waitFor();
    assert.deepEqual(await offered(page), ['New key']);
    await page.goto(`${url}/ui#keys?key=a/one`);
    await button(page, 'Edit').waitFor();
    assert.deepEqual(await offered(page), ['New key', 'Edit', 'Delete']);

    await declare([{ prefix: 'a/', access: 'read' }]);
    await page.reload();
    await page.getByText('Your roles do not allow changing this key.').waitFor();
    assert.deepEqual(await offered(page), []);
    await inEveryLook(page, 'reader');
    await page.goto(`${url}/ui#keys?prefix=a/`);
    await page.getByText('Your roles do not allow writing any key.').waitFor();
    assert.deepEqual(await offered(page), []);

    await declare([{ prefix: 'a/', access: 'read' }, { from: 'a/n', to: 'a/p', access: 'write' }]);
    await row(page, 'one').click();
    await button(page, 'Edit').waitFor();
    await declare(own);
    await close(page);
  });

  test('a revocation takes the keys off the page, and a new password ends the login', async () => {
    const page = await open(url, 'keys');
    await logIn(page, 'alice', 'alice-secret');
    await row(page, 'one').waitFor();
    await declare([]);
    await page.getByText('Your roles do not allow reading any key.').waitFor();
    assert.equal(await row(page, 'one').count(), 0);
    await declare(own, 'another-secret');
    await page.getByLabel('Prefix').fill('a/o');
    await page.getByText('Your login has expired.').waitFor();
    await close(page);
  });
});
