// The web UI below a proxy's path, as behind an Ingress.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, request } from 'node:http';
import { after, before, describe, test } from 'node:test';
import { button, close, open, row, says, visit } from './browser.mjs';
import { Cluster, until } from './cluster.mjs';

describe('below a proxy’s path', () => {
  let cluster;
  let proxy;
  let origin;
  /** Every request that has reached the proxy. Unlike the browser's own list, it has those of the shared worker. */
  const seen = [];
  const MOUNT = /^\/clusters\/(?:one|two)(\/.*)/;
  const strays = () => seen.map(({ url }) => url).filter((url) => !MOUNT.test(url) && url !== '/favicon.ico');
  before(async () => {
    cluster = await Cluster.start(1, ['--bcrypt-cost=4']);
    proxy = createServer((incoming, outgoing) => {
      const { url, method, headers } = incoming;
      seen.push({ url, headers });
      const path = MOUNT.exec(url)?.[1];
      if (path === undefined) {
        outgoing.writeHead(404).end();
        return;
      }
      const forwarded = request(cluster.url, { path, method, headers }, (response) => {
        response.on('error', () => outgoing.destroy());
        response.pipe(outgoing.writeHead(response.statusCode, response.headers));
      });
      forwarded.on('error', () => outgoing.destroy());
      // A page that is left drops its requests, some of them before the node has responded.
      outgoing.on('close', () => forwarded.destroy());
      incoming.pipe(forwarded);
    }).listen(0, '127.0.0.1');
    await once(proxy, 'listening');
    origin = `http://127.0.0.1:${proxy.address().port}`;
  });
  after(async () => {
    proxy?.close().closeAllConnections();
    await cluster?.stop();
  });

  test('every view works, and no request leaves the path', async () => {
    const page = await open(`${origin}/clusters/one`, 'keys');
    await says(page, 'It is the only voter');
    await page.getByLabel('Key', { exact: true }).fill('proxied');
    await button(page, 'Create').click();
    await row(page, 'proxied').waitFor();
    const views = { Overview: '.quota', Top: 'table.top', Cluster: '.log-entries li', Members: '.actions', Timeline: '.elections button', Learn: 'option >> nth=5' };
    for (const [view, isThere] of Object.entries(views)) {
      await visit(page, view);
      await page.locator('main').locator(isThere).first().waitFor({ state: 'attached' });
    }
    await page.getByRole('link', { name: 'Open the playground' }).click();
    await page.locator('.playground .disc').first().waitFor();
    assert.ok(seen.some(({ url }) => url === '/clusters/one/ui/worker.js'));
    assert.deepEqual(strays(), []);
    await close(page);
  });

  test('the redirects stay below the path, and so does a browser without shared workers', async () => {
    const page = await open(`${origin}/clusters/one`, '', { prepare: (fresh) => fresh.addInitScript(() => { delete globalThis.SharedWorker; }) });
    for (const path of ['/', '/ui/']) {
      await page.goto(`${origin}/clusters/one${path}`);
      assert.equal(page.url(), `${origin}/clusters/one/ui`);
      await says(page, 'It is the only voter');
    }
    assert.deepEqual(strays(), []);
    await close(page);
  });

  test('a login at one path is not sent to another', async () => {
    const body = JSON.stringify({ enabled: true, users: [{ name: 'root', password: 'secret', roles: ['root'] }] });
    await until('access is declared', async () => (await fetch(`${cluster.url}/v1/auth/declared`, { method: 'PUT', headers: { 'Content-Type': 'application/json' }, body })).ok);
    const page = await open(`${origin}/clusters/one`, 'keys');
    await page.getByLabel('User name').fill('root');
    await page.getByLabel('Password').fill('secret');
    await button(page, 'Log in').click();
    await button(page, 'Log out').waitFor();
    await page.goto(`${origin}/clusters/two/ui#keys`);
    await page.getByLabel('User name').waitFor();
    assert.deepEqual(seen.filter(({ url, headers }) => url.startsWith('/clusters/two') && headers.authorization), []);
    await page.goto(`${origin}/clusters/one/ui#keys`);
    await button(page, 'Log out').waitFor();
    await close(page);
  });
});
