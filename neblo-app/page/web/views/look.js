// Look around: everything that friends share, narrowed with each letter.
// The node answers from its catalogue. If that is partial, leaders read the words of a search, so the page sends them only on request.

import { stream } from '../api.js';
import { h } from '../dom.js';
import { byName, findKind, fold, formatDay, writeKindQuery } from '../format.js';
import { findPlace, replacePlace } from '../places.js';
import { remember } from '../seen.js';
import { act, isRunning, listen, redraw, state } from '../state.js';
import { texts } from '../texts.js';
import { button, empty, heading, icon, problemAt } from '../widgets.js';
import { folderView, openFolder } from './folder.js';
import { findList, showItems, toolbar } from './items.js';
import { linkRows, readPasted, useLinks } from './links.js';

/** Average time between two lists that leaders are asked for. Each pause is random, so that they see no rhythm. */
const ASK_AGAIN_AFTER = 20_000;
const REFRESH_AFTER = 3000;
/** After a start, friends' files appear one by one within this time. */
const RETURN_WITHIN = 120_000;

const words = texts.look;
const list = findList('', 'date');

let typed = '';
/** The text that the node has last read for links, and those that it has found. */
let read = { typed: '', pasted: null };
let reading = null;
/** The field's text after the paste that is under way. The field itself drops line breaks, which tell where a link was wrapped. */
let withLineBreaks = null;
/** The last answer to a search for everything, to one while typing, and to one that may go to leaders. */
let everything = null;
let narrowed = null;
let isNarrowing = false;
let asked = null;
let refreshAt = 0;
let listProblem = null;
/** The user's publications, and their roots. */
let own = { publications: null, roots: new Set() };
/** Those roots at the last search for everything. */
let searchedRoots = null;
let isNew = () => false;
let readyAt = null;
/** The items that are shown, and what they were made of. */
let shown = { from: [] };

export const countNew = () => everything?.hits.filter(hit => isNew(hit.root) && !isOwn(hit)).length;
const isOwn = hit => !hit.inside && listOwnRoots().has(hit.root);

/** Returns the same set while the roots are the same. */
function listOwnRoots() {
  if (own.publications !== state.publications) {
    const roots = new Set(state.publications.map(it => it.root));
    const isSame = roots.size === own.roots.size && [...roots].every(root => own.roots.has(root));
    own = { publications: state.publications, roots: isSame ? own.roots : roots };
  }
  return own.roots;
}

async function search(query, options) {
  const answer = { query, hits: [], isCut: false };
  for await (const event of stream('/v1/search', { query, limit: 1000, timeout_ms: 10_000, ...options, looks_inside: query !== '*' })) {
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
    // A node that is alone answers only from its last list.
    const answer = await search('*', { is_typing: !state.status.ready });
    if (JSON.stringify(answer) !== JSON.stringify(everything)) {
      if (answer.hits.length) isNew = remember('', answer.hits.map(hit => hit.root));
      everything = answer;
      narrow();
    }
    listProblem = null;
  } catch (problem) {
    listProblem = problem;
  }
  refreshAt = performance.now() + (listProblem || everything.isAtHome || !state.status.ready ? REFRESH_AFTER : ASK_AGAIN_AFTER * (0.5 + Math.random()));
  redraw();
}

/** Writes the query for the typed words and the filter. A word such as "photos" finds that kind too. */
function writeQuery() {
  const named = words.kindWords[fold(typed).trim()];
  const text = named ? `${typed} OR ${writeKindQuery(named)}` : typed.trim();
  const filter = !['all', 'folder'].includes(list.kind) && writeKindQuery(list.kind);
  return read.pasted || read.typed !== typed ? '' : filter && text ? `(${text}) ${filter}` : filter || text;
}

/** Lets the node search, one search at a time. It also finds files inside folders. */
async function narrow() {
  const query = writeQuery();
  if (isNarrowing || !query) return;
  isNarrowing = true;
  // Half a query may be invalid. The list then narrows by names alone.
  narrowed = await search(query, { is_typing: true }).catch(() => ({ query, hits: [] }));
  isNarrowing = false;
  redraw();
  if (query !== writeQuery()) narrow();
}

listen('poll', () => {
  const wasReady = readyAt !== null;
  readyAt = state.status?.ready ? (readyAt ?? (everything || listProblem ? performance.now() : -Infinity)) : null;
  // Leaders are asked only while the user looks.
  const isLooking = ['', '#look'].includes(location.hash);
  if (!state.status || state.status.is_new || !(isLooking || everything?.isAtHome) || refreshAt === Infinity) return;
  if (performance.now() >= refreshAt || listOwnRoots() !== searchedRoots || (!wasReady && readyAt !== null)) refresh();
  searchedRoots = listOwnRoots();
});

function describeHit(hit) {
  const { link, name, size, root, collection, folder, inside, since_day: day, is_kept: isKept } = hit;
  const tags = Object.entries(hit.tags).slice(0, 3).map(([key, value]) => h('bdi.tag', {}, `${key}: ${value}`));
  const above = inside?.split('/').slice(1);
  const place = inside && h('button.place', { type: 'button', onclick: () => openFolder(folder, above) }, h('bdi', {}, words.inside(inside)));
  return {
    ...(inside ? { folderRoot: root, path: [...above, name].join('/') } : { root, latest: folder?.follow_link }),
    // Without the whole catalogue, leaders would be asked for each cover.
    cover: (collection || (inside && findKind(name) === 'photo')) && everything.isAtHome && link,
    target: link, name, size, day, isFolder: collection, isOwn: isOwn(hit), isNew: !inside && !isOwn(hit) && isNew(root),
    facts: [place, day && formatDay(day), isKept && h('span.good', {}, words.kept), ...tags],
    open: () => openFolder(folder),
  };
}

function listItems(query) {
  const from = [everything, asked, narrowed, typed, query, listOwnRoots()];
  if (from.some((it, nth) => it !== shown.from[nth])) {
    const parts = fold(typed).split(/\s+/).filter(Boolean);
    const listed = everything.hits.filter(hit => parts.every(part => hit.words.includes(part)));
    const found = [asked, narrowed].flatMap(answer => (query && answer?.query === query ? answer.hits : []));
    shown = { from, items: [...new Map([...listed, ...found].map(hit => [hit.link, hit])).values()].map(describeHit) };
  }
  return shown.items;
}

const clear = () => (([typed, read] = ['', { typed: '', pasted: null }]), redraw());
listen('forget', () => (clear(), ([narrowed, asked] = [null, null])));

function onpaste({ target: { value, selectionStart, selectionEnd }, clipboardData }) {
  withLineBreaks = value.slice(0, selectionStart) + clipboardData.getData('text') + value.slice(selectionEnd);
}

/** Searches only once the node has found no link, so that no link or code is taken for words. */
function oninput({ target: { value }, inputType }) {
  // A reload forgets the search, and with it the hit that was in the viewer.
  if (findPlace().viewed) replacePlace({});
  typed = value;
  reading = readPasted((inputType === 'insertFromPaste' && withLineBreaks) || value).then(pasted => {
    if (typed !== value) return;
    read = { typed, pasted };
    redraw();
    narrow();
  });
  redraw();
}

async function submit(event) {
  event.preventDefault();
  await reading;
  if (read.pasted && read.typed === typed) useLinks(read.pasted, clear);
}

/** Only the button beside the question does this. Enter would send the words before the user has read it. */
function askLeaders() {
  act('search', async () => (asked = await search(writeQuery(), { ask_leaders: true })));
}

function explainList(query) {
  if (listProblem || !state.status.ready) return words.stale;
  if (query ? narrowed?.isCut : everything.isCut) return words.cut;
  return everything.isPartial ? words.partial : performance.now() - readyAt < RETURN_WITHIN && words.returning;
}

function results() {
  if (read.pasted) return linkRows(read.pasted, clear);
  if (!everything?.hits.length && !state.status.ready) return empty('friends', words.waiting, words.waitingNext);
  if (!everything) return listProblem ? empty('moon', words.noAnswer, words.noAnswerNext) : empty('search', words.loading, '');
  const query = writeQuery();
  const [count, items] = showItems(list, listItems(query), list.kind === 'photo', '');
  const mayAsk = everything.isCut && !everything.isAtHome && query && asked?.query !== query;
  const explainNone = () => {
    if (read.typed !== typed || (query && narrowed?.query !== query)) return empty('search', words.loading, '');
    if (query || everything.hits.length) return empty('search', words.noMatch, words.noMatchNext);
    return empty('folder', words.nothing, words.nothingNext, h('a.button', { href: '#share', class: 'main' }, words.shareFirst));
  };
  return [
    everything.hits.length > 0 && toolbar(list, narrow),
    h('p.summary', { role: 'status' }, count > 0 && [words.count(count), ' ', explainList(query)]),
    mayAsk && h('div.question', {}, h('p', {}, words.askNote), button(isRunning('search') ? words.loading : words.ask, askLeaders, { key: 'ask', place: 'search' })),
    problemAt('search'),
    items,
    count === 0 && explainNone(),
  ];
}

export function lookView() {
  const { folder } = findPlace();
  if (folder) return folderView(findPlace(), everything?.hits.some(hit => hit.root === folder.root && hit.is_kept));
  return [
    heading(texts.views.look, state.status.keepers > 0 ? words.leadWithKeepers : words.lead),
    h('form.search', { key: 'everything', role: 'search', onsubmit: submit },
      icon('search'),
      h('input', { type: 'search', value: typed, oninput, onpaste, placeholder: words.field, 'aria-label': words.field, autocomplete: 'off', spellcheck: 'false' })),
    results(),
  ];
}
