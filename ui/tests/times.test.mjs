// The times of revisions in the key panel.
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { close, inEveryLook, open, row } from './browser.mjs';
import { Cluster, until } from './cluster.mjs';

describe('times of revisions', () => {
  let cluster;
  /** Writes a key, and returns the revision. */
  const put = async (key, body) => {
    const address = `${cluster.url}/v1/kv/${key}`;
    assert.equal((await fetch(address, { method: 'PUT', body })).status, 200);
    return Number(JSON.parse((await fetch(address)).headers.get('etag')));
  };
  const timeOf = async (revision) => (await (await fetch(`${cluster.url}/v1/revision?revision=${revision}`)).json()).time;
  const openHistory = async (key, options) => {
    const page = await open(cluster.url, 'keys', options);
    await row(page, key).click();
    await page.getByText('History').click();
    return page;
  };
  const titles = (page) => page.locator('#key time').evaluateAll((all) => all.map((time) => time.title));
  before(async () => { cluster = await Cluster.start(1); });
  after(() => cluster?.stop());

  test('the current and earlier revisions show the times that the node recorded', async () => {
    await until('the cluster records times', async () => timeOf(await put('probe', '')));
    const revisions = [];
    for (const value of ['red', 'green', 'blue']) revisions.unshift(await put('color', value));
    const page = await openHistory('color');
    await page.locator('#key time').nth(3).waitFor();
    assert.deepEqual(await titles(page), await Promise.all([revisions[0], ...revisions].map(timeOf)));
    await inEveryLook(page, 'times');
    await close(page);
  });

  test('a time is local, and is left out if it is unknown or cannot be read', async () => {
    const unknown = await put('size', 'small');
    const known = await put('size', 'large');
    const times = new Map([[unknown, null], [known, '2026-01-31T23:00:00.123456Z']]);
    const prepare = async (page) => {
      await page.route('**/v1/revision?*', (route) => {
        const revision = Number(new URL(route.request().url()).searchParams.get('revision'));
        return route.fulfill(times.has(revision) ? { json: { revision, time: times.get(revision) } } : { status: 404 });
      });
      await page.route('**/v1/history?*', async (route) => route.fulfill({ json: { ...(await (await fetch(route.request().url())).json()), times: {} } }));
    };
    const page = await openHistory('size', { prepare, timezoneId: 'Asia/Kolkata' });
    assert.equal(await page.locator('#key time').textContent(), '1 Feb 2026, 04:30:00');
    assert.equal(await page.locator('#key time').getAttribute('datetime'), '2026-01-31T23:00:00.123Z');
    assert.deepEqual(await titles(page), [times.get(known)]);

    const notFound = page.waitForResponse((response) => response.url().includes('/v1/revision') && response.status() === 404);
    const newest = await put('size', 'huge');
    await notFound;
    await page.getByText(`Revision ${newest} · version 3`).waitFor();
    assert.equal(await page.locator('.history li').last().textContent(), `Revision ${unknown} · 5 B small`);
    assert.equal(await page.locator('#key').getByRole('alert').count(), 0);
    await close(page);
  });
});
