// Downloads: starts them, and shows each with its progress and buttons, here and where the user found it.

import { post, stream } from '../api.js';
import { h } from '../dom.js';
import { findKind, formatDuration, formatSentence, formatSize, splitName } from '../format.js';
import { act, isRunning, listen, poll, state } from '../state.js';
import { texts } from '../texts.js';
import { askFirst, button, empty, facts, fileName, heading, iconButton, problemAt, row } from '../widgets.js';

/** The node's reason for a download that its user has paused. */
const PAUSED = 'stopped by its user';
/** The rate is the average over so many milliseconds. */
const RATE_OVER = 8000;
/** Most names to try if other files have the same one. */
const MAX_NAMES = 50;
/** Kinds that the page offers to open. For all others it shows the folder. */
const OPENED = ['photo', 'video', 'music', 'document'];

const words = texts.downloads;
const isActive = transfer => ['searching', 'running', 'waiting'].includes(transfer.state);
export const countActive = () => state.transfers.filter(isActive).length;

/** Recent progress of each running download. */
const samples = new Map();
/** The download that each target has started. */
const started = new Map();
/** Requests whose download the node does not list yet. */
const starting = new Set();

listen('poll', () => {
  const now = performance.now();
  for (const { id, state: stage, done } of state.transfers) {
    const recent = (samples.get(id) ?? []).filter(sample => now - sample.at < RATE_OVER);
    if (stage === 'running') samples.set(id, [...recent, { at: now, done }]);
    else samples.delete(id);
  }
  // A browser has only six connections to the node, and the download goes on without one.
  for (const { target, name, request, known } of starting) {
    const transfer = state.transfers.find(it => isActive(it) && it.name === name && !known.has(it.id));
    if (transfer) started.set(target, transfer.id), request.abort();
  }
});

/** Downloads a link. If another file has its name, it keeps both. */
export function download(target, name) {
  return act(target, async () => {
    const folder = await post('/v1/download-folder', null);
    for (let number = 1, output = `${folder}/`; ; ) {
      try {
        return await start(target, name, output);
      } catch (problem) {
        const taken = problem.message.match(/^(.*) exists already, and /s) ?? problem.message.match(/ writes other content to (.*)$/s);
        if (!taken || number === MAX_NAMES) throw problem;
        name ??= taken[1].slice(folder.length + 1);
        const { stem, ending } = splitName(name);
        output = `${folder}/${stem} (${++number})${ending}`;
      }
    }
  });
}

async function start(target, name, output) {
  const entry = { target, name, request: new AbortController(), known: new Set(state.transfers.filter(isActive).map(it => it.id)) };
  starting.add(entry);
  try {
    for await (const event of stream('/v1/get', { target, output, waiting: true, waits: true }, entry.request.signal)) {
      if (event.transfer) return started.set(target, event.transfer);
      if (event.event !== 'done') continue;
      await poll();
      const transfer = state.transfers.findLast(it => it.output === event.path && it.state === 'done');
      if (!transfer) throw new Error(words.isThere(event.path));
      return started.set(target, transfer.id);
    }
  } finally {
    starting.delete(entry);
  }
}

function describeRate(transfer) {
  const recent = samples.get(transfer.id) ?? [];
  const [first, last] = [recent[0], recent.at(-1)];
  if (!first || last.done <= first.done) return [];
  const rate = (1000 * (last.done - first.done)) / (last.at - first.at);
  return [words.rate(formatSize(rate)), words.left(formatDuration((transfer.total - transfer.done) / rate))];
}

/** The facts, buttons and bar of a download. */
function describe(transfer, kind) {
  const { id, name, done, total, reason } = transfer;
  const place = `transfer ${id}`;
  const call = (what, more) => () => act(place, () => post(`/v1/transfers/${what}`, { id, ...more }));
  if (transfer.state === 'done') {
    const actions = [
      OPENED.includes(kind) && button(words.open, call('show', { folder: false }), { about: name }),
      button(words.showFolder, call('show', { folder: true }), { look: OPENED.includes(kind) && 'quiet', about: name }),
      transfer.follow && button(words.unfollow, call('cancel'), { look: 'quiet', place, about: name }),
    ];
    const note = transfer.note && h('p.note', {}, formatSentence(transfer.note));
    return { facts: [h('span.good', {}, words.done), transfer.follow && words.following], actions, below: [note, problemAt(place)] };
  }
  const amount = total > 0 && words.amount(formatSize(done), formatSize(total));
  const cancel = askFirst(place, { label: words.cancel, about: name, question: words.cancelQuestion, work: call('cancel') });
  const bar = h('progress', { max: Math.max(1, total), value: done, 'aria-label': name, class: transfer.state !== 'running' && 'still' });
  const why = reason && reason !== PAUSED && h(isActive(transfer) ? 'p.note' : 'p.problem', {}, formatSentence(reason));
  const stage = words.stages[reason === PAUSED ? 'paused' : transfer.state];
  const toggle = isActive(transfer)
    ? button(words.pause, call('stop'), { symbol: 'pause', place, about: name })
    : button(reason === PAUSED ? words.resume : words.retry, call('resume'), { symbol: 'play', place, about: name });
  return {
    hasAmount: Boolean(amount),
    facts: [stage, amount, ...describeRate(transfer)],
    actions: [toggle, cancel.button],
    below: [bar, why, cancel.panel, problemAt(place)],
  };
}

/** A row for something that the user can download. `more` adds facts, a title or something below. */
export function downloadRow({ target, name, size, root, isFolder, isOwn }, more = {}) {
  const kind = findKind(name, isFolder);
  const transfer = state.transfers.findLast(it => it.state !== 'cancelled' && (it.root === root || it.id === started.get(target)));
  const getting = button(isRunning(target) ? words.asking : words.get, () => download(target, name), { symbol: 'down', place: target, about: name });
  const shown = transfer ? describe(transfer, kind) : { actions: isOwn ? h('span.badge', {}, words.own) : getting };
  return row({
    key: target,
    kind,
    title: more.title ?? fileName(name),
    details: facts(describeKind(kind), !shown.hasAmount && [formatSize(size), ...(more.facts ?? [])].filter(Boolean).map(it => h('span', {}, it)), shown.facts),
    actions: shown.actions,
    below: [shown.below, problemAt(target), more.below],
  });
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
  return [
    heading(texts.views.downloads, words.lead),
    transfers.length
      ? h('ul.list', {}, transfers.map(transferRow))
      : empty('down', words.none, words.noneNext, h('a.button', { href: '#look', class: 'main' }, texts.views.look)),
  ];
}
