// The playground, played as a learner would.
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { assertInView, button, close, inEveryLook, open } from './browser.mjs';
import { Cluster, status, until } from './cluster.mjs';

const HANDS = {
  mouse: (target) => target.click(),
  /** Only Tab and Enter, so that a control which the keyboard cannot reach fails. */
  async keyboard(target) {
    const element = await target.elementHandle();
    for (let presses = 0; presses < 100; presses++) {
      const key = await element.evaluate((own) => (own === document.activeElement ? 'Enter'
        : own.compareDocumentPosition(document.activeElement) & Node.DOCUMENT_POSITION_FOLLOWING ? 'Shift+Tab' : 'Tab'));
      await target.page().keyboard.press(key);
      if (key === 'Enter') return;
    }
    assert.fail(`the keyboard does not reach ${target}`);
  },
};

const settled = (page) => page.locator('.playground[aria-busy=false] .caption').waitFor();
const roles = (page) => page.locator('.disc title').allTextContents();
const logs = (page) => page.locator('.logs tbody tr').allTextContents();
const story = (page) => page.locator('.transcript').innerText();

describe('playground', () => {
  let cluster;
  before(async () => { cluster = await Cluster.start(1); });
  after(() => cluster?.stop());

  /** `play` presses buttons, such as `Step` or `n1: Stop`. */
  async function begin(hand, query = '') {
    const page = await open(cluster.url, `playground${query}`);
    await settled(page);
    const play = async (...names) => {
      for (const [name, node] of names.map((one) => one.split(': ').toReversed())) {
        await hand(button(node ? page.getByRole('group', { name: node }) : page, name));
        await settled(page);
      }
    };
    return { page, play };
  }
  const SKIP = 'Skip 500 ms';

  for (const [by, hand] of Object.entries(HANDS)) {
    test(`a split vote, by ${by}`, async () => {
      const { page, play } = await begin(hand);
      await play('Turn PreVote off', 'n1: Expire timer', 'n2: Expire timer', 'n3: Expire timer');
      assert.deepEqual(await roles(page), [1, 2, 3].map((node) => `n${node}: candidate, term 2`));
      await play(SKIP, SKIP, SKIP);
      assert.equal((await story(page)).match(/already voted in term 2/g).length, 6);
      assert.doesNotMatch(await story(page), /leader of term 2/);
      assert.match(`${await roles(page)}`, /leader, term [3-9]/);
      await close(page);
    });

    test(`the entry of a leader in a minority is overwritten, by ${by}`, async () => {
      const { page, play } = await begin(hand, '?nodes=5');
      await play('n1: Expire timer', SKIP, 'n1: Isolate', 'n2: Isolate', 'Restore n1–n2', 'n1: Write', SKIP, SKIP, SKIP);
      assert.deepEqual((await logs(page)).map((log) => log.includes('x = 1 term 2, not committed')), [true, true, false, false, false]);
      if (by === 'mouse') await inEveryLook(page, 'playground');
      await play('Cut n1–n2', 'n2: Reconnect', 'Cut n1–n2', 'n1: Reconnect', SKIP, SKIP);
      assert.match(await story(page), /n1 discards entry 3 of term 2 \(x = 1\)/);
      assert.doesNotMatch(`${await logs(page)}`, /x = 1|not committed/);
      assert.equal((await status(cluster.url)).revision, 1, 'the real cluster is untouched');
      await close(page);
    });

    test(`a stale node loses an election, by ${by}`, async () => {
      const { page, play } = await begin(hand);
      await play('n1: Expire timer', SKIP, 'n3: Stop', 'n1: Write', SKIP, 'n1: Stop', SKIP, 'n3: Restart', 'Turn PreVote off', 'n3: Expire timer', SKIP, SKIP, SKIP);
      assert.match(await story(page), /n2 denies n3 a vote because n3's log is behind/);
      assert.match(`${await roles(page)}`, /n1: down,n2: leader.*n3: follower/);
      assert.match((await logs(page))[2], /x = 1 term 2, committed/);
      await close(page);
    });
  }

  test('messages are dropped, time goes back, and a link reproduces the run', async () => {
    const { page, play } = await begin(HANDS.keyboard);
    await assertInView(page.getByRole('group', { name: 'Playback' }));
    assert.equal(await page.locator('.timer').count(), 3);
    await play('n1: Expire timer', 'Drop PreVote n1→n2');
    await page.locator('.flight').click();
    await page.getByText('No message is in flight').waitFor();
    await play('Back');
    assert.equal(await page.locator('.flight').count(), 1);
    // This replaces the second drop.
    await play('n2: Stop', SKIP);
    assert.match((await roles(page))[0], /leader/);
    await play('Play');
    await until('time passes', async () => await page.locator('.now').innerText() !== '500 ms');
    await play('Pause');
    const copy = await open(cluster.url, (await page.getByRole('link', { name: 'Link to this run' }).getAttribute('href')).slice(1));
    await settled(copy);
    assert.equal(await copy.locator('.player').innerText(), await page.locator('.player').innerText());
    await copy.goto(`${cluster.url}/ui#playground?actions=${'1.stop.1,'.repeat(101)}`);
    await copy.getByRole('alert').getByText('at most 100 actions').waitFor();
    await close(copy);
    await close(page);
  });

  test('each lesson continues where it has ended', async () => {
    const page = await open(cluster.url, 'learn');
    for (const { name } of (await (await fetch(`${cluster.url}/v1/scenarios`)).json()).scenarios) {
      const { steps } = await (await fetch(`${cluster.url}/v1/scenarios/${name}`)).json();
      await page.goto(`${cluster.url}/ui#learn?lesson=${name}`);
      await page.getByRole('link', { name: 'Continue in the playground' }).click();
      await settled(page);
      assert.deepEqual(await roles(page), steps.at(-1).state.map(({ node, role, term }) => `n${node}: ${role.replace('_', '-')}${role === 'down' ? '' : `, term ${term}`}`));
    }
    await close(page);
  });
});
