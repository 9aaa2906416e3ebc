// Whatever way the page shares a photo, friends get it without its place, unless its owner wants that.

import assert from 'node:assert/strict';
import fs from 'node:fs';
import { test } from 'node:test';
import { click, findRow, openPage, see, takeScreenshot } from './browser.js';
import { addComputer, startCircle } from './circle.js';
import { waitUntil } from './nodes.js';

const read = path => fs.readFileSync(new URL(path, import.meta.url));
const [PLACE, RAW] = ['jpg', 'dng'].map(ending => read(`../../traces/tests/files/place.${ending}`));
const FILM = read('clip.webm');

const [ann, ben] = await startCircle(...['Ann', 'Ben', 'Cleo', 'Dan'].map(name => addComputer(name)));
const page = await openPage(ann, 'Share');
const findLatest = async name => (await ann.ask('list')).findLast(it => it.name === name);
const revealsOwner = file => ben.read(file).includes('Test Writer');

async function shareAlbum(name, files, choose) {
  await page.locator('[multiple]').setInputFiles(Object.entries(files).map(([name, buffer]) => ({ name, mimeType: 'application/octet-stream', buffer })));
  await page.getByLabel('Name of the album').fill(name);
  await choose?.(page.locator('.drafts'));
  await click(page, `Share: ${name}`);
  await page.locator('.drafts').waitFor({ state: 'detached' });
}

test('the new version of a folder is cleaned, and its row names what is held back', async () => {
  ann.write('Garden/notes.txt', 'Roses');
  await ann.run('publish', 'Garden');
  ann.write('Garden/notes.txt', 'Roses and tulips');
  ann.write('Garden/home.jpg', PLACE);
  ann.write('Garden/home.dng', RAW);
  await ann.call('/v1/publications/check');
  await click(findRow(page, 'Garden'), 'Share the new version');
  await see(findRow(page, 'Garden'), 'One file could not be cleaned');
  await ben.run('get', (await findLatest('Garden')).link);
  assert.deepEqual(fs.readdirSync(`${ben.home}/Garden`), ['home.jpg', 'notes.txt']);
  assert.ok(!revealsOwner('Garden/home.jpg'));
});

test('an album that was shared as it is says so, and keeps its files when cleaned ones are added', async () => {
  await shareAlbum('Party', { 'first.jpg': PLACE, 'raw.dng': RAW, 'clip.webm': FILM }, async draft => {
    await draft.getByLabel('Remove places and names').uncheck();
    await see(draft, 'Friends can then see where photos were taken');
  });
  await see(findRow(page, 'Party'), 'places, names or cameras in first.jpg, raw.dng');
  await shareAlbum('Party', { 'second.jpg': PLACE, 'third.jpg': PLACE });
  await waitUntil('the album has one version', async () => (await ann.ask('list')).filter(it => it.name === 'Party').length === 1);
  await takeScreenshot(page, 'cleaning');
  await ben.run('get', (await findLatest('Party')).link);
  assert.deepEqual(fs.readdirSync(`${ben.home}/Party`), ['clip.webm', 'first.jpg', 'raw.dng', 'second.jpg', 'third.jpg']);
  assert.ok(revealsOwner('Party/first.jpg') && !revealsOwner('Party/second.jpg'));
  assert.ok(ben.read('Party/clip.webm').equals(FILM));
});
