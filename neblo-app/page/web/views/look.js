// Look around: everything that friends share, narrowed with each letter.
// The node answers from its catalogue. If that is partial, leaders read the words of a search, so the page sends them only on request.

import { post, stream } from '../api.js';
import { h } from '../dom.js';
import { findKind, fold, formatDay } from '../format.js';
import { act, findProblem, isRunning, listen, redraw, state } from '../state.js';
import { texts } from '../texts.js';
import { button, empty, facts, fileName, heading, icon, problemAt, row } from '../widgets.js';
import { download, downloadRow } from './downloads.js';
import { connect } from './services.js';

/** Average time between two lists that leaders are asked for. Each pause is random, so that they see no rhythm. */
const ASK_AGAIN_AFTER = 20_000;
const REFRESH_AFTER = 3000;
/** Rows that one click adds. */
const STEP = 100;

const words = texts.look;
const byName = new Intl.Collator(texts.language, { numeric: true }).compare;

let typed = '';
let shown = STEP;
/** The last answer to a search for everything, to one while typing, and to one that may go to leaders. */
let everything = null;
let narrowed = null;
let isNarrowing = false;
let asked = null;
let refreshAt = 0;
let listProblem = null;
let ownRoots = '';
/** The open folders, by link. Each has its files, and the path that the user is at. */
const folders = new Map();

async function search(query, is_typing = false) {
  const answer = { query, hits: [], isCut: false };
  for await (const event of stream('/v1/search', { query, limit: 1000, timeout_ms: 10_000, is_typing, looks_inside: query !== '*' })) {
    if (event.event === 'hit' && !event.is_outdated) answer.hits.push(event);
    if (event.event === 'done') Object.assign(answer, { isCut: event.more, isAtHome: event.is_at_home, isPartial: event.answered < event.asked });
  }
  for (const hit of answer.hits) {
    hit.words = fold([hit.name, texts.kinds[findKind(hit.name, hit.collection)], ...Object.entries(hit.tags).flat()].join(' '));
  }
  if (!answer.isAtHome) answer.hits.sort((a, b) => (b.since_day ?? 0) - (a.since_day ?? 0) || byName(a.name, b.name));
  return answer;
}

async function refresh() {
  refreshAt = Infinity;
  try {
    [everything, listProblem] = [await search('*'), null];
  } catch (problem) {
    listProblem = problem;
  }
  refreshAt = performance.now() + (listProblem || everything.isAtHome ? REFRESH_AFTER : ASK_AGAIN_AFTER * (0.5 + Math.random()));
  redraw();
  narrow();
}

/** Lets the node search for the typed words, one search at a time. It also finds files inside folders. */
async function narrow() {
  const query = typed;
  if (isNarrowing || !query.trim() || findLink()) return;
  isNarrowing = true;
  // Half a query may be invalid. The list then narrows by names alone.
  narrowed = await search(query, true).catch(() => null);
  isNarrowing = false;
  redraw();
  if (query !== typed) narrow();
}

listen('poll', () => {
  if (!state.status?.ready || !['', '#look'].includes(location.hash) || refreshAt === Infinity) return;
  const roots = state.publications.map(it => it.root).join();
  if (performance.now() >= refreshAt || roots !== ownRoots) refresh();
  ownRoots = roots;
});

function toggleFolder(link) {
  if (folders.delete(link)) return redraw();
  const folder = { files: null, path: [], shown: STEP };
  folders.set(link, folder);
  act(`folder ${link}`, async () => (folder.files = (await post('/v1/folder', { target: link })).files));
}

/** The files and folders at the user's place in a folder. */
function listLevel({ files, path }) {
  const prefix = path.map(part => `${part}/`).join('');
  const entries = new Map();
  for (const [file, size] of files.filter(([file]) => file.startsWith(prefix))) {
    const [name, below] = file.slice(prefix.length).split('/', 2);
    entries.set(name, { name, path: prefix + name, isFolder: below !== undefined, size: size + (entries.get(name)?.size ?? 0) });
  }
  return [...entries.values()].sort((a, b) => b.isFolder - a.isFolder || byName(a.name, b.name));
}

const opener = (name, onclick, isOpen) => h('button.opener', { type: 'button', onclick, 'aria-expanded': isOpen }, fileName(name), icon('chevron'));

function folderContents(hit, folder) {
  const place = `folder ${hit.link}`;
  if (!folder.files) return findProblem(place) ? problemAt(place) : h('p.note', { role: 'status' }, words.opening);
  const go = path => event => {
    const inside = event.currentTarget.closest('.inside');
    Object.assign(folder, { path, entries: null, shown: STEP });
    redraw();
    inside.focus({ preventScroll: true });
  };
  const entries = (folder.entries ??= listLevel(folder));
  const entryRow = ({ path, ...entry }) =>
    downloadRow({ ...entry, target: `${hit.link}/${path}` }, { title: entry.isFolder ? opener(entry.name, go(path.split('/'))) : null });
  const crumb = (name, depth) => [depth > 0 && icon('chevron'), button(name, go(folder.path.slice(0, depth)), { look: 'quiet' })];
  return h('div.inside', { tabindex: -1 },
    folder.path.length > 0 && h('div.crumbs', {}, [hit.name, ...folder.path].map(crumb)),
    h('ul', {}, entries.slice(0, folder.shown).map(entryRow)),
    !entries.length && h('p.note', {}, words.emptyFolder),
    moreButton(entries.length - folder.shown, () => (folder.shown += STEP)));
}

const moreButton = (hidden, show) => hidden > 0 && button(words.more(hidden), () => (show(), redraw()), { look: 'wide' });

function hitRow(hit) {
  const { link, name, size, collection, inside } = hit;
  const root = inside ? undefined : hit.root;
  const folder = folders.get(link);
  return downloadRow({ target: link, name, size, root, isFolder: collection, isOwn: state.publications.some(it => it.root === root) }, {
    title: collection ? opener(name, () => toggleFolder(link), String(Boolean(folder))) : null,
    facts: [inside && h('bdi', {}, words.inside(inside)), hit.since_day && formatDay(hit.since_day), ...Object.entries(hit.tags).slice(0, 3).map(([key, value]) => h('bdi.tag', {}, `${key}: ${value}`))],
    below: folder && folderContents(hit, folder),
  });
}

const isInvitation = link => /^neblo-join:/i.test(link);
const findLink = () => typed.match(/neblo(-[a-z]+)?:[^\s"<>]+/i)?.[0];

async function useLink(link) {
  const isService = /^neblo-connect:/i.test(link);
  await (isService ? connect(link) : download(link));
  if (findProblem(link)) return;
  typed = '';
  location.hash = isService ? '#share' : '#downloads';
}

function linkRow(link) {
  if (isInvitation(link)) return empty('friends', words.invitation, words.invitationNext, h('code', {}, 'neblo join CODE'));
  const [kind, title, label] = /^neblo-connect:/i.test(link) ? ['service', words.serviceLink, words.connect] : ['link', words.fileLink, texts.downloads.get];
  const actions = button(label, () => useLink(link), { look: 'main', place: link });
  return h('ul.list', {}, row({ kind, title: fileName(title), details: facts(words.linkNote), actions, below: problemAt(link) }));
}

function submit(event) {
  event.preventDefault();
  const link = findLink();
  if (link) isInvitation(link) || useLink(link);
  else if (everything?.isCut && !everything.isAtHome && typed.trim()) act('search', async () => (asked = await search(typed)));
}

function results() {
  const link = findLink();
  if (link) return linkRow(link);
  if (!everything && !state.status.ready) return empty('friends', words.waiting, words.waitingNext);
  if (!everything) return listProblem ? empty('moon', words.noAnswer, words.noAnswerNext) : empty('search', words.loading, '');
  const parts = fold(typed).split(/\s+/).filter(Boolean);
  const listed = everything.hits.filter(hit => parts.every(part => hit.words.includes(part)));
  const found = [asked, narrowed].flatMap(answer => (answer?.query === typed ? answer.hits : []));
  const hits = [...new Map([...listed, ...found].map(hit => [hit.link, hit])).values()];
  const mayAsk = everything.isCut && !everything.isAtHome && parts.length > 0 && asked?.query !== typed;
  const isStale = listProblem || !state.status.ready;
  return [
    h('p.summary', { role: 'status' }, hits.length > 0 && words.count(hits.length), ' ',
      isStale ? words.stale : everything.isCut && !parts.length ? words.cut : everything.isPartial && words.partial),
    mayAsk && h('div.question', {}, h('p', {}, words.askNote), button(isRunning('search') ? words.loading : words.ask, submit, { place: 'search' })),
    problemAt('search'),
    hits.length > 0 && h('ul.list', {}, hits.slice(0, shown).map(hitRow)),
    moreButton(hits.length - shown, () => (shown += STEP)),
    !hits.length && (parts.length
      ? empty('search', words.noMatch, words.noMatchNext)
      : empty('folder', words.nothing, words.nothingNext, h('a.button', { href: '#share', class: 'main' }, words.shareFirst))),
  ];
}

export function lookView() {
  const oninput = event => {
    [typed, shown] = [event.target.value, STEP];
    redraw();
    narrow();
  };
  return [
    heading(texts.views.look, words.lead),
    h('form.search', { role: 'search', onsubmit: submit },
      icon('search'),
      h('input', { type: 'search', value: typed, oninput, placeholder: words.field, 'aria-label': words.field, autocomplete: 'off', spellcheck: 'false' })),
    results(),
  ];
}
