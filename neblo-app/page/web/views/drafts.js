// Drafts: files that are not shared yet. Nothing leaves the computer until the user has seen what friends will get.
// A draft from the chooser has a `path`, and stays where it is. A browser does not tell where a dropped file is, so the node gets a copy.

import { isPicture } from '../albums.js';
import { post, postFiles, put, readEvents, stream } from '../api.js';
import { h } from '../dom.js';
import { gatherAlbum, makeAlbum } from '../dropping.js';
import { findKind, formatSentence, formatSize } from '../format.js';
import { AT_ONCE, SHORT_BYTES, isShort, queueAlone, shareRequests } from '../lanes.js';
import { act, findProblem, isRunning, nameNetwork, read, readPublication, redraw, redrawPaced, state, waitUntilReady } from '../state.js';
import { texts } from '../texts.js';
import { button, confirmLoss, facts, fileName, iconButton, moreOnScroll, problemAt, row, toggle } from '../widgets.js';

/** Most files of a folder in one request. */
const BATCH_FILES = 250;

const words = texts.drafts;
let drafts = [];
/** A draft is tall, and its row is drawn again at each step. So the list begins with few of them. */
const list = { shown: 25 };
let count = 0;
/** The node's warnings about what is shared now, until the user closes them. */
let notes = [];

const listAlbums = () => state.publications.filter(it => it.collection && it.is_dropped);
const isLoosePicture = draft => !draft.path && isPicture(draft);

/** Finds the publication that a draft replaces. */
function findEarlier({ path, name, isFolder }) {
  if (path) return state.publications.findLast(it => (it.original ?? it.path) === path);
  const albums = isFolder ? listAlbums() : [];
  return albums.findLast(it => it.name === name.trim()) ?? albums.findLast(it => it.name.toLowerCase() === name.trim().toLowerCase());
}

/** Puts new photos into an album, together with a single one that waits. */
function gatherPictures(sources) {
  const name = words.albumName(new Date());
  const waiting = sources.some(isPicture) ? drafts.filter(it => isLoosePicture(it) && !it.isSharing) : [];
  waiting.forEach(discard);
  // One photo is enough for an album that is there.
  const hasAlbum = findEarlier({ name, isFolder: true }) || drafts.some(it => it.isAlbum && it.name === name);
  return gatherAlbum([...waiting, ...sources], name, hasAlbum ? 1 : 2);
}

export function addDrafts(sources) {
  if (!sources.length) return;
  for (const source of sources[0].path ? sources : gatherPictures(sources)) {
    const draft = { ...source, place: `draft-${++count}`, request: new AbortController(), done: 0, total: 0, chosen: {} };
    drafts.push(draft);
    const prepare = async () => (draft.preview = await (draft.path ? post('/v1/local/preview', draft.path) : copy(draft)));
    // Only a path or a folder can replace a publication, and so needs the current list.
    const changes = draft.path || draft.isFolder ? ['publications'] : [];
    if (isShort(draft)) act(draft.place, () => copyShort(draft), changes);
    else queueAlone(() => act(draft.place, prepare, changes));
  }
  location.hash = '#share';
  redraw();
}

function listBatches(files) {
  const batches = [];
  let room = 0;
  for (const entry of files) {
    if (entry.file.size > room || !batches.length) batches.push([]), (room = SHORT_BYTES);
    batches.at(-1).push(entry);
    room -= entry.file.size;
  }
  return batches;
}

const measure = files => files.reduce((sum, { file }) => sum + file.size, 0);

/** Opens the files of a draft as they are needed, because that takes as long as sending them. Until the last one, it estimates their size. */
async function* openBatches(draft, entries) {
  for (let opened = 0, size = 0; opened < entries.length; ) {
    const files = await Promise.all(entries.slice(opened, opened + BATCH_FILES).map(async ({ path, open }) => ({ path, file: await open() })));
    opened += files.length;
    size += measure(files);
    draft.total = (size * entries.length) / opened;
    yield* listBatches(files);
  }
}

const describeFile = ({ path, file }) => new URLSearchParams({ path, modified: Math.max(0, file.lastModified) });

/** Reads each file by itself, so that one which has gone fails alone. */
async function readShort({ draft }) {
  const [{ path, open }] = await draft.list();
  const file = await open();
  return [describeFile({ path, file }), await file.arrayBuffer()];
}

const sendShortFile = shareRequests(async function* (turns) {
  const files = await Promise.all(turns.map(turn => readShort(turn).catch(turn.reject)));
  const sent = [...files.keys().filter(index => files[index])];
  for await (const outcome of readEvents(await postFiles('/v1/drafts/files', files.filter(Boolean)))) yield { ...outcome, index: sent[outcome.index] };
});

async function copyShort(draft) {
  ({ draft: draft.id, preview: draft.preview } = await sendShortFile(draft));
  if (draft.request.signal.aborted) discard(draft);
}

async function copy(draft) {
  const { signal } = draft.request;
  const entries = await draft.list();
  if (signal.aborted) return;
  if (!entries.length) throw new Error(words.noFiles);
  Object.assign(draft, { files: entries.length, copied: 0 });
  draft.id = await post('/v1/drafts', { name: draft.name });
  const batches = openBatches(draft, entries);
  const send = async () => {
    for await (const batch of batches) {
      if (batch.length > 1) await postFiles(`/v1/drafts/${draft.id}/files`, batch.map(entry => [describeFile(entry), entry.file]), signal);
      else await put(`/v1/drafts/${draft.id}?${describeFile(batch[0])}`, batch[0].file, signal);
      draft.done += measure(batch);
      draft.copied += batch.length;
      redrawPaced();
    }
  };
  await Promise.all(Array.from({ length: AT_ONCE }, send));
  return post(`/v1/drafts/${draft.id}/preview`, null);
}

/** The switches of a draft. Those that the user has not touched are as they were the last time. */
function readChoices(draft) {
  const earlier = findEarlier(draft);
  const usual = {
    clean: true,
    keepTime: Boolean(earlier?.keeps_time),
    // Only the user's own choice removes files that friends can see.
    add: !draft.path && draft.isFolder,
    follow: Boolean(earlier?.follow),
    unlisted: Boolean(earlier?.unlisted),
    later: Boolean(earlier?.later),
    copies: !earlier || earlier.unlisted || earlier.copies !== undefined,
  };
  const choices = { ...usual, ...draft.chosen };
  // Only a keeper can list it later.
  if (choices.later) return { ...choices, unlisted: false, copies: true };
  // Nobody can follow or keep what is unlisted.
  return choices.unlisted ? { ...choices, follow: false, copies: false } : choices;
}

const publishShort = shareRequests(turns => stream('/v1/drafts/publish', turns.map(({ draft, options }) => ({ draft: draft.id, options }))));

async function publishLong(draft, options) {
  const published = { warnings: [] };
  for await (const { event, message, done, total, link } of stream(draft.path ? '/v1/publish' : `/v1/drafts/${draft.id}/publish`, options, draft.request.signal)) {
    // There is one for each file. The next poll draws it.
    if (event === 'hashing') Object.assign(draft, { done, total });
    if (event === 'warning') published.warnings.push(message);
    if (event === 'published') published.link = link;
  }
  return published;
}

function publish(draft, isOneOfMany = false) {
  const { clean, keepTime, add, follow, unlisted, copies, later } = readChoices(draft);
  const { path, name, request: { signal }, preview } = draft;
  // Only a switch that the user has seen and changed ends an earlier choice for privacy.
  const endings = findEarlier(draft) && { listed: draft.chosen.unlisted === false, copies: draft.chosen.copies };
  const options = { path, name: (!path && findEarlier(draft)?.name) || name.trim(), unlisted, follow, no_clean: !clean, no_copies: !copies && !unlisted, replace: true, add, ...endings };
  if (later || 'later' in draft.chosen) options.later = later;
  if (clean && (findEarlier(draft) || 'keepTime' in draft.chosen)) options.keep_time = keepTime;
  const changes = findEarlier(draft) ? ['publications'] : [];
  draft.isSharing = true;
  return act(draft.place, async () => {
    if (!path && !add && findEarlier(draft)) await confirmLoss({ replace: { draft: draft.id, name: options.name } });
    Object.assign(draft, { done: 0, total: 0 });
    await waitUntilReady(signal);
    const { link, warnings } = await (isShort(draft) ? publishShort(draft, options) : queueAlone(() => publishLong(draft, options)));
    notes.push(...warnings.filter(message => !preview.warnings.includes(message) && !message.startsWith('weak anonymity')));
    // It is shared even if this fails. The next list then has it.
    if (!changes.length && !isOneOfMany) await readPublication(link).catch(() => {});
    drafts = drafts.filter(it => it !== draft);
  }, changes).finally(() => ((draft.isSharing = false), redrawPaced()));
}

async function publishAll(ready) {
  await Promise.all(ready.map(draft => publish(draft, true)));
  await read(['publications']);
}

function discard(draft) {
  draft.request.abort();
  drafts = drafts.filter(it => it !== draft);
  if (draft.id) post(`/v1/drafts/${draft.id}/discard`, null).catch(() => {});
  redraw();
}

// Without the page, nobody would say yes to these copies.
addEventListener('beforeunload', event => drafts.length > 0 && event.preventDefault());
addEventListener('pagehide', () => drafts.forEach(discard));

const warn = warning => h('p.warning', {}, formatSentence(warning));

/** Names the shared files that tell a place, a name or a camera. */
export function revealsNote({ reveals }) {
  return reveals && h('p.warning', {}, words.reveals(reveals.examples, reveals.files - reveals.examples.length));
}

/** Names each file that is held back. */
export function leftOutList(byReason, describe, open) {
  const all = Object.entries(byReason ?? {});
  return all.length > 0 && h('details.warning', { class: 'left-out', open },
    h('summary', {}, describe(all.reduce((sum, [, names]) => sum + names.length, 0))),
    h('dl', { tabindex: 0 }, all.map(([why, names]) => [h('dt', {}, formatSentence(why)), h('dd', {}, h('bdi', {}, names.join(', ')))])));
}

function switches(draft) {
  const [choices, earlier] = [readChoices(draft), findEarlier(draft)];
  const choice = (name, note, isFixed) =>
    toggle(words.choices[name], note, choices[name], to => (draft.chosen[name] = to), { disabled: isFixed || isRunning(draft.place) });
  return h('div.toggles', {},
    earlier && !draft.path && choice('add', choices.add ? words.adds : words.removesEarlier(formatSize(earlier.size))),
    (draft.preview.traces || draft.preview.untried > 0) && choice('clean', choices.clean ? words.clean : words.uncleaned),
    choices.clean && (draft.preview.timed > 0 || draft.preview.untried > 0 || earlier?.keeps_time) && choice('keepTime', choices.keepTime ? words.keepsTime : words.losesTime(draft.preview.timed)),
    draft.path && choice('follow', words.follow, choices.unlisted || earlier?.follow),
    (state.status.keepers > 0 || state.status.is_keeper || earlier?.later) && choice('later', words.later, earlier && !earlier.later),
    choice('unlisted', words.unlisted, earlier?.follow || choices.later),
    choice('copies', words.copies, choices.unlisted || choices.later));
}

function describeStage(draft) {
  const { preview, place, files, copied } = draft;
  if (findProblem(place)) return words.notShared;
  if (!preview) return copied < files ? words.copying(copied, files) : words.checking;
  return draft.isSharing && (state.status.ready ? words.sharing : words.waiting);
}

/** Offers to put a single photo or film into an album. */
function albumChoice(draft) {
  const names = [...new Set([...listAlbums().map(it => it.name).toReversed(), words.albumName(new Date())])];
  const onchange = event => (discard(draft), addDrafts([makeAlbum([draft], event.target.value)]));
  return h('p', {}, h('select', { 'aria-label': words.albumChoice, onchange, disabled: draft.isSharing },
    h('option', { value: '' }, words.albumChoice), names.map(name => h('option', { value: name }, name))));
}

/** An album that leaves the list gets another key, because everybody has seen its old one. */
const keepsLinks = (draft, earlier) => earlier.follow_link && (earlier.unlisted || !readChoices(draft).unlisted);

/** Says what adding a draft does to the earlier album. The node names the files that both have. */
function describeAddition(draft, earlier) {
  if (draft.namesakes?.link !== earlier.link) {
    const namesakes = (draft.namesakes = { link: earlier.link, replacing: [], numbered: [] });
    post(`/v1/drafts/${draft.id}/namesakes`, earlier.name).then(found => (Object.assign(namesakes, found), redraw()), () => {});
  }
  const { replacing, numbered } = draft.namesakes;
  return [
    replacing.length > 0 && h('p.warning', {}, words.replacing, ' ', h('bdi', {}, replacing.join(', '))),
    numbered.length > 0 && h('p.note', {}, words.numbered, ' ', h('bdi', {}, numbered.join(', '))),
  ];
}

function draftRow(draft) {
  const earlier = draft.preview && findEarlier(draft);
  const { name, place, preview, done, total } = draft;
  const kind = findKind(name, draft.isFolder);
  const oninput = event => ((draft.name = event.target.value), redraw());
  const isCleaned = preview && readChoices(draft).clean;
  return row({
    key: place,
    kind,
    title: draft.isAlbum && preview ? [h('input.album', { value: name, oninput, list: place, 'aria-label': words.albumField }), h('datalist', { id: place }, listAlbums().map(it => h('option', { value: it.name })))] : fileName(name),
    details: facts(preview && [texts.kinds[kind], draft.isFolder && words.files(preview.files), formatSize(preview.size), draft.path ? words.inPlace : words.asCopy], describeStage(draft)),
    actions: [
      preview && button(words.share, () => publish(draft), { look: 'main', place, about: name }),
      button(words.discard, () => discard(draft), { look: 'quiet', about: name }),
    ],
    below: [
      isRunning(place) && h('progress', { max: Math.max(1, total), value: done > 0 && done < total ? done : null, 'aria-label': name }),
      preview?.warnings.map(warn),
      isCleaned && leftOutList(preview.left_out, words.willLeaveOut, true),
      isCleaned && preview.untried > 0 && h('p.warning', {}, words.untried(preview.untried)),
      earlier && (readChoices(draft).add ? describeAddition(draft, earlier) : h('p.warning', {}, words.replaces)),
      earlier && h('p.note', {}, keepsLinks(draft, earlier) ? words.linksLeadOn : texts.share.linksEnd),
      preview && isLoosePicture(draft) && albumChoice(draft),
      preview && switches(draft),
      problemAt(place),
    ],
  });
}

export function draftsSection() {
  const ready = drafts.filter(it => it.preview);
  return [
    notes.length > 0 && h('section.notes', { role: 'alert' }, h('div', {}, notes.map(warn)), iconButton(words.close, 'close', () => ((notes = []), redraw()), words.notes)),
    drafts.length > 0 && h('section.drafts', {},
      h('div.title', {},
        h('div', {}, h('h2', {}, words.title), h('p.note', {}, words.lead(nameNetwork()))),
        ready.length > 1 && button(words.shareAll(ready.length), () => publishAll(ready), { key: 'all', look: 'main' })),
      h('ul.list', {}, drafts.slice(0, list.shown).map(draftRow)),
      moreOnScroll(list, drafts.length)),
  ];
}
