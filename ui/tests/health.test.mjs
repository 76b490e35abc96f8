// What the web UI shows while a cluster fails.
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { assertInView, close, inEveryLook, open, record, recorded, region, row, says } from './browser.mjs';
import { Cluster } from './cluster.mjs';

/** Runs a test on three members with TLS between them. `here` and `other` are the followers. */
const withCluster = (body) => async () => {
  const cluster = await Cluster.start(3, [], { hasRelays: true });
  try {
    const leader = cluster.firstLeader;
    const [here, other] = cluster.nodes.filter((node) => node !== leader);
    await body({ cluster, leader, here, other });
  } finally {
    await cluster.stop();
  }
};

describe('health', () => {
  for (const [name, signal] of [['killed', 'SIGKILL'], ['frozen', 'SIGSTOP']]) {
    test(`the banner never counts a ${name} leader as responding to its successor`, withCluster(async ({ cluster, leader, here }) => {
      const page = await open(here.url, 'cluster', { prepare: record('.sentence') });
      await says(page, new RegExp(`Node ${leader.name} .*3 of 3`));
      await page.evaluate(() => globalThis.texts.clear());
      cluster.kill(leader, signal);
      const successor = `Node (?!${leader.name})\\d `;
      await says(page, new RegExp(`${successor}.*2 of 3`));
      assert.deepEqual((await recorded(page)).filter((text) => new RegExp(`${successor}.*3 of 3`).test(text)), []);
      await says(page, /Degraded.*one more failure would stop writes/);
      if (name === 'killed') await inEveryLook(page, 'killed', () => assertInView(region(page, 'What is wrong')));
      await close(page);
    }));
  }

  test('problems come first, in plain words, with the error behind a disclosure', withCluster(async ({ cluster, leader, here, other }) => {
    const page = await open(here.url, 'overview', { prepare: record('main') });
    const problems = region(page, 'What is wrong');
    await says(page, '3 of 3');
    await cluster.cut(here, other);
    await problems.getByText(`Node ${here.name} receives nothing from a member that is running.`).waitFor();
    await says(page, /Needs attention.*3 of 3 voters are responding; the cluster tolerates one failure/);
    cluster.kill(other);
    await problems.getByText(`Node ${other.name} is not responding.`).waitFor();
    await inEveryLook(page, 'problem', () => assertInView(problems));
    cluster.kill(leader);
    await says(page, /No quorum.*1 of 3 voters is responding, and an election needs 2/);
    await problems.getByText('No majority of the voters is responding.').waitFor();
    await problems.locator('code', { hasText: /tls/i }).first().waitFor({ state: 'attached' });
    assert.deepEqual((await recorded(page)).filter((text) => /tls|https?:|os error/i.test(text)), []);
    await problems.getByText('Details').first().click();
    await problems.locator('code').first().waitFor();
    await inEveryLook(page, 'no-quorum', () => assertInView(problems.getByRole('listitem').first()));
    cluster.kill(here);
    await says(page, 'Disconnected');
    await close(page);
  }));

  test('without a majority, Keys opens with a stale read and never looks empty', withCluster(async ({ cluster, leader, here, other }) => {
    assert.ok((await fetch(`${here.url}/v1/kv/kept`, { method: 'PUT', body: 'x' })).ok);
    // After a linearizable read, this node has applied the write.
    assert.ok((await fetch(`${here.url}/v1/kv/kept`)).ok);
    cluster.kill(leader);
    cluster.kill(other);
    const page = await open(here.url, 'keys', { prepare: record('main') });
    await page.getByRole('alert').filter({ hasText: 'Stale read' }).waitFor();
    await row(page, 'kept').waitFor();
    assert.deepEqual((await recorded(page)).filter((text) => /\b0 keys|no keys?\b/i.test(text)), []);
    await inEveryLook(page, 'keys-no-quorum', () => assertInView(page.getByRole('alert')));
    await close(page);
  }));
});
