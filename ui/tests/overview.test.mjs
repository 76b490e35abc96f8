// The Overview: charts, tenants and the archive.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, before, describe, test } from 'node:test';
import { assertInView, close, inEveryLook, open, region, rewriteStatus, says } from './browser.mjs';
import { Cluster, pause, until } from './cluster.mjs';

/** Waits until the legend of a chart has a matching value. */
const reads = (page, chart, name, value) => region(page, chart).locator('.readings div', { hasText: name }).locator('dd', { hasText: value }).waitFor();
const ABOVE_ZERO = /^(0\.\d*)?[1-9]/;

describe('the overview of three nodes', () => {
  let cluster;
  const send = async (node, method, path, body) => {
    const response = await fetch(node.url + path, { method, headers: { 'Content-Type': 'application/json' }, body: JSON.stringify(body) });
    assert.ok(response.ok, await response.text());
    return true;
  };
  before(async () => { cluster = await Cluster.start(3, ['--quota-bytes=4MiB']); });
  after(() => cluster?.stop());

  test('it charts the load of every member, from before it was opened, also on the ops port', async () => {
    const [first, second, third] = cluster.nodes;
    const stop = new AbortController();
    for (const node of [second, third]) await fetch(`${node.url}/v1/watch?key=watched`, { signal: stop.signal }).then((response) => { response.text().catch(() => {}); });
    for (let at = 0; at < 3; at++) await send(first, 'POST', '/v1/leases', { ttl_seconds: 3_600 });
    await send(third, 'POST', '/v3/kv/txn', {});
    const load = (async () => {
      while (!stop.signal.aborted) {
        await send(second, 'PUT', '/v1/kv/load', 'x'.repeat(100_000));
        await send(third, 'POST', '/v3/kv/range', { key: btoa('missing') });
        await pause(100);
      }
    })();
    try {
      const page = await open(first.opsUrl, '');
      await page.getByText('Whole cluster, 3 of 3 members reporting').waitFor();
      for (const name of ['Reads', 'Writes']) await reads(page, 'Requests', name, ABOVE_ZERO);
      for (const name of ['Read p99', 'Write p50']) await reads(page, 'Latency', name, / m?s$/);
      await reads(page, 'Watchers', 'Open', /^2$/);
      await reads(page, 'Leases', 'Active', /^3$/);
      await reads(page, 'Lag', 'Replication', /^\d+$/);
      await reads(page, 'Size', 'Stored', /^97\.\d KiB$/);
      await page.getByText('2% of the 4 MiB quota').waitFor();
      await page.getByText('Tenants are shown only on the client port.').waitFor();
      await page.getByText('No archiver has reported').waitFor();
      await page.getByLabel('Show').selectOption({ label: 'Node 2' });
      await page.getByText('Node 2 only').waitFor();
      await reads(page, 'Requests', 'Reads', /^0$/);
      await reads(page, 'Requests', 'Writes', ABOVE_ZERO);
      await reads(page, 'Watchers', 'Open', /^1$/);
      stop.abort();
      await reads(page, 'Requests', 'Writes', /^0$/);
      await reads(page, 'Latency', 'Write p99', '–');
      await page.reload();
      await page.getByRole('img', { name: /Requests per second, with a peak of (0\.\d*)?[1-9]/ }).waitFor();
      await close(page);
    } finally {
      stop.abort();
      await load;
    }
  });

  test('it shows the memory and disk of each member', async () => {
    const page = await open(cluster.nodes[0].opsUrl, 'overview');
    for (const { name } of cluster.nodes) {
      await region(page, 'Memory and disk').getByRole('row', { name: new RegExp(`^Node ${name}( [1-9][\\d.,]* [KMGT]iB){3}$`) }).waitFor();
    }
    await close(page);
  });

  test('it shows tenants and the archive, and warns before a quota is reached', async () => {
    const [first, second] = cluster.nodes;
    const quotas = [{ name: 'shop', prefix: '/shop/', max_keys: 10, max_bytes: 1 << 20 }, { name: 'billing', prefix: '<img src=x>', max_bytes: 1 << 20 }];
    await until('quotas are declared', () => send(first, 'PUT', '/v1/auth/declared', { quotas }));
    for (let at = 0; at < 4; at++) await send(first, 'PUT', `/v1/kv//shop/${at}`, 'x'.repeat(50_000));
    // It reports to another member than the one that serves the page.
    const archiver = cluster.spawn(['archive', `--endpoints=${second.url}`, `--to=${join(cluster.folder, 'archive')}`, '--interval=1s']);
    const page = await open(first.url, 'overview');
    await page.getByRole('row', { name: /shop.*195 KiB of 1 MiB.*4 of 10/ }).waitFor();
    await page.getByRole('row', { name: /billing <img src=x>.*no limit/ }).waitFor();
    assert.equal(await page.locator('img').count(), 0);
    await region(page, 'Archive').filter({ hasText: /Last sync\d+ s ago.*archived0 entries.*Base backup\d+ s ago/ }).waitFor();
    await says(page, 'Healthy');
    await inEveryLook(page, 'overview');

    archiver.kill('SIGKILL');
    for (let at = 4; at < 9; at++) await send(first, 'PUT', `/v1/kv//shop/${at}`, at);
    await page.getByText('A tenant is near its quota.').waitFor();
    assert.doesNotMatch(await page.locator('.sentence').innerText(), /Healthy/);
    for (let at = 0; at < 3; at++) await send(first, 'PUT', `/v1/kv/large/${at}`, 'x'.repeat(1_100_000));
    await region(page, 'Archive').getByText(/^[1-9]\d* entries$/).waitFor();
    await page.getByRole('row', { name: /shop/ }).locator('.meter.amber').waitFor();
    // The real finding takes a minute.
    const late = { severity: 'warning', code: 'archive_late', subject: '', summary: 'The archiver has stopped reporting.' };
    await rewriteStatus(page, (report, finding) => report.health.findings.push(finding), late);
    await region(page, 'Archive').locator('.bad', { hasText: 'ago' }).waitFor();
    const problems = region(page, 'What is wrong');
    for (const text of [late.summary, 'A tenant is near its quota.', 'The store is near its quota.']) await problems.getByText(text).waitFor();
    await says(page, 'Needs attention');
    await inEveryLook(page, 'overview-warnings', () => assertInView(problems));
    await close(page);
  });
});
