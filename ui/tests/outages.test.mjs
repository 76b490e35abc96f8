// Every view in each outage, and that `kuberaft status` and the metrics describe it in the same words.
import assert from 'node:assert/strict';
import { statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { after, before, describe, test } from 'node:test';
import { assertFits, assertInView, button, close, inEveryLook, open, region, rewriteStatus, row, says, visit } from './browser.mjs';
import { Cluster, printedStatus, status, until } from './cluster.mjs';

const OPEN_BAR = '.track [title^="Leader"]:not([title*=" to "])';

const shows = (scope, text) => scope.getByText(text).first().waitFor();
const counts = (locator, count) => until(`${count} of ${locator}`, async () => (await locator.count()) === count);
const isDisabled = (page, name, disabled = true) => page.getByRole('button', { name, exact: true, disabled }).waitFor();
const barsOf = (page, node) => page.locator('.bars > div', { hasText: node.name });

/** Starts three members for one test. `here` and `other` are the followers. */
async function start(context, flags) {
  const cluster = await Cluster.start(3, flags);
  context.after(() => cluster.stop());
  const leader = cluster.firstLeader;
  const [here, other] = cluster.nodes.filter((node) => node !== leader);
  return { cluster, leader, here, other };
}

/** Returns once the node has applied the write. */
async function put(node, key, body) {
  const address = `${node.url}/v1/kv/${key}`;
  await until(`${key} is written`, async () => (await fetch(address, { method: 'PUT', body })).ok && (await fetch(address)).ok);
}

/** Compares the open view with `kuberaft status` and the metrics of its node. All must have this headline and this finding. */
async function assertSameWords(page, node, headline, finding) {
  const printed = await printedStatus(node.url);
  const metrics = await (await fetch(`${node.opsUrl}/metrics`)).text();
  const findings = [...printed.matchAll(/^(critical|warning|advice): (.*)\n {2}(.*)/gm)];
  const summaries = findings.map(([, , summary]) => summary);
  assert.ok(summaries.includes(finding), printed);

  const measured = [...metrics.matchAll(/^kuberaft_health_finding\{.*summary="(.*)"\} 1$/gm)].map(([, summary]) => summary);
  assert.deepEqual(measured.toSorted(), summaries.toSorted());
  assert.deepEqual(metrics.match(/^kuberaft_health_state.*/gm), [`kuberaft_health_state{state="${headline.toLowerCase().replaceAll(' ', '_')}"} 1`]);

  const sentence = printed.match(new RegExp(`^${headline}: (.*)`, 'm'))?.[1];
  assert.deepEqual(await page.locator('.sentence > *').allTextContents(), [headline, sentence]);
  const [link] = await page.locator('.banner a').allTextContents();
  if (link) assert.equal(link.replace(/ \(\d+ more problems?\)$/, ''), summaries[0]);
  else assert.deepEqual(await page.locator('.findings p').allTextContents(), findings.map(([, , summary, advice]) => `${summary} ${advice} Runbook`));
}

/** The three are read at different moments, so this retries, and fails with the remaining difference. */
async function awaitSameWords(...what) {
  await until('the same words', () => assertSameWords(...what).then(() => true)).catch(() => assertSameWords(...what));
}

/** Visits every view, and takes pictures of those with a check. Without a `node`, only the web UI knows of the outage. */
async function checkViews(page, outage, { node, headline, finding }, checks) {
  await says(page, headline);
  for (const view of ['Overview', 'Cluster', 'Members', 'Timeline', 'Learn', 'Keys']) {
    await visit(page, view);
    await page.locator('nav [aria-current="page"]', { hasText: view }).waitFor();
    await (node ? awaitSameWords(page, node, headline, finding) : says(page, headline));
    if (!checks[view]) continue;
    await checks[view]();
    await assertFits(page, `outage-${outage}-${view.toLowerCase()}`);
  }
}

test('one member down, seen by a page that opens afterwards', async (context) => {
  const { cluster, leader, here } = await start(context);
  // A leader that is killed before it has told anybody of its election gets no bar.
  await until('the first election is recorded', async () => !(await (await fetch(`${here.url}/v1/elections`)).json()).pending);
  cluster.kill(leader);
  await put(here, 'kept', 'x');
  const page = await open(here.url, 'overview');
  await checkViews(page, 'down', { node: here, headline: 'Degraded', finding: `Node ${leader.name} is not responding.` }, {
    async Overview() {
      await page.getByRole('row', { name: `Node ${leader.name} not reporting` }).waitFor();
      const mark = { hasText: new RegExp(`node (?!${leader.name})\\d won the election`) };
      await counts(page.locator('.chart svg', mark), 6);
    },
    Cluster: () => counts(page.locator('.disc.silent'), 1),
    async Members() {
      await counts(button(page, 'Make leader'), 1);
      const dead = page.locator('tr.down', { has: page.getByRole('rowheader', { name: leader.name, exact: true }) });
      await shows(dead, 'not responding');
      await counts(dead.getByRole('button', { name: 'Make leader' }), 0);
      await inEveryLook(page, 'member-down', () => assertInView(button(page, 'Remove').first()));
      await page.emulateMedia({ colorScheme: 'light' });
    },
    async Timeline() {
      await barsOf(page, leader).locator('[title*=" to "]').first().waitFor();
      await counts(barsOf(page, leader).locator(OPEN_BAR), 0);
      await counts(page.locator(OPEN_BAR), 1);
    },
    Learn: () => isDisabled(page, 'Transfer leadership', false),
    async Keys() {
      await row(page, 'kept').click();
      await isDisabled(page, 'Edit', false);
      await counts(page.getByRole('alert'), 0);
    },
  });
  await close(page);
});

test('no quorum, and its return', async (context) => {
  const { cluster, leader, here, other } = await start(context);
  for (const value of ['first', 'second']) await put(here, 'kept', value);
  const page = await open(here.url, 'keys');
  await says(page, 'Healthy');
  await row(page, 'kept').waitFor();
  cluster.kill(other);
  cluster.kill(leader);
  await shows(page, 'Stale read');
  await checkViews(page, 'no-quorum', { node: here, headline: 'No quorum', finding: 'No majority of the voters is responding.' }, {
    async Overview() {
      await counts(page.getByRole('cell', { name: 'not reporting' }), 2);
      await shows(region(page, 'Tenants'), 'no quorum');
    },
    async Cluster() {
      await counts(page.locator('.disc.silent'), 2);
      await counts(page.locator('.disc.leader'), 0);
    },
    async Members() {
      await shows(page, 'Members cannot be changed while this node has no quorum.');
      await counts(page.locator('tr.down'), 2);
      await counts(page.locator('table button'), 0);
    },
    async Timeline() {
      await barsOf(page, leader).locator('[title*=" to "]').first().waitFor();
      await counts(page.locator(OPEN_BAR), 0);
    },
    Learn: () => isDisabled(page, 'Transfer leadership'),
    async Keys() {
      await row(page, 'kept').click();
      await shows(page.locator('pre'), 'second');
      await shows(page.locator('#key'), 'may be out of date');
      await page.getByText('History').click();
      await shows(page.locator('.history'), 'first');
      for (const name of ['Edit', 'Delete']) await isDisabled(page, name);
    },
  });
  await cluster.restart(leader, other);
  await says(page, 'Healthy');
  await counts(page.getByText(/Stale read|may be out of date/), 0);
  await isDisabled(page, 'Edit', false);
  await close(page);
});

test('full disks', async (context) => {
  // A disk is low below its reserve, and a member needs a sixteenth of the reserve to form a cluster.
  const { bavail, bsize } = statfsSync(tmpdir());
  const { here } = await start(context, [`--disk-reserve=${Math.ceil((2 * bavail * bsize) / 2 ** 20)}MiB`]);
  const page = await open(here.url, 'overview');
  await checkViews(page, 'disk', { node: here, headline: 'Out of space', finding: 'The disk is nearly full on node 1.' }, {
    async Overview() {
      await counts(region(page, 'What is wrong').getByText('The disk is nearly full'), 3);
      await counts(page.getByRole('cell', { name: '(low)' }), 3);
    },
    Cluster: () => counts(page.locator('.disc', { hasText: 'disk low' }), 3),
    async Members() {
      await counts(page.getByRole('cell', { name: 'The disk is nearly full' }), 3);
      await counts(button(page, 'Remove'), 3);
      await counts(button(page, 'Make leader'), 0);
    },
    Timeline: () => shows(page, 'ran low on disk space'),
    Learn: () => page.locator('.caption').waitFor(),
    async Keys() {
      await page.getByLabel('Key', { exact: true }).fill('new');
      await button(page, 'Create').click();
      await shows(page.getByRole('alert'), /disk|space/);
    },
  });
  await close(page);
});

describe('one cluster whose members keep running', () => {
  let cluster;
  let here;
  before(async () => {
    cluster = await Cluster.start(3, ['--memory-quota-bytes=1MiB']);
    here = cluster.nodes.find((node) => node !== cluster.firstLeader);
    await put(here, 'kept', 'x');
  });
  after(() => cluster?.stop());

  test('a lost connection, whether it is closed or falls silent', async () => {
    const relay = await cluster.forward(here.url);
    const page = await open(`http://${relay.addr}`, 'members');
    await says(page, 'Healthy');
    await counts(button(page, 'Make leader'), 2);
    await relay.set('refused');
    await checkViews(page, 'disconnected', { headline: 'Disconnected' }, {
      Overview: () => counts(page.getByRole('cell', { name: 'unknown' }), 3),
      Cluster: () => counts(page.locator('.disc.unknown'), 3),
      async Members() {
        await counts(page.locator('.members .role', { hasText: 'unknown' }), 3);
        await counts(page.locator('table button'), 0);
      },
      Timeline: () => shows(page, 'disconnected at'),
      Learn: () => isDisabled(page, 'Transfer leadership'),
      async Keys() {
        await shows(page, 'Cannot list the keys');
        await isDisabled(page, 'Create');
      },
    });
    await relay.set('open');
    await says(page, 'Healthy');
    await row(page, 'kept').waitFor();

    cluster.kill(here, 'SIGSTOP');
    await says(page, 'Disconnected');
    cluster.kill(here, 'SIGCONT');
    await says(page, 'Healthy');
    await close(page);
  });

  test('advice is collapsed, and leaves the cluster healthy', async () => {
    const page = await open(here.url, 'overview');
    await awaitSameWords(page, here, 'Healthy', 'Authentication is disabled.');
    await counts(region(page, 'What is wrong'), 0);
    assert.ok(await page.getByText('Authentication is disabled.').isHidden());
    await page.getByText(/\d suggestions for production/).click();
    await shows(page, 'Authentication is disabled.');
    await assertFits(page, 'advice');
    await close(page);
  });

  test('the report of a stalled member', async () => {
    const page = await open(here.url, 'keys?key=kept');
    await isDisabled(page, 'Edit', false);
    await rewriteStatus(page, (report) => Object.assign(report, { reasons: ['stalled'], reason_codes: ['disk_stalled'] }));
    await shows(page, 'Stale read');
    await shows(page, 'this node’s disk is stalled');
    await isDisabled(page, 'Edit');
    await close(page);
  });

  test('near the memory quota, and at it', async () => {
    let count = 0;
    /** Values this small stay in memory. Each call takes a few percent of the quota. */
    const fill = async () => {
      const success = Array.from({ length: 100 }, () => ({ request_put: { key: btoa(`fill/${count++}`), value: btoa('x'.repeat(400)) } }));
      await fetch(`${here.url}/v3/kv/txn`, { method: 'POST', body: JSON.stringify({ success }) });
      return (await status(here.url)).health.findings.map(({ code }) => code);
    };
    const page = await open(here.url, 'overview');
    const showsQuota = (colour) => async () => {
      await page.locator('.quota', { hasText: /(8\d|9\d|10\d)% of the 1 MiB memory quota --memory-quota-bytes/ }).locator(`.meter.${colour}`).waitFor();
    };
    await until('the quota is near', async () => (await fill()).includes('near_memory_quota'));
    await checkViews(page, 'near-quota', { node: here, headline: 'Needs attention', finding: 'The store is near its memory quota.' }, { Overview: showsQuota('amber') });
    await until('the quota is reached', async () => (await fill()).includes('memory_quota_exceeded'));
    await checkViews(page, 'at-quota', { node: here, headline: 'Out of space', finding: 'The store has reached its memory quota.' }, { Overview: showsQuota('red') });
    await fetch(`${here.url}/v3/kv/deleterange`, { method: 'POST', body: JSON.stringify({ key: btoa('fill/'), range_end: btoa('fill0') }) });
    await says(page, 'Healthy');
    await close(page);
  });

  test('a follower that is frozen for 90% of the time', async () => {
    const leader = await until('a leader', async () => (await status(here.url)).leader);
    const slow = cluster.nodes.find((node) => node !== here && node.name !== leader.name);
    const finding = `Node ${slow.name} is slow: it gets much less CPU time than the others.`;
    await cluster.throttle(slow, async () => {
      const page = await open(here.url, 'members');
      await shows(page, finding);
      await checkViews(page, 'slow', { node: here, headline: 'Needs attention', finding }, {
        Overview: () => page.getByRole('rowheader', { name: `Node ${slow.name} slow CPU` }).waitFor(),
        Cluster: () => counts(page.locator('.disc.sick', { hasText: 'slow CPU' }), 1),
        async Members() {
          await shows(page.locator('tr.sick'), finding);
          await counts(button(page, 'Make leader'), 1);
        },
        Timeline: () => shows(barsOf(page, slow), 'slow CPU'),
      });
      await close(page);
    });
  });
});
