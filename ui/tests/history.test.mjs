// The history of a key in the Keys view.
import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { button, close, inEveryLook, open } from './browser.mjs';
import { Cluster, printed, until } from './cluster.mjs';

const rows = (page) => page.locator('.history > li');

describe('the history of a key', () => {
  let cluster;
  const change = async (key, method, body) => (await (await fetch(`${cluster.url}/v1/kv/${key}`, { method, ...(body === undefined ? {} : { body }) })).json()).revision;
  const openHistory = async (key, options) => {
    const page = await open(cluster.url, `keys?key=${key}`, options);
    await page.getByText('History', { exact: true }).click();
    return page;
  };
  /** Waits until the list has the revisions and the deletions that the command prints. */
  const awaitSameAsCommand = async (page, key) => {
    const lines = (await printed(cluster.url, 'history', key)).trim().split('\n');
    const expected = lines.map((line) => /(\d+) (put|delete) /.exec(line).slice(1).join(' ')).toReversed();
    const compare = async () => {
      const shown = (await rows(page).allInnerTexts()).map((text) => `${/Revision (\d+)/.exec(text)[1]} ${text.endsWith('deleted') ? 'delete' : 'put'}`);
      assert.deepEqual(shown, expected);
      return true;
    };
    await until('the same changes', compare).catch(compare);
  };
  before(async () => { cluster = await Cluster.start(1); });
  after(() => cluster?.stop());

  test('each earlier value opens in the viewer', async () => {
    for (const last of [1, 2, 3]) await change('long', 'PUT', JSON.stringify({ filler: 'x'.repeat(280), last }));
    await change('long', 'PUT', Buffer.from([0xff, 0, 0x41]));
    const page = await openHistory('long');
    const [binary, oldest] = [rows(page).first(), rows(page).nth(3)];
    assert.match(await oldest.innerText(), /302 B \{"filler":"x+…$/u);
    for (const row of [binary, oldest]) await row.locator('summary').click();
    await binary.locator('pre', { hasText: 'ff 00 41' }).waitFor();
    await oldest.locator('pre', { hasText: '"last": 1' }).waitFor();
    await inEveryLook(page, 'history');
    await oldest.getByLabel('Text').check();
    await oldest.locator('pre', { hasText: '"last":1}' }).waitFor();
    assert.ok(await binary.getByLabel('Hex').isChecked());
    await close(page);
  });

  test('it has what the command prints, through a deletion, a new key and a compaction', async () => {
    for (let version = 1; version <= 15; version++) await change('busy', 'PUT', `version ${version}`);
    const page = await openHistory('busy');
    await awaitSameAsCommand(page, 'busy');
    await change('busy', 'DELETE');
    await page.getByText('This key does not exist.').waitFor();
    await awaitSameAsCommand(page, 'busy');
    await change('busy', 'PUT', 'again');
    await awaitSameAsCommand(page, 'busy');
    assert.equal(await rows(page).count(), 17);

    const revision = await change('other', 'PUT', '');
    await printed(cluster.url, 'compact', `${revision}`);
    await page.getByText(`The history before revision ${revision} has been compacted.`).waitFor();
    await awaitSameAsCommand(page, 'busy');
    await rows(page).locator('summary').click();
    await rows(page).locator('pre', { hasText: 'again' }).waitFor();
    await close(page);
  });

  test('a history of several pages is read to its end, and shown in parts', async () => {
    for (let version = 1; version <= 105; version++) await change('paged', 'PUT', `version ${version} `.padEnd(30_000));
    const page = await openHistory('paged');
    await rows(page).first().getByText('version 105').waitFor();
    assert.equal(await rows(page).count(), 100);
    await button(page, 'Show more of the 5 earlier changes').click();
    await rows(page).nth(104).getByText('version 1 ').waitFor();
    await close(page);
  });

  test('a failed request is shown, and repeated', async () => {
    await change('failing', 'PUT', 'value');
    let fails = true;
    const prepare = (page) => page.route('**/v1/history?*', (route) => (fails ? route.fulfill({ status: 503, json: { detail: 'not now' } }) : route.continue()));
    const page = await openHistory('failing', { prepare });
    await page.getByRole('alert').getByText('Cannot load the history: not now.').waitFor();
    assert.equal(await page.getByText('has no change').count(), 0);
    fails = false;
    await awaitSameAsCommand(page, 'failing');
    assert.equal(await page.getByRole('alert').count(), 0);
    await page.route('**/v1/kv?*revision=*', (route) => route.abort(), { times: 1 });
    await rows(page).locator('summary').click();
    await rows(page).locator('pre', { hasText: 'value' }).waitFor();
    await close(page);
  });
});
