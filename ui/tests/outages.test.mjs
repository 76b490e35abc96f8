// Every view in each outage: one member down, no quorum, full disks and a lost connection.
import { statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { test } from 'node:test';
import { assertFits, assertInView, button, close, inEveryLook, open, region, row, says, visit } from './browser.mjs';
import { Cluster, until } from './cluster.mjs';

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

async function checkViews(page, outage, banner, checks) {
  await says(page, banner);
  for (const view of ['Overview', 'Cluster', 'Members', 'Timeline', 'Learn', 'Keys']) {
    await visit(page, view);
    if (view !== 'Learn') await says(page, banner);
    await checks[view]();
    await assertFits(page, `outage-${outage}-${view.toLowerCase()}`);
  }
}

test('one member down, seen by a page that opens afterwards', async (context) => {
  const { cluster, leader, here } = await start(context);
  cluster.kill(leader);
  await put(here, 'kept', 'x');
  const page = await open(here.url, 'overview');
  await checkViews(page, 'down', 'Degraded', {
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
  await checkViews(page, 'no-quorum', 'No quorum', {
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
  await checkViews(page, 'disk', 'Out of space', {
    async Overview() {
      await shows(region(page, 'What is wrong'), 'The disk is nearly full on node 1, node 2 and node 3.');
      await counts(page.getByRole('cell', { name: '(low)' }), 3);
    },
    Cluster: () => counts(page.locator('.disc', { hasText: 'disk low' }), 3),
    async Members() {
      await counts(page.getByRole('cell', { name: 'disk low' }), 3);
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

test('a lost connection, whether it is closed or falls silent', async (context) => {
  const { cluster, here } = await start(context);
  await put(here, 'kept', 'x');
  const relay = await cluster.forward(here.url);
  const page = await open(`http://${relay.addr}`, 'members');
  await says(page, 'Healthy');
  await counts(button(page, 'Make leader'), 2);
  await relay.set('refused');
  await checkViews(page, 'disconnected', 'Disconnected', {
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
