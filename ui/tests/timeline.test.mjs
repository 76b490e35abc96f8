// The Timeline shows the cluster's record of elections, and replays each as it happened.
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { assertFits, assertInView, button, close, inEveryLook, open, region, says, visit } from './browser.mjs';
import { Cluster, pause, printed, status, until } from './cluster.mjs';

const LAPTOP = { width: 1366, height: 657 };

const recordOf = async (node) => (await (await fetch(`${node.url}/v1/elections`)).json()).elections;

/** Returns the table in the terms of the route, oldest first. */
const shownRows = (page) => page.locator('.elections tbody tr').evaluateAll((rows) => rows.toReversed().map((row) => {
  const [election, , from, , leaderless] = [...row.cells].map((cell) => cell.textContent);
  const [, term, to] = /^Term (\d+): (?:node )?(.*) won$/.exec(election);
  return {
    term: Number(term),
    time_ms: Date.parse(row.querySelector('time').dateTime),
    from: from === '–' ? null : from.replace('Node ', ''),
    to,
    cause: row.querySelector('strong').textContent,
    leaderless,
  };
}));

/** Returns the role under each name in the replay's picture. */
const drawnRoles = (page) => page.locator('.stage .disc').evaluateAll((discs) => (
  Object.fromEntries(discs.map((disc) => ['.name', '.role'].map((part) => disc.querySelector(part).textContent)))
));

/** Selects an election, and returns the sentence and the roles of each step. */
async function replayed(page, { term, to }) {
  await page.getByRole('button', { name: new RegExp(`^Term ${term}: .*${to} won`) }).click();
  await page.locator('.chapter').getByText(`The election of term ${term}`, { exact: true }).waitFor();
  const steps = [];
  for (const step of await page.locator('.transcript button').all()) {
    await step.click();
    await step.and(page.locator('[aria-current]')).waitFor();
    steps.push({ sentence: await step.textContent(), roles: await drawnRoles(page) });
  }
  return steps;
}

/** Waits until the table has the route's rows, which the command must print too. Returns the route's. */
async function awaitSameRows(page, node) {
  const compare = async () => {
    const [record, rows] = [await recordOf(node), await shownRows(page)];
    assert.deepEqual(
      rows.map(({ term, time_ms, from, to, cause }) => ({ term, time_ms, from, to, cause: cause.replace('-', '_') })),
      record.map(({ term, time_ms, from, to, cause }) => ({ term, time_ms, from, to, cause })),
    );
    for (const [at, { leaderless_ms: ms }] of record.entries()) {
      const [figure, unit] = rows[at].leaderless.split(' ');
      if (ms === null) assert.equal(figure, 'unknown');
      else assert.ok(Math.abs(figure * { ms: 1, s: 1_000 }[unit] - ms) <= (unit === 's' ? 5.001 : 0), `${figure} ${unit} for ${ms} ms`);
    }
    const lines = (await printed(node.url, 'elections')).trim().split('\n').slice(1);
    assert.deepEqual(
      rows.map(({ term, from, to, cause, leaderless }) => [String(term), from ?? '-', to, cause, leaderless]),
      lines.map((line) => line.trim().split(/ {2,}/).slice(1)),
    );
    return record;
  };
  // They are read at different moments, so this retries, and fails with the remaining difference.
  return until('the same rows', compare).catch(compare);
}

describe('the elections of three members', () => {
  let cluster;
  let page;
  /** The member that serves the web UI. */
  let here;
  const leaderNow = () => until('a leader', async () => {
    const { leader } = await status(here.url);
    return cluster.nodes.find(({ name }) => name === leader.name);
  });
  /** Runs `act` on the leader, and returns the election that it causes, once the table shows it. */
  const cause = async (act) => {
    const old = await leaderNow();
    here = cluster.nodes.find((node) => node !== old);
    await page.goto(`${here.url}/ui#timeline`);
    await says(page, '3 of 3');
    const { term } = await status(old.url);
    await act(old);
    const election = await until('the election is recorded', async () => (await recordOf(here)).find((one) => one.term > term));
    await button(page, `Term ${election.term}: node ${election.to} won`).click();
    await page.locator('.transcript').getByText(`grants node ${election.to} a vote`).first().waitFor();
    await awaitSameRows(page, here);
    return { old, election };
  };
  before(async () => {
    // Long enough that a busy machine causes no election of its own.
    cluster = await Cluster.start(3, ['--election-timeout=2s']);
    [here] = cluster.nodes;
    page = await open(here.url, 'timeline');
  });
  after(async () => {
    await cluster?.stop();
    await close(page);
  });

  test('a killed leader is drawn as down, also once it is back, and the cause is a crash', async () => {
    const { old, election } = await cause((leader) => cluster.kill(leader));
    assert.deepEqual([election.cause, election.from], ['crash', old.name]);
    assert.doesNotMatch(await page.locator('main').innerText(), /timeout/i);
    await page.setViewportSize(LAPTOP);
    await assertInView(page.locator('.elections tbody tr').first());
    await inEveryLook(page, 'timeline-crash', () => assertInView(page.locator('.elections .cause').first()));
    await cluster.restart(old);
    await says(page, '3 of 3');
    const steps = await replayed(page, election);
    assert.deepEqual(steps.map(({ roles }) => roles[old.name]), steps.map(() => 'down'));
    assert.equal(steps.at(-1).roles[election.to], '★ leader');
  });

  test('a leader that hands over is drawn as the leader, and then as a follower', async () => {
    const { old, election } = await cause((leader) => fetch(`${leader.url}/v1/leader/transfer`, { method: 'POST' }));
    assert.equal(election.cause, 'hand_over');
    await page.locator('.transcript').getByText(`Node ${old.name} becomes a follower`).waitFor();
    const steps = await replayed(page, election);
    assert.deepEqual([steps[0].roles[old.name], steps.at(-1).roles[old.name]], ['★ leader', 'follower']);
  });

  test('a paused leader is drawn as unreachable, and its election is no part of the one before', async () => {
    const { old, election } = await cause((leader) => cluster.kill(leader, 'SIGSTOP'));
    cluster.kill(old, 'SIGCONT');
    assert.equal(election.cause, 'timeout');
    await page.locator('.happenings').getByText(`Node ${old.name} became follower in term ${election.term}`).first().waitFor();
    const steps = await replayed(page, election);
    assert.deepEqual(steps.map(({ roles }) => roles[old.name]), steps.map(() => 'unreachable'));
    const handOver = (await recordOf(here)).findLast((one) => one.cause === 'hand_over');
    assert.deepEqual((await replayed(page, handOver)).filter(({ sentence }) => /pre-/.test(sentence)), []);
  });

  test('a member that was paused has each of its events listed once', async () => {
    const leader = await leaderNow();
    const paused = cluster.nodes.find((node) => node !== here && node !== leader) ?? cluster.nodes.find((node) => node !== here);
    const events = page.locator('.happenings li', { hasText: `Node ${paused.name} became` });
    await events.first().waitFor();
    const count = async (text) => (await events.allInnerTexts()).filter((line) => line === text).length;
    const latest = await events.first().innerText();
    const times = await count(latest);
    cluster.kill(paused, 'SIGSTOP');
    await visit(page, 'Members');
    await page.getByRole('row', { name: /not responding/ }).waitFor();
    // The node gives up on a member's reports after two seconds, and then asks for all of them again.
    await pause(2_500);
    cluster.kill(paused, 'SIGCONT');
    await page.getByRole('row', { name: /not (responding|reporting)/ }).waitFor({ state: 'detached' });
    await visit(page, 'Timeline');
    await awaitSameRows(page, here);
    assert.equal(await count(latest), times);
  });

  test('the list is polled again at once after a request that met a paused node', async () => {
    const own = await open(here.url, 'timeline', { prepare: (fresh) => fresh.clock.install() });
    await own.locator('.elections tbody tr').first().waitFor();
    const held = Promise.withResolvers();
    await own.route('**/v1/elections', (route) => held.resolve(route), { times: 1 });
    const route = await held.promise;
    // The request takes an hour by the browser's clock. A pause in proportion would outlast the test.
    await own.clock.fastForward(3_600_000);
    await route.continue().catch(() => {});
    const leader = await leaderNow();
    const { term } = await status(leader.url);
    await fetch(`${leader.url}/v1/leader/transfer`, { method: 'POST' });
    await own.getByRole('button', { name: `Term ${term + 1}:` }).waitFor();
    await close(own);
  });

  test('the list, the bars and the crash survive a restart of all members', async () => {
    const earlier = await awaitSameRows(page, here);
    for (const node of cluster.nodes) cluster.kill(node);
    await cluster.restart(...cluster.nodes);
    await page.goto(`${here.opsUrl}/ui#timeline`);
    await until('the start is recorded', async () => (await recordOf(here)).length > earlier.length);
    const record = await awaitSameRows(page, here);
    assert.deepEqual(record.slice(0, earlier.length), earlier);
    assert.equal(record[earlier.length].cause, 'start');
    await until('a bar for each election', async () => (await page.locator('.track span').count()) === record.length);
    const crash = record.find((one) => one.cause === 'crash');
    const steps = await replayed(page, crash);
    assert.deepEqual(steps.map(({ roles }) => roles[crash.from]), ['down', 'down']);
    await page.getByText('remembers the votes').waitFor();
    await assertFits(page, 'timeline-restarted');
  });

  test('every view takes its elections from the route, whatever the members’ events say', async () => {
    const causes = ['health', 'a_later_cause'];
    const elections = Array.from({ length: 16 }, (_, at) => (
      { term: 100 + at, time_ms: Date.now() - 20_000 + 500 * at, from: 'removed', to: 'gone', cause: causes[at % 2], leaderless_ms: 1_240 }
    ));
    let response = { json: { elections, totals: { health: 30, a_later_cause: 10 }, pending: true } };
    const mocked = await open(here.url, 'overview', { prepare: (fresh) => fresh.route('**/v1/elections', (route) => route.fulfill(response)) });
    await mocked.getByRole('link', { name: '16 elections' }).waitFor();
    await region(mocked, 'Latency').locator('svg', { hasText: 'gone won the election of term 114 (health)' }).waitFor();
    await visit(mocked, 'Timeline');
    await mocked.getByText('The last 16 of 40 elections; a later one may be missing').waitFor();
    const expected = elections.map(({ term, time_ms, from, to, cause: label }) => ({ term, time_ms, from, to, cause: label, leaderless: '1.24 s' }));
    assert.deepEqual(await shownRows(mocked), expected);
    await says(mocked, 'voters are responding');
    const [first, last] = await replayed(mocked, elections[14]);
    assert.equal(first.sentence, 'removed, the leader, is sick.');
    assert.deepEqual(last.roles, { 1: 'unknown', 2: 'unknown', 3: 'unknown', removed: 'unknown', gone: '★ leader' });
    await assertFits(mocked, 'timeline-full');

    response = { status: 503, json: { detail: 'not now' } };
    await mocked.getByRole('alert').getByText('This list may be out of date').waitFor();
    assert.deepEqual(await shownRows(mocked), expected);
    await mocked.reload();
    await mocked.getByRole('alert').getByText('Cannot load the elections').waitFor();
    assert.equal(await mocked.getByText('No election has been recorded').count(), 0);
    await close(mocked);
  });
});
