// Albums that grow, downloads that go on, and folders that change or end. Ann shares, and Ben gets.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import fs from 'node:fs';
import { test } from 'node:test';
import { click, drop, findRow, go, openPage, readClipboard, see, takeScreenshot, waitInPage } from './browser.js';
import { addComputer, startCircle } from './circle.js';
import { waitUntil } from './nodes.js';
import { addExif, drawPhotos } from './samples.js';

const slow = '[limits]\ndownload_rate = "256 KiB/s"\n';
const [ann, ben, cleo] = await startCircle(addComputer('Ann'), addComputer('Ben', slow), addComputer('Cleo'), addComputer('Dan'));
const [sharing, getting] = [await openPage(ann, 'Share'), await openPage(ben)];
const photos = await drawPhotos(sharing, 8, 160, 120);
const read = path => fs.readFileSync(new URL(path, import.meta.url));
/** It takes Ben six seconds. */
const makeLongFile = () => randomBytes(1_500_000);

const describeFiles = files => Object.entries(files).map(([name, buffer]) => ({ name, mimeType: 'application/octet-stream', buffer }));
const chooseFiles = files => sharing.locator('[multiple]').setInputFiles(describeFiles(files));
const findDraft = () => sharing.locator('.drafts');
const findShared = name => findRow(sharing, name);
const listDownloaded = name => (fs.existsSync(`${ben.home}/Downloads/NEBLO/${name}`) ? fs.readdirSync(`${ben.home}/Downloads/NEBLO/${name}`).sort() : []);
const waitForFiles = (name, files) => waitUntil(`${name} has ${files}`, () => String(listDownloaded(name)) === String(files));
const listPublished = async name => (await ann.ask('list', (await ann.ask('list')).find(it => it.name === name).link)).map(it => it.path);

async function shareDraft() {
  await click(findDraft(), /^Share:/);
  await findDraft().waitFor({ state: 'detached' });
}

async function shareAlbum(name, files, choose) {
  await chooseFiles(files);
  await sharing.getByLabel('Name of the album').fill(name);
  await choose?.(findDraft());
  await shareDraft();
}

async function addPhotos(name, files) {
  const [chooser] = await Promise.all([sharing.waitForEvent('filechooser'), click(sharing, `Add photos: ${name}`)]);
  await chooser.setFiles(describeFiles(files));
  await shareDraft();
}

async function copyLink(name) {
  await click(sharing, `Copy link: ${name}`);
  await see(findShared(name), 'Copied');
  return readClipboard(sharing);
}

async function search(text) {
  await go(getting, 'Look around');
  await getting.getByLabel('Search, or paste a link').fill(text);
}

async function paste(link) {
  await search(link);
  await getting.getByLabel('Search, or paste a link').press('Enter');
  await getting.getByRole('heading', { name: 'Downloads' }).waitFor();
}

async function openFolder(name) {
  await search('');
  await getting.locator('.opener').getByTitle(name, { exact: true }).click();
}

const waitUntilRunning = name => waitUntil(`${name} arrives`, async () => (await ben.ask('transfers')).some(it => it.name === name && it.done > 0));

test('adding to an album keeps its earlier files as they are', async () => {
  const dated = addExif(photos[0], '2026:07:01 10:00:00');
  const files = { 'a.jpg': dated, 'b.dng': read('../../traces/tests/files/place.dng'), 'clip.webm': read('clip.webm') };
  await shareAlbum('Party', files, draft => draft.getByLabel('Remove places and names').uncheck());
  await chooseFiles({ 'place.jpg': read('../../traces/tests/files/place.jpg'), 'c.jpg': photos[1] });
  await sharing.getByLabel('Name of the album').fill('party');
  await findDraft().getByLabel('Remove places and names').check();
  await shareDraft();
  await cleo.run('get', await copyLink('Party'));
  assert.deepEqual(fs.readdirSync(`${cleo.home}/Party`).sort(), ['a.jpg', 'b.dng', 'c.jpg', 'clip.webm', 'place.jpg']);
  for (const [name, content] of Object.entries(files)) assert.ok(cleo.read(`Party/${name}`).equals(content), name);
});

for (const name of ['Listed', 'Unlisted']) {
  test(`the link of an album leads to its newest version, and a running download goes on: ${name}`, async () => {
    const choose = draft => draft.getByLabel('Only for people with the link').setChecked(name === 'Unlisted');
    await shareAlbum(name, { 'a.jpg': photos[2], 'b.jpg': photos[3] }, choose);
    const link = await copyLink(name);
    await addPhotos(name, { 'long.bin': makeLongFile() });
    await paste(link);
    await waitUntilRunning(name);
    await addPhotos(name, { 'c.jpg': photos[4] });
    assert.deepEqual(listDownloaded(name), []);
    await waitForFiles(name, ['a.jpg', 'b.jpg', 'c.jpg', 'long.bin']);
    await see(findRow(getting, name), 'On your computer');

    await addPhotos(name, { 'd.jpg': photos[5] });
    await paste(link);
    await waitForFiles(name, ['a.jpg', 'b.jpg', 'c.jpg', 'd.jpg', 'long.bin']);
    await waitUntil('one download is left', async () => (await ben.ask('transfers')).filter(it => it.name === name).length === 1);
    assert.equal((await cleo.ask('search', name).catch(() => [])).length, name === 'Listed' ? 1 : 0);
  });
}

test('“Get all” adds what is new or deleted to the folder that the friend has', async () => {
  await shareAlbum('Wedding', { 'a.jpg': photos[0], 'b.jpg': photos[1] });
  await openFolder('Wedding');
  await click(getting, 'Get all');
  await waitForFiles('Wedding', ['a.jpg', 'b.jpg']);
  ben.write('Downloads/NEBLO/Wedding/a.jpg', 'his edit');

  // One photo finds its way into the album too.
  await chooseFiles({ 'c.jpg': photos[2] });
  await sharing.getByLabel('Put it into an album').selectOption('Wedding');
  await sharing.getByLabel('Name of the album').waitFor();
  await shareDraft();
  await see(getting.locator('.heading'), '3 files');
  await click(getting, 'Get all');
  const all = ['a (shared version).jpg', 'a.jpg', 'b.jpg', 'c.jpg'];
  await waitForFiles('Wedding', all);
  assert.equal(String(ben.read('Downloads/NEBLO/Wedding/a.jpg')), 'his edit');

  await see(getting.locator('.heading'), 'On your computer');
  for (const name of ['b.jpg', 'c.jpg']) fs.rmSync(`${ben.home}/Downloads/NEBLO/Wedding/${name}`);
  await getting.reload();
  await see(getting.locator('.heading'), '2 files moved or deleted');
  await takeScreenshot(getting, 'deleted');
  assert.match(await ben.run('transfers'), /moved or deleted: b.jpg, c.jpg/);
  await click(getting, 'b.jpg');
  await click(getting.getByRole('dialog'), 'Get: b.jpg');
  await waitForFiles('Wedding', all.slice(0, 3));
  await getting.goBack();
  await click(getting, 'Get all');
  await waitForFiles('Wedding', all);
  // The part folder goes a moment after its last file.
  await waitUntil('only the album is left', () => String(listDownloaded('').filter(name => /Wedding|jpg/.test(name))) === 'Wedding');
});

test('photos that are dropped one after another become one album, whose name is checked', async () => {
  await sharing.evaluate(() => {
    window.texts = '';
    new MutationObserver(() => (window.texts += document.querySelector('.drafts')?.textContent)).observe(document.body, { subtree: true, childList: true, characterData: true });
  });
  await chooseFiles({ 'one.jpg': photos[6] });
  await sharing.getByLabel('Put it into an album').waitFor();
  await chooseFiles({ 'two.jpg': photos[7] });
  await see(findDraft(), '2 files');
  await waitInPage(sharing, () => !document.querySelector('.drafts progress'));
  assert.doesNotMatch(await sharing.evaluate(() => window.texts), /Sharing…/);
  for (const name of ['', 'a/b']) {
    await sharing.getByLabel('Name of the album').fill(name);
    await click(findDraft(), /^Share/);
    await see(findDraft(), 'Rename it');
    assert.doesNotMatch(await findDraft().textContent(), /--/);
  }
  await click(findDraft(), /^Cancel/);
});

test('a corrected folder replaces its documents, and the draft names them', async () => {
  ann.write('School/essay.txt', 'first draft');
  ann.write('School/scan.jpg', photos[0]);
  await drop(sharing, [`${ann.home}/School`]);
  await shareDraft();
  ann.write('School/essay.txt', 'corrected');
  ann.write('School/scan.jpg', photos[1]);
  await drop(sharing, [`${ann.home}/School`]);
  await see(findDraft(), /These replace the shared files of the same name: essay.txt/);
  await see(findDraft(), /both stay: scan.jpg/);
  await takeScreenshot(sharing, 'corrected');
  await shareDraft();
  await cleo.run('get', await copyLink('School'));
  assert.deepEqual(fs.readdirSync(`${cleo.home}/School`).sort(), ['essay.txt', 'scan (2).jpg', 'scan.jpg']);
  assert.equal(String(cleo.read('School/essay.txt')), 'corrected');
});

test('a chosen folder says that it has new files, and one with a changed file is partly done', async () => {
  ['beds.txt', 'seeds.txt'].forEach(name => ann.write(`Garden/${name}`, name));
  await ann.run('publish', 'Garden');
  const link = await copyLink('Garden');
  ann.write('Garden/tools.txt', 'spade');
  await ann.call('/v1/publications/check');
  await see(findShared('Garden'), 'It has new files');
  assert.match(await ann.run('list'), /it has new files/);
  await click(sharing, 'Share the new version: Garden');
  await sharing.getByRole('button', { name: 'Copy link: Garden' }).waitFor();
  assert.deepEqual(await listPublished('Garden'), ['beds.txt', 'seeds.txt', 'tools.txt']);

  ann.write('Garden/beds.txt', 'other beds');
  await paste(link);
  const row = findRow(getting, 'Garden');
  await see(row, 'Partly done: one file is missing');
  assert.equal(await row.getByRole('button', { name: /^Cancel/ }).count(), 0);
  await takeScreenshot(getting, 'partly');
  await click(sharing, 'Share the new version: Garden');
  await sharing.getByRole('button', { name: 'Copy link: Garden' }).waitFor();
  await click(row, 'Try again');
  await waitForFiles('Garden', ['beds.txt', 'seeds.txt', 'tools.txt']);
});

test('a hit leads to its folder, and neither ticks nor the viewer follow the user', async () => {
  ann.write('Été à Paris/Jour 2/phare.jpg', photos[3]);
  ann.write('Été à Paris/Jour 2/pont.jpg', photos[4]);
  await ann.run('publish', 'Été à Paris');
  await search('paris phare');
  await waitUntil('the hit has a thumbnail', () => findRow(getting, 'phare.jpg').locator('img').evaluateAll(all => all[0]?.naturalWidth));
  await takeScreenshot(getting, 'hit');
  await getting.locator('.opener').getByTitle('phare.jpg').click();
  await getting.getByRole('dialog').waitFor();
  await getting.reload();
  await getting.getByLabel('Search, or paste a link').fill('phare');
  await click(findRow(getting, 'phare.jpg'), 'in Été à Paris/Jour 2');
  await getting.getByLabel('Select: pont.jpg').check();
  await see(getting, '1 selected');
  await click(getting.locator('.crumbs'), 'Été à Paris');
  await getting.locator('.opener').getByTitle('Jour 2').waitFor();
  assert.equal(await getting.locator('.ticks').count(), 0);
});

test('a folder and a download say that they are no longer shared', async () => {
  ann.write('Brief/a.jpg', photos[5]);
  ann.write('Brief/long.bin', makeLongFile());
  const link = await ann.run('publish', 'Brief');
  await openFolder('Brief');
  await getting.getByRole('button', { name: 'a.jpg' }).waitFor();
  await ann.run('unpublish', link);
  await see(getting, 'This folder is no longer shared.');
  assert.equal(await getting.getByRole('button', { name: /^Get|a\.jpg/ }).count(), 0);
  await paste(link);
  await see(findRow(getting, 'Brief'), 'No longer shared');
  assert.doesNotMatch(await findRow(getting, 'Brief').textContent(), /goes on by itself/);
  assert.match(await ben.run('transfers'), /nobody shares it any more/);
  await takeScreenshot(getting, 'unshared');
});
