// The playground, played as a learner would.
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { assertInView, button, close, inEveryLook, open } from './browser.mjs';
import { Cluster, status, until } from './cluster.mjs';

/** What is left of 1366 by 768 pixels in a browser's window. */
const LAPTOP = { viewport: { width: 1366, height: 657 } };
const PHONE = { viewport: { width: 390, height: 844 }, hasTouch: true, isMobile: true };

/** Presses the middle of the target without scrolling, so that one which is off the screen or covered fails. */
const pointer = (press) => async (target) => {
  await assertInView(target);
  const { x, y, width, height } = await target.boundingBox();
  await press(target.page(), x + width / 2, y + height / 2);
};

/** Only Tab and Enter, so that a control which the keyboard cannot reach fails. */
async function keyboard(target) {
  const element = await target.elementHandle();
  for (let presses = 0; presses < 100; presses++) {
    const key = await element.evaluate((own) => (own === document.activeElement ? 'Enter'
      : own.compareDocumentPosition(document.activeElement) & Node.DOCUMENT_POSITION_FOLLOWING ? 'Shift+Tab' : 'Tab'));
    await target.page().keyboard.press(key);
    if (key === 'Enter') return;
  }
  assert.fail(`the keyboard does not reach ${target}`);
}

const LEARNERS = {
  'a mouse on a laptop': { device: LAPTOP, hand: pointer((page, x, y) => page.mouse.click(x, y)) },
  'a finger on a phone': { device: PHONE, hand: pointer((page, x, y) => page.touchscreen.tap(x, y)) },
  'a keyboard': { device: LAPTOP, hand: keyboard },
};
const [MOUSE, FINGER, KEYBOARD] = Object.values(LEARNERS);

const settled = (page) => page.locator('.playground[aria-busy=false] .caption').waitFor();
const headline = (page) => page.locator('.caption').innerText();
const roles = (page) => page.locator('[data-node]').evaluateAll((nodes) => nodes.map(({ ariaLabel }) => ariaLabel));
const votes = (page) => page.locator('.votes').evaluateAll((all) => all.map((own) => own.querySelectorAll('.granted').length));
const logs = (page) => page.locator('.logs tbody tr').allTextContents();
const matches = (page) => page.locator('td.match').allTextContents();
const story = (page) => page.locator('.transcript').innerText();
const fields = async (page) => Object.fromEntries(await page.locator('.inspector dl div').evaluateAll((all) => all.map(({ children }) => [...children].map((part) => part.textContent))));
const isPlaying = async (page) => await button(page, 'Play').getAttribute('aria-pressed') === 'true';
const link = (verb, a, b) => `${verb} the link between n${a} and n${b}`;
/** A `prepare` after which time passes only by `page.clock.runFor`. */
const stopClock = async (page) => {
  await page.clock.install({ time: 0 });
  await page.clock.pauseAt(3_600_000);
};

describe('playground', () => {
  let cluster;
  before(async () => { cluster = await Cluster.start(1); });
  after(() => cluster?.stop());

  /** Opens a paused run. `play` presses controls by name. `n1: Stop` first opens n1 in the picture, unless it is open. */
  async function begin({ device, hand }, query = 'at=0') {
    const page = await open(cluster.url, `playground?${query}`, device);
    await settled(page);
    const play = async (...names) => {
      for (const [name, node] of names.map((one) => one.split(': ').toReversed())) {
        const closed = node && page.getByRole('button', { name: `${node}:`, expanded: false });
        if (await closed?.count()) await hand(closed);
        await hand(button(page, name));
        await settled(page);
      }
    };
    return { page, play };
  }

  for (const [by, learner] of Object.entries(LEARNERS)) {
    test(`a split vote, with ${by}`, async () => {
      const { page, play } = await begin(learner);
      await play('n1: Expire timer', 'n2: Expire timer', 'n3: Expire timer');
      while (!(await headline(page)).startsWith('Split vote')) await play('Step');
      assert.deepEqual(await roles(page), [1, 2, 3].map((node) => `n${node}: candidate, term 2`));
      assert.deepEqual(await votes(page), [1, 1, 1]);
      await play('Skip', 'Skip', 'Skip');
      assert.equal((await story(page)).match(/already voted in term 2/g).length, 6);
      assert.doesNotMatch(await story(page), /leader of term 2/);
      assert.match(await headline(page), /leads term [3-9], and all logs agree/);
      await close(page);
    });

    test(`the entry of a leader in a minority is overwritten, with ${by}`, async () => {
      const { page, play } = await begin(learner, 'nodes=5&at=0');
      await play('n1: Expire timer', 'Skip', 'n2: Isolate', 'n1: Isolate', link('Restore', 1, 2), 'n1: Write');
      assert.match(await headline(page), /n1 leads term 2, but cannot reach a majority/);
      await play('Skip', 'Skip', 'Skip');
      assert.deepEqual((await logs(page)).map((log) => log.includes('x = 1 term 2, not committed')), [true, true, false, false, false]);
      await play(link('Cut', 1, 2), 'n1: Reconnect', link('Cut', 1, 2), 'n2: Reconnect', 'Skip', 'Skip');
      assert.match(await story(page), /n1 discards entry 3 of term 2 \(x = 1\)/);
      assert.doesNotMatch(`${await logs(page)}`, /x = 1|not committed/);
      assert.equal((await status(cluster.url)).revision, 1, 'the real cluster is untouched');
      await close(page);
    });

    test(`a stale node loses an election, with ${by}`, async () => {
      const { page, play } = await begin(learner);
      await play('n1: Expire timer', 'Skip', 'n3: Stop', 'n1: Write', 'Skip');
      assert.deepEqual(await matches(page), ['★', '3', '2']);
      await play('n1: Stop', 'Skip');
      assert.match(await headline(page), /^No majority/);
      await play('n3: Restart', 'n3: Expire timer', 'Skip', 'Skip', 'Skip');
      assert.match(await story(page), /n2 denies n3 a pre-vote because n3's log is behind/);
      assert.match(`${await roles(page)}`, /n1: down,n2: leader.*n3: follower/);
      assert.match((await logs(page))[2], /x = 1 term 2, committed/);
      await close(page);
    });

    test(`a message shows its fields and is dropped, with ${by}`, async () => {
      const { page, play } = await begin(learner, 'actions=1.prevote.off,2.expire.1&at=8000');
      await play('RequestVote from n1 to n2');
      assert.deepEqual(await fields(page), { term: '2', lastLogIndex: '1', lastLogTerm: '1' });
      await play('Drop', 'Skip');
      assert.match(await story(page), /n1 becomes leader of term 2 with the votes of n1 and n3/);
      assert.doesNotMatch(await story(page), /n2 gives n1/);
      await close(page);
    });
  }

  test('it opens running with its controls in view, has a leader after four seconds, and waits for an open message', async () => {
    const page = await open(cluster.url, 'playground?nodes=5', { ...LAPTOP, prepare: stopClock });
    await settled(page);
    assert.match(await headline(page), /^No leader/);
    await page.clock.runFor(4_000);
    assert.match(await headline(page), /leads term 2/);
    const messages = page.getByRole('button', { name: / from n\d to n\d$/ });
    while (await messages.count() === 0) await page.clock.runFor(200);
    await page.clock.runFor(100);
    await MOUSE.hand(messages.last());
    await button(page, 'Drop').waitFor();
    assert.equal(await isPlaying(page), false);
    await page.keyboard.press('Escape');
    assert.equal(await isPlaying(page), true);
    assert.equal(await page.locator('[data-node]:focus').count(), 1);
    // The second is a phone with its browser's bars.
    for (const viewport of [LAPTOP.viewport, { width: 390, height: 664 }]) {
      await page.setViewportSize(viewport);
      for (const part of ['.controls', '.caption', '.ring']) await assertInView(page.locator(part));
    }
    await close(page);
  });

  test('one click gives a partition with two leaders, heals everything, or splits the vote', async () => {
    const { page, play } = await begin(MOUSE, 'nodes=5&actions=1.expire.1&at=400000');
    await play('Partition', 'n1: Write', 'Skip');
    assert.match(await headline(page), /^Two leaders: n[345] has won term 3, but n1 has not heard of it/);
    assert.equal(await page.locator('.logs .matched').count(), 2);
    await play('n4: Stop', 'Heal all', 'Skip', 'Skip');
    assert.match(await headline(page), /all logs agree/);
    await play('Split vote');
    assert.match(await headline(page), /^Split vote/);
    assert.deepEqual(await votes(page), [1, 1, 1, 1, 1]);
    await inEveryLook(page, 'playground', () => assertInView(page.locator('.inspector')));
    await close(page);
  });

  test('time goes back, and a link reproduces the run', async () => {
    const { page, play } = await begin(KEYBOARD);
    assert.equal(await page.locator('.timer').count(), 3);
    await play('n1: Expire timer', 'PreVote from n1 to n2', 'Drop', 'PreVote from n1 to n3', 'Drop');
    assert.equal(await page.locator('.flight').count(), 0);
    await play('Back');
    assert.equal(await page.locator('.flight').count(), 1);
    // This replaces the second drop.
    await play('n2: Stop', 'Close', 'Turn PreVote off', 'Skip');
    assert.match((await roles(page))[0], /leader/);
    await play('Play');
    await until('time passes', async () => await page.locator('.now').innerText() !== '500 ms');
    await play('Pause');
    const copy = await open(cluster.url, (await page.getByRole('link', { name: 'Link to this run' }).getAttribute('href')).slice(1));
    await settled(copy);
    assert.equal(await copy.locator('.playground').innerText(), await page.locator('.playground').innerText());
    await copy.goto(`${cluster.url}/ui#playground?actions=${'1.stop.1,'.repeat(101)}`);
    await copy.getByRole('alert').getByText('at most 100 actions').waitFor();
    await close(copy);
    await close(page);
  });

  test('a link from 0.1.1 opens paused, at the same moment of the same run', async () => {
    const { page } = await begin(FINGER, 'nodes=5&actions=1.expire.1,500000.cut.1,500001.write.1.1,1400000.write.3.2&at=1425000');
    assert.equal(await isPlaying(page), false);
    assert.equal(await page.locator('.now').innerText(), '1,425 ms');
    assert.deepEqual(await roles(page), ['n1: follower, term 2', 'n2: follower, term 3', 'n3: leader, term 3', 'n4: follower, term 3', 'n5: follower, term 3']);
    assert.match(await story(page), /^1,418 ms n5 confirms to n3 that it has entry 4 on disk/);
    await page.goto(`${cluster.url}/ui#playground?seed=7&actions=1.expire.1,9.drop.16,200000.stop.3,200001.write.2.a,400000.prevote.off,400001.cut.1.2,450000.start.3,900000.restore.1&at=1300000`);
    for (const event of ['0 ms You drop the PreVote from n1 to n2', '265 ms The client receives the response', '1,278 ms n2 becomes leader of term 4']) {
      await page.locator('.transcript').getByText(event).waitFor();
    }
    await close(page);
  });

  test('each lesson continues where it has ended', async () => {
    const page = await open(cluster.url, 'learn');
    for (const { name } of (await (await fetch(`${cluster.url}/v1/scenarios`)).json()).scenarios) {
      const { steps } = await (await fetch(`${cluster.url}/v1/scenarios/${name}`)).json();
      await page.goto(`${cluster.url}/ui#learn?lesson=${name}`);
      await page.getByRole('link', { name: 'Continue in the playground' }).click();
      await button(page, 'Pause').click();
      await page.getByRole('slider').press('Home');
      await settled(page);
      assert.deepEqual(await roles(page), steps.at(-1).state.map(({ node, role, term }) => `n${node}: ${role.replace('_', '-')}${role === 'down' ? '' : `, term ${term}`}`));
    }
    await close(page);
  });
});
