// The end of a login: its token, and what it leaves in the tab.
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { button, close, inEveryLook, open, record, recorded, row, visit } from './browser.mjs';
import { Cluster, until } from './cluster.mjs';

const LOGOUT = '**/v1/auth/logout';

describe('users who share a tab', () => {
  let cluster;
  let url;
  const asRoot = async (method, path, body) => {
    const headers = { Authorization: `Basic ${btoa('root:secret')}`, 'Content-Type': 'application/json' };
    const response = await fetch(url + path, { method, headers, body: JSON.stringify(body) });
    assert.ok(response.ok, await response.text());
    return true;
  };
  const logIn = async (page, name) => {
    await page.getByLabel('User name').fill(name);
    await page.getByLabel('Password').fill('secret');
    await button(page, 'Log in').click();
    await button(page, 'Log out').waitFor();
  };
  /** The node refuses the token from the next request on, as it does after its expiry. */
  const expire = async (page) => {
    const ended = `Bearer ${await tokenOf(page)}`;
    await page.route('**/v1/**', (route) => {
      const headers = route.request().headers();
      return route.fallback(headers.authorization === ended ? { headers: { ...headers, authorization: 'Bearer expired' } } : {});
    });
    // A change makes the tab ask.
    await asRoot('PUT', '/v1/kv/other', 1);
    await page.getByText('Your login has expired.').waitFor();
  };
  const tokenOf = (page) => page.evaluate(() => Object.values(sessionStorage)[0]);
  const statusWith = async (token) => (await fetch(`${url}/v1/kv/alice/private-key`, { headers: { Authorization: `Bearer ${token}` } })).status;
  const everything = (page) => page.evaluate(() => {
    const typed = [...document.querySelectorAll('input, textarea')].map(({ value }) => value);
    return JSON.stringify([location.href, document.body.textContent, typed, { ...sessionStorage }, { ...localStorage }]);
  });
  before(async () => {
    cluster = await Cluster.start(1, ['--bcrypt-cost=4']);
    ({ url } = cluster.nodes[0]);
    const names = ['alice', 'bob'];
    await until('access is declared', () => asRoot('PUT', '/v1/auth/declared', {
      enabled: true,
      roles: names.map((name) => ({ name, permissions: [{ prefix: `${name}/`, access: 'readwrite' }] })),
      users: ['root', ...names].map((name) => ({ name, password: 'secret', roles: [name] })),
    }));
    for (const key of ['alice/private-key', 'alice/private-too', 'bob/own']) await asRoot('PUT', `/v1/kv/${key}`, `value of ${key}`);
  });
  after(() => cluster?.stop());

  test('Log out ends the token at the server', async () => {
    const page = await open(url, 'keys');
    await logIn(page, 'alice');
    const token = await tokenOf(page);
    assert.equal(await statusWith(token), 200);
    await button(page, 'Log out').click();
    await page.getByLabel('User name').waitFor();
    assert.equal(await statusWith(token), 401);
    assert.equal(await page.getByRole('alert').count(), 0);
    await close(page);
  });

  test('a logout that fails says so, and can be repeated', async () => {
    const page = await open(url, 'keys?key=alice/private-key');
    await logIn(page, 'alice');
    const token = await tokenOf(page);
    await page.route(LOGOUT, (route) => route.fulfill({ status: 503, json: { detail: 'no leader is known at this node' } }));
    await button(page, 'Log out').click();
    const warning = page.getByRole('alert').filter({ hasText: /may still be valid.*no leader/ });
    await warning.waitFor();
    assert.doesNotMatch(await everything(page), /private/);
    assert.equal(await tokenOf(page), undefined);
    await inEveryLook(page, 'logout-failed');
    await page.route(LOGOUT, (route) => route.fulfill({ json: {} }));
    const [retry] = await Promise.all([page.waitForRequest(LOGOUT), button(page, 'Try again').click()]);
    assert.equal(retry.headers().authorization, `Bearer ${token}`);
    await warning.waitFor({ state: 'detached' });
    await close(page);
  });

  for (const [what, link, field, begin] of [
    ['an edit', 'key=alice/private-key', 'New value', (page) => button(page, 'Edit').click()],
    ['a new key', 'prefix=alice/private/', 'Value', (page) => page.getByLabel('Key', { exact: true }).fill('alice/private-name')],
  ]) {
    test(`after a login has expired, the draft of ${what} returns only to its author`, async () => {
      const page = await open(url, `keys?${link}`, { prepare: record('main') });
      const draft = page.getByLabel(field, { exact: true });
      await logIn(page, 'alice');
      await begin(page);
      await draft.fill('private draft');
      await expire(page);
      assert.doesNotMatch(await everything(page), /private/);

      await page.evaluate(() => globalThis.texts.clear());
      await logIn(page, 'bob');
      await row(page, 'own').waitFor();
      assert.doesNotMatch(await everything(page) + await recorded(page), /private/);
      await page.goto(`${url}/ui#keys?${link}`);
      await page.getByText('Cannot list the keys').waitFor();
      assert.doesNotMatch(await everything(page), /private draft|private-name|value of alice/);

      await expire(page);
      await logIn(page, 'alice');
      await until('the draft is back', async () => (await draft.inputValue()) === 'private draft');
      await close(page);
    });
  }

  test('neither Back nor a form shows the next user what the previous one has done', async () => {
    const page = await open(url, 'keys?key=alice/private-key');
    await page.route(LOGOUT, (route) => route.fulfill({ json: {} }));
    await logIn(page, 'root');
    await row(page, 'private-too').click();
    await visit(page, 'Members');
    await page.getByText('Add a member').click();
    await page.getByLabel('Name', { exact: true }).fill('private-member');
    await page.getByLabel('Node ID').fill('private-id');
    await button(page, 'Add').click();
    await button(page.getByRole('dialog'), 'Add').click();
    await page.locator('output').getByText('Add:').waitFor();
    await button(page, 'Log out').click();
    await page.getByRole('banner').getByRole('link', { name: 'Log in' }).waitFor();
    assert.doesNotMatch(await everything(page), /private|Add:/);
    await visit(page, 'Keys');
    await logIn(page, 'bob');
    for (const view of ['Members', 'Keys', 'Keys']) {
      await page.goBack();
      await page.getByRole('heading', { name: view, exact: true }).waitFor();
      assert.doesNotMatch(await everything(page), /private/);
    }
    await close(page);
  });
});
