// The overview of a cluster that follows another one.
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { assertFits, close, inEveryLook, open, region, row, says, visit } from './browser.mjs';
import { Cluster, status } from './cluster.mjs';

const reads = (page, name, value) => region(page, 'Follow').locator('dl div', { has: page.getByText(name, { exact: true }) }).getByText(value, { exact: true }).waitFor();
const linksTo = (page, runbook) => region(page, 'What is wrong').locator(`a[href$="#${runbook}"]`).waitFor();

/** Adds `globalThis.follow` to every status. As in a real cluster, only the leader's has the lag and the problem. */
const prepare = (page) => page.addInitScript(() => {
  const { parse } = JSON;
  JSON.parse = (text) => {
    const report = parse(text);
    if (report?.kind !== 'status' || !globalThis.follow) return report;
    const unknown = report.role === 'leader' ? {} : { source_revision: null, lag_revisions: null, problem: null };
    return { ...report, follow: { ...globalThis.follow, ...unknown } };
  };
});

describe('follow', () => {
  let source;
  before(async () => { source = await Cluster.start(3); });
  after(() => source?.stop());

  test('each phase is shown with the leader’s figures, and an ordinary cluster has none', async () => {
    const page = await open(source.nodes.find((node) => node !== source.firstLeader).url, 'overview', { prepare });
    const report = (fields) => page.evaluate((changed) => { globalThis.follow = { ...globalThis.follow, ...changed }; }, fields);
    await says(page, 'Healthy');
    assert.equal(await region(page, 'Follow').count(), 0);
    const figures = { source_cluster_id: 'cdf818194e3a8c32', revision: 1_200, source_revision: 1_234, lag_revisions: 34, verified_revision: 1_100, problem: null };
    for (const phase of ['Promoted', 'Aborting', 'Promoting', 'Forwarding', 'Shadow']) {
      await report({ ...figures, phase: phase.toLowerCase() });
      await reads(page, 'Phase', phase);
    }
    await reads(page, 'Source cluster', figures.source_cluster_id);
    await reads(page, 'Lag', '34 revisions');
    await reads(page, 'Verified revision', '1,100');
    await says(page, 'Healthy');

    await report({ phase: 'fenced' });
    await reads(page, 'Phase', 'Fenced');
    await assertFits(page, 'fenced');

    await report({ phase: 'stopped', problem: 'the source has compacted revision 1201' });
    await region(page, 'Follow').getByText('compacted revision 1201').waitFor();
    await inEveryLook(page, 'copying-has-stopped');
    await close(page);
  });

  test('a real shadow names its source, catches up, offers no writes, and reports the loss of its source', async (context) => {
    await fetch(`${source.url}/v1/kv/large`, { method: 'PUT', body: 'x'.repeat(5_000) });
    const shadow = await Cluster.start(1, [`--follow=${source.url}`, '--value-bytes-max=4096']);
    context.after(() => shadow.stop());
    const page = await open(shadow.url, 'overview');
    await reads(page, 'Phase', 'Shadow');
    await reads(page, 'Source cluster', (await status(source.url)).cluster_id);
    const { revision } = await (await fetch(`${source.url}/v1/kv/copied`, { method: 'PUT', body: 'x' })).json();
    await reads(page, 'Revision', String(revision));
    await reads(page, 'Lag', '0 revisions');
    await region(page, 'Follow').getByText('above --value-bytes-max').waitFor();
    await inEveryLook(page, 'follow-shadow');
    await visit(page, 'Keys');
    await row(page, 'copied').click();
    await page.getByText('this cluster is a read-only shadow').waitFor();
    await page.getByRole('button', { name: 'Edit', disabled: true }).waitFor();
    for (const node of source.nodes) source.kill(node);
    await visit(page, 'Overview');
    await says(page, 'Needs attention');
    await linksTo(page, 'copying-has-stopped');
    await close(page);
  });
});
