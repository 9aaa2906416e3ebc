// The tests of albums from phones. They run within `page.test.js`, and use its nodes and pages.

import assert from 'node:assert/strict';
import fs from 'node:fs';
import { test } from 'node:test';
import { click, findRow, go, see, waitInPage } from './browser.js';
import { waitUntil } from './nodes.js';
import { addExif, drawPhotos } from './samples.js';

const read = path => fs.readFileSync(new URL(path, import.meta.url));
const PLACE = read('../../traces/tests/files/place.jpg');
const listTiles = page => page.locator('.grid .frame').evaluateAll(all => all.map(it => it.title));
const seeTiles = (page, names) => waitUntil(`the grid has ${names}`, async () => String(await listTiles(page)) === String(names));

export function testAlbums(find) {
  const list = async node => (await node.run('list', '--json')).split('\n').map(line => JSON.parse(line));

  /** Chooses files for the album of this name, and shares them after `choose`. */
  async function share(name, files, choose, answer) {
    const { sharing } = find();
    await sharing.locator('[multiple]').setInputFiles(Object.entries(files).map(([name, buffer]) => ({ name, mimeType: 'application/octet-stream', buffer })));
    // The focus stays on Cancel when Share appears.
    await sharing.getByRole('button', { name: /^Cancel/ }).focus();
    await sharing.getByLabel('Name of the album').waitFor();
    assert.equal(await sharing.evaluate(() => document.activeElement.textContent), 'Cancel');
    await sharing.getByLabel('Name of the album').fill(name);
    await choose?.(sharing.locator('.drafts'));
    await click(sharing, `Share: ${name}`);
    await answer?.(sharing.getByRole('dialog'));
    await sharing.locator('.drafts').waitFor({ state: 'detached' });
  }

  test('several photos become one album without places, which replaces its namesake only on request', async () => {
    const { founder, friend } = find();
    await share('Sunday', { 'a.jpg': PLACE, 'b.jpg': PLACE });
    await share('Sunday', { 'a.jpg': PLACE, 'c.jpg': PLACE }, async draft => (await draft.getByLabel('Add to the one').uncheck(), see(draft, 'NEBLO deletes its copy')),
      async question => (await see(question, /^b\.jpg$/), click(question, 'Delete for good')));
    const albums = (await list(founder)).filter(it => it.name === 'Sunday');
    assert.equal(albums.length, 1);
    await friend.run('get', albums[0].link);
    assert.deepEqual(fs.readdirSync(`${friend.home}/Sunday`), ['a.jpg', 'c.jpg']);
    assert.ok(friend.read('Sunday/c.jpg').length < PLACE.length);
    await friend.run('publish', 'Sunday', '--unlisted', '--no-clean');
    assert.equal((await list(friend)).find(it => it.name === 'Sunday').reveals, undefined);
  });

  test('cleaning says what it does; an open album grows, in the order of time', async () => {
    const { sharing, getting } = find();
    const [early, noon, late] = (await drawPhotos(sharing, 3, 320, 240)).map((photo, nth) => addExif(photo, `2026:07:01 1${nth}:00:00`));
    const raws = Object.fromEntries([1, 2, 3, 4, 5, 6].map(nth => [`raw${nth}.dng`, read('../../traces/tests/files/place.dng')]));
    await share('Walk', { 'b.jpg': noon, 'c.jpg': early, ...raws }, async draft => {
      await see(draft, Object.keys(raws).join(', '));
      await see(draft, '2 photos and films lose date and time');
      await draft.getByLabel('Keep when they were taken').check();
    });
    await go(getting, 'Look around');
    await waitUntil('the album has a cover', () => findRow(getting, 'Walk').locator('img').evaluateAll(all => all[0]?.naturalWidth));
    await click(getting, /^Walk/);
    await seeTiles(getting, ['c.jpg', 'b.jpg']);

    // One photo comes a second time, and another one has the name of an earlier one.
    await share('Walk', { 'b.jpg': noon, 'c.jpg': late });
    await seeTiles(getting, ['c.jpg', 'b.jpg', 'c (2).jpg']);
    await see(findRow(getting, 'c (2).jpg'), /^New$/);
    await sharing.reload();
    await findRow(sharing, 'Walk').getByText('6 files could not be cleaned').click();
    await see(findRow(sharing, 'Walk'), Object.keys(raws).join(', '));
  });

  test("an iPhone's album shows, also from this computer alone", async () => {
    const { guest, friend, getting } = find();
    const [heic, avif] = ['heic', 'avif'].map(ending => read(`../../photos/tests/files/turned.${ending}`));
    // `hevc.mov` is a second of ffmpeg's test pattern and tone, in HEVC and AAC.
    const files = {
      'IMG_1.HEIC': heic, 'IMG_1.MOV': read('clip.webm'), 'IMG_1.AAE': '<plist/>', 'IMG_2.avif': avif, 'IMG_2.dng': 'raw',
      'IMG_3.HEIC': heic.subarray(0, -99), 'IMG_4.MOV': read('hevc.mov'), 'About.txt': 'Our trip',
    };
    Object.entries(files).forEach(([name, content]) => friend.write(`Phone/${name}`, content));
    const link = await friend.run('publish', 'Phone', '--no-copies');
    await go(getting, 'Look around');
    await click(getting, /^Phone/);
    await seeTiles(getting, ['IMG_1.HEIC', 'IMG_2.avif', 'IMG_3.HEIC', 'IMG_4.MOV']);
    assert.deepEqual(await getting.locator('.grid ~ .list .name').allTextContents(), ['About.txt']);
    const seeThumbnails = () => waitInPage(getting, () => [...document.querySelectorAll('.grid img')].filter(it => it.naturalWidth === 192).length === 2);
    const seePhoto = () => waitInPage(getting, () => document.querySelector('.large')?.naturalWidth === 192);
    await seeThumbnails();
    await click(getting, 'IMG_1.HEIC');
    await seePhoto();
    const asking = getting.waitForResponse(/view.*IMG_1.MOV/);
    await click(getting.getByRole('dialog'), 'Play');
    const address = (await asking).url();
    for (let steps = 0; steps < 2; steps++) await click(getting, /^Next/);
    await see(getting, 'It cannot be shown here');
    await click(getting, /^Next/);
    await see(getting, 'Your browser cannot show this film');
    await getting.getByRole('alert').getByRole('button', { name: /^Get/ }).waitFor();
    await getting.goBack();

    await click(getting, 'Get all');
    await see(getting.locator('.heading'), 'On your computer');
    await friend.run('unpublish', link);
    await guest.call('/v1/cache/empty');
    await getting.reload();
    await seeThumbnails();
    await click(getting, 'IMG_1.HEIC');
    await seePhoto();
    await getting.goBack();
    assert.ok(Buffer.from(await (await fetch(address)).arrayBuffer()).equals(files['IMG_1.MOV']));
    // A file that the user has edited is no longer the friend's.
    guest.write('Downloads/NEBLO/Phone/About.txt', 'Her trip');
    await assert.rejects(fetch(address.replace('IMG_1.MOV', 'About.txt'), { signal: AbortSignal.timeout(1000) }).then(answer => assert.ok(answer.ok)));
  });
}
