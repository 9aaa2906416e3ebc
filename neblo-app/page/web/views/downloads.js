// Downloads: starts them, and shows each with its progress and buttons, here and where the user found it.

import { listParts } from '../albums.js';
import { post } from '../api.js';
import { h } from '../dom.js';
import { findKind, formatDuration, formatSentence, formatSize } from '../format.js';
import { act, findProblem, listen, read, state } from '../state.js';
import { texts } from '../texts.js';
import { STEP, askFirst, button, empty, facts, fileName, heading, icon, iconButton, moreOnScroll, problemAt, row, showProblem } from '../widgets.js';

/** The node's reason for a download that its user has paused. */
const PAUSED = 'stopped by its user';
/** The rate is the average over so many milliseconds. */
const RATE_OVER = 8000;
/** Time for which the page says that a download has ended. */
const NOTICE_FOR = 6000;
/** Wishes in one request. The node limits its length. */
const AT_ONCE = 200;
/** Milliseconds between the first polls after a new download. A small one ends long before the usual poll. */
const EARLY_POLLS = [5, 5, 10, 10, 20, 20, 30, 40, 50, 60, 80, 100, 120, 150, 200, 250, 300, 400];
const DOWNLOADS = ['wishes', 'transfers'];
/** Kinds that the page offers to open. For all others it shows the folder. */
const OPENED = ['photo', 'video', 'music', 'document'];

const words = texts.downloads;
const list = { shown: STEP };
const isActive = transfer => ['searching', 'running', 'waiting'].includes(transfer.state);
export const countActive = () => state.transfers.filter(isActive).length + state.wishes.filter(it => !it.has_failed).length;
const isMissing = transfer => missing.get(transfer.id)?.count === 0;

/** Recent progress of each running download. */
const samples = new Map();
/** The downloads by their roots, and by their places in a folder. */
let known = new Map();
let wishes = new Map();
/** What the user has removed of each download: the `count` of files, and their `paths` with the folders above them. A count of 0 means all. */
let missing = new Map();
let wereActive = new Set();
let arrivals = { names: [], at: -Infinity };

const listPathsAbove = path => path.split('/').map((_, depth, names) => names.slice(0, depth + 1).join('/'));

listen('poll', () => {
  const now = performance.now();
  for (const { id, name, state: stage, done } of state.transfers) {
    const recent = (samples.get(id) ?? []).filter(sample => now - sample.at < RATE_OVER);
    if (stage === 'running') samples.set(id, [...recent, { at: now, done }]);
    else samples.delete(id);
    if (stage === 'done' && wereActive.has(id)) arrivals = { names: [...(now - arrivals.at < NOTICE_FOR ? arrivals.names : []), name], at: now };
  }
  wereActive = new Set(state.transfers.filter(isActive).map(it => it.id));
  missing = new Map(state['transfers/missing'].map(({ id, files }) => [id, { count: files.length, paths: new Set(files.flatMap(listPathsAbove)) }]));
  const present = state.transfers.filter(it => it.state !== 'cancelled' && !isMissing(it));
  known = new Map(present.flatMap(it => [it.root, it.inside?.join('/')].filter(Boolean).map(key => [key, it])));
  wishes = new Map(state.wishes.map(wish => [wish.target, wish]));
});

/** Returns the link with which the page gets an item. */
export const findTarget = item => item.latest ?? item.target;
export const findWish = item => wishes.get(findTarget(item));

/** Finds the download of an item, or the complete download of a folder around it. */
export function findTransfer({ root, folderRoot, path }) {
  if (!known.size || root) return known.get(root);
  const parts = [folderRoot, ...path.split('/')];
  const around = parts.map((_, depth) => known.get(parts.slice(0, depth + 1).join('/')));
  const whole = around.slice(0, -1).find((it, depth) => it?.state === 'done' && !missing.get(it.id)?.paths.has(parts.slice(depth + 1).join('/')));
  return around.at(-1) ?? (whole && { ...whole, isAround: true });
}

async function pollEarly() {
  for (const pause of EARLY_POLLS) {
    // A download that has just begun may be missing from both answers, so one idle poll proves nothing.
    const wasIdle = countActive() === 0;
    await new Promise(resume => setTimeout(resume, pause));
    await read(DOWNLOADS);
    if (wasIdle && countActive() === 0) return;
  }
}

/** Asks the node for downloads. It goes on by itself. Returns whether it has taken them. */
export async function download(targets, follow = false) {
  await act('download', async () => {
    for (let at = 0; at < targets.length; at += AT_ONCE) await post('/v1/wishes', { targets: targets.slice(at, at + AT_ONCE), follow });
  }, missing.size ? [...DOWNLOADS, 'transfers/missing'] : DOWNLOADS);
  pollEarly();
  return !findProblem('download');
}

function describeRate(transfer) {
  const recent = samples.get(transfer.id) ?? [];
  const [first, last] = [recent[0], recent.at(-1)];
  if (!first || last.done <= first.done) return [];
  const rate = (1000 * (last.done - first.done)) / (last.at - first.at);
  return [words.rate(formatSize(rate)), words.left(formatDuration((transfer.total - transfer.done) / rate))];
}

const unsharedFact = () => h('span.warn', {}, words.unshared);
const unsharedNote = () => h('p.note', {}, words.unsharedNote);

/** The facts, buttons and bar of a download. */
function describe(transfer, kind) {
  const { id, name, done, total, reason } = transfer;
  const place = `transfer ${id}`;
  const call = (what, more) => () => act(place, () => post(`/v1/transfers/${what}`, { id, ...more }));
  if (transfer.isAround) return { facts: [h('span.good', {}, words.done)] };
  if (transfer.state === 'done' && isMissing(transfer)) return { facts: [h('span.warn', {}, words.missing)] };
  if (transfer.state === 'done') {
    const work = call('show', { folder: false });
    // The program that opens it may load what it links to.
    const open = kind === 'document' && !/\.txt$/i.test(name)
      ? askFirst(place, { label: words.open, about: name, question: words.openWarning, work, confirm: words.openAnyway, keep: words.openNot, hasText: true })
      : { button: button(words.open, work, { about: name }) };
    const actions = [
      OPENED.includes(kind) && open.button,
      button(words.showFolder, call('show', { folder: true }), { look: OPENED.includes(kind) && 'quiet', about: name }),
      transfer.follow && button(words.unfollow, call('cancel'), { look: 'quiet', place, about: name }),
    ];
    const note = transfer.note && h('p.note', {}, formatSentence(transfer.note));
    const lacking = missing.get(id)?.count;
    return { facts: [lacking ? h('span.warn', {}, words.someMissing(lacking)) : h('span.good', {}, words.done), transfer.follow && words.following], actions, question: open.panel, below: [open.panel, note, problemAt(place)] };
  }
  if (transfer.left_out) {
    const actions = [
      button(words.retry, call('resume'), { place, about: name }),
      button(words.showFolder, call('show', { folder: true }), { look: 'quiet', about: name }),
      iconButton(words.forget, 'close', call('forget'), name),
    ];
    return { facts: [h('span.warn', {}, words.partlyDone(transfer.left_out))], actions, below: [reason && h('p.note', {}, formatSentence(reason)), problemAt(place)] };
  }
  const amount = total > 0 && words.amount(formatSize(done), formatSize(total));
  const cancel = askFirst(place, { label: words.cancel, about: name, question: words.cancelQuestion, work: call('cancel') });
  const bar = h('progress', { max: Math.max(1, total), value: done, 'aria-label': name, class: transfer.state !== 'running' && 'still' });
  const why = reason && reason !== PAUSED && h(isActive(transfer) ? 'p.note' : 'p.problem', {}, formatSentence(reason), ' ', transfer.state === 'waiting' && !state.status.circle?.is_removed && words.goesOn);
  const stage = words.stages[reason === PAUSED ? 'paused' : transfer.state];
  const toggle = isActive(transfer)
    ? button(words.pause, call('stop'), { key: 'toggle', symbol: 'pause', place, about: name })
    : button(reason === PAUSED ? words.resume : words.retry, call('resume'), { key: 'toggle', symbol: 'play', place, about: name });
  return {
    hasAmount: Boolean(amount),
    facts: [transfer.is_unshared ? unsharedFact() : stage, amount, ...describeRate(transfer)],
    actions: [toggle, cancel.button],
    below: [bar, transfer.is_unshared ? unsharedNote() : why, cancel.panel, problemAt(place)],
  };
}

function describeWish({ target, problem, has_failed: hasFailed, is_unshared: isUnshared }, name) {
  const remove = iconButton(hasFailed ? words.forget : words.cancel, 'close', () => act(target, () => post('/v1/wishes/remove', target)), name);
  if (isUnshared) return { facts: [unsharedFact()], actions: remove, below: unsharedNote() };
  if (hasFailed) return { actions: [button(words.retry, () => download([target]), { about: name }), remove], below: showProblem(problem) };
  const why = problem && h('p.note', {}, formatSentence(problem.message), ' ', words.goesOn);
  return { facts: [problem ? words.stages.waiting : words.asking], actions: remove, below: why };
}

/** The facts, buttons and bar for an item of a list. */
export function describeItem(item, label = words.get) {
  const [{ name }, transfer, wish] = [item, findTransfer(item), findWish(item)];
  const get = !item.isUnshared && button(label, () => download(listParts(item).map(findTarget)), { symbol: 'down', about: name });
  const lacksFiles = transfer && !transfer.isAround && missing.has(transfer.id);
  if (wish && (!transfer || lacksFiles)) return describeWish(wish, name);
  if (!transfer) return { actions: item.isOwn ? h('span.badge', {}, words.own) : get };
  const shown = describe(transfer, findKind(name, item.isFolder));
  return lacksFiles ? { ...shown, actions: [get, shown.actions] } : shown;
}

export function noticeOfArrivals() {
  const isRecent = performance.now() - arrivals.at < NOTICE_FOR && location.hash !== '#downloads';
  return h('div.notices', { role: 'status' }, isRecent && h('a.notice', { href: '#downloads' }, icon('check'), h('bdi', {}, words.arrived(arrivals.names))));
}

function nameWish({ target }) {
  try {
    return decodeURIComponent(target.match(/\/([^/]+)\/?$/)[1]);
  } catch {
    return texts.look.fileLink;
  }
}

function wishRow(wish) {
  const name = nameWish(wish);
  const shown = describeWish(wish, name);
  return row({ key: wish.target, kind: 'link', title: fileName(name), details: facts(shown.facts ?? []), actions: shown.actions, below: shown.below });
}

export const describeKind = kind => h('span', { class: kind === 'program' && 'danger' }, texts.kinds[kind]);

function transferRow(transfer) {
  const kind = findKind(transfer.name, transfer.collection);
  const shown = describe(transfer, kind);
  const forget = () => act(`transfer ${transfer.id}`, () => post('/v1/transfers/forget', { id: transfer.id }));
  const isDone = transfer.state === 'done';
  return row({
    key: transfer.id,
    kind,
    title: fileName(transfer.name),
    details: [facts(describeKind(kind), isDone && formatSize(transfer.total), shown.facts), isDone && h('p.path', { title: transfer.output }, transfer.output)],
    actions: [shown.actions, isDone && !transfer.follow && iconButton(words.forget, 'close', forget, transfer.name)],
    below: shown.below,
  });
}

export function downloadsView() {
  const transfers = state.transfers.filter(it => it.state !== 'cancelled').reverse();
  const count = state.wishes.length + transfers.length;
  const wishRows = state.wishes.slice(0, list.shown).map(wishRow);
  return [
    heading(texts.views.downloads, words.lead),
    count > 0
      ? [h('ul.list', {}, wishRows, transfers.slice(0, list.shown - wishRows.length).map(transferRow)), moreOnScroll(list, count)]
      : empty('down', words.none, words.noneNext, h('a.button', { href: '#look', class: 'main' }, texts.views.look)),
  ];
}
