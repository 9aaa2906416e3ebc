// A list of friends' files and folders: its filter and order, rows and a grid of photos and films, and the ticks that get several at once.
// An item has `target`, `name`, `size` and `isFolder`. In a folder it has `folderRoot` and `path`, elsewhere `root`.
// An item may have the target of its `cover`, a folder the link to its `latest` version, and a photo the time when it was `taken`.

import { findPart, isPicture, joinParts, listParts } from '../albums.js';
import { h } from '../dom.js';
import { byName, findKind, findViewer, formatSize } from '../format.js';
import { locateThumbnail, thumbnail } from '../media.js';
import { listen, redraw } from '../state.js';
import { texts } from '../texts.js';
import { STEP, button, facts, fileName, icon, moreOnScroll, problemAt, row } from '../widgets.js';
import { describeItem, describeKind, download, findTarget, findTransfer, findWish } from './downloads.js';
import { openViewer, viewerDialog } from './viewer.js';

const KINDS = ['all', 'photo', 'video', 'music', 'document', 'folder'];
const byPath = (a, b) => byName(a.path ?? a.name, b.path ?? b.name);
/** Files that do not say when they were taken come last. */
const byTime = (a, b) => (a.taken ?? Infinity) - (b.taken ?? Infinity) || byPath(a, b);
const ORDERS = { date: (a, b) => (b.day ?? 0) - (a.day ?? 0), taken: byTime, name: byPath, size: (a, b) => b.size - a.size };

const words = texts.items;
/** The filter, order and length of each list that the user has seen. */
const lists = new Map();
// Each open folder has one.
listen('forget', () => [...lists.keys()].filter(Boolean).forEach(name => lists.delete(name)));
const ticked = new Map();
let lastTicked = null;
/** The place at which the user has set these ticks. */
let tickedAt = null;
/** The last description of each item that is not being downloaded. Drawing thousands again each second would slow the page. */
const drawn = new WeakMap();

/** The list has this `order` until the user chooses another. */
export function findList(name, order) {
  if (!lists.has(name)) lists.set(name, { kind: 'all', shown: STEP });
  const list = lists.get(name);
  const orders = [...new Set([order, 'name', 'size'])];
  return Object.assign(list, { orders, order: orders.includes(list.chosenOrder) ? list.chosenOrder : order });
}

export function toolbar(list, onchange) {
  const change = choice => (Object.assign(list, choice, { shown: STEP }), onchange?.(), redraw());
  const chip = kind => h('button.chip', { type: 'button', 'aria-pressed': String(list.kind === kind), onclick: () => change({ kind }) }, words.kinds[kind]);
  return h('div.toolbar', {},
    h('div.chips', { role: 'group', 'aria-label': words.filter }, KINDS.map(chip)),
    h('select', { key: list.orders.join(), 'aria-label': words.order, onchange: event => change({ order: event.target.value, chosenOrder: event.target.value }) },
      list.orders.map(order => h('option', { value: order, selected: order === list.order }, words.orders[order]))));
}

/** Filters and sorts items. The result stays the same object while nothing changes. */
function arrange(list, items, hasGrid) {
  const signature = `${list.kind} ${list.order} ${hasGrid}`;
  if (list.items === items && list.signature === signature) return list.arranged;
  const rank = item => (list.order === 'date' ? 0 : -item.isFolder);
  const all = (hasGrid ? joinParts(items) : items).filter(item => list.kind === 'all' || findKind(item.name, item.isFolder) === list.kind);
  all.sort((a, b) => rank(a) - rank(b) || ORDERS[list.order](a, b));
  const tiles = hasGrid ? all.filter(isPicture) : [];
  // Folders lead to more photos, so they stay on top.
  const [above, below] = [true, false].map(isAbove => all.filter(item => !(hasGrid && isPicture(item)) && isAbove === (!tiles.length || Boolean(item.isFolder))));
  return Object.assign(list, { items, signature, arranged: { above, tiles, below, all: [...above, ...tiles, ...below] } }).arranged;
}

/** With Shift, a tick holds for all since the last one. */
function tickBox(item, list) {
  const onclick = event => {
    const { all } = list.arranged;
    const ends = [item.target, event.shiftKey ? lastTicked : item.target].map(target => all.findIndex(it => it.target === target)).sort((a, b) => a - b);
    for (const it of ends[0] < 0 ? [item] : all.slice(ends[0], ends[1] + 1)) event.target.checked ? ticked.set(it.target, it) : ticked.delete(it.target);
    lastTicked = item.target;
    redraw();
  };
  return h('input.tick', { type: 'checkbox', checked: ticked.has(item.target), onclick, 'aria-label': `${words.tick}: ${item.name}` });
}

const newMark = item => item.isNew && h('span.new', {}, words.new);

function itemRow(item, list) {
  const { name, target, size, isFolder } = item;
  const [kind, shown] = [findKind(name, isFolder), describeItem(item)];
  const open = isFolder ? item.open : findViewer(name) && (() => openViewer(item));
  return row({
    key: target,
    kind,
    cover: thumbnail(item.cover),
    tick: item.isOwn ? h('span.tick', {}) : tickBox(item, list),
    title: open ? h('button.opener', { type: 'button', onclick: open }, fileName(name), isFolder && icon('chevron')) : fileName(name),
    details: facts(newMark(item), describeKind(kind), !shown.hasAmount && [formatSize(size), ...(item.facts ?? [])].filter(Boolean).map(it => h('span', {}, it)), shown.facts),
    actions: shown.actions,
    below: shown.below,
  });
}

function itemTile(item, list) {
  const { name, target } = item;
  const [kind, transfer] = [findKind(name), findTransfer(item)];
  const marks = ['live', 'raw'].filter(role => findPart(item, role)).map(role => words.parts[role]);
  const stage = transfer?.state === 'done' ? 'check' : (transfer || findWish(item)) && 'down';
  return h('li', { key: target, class: kind },
    h('button.frame', { type: 'button', title: name, 'aria-label': name, onclick: () => openViewer(item) },
      icon(kind === 'video' ? 'play' : kind), fileName(name),
      kind === 'photo' && item.folderRoot && thumbnail(target)),
    marks.length > 0 && h('span.parts', {}, marks.join(' · ')),
    !item.isOwn && tickBox(item, list),
    newMark(item),
    stage && h('span.stage', { role: 'img', 'aria-label': stage === 'check' ? texts.downloads.done : words.coming }, icon(stage)));
}

function drawOnce(describe, item, list) {
  if (findTransfer(item) || findWish(item)) return describe(item, list);
  const signature = `${describe.name} ${ticked.has(item.target)} ${item.isOwn} ${item.parts?.length} ${locateThumbnail(item.cover ?? item.target)}`;
  if (drawn.get(item)?.signature !== signature) drawn.set(item, { signature, description: describe(item, list) });
  return drawn.get(item).description;
}

function tickBar(all) {
  if (!ticked.size) return null;
  const files = [...ticked.values()].flatMap(listParts);
  const size = files.reduce((sum, item) => sum + item.size, 0);
  const get = async () => (await download(files.map(findTarget))) && (ticked.clear(), redraw());
  return h('div.ticks', { role: 'group', 'aria-label': words.ticks },
    h('p', { role: 'status' }, h('strong', {}, words.ticked(ticked.size)), ' ', formatSize(size)),
    button(words.tickAll, () => (all.forEach(item => item.isOwn || ticked.set(item.target, item)), redraw()), { look: 'quiet' }),
    button(words.tickNone, () => (ticked.clear(), redraw()), { look: 'quiet' }),
    button(words.get, get, { look: 'main', symbol: 'down', place: 'download' }));
}

/** Returns the number of items that pass the filter, and their description. Ticks last while the user stays at one `place`. */
export function showItems(list, items, hasGrid, place) {
  if (place !== tickedAt) ticked.clear();
  tickedAt = place;
  const { above, tiles, below, all } = arrange(list, items, hasGrid);
  const draw = (look, describe, some, before) =>
    some.length > 0 && list.shown > before && h(look, { key: some === below ? 'below' : look }, some.slice(0, list.shown - before).map(item => drawOnce(describe, item, list)));
  return [all.length, [
    problemAt('download'),
    draw('ul.list', itemRow, above, 0),
    draw('ul.grid', itemTile, tiles, above.length),
    draw('ul.list', itemRow, below, above.length + tiles.length),
    moreOnScroll(list, all.length),
    tickBar(all),
    viewerDialog(all),
  ]];
}
