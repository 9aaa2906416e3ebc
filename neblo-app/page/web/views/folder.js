// A friend's folder. The node answers at once with the files that it knows, so an absent friend holds up nothing.

import { isPicture } from '../albums.js';
import { post } from '../api.js';
import { h } from '../dom.js';
import { findKind, fold, formatSize, joinLink } from '../format.js';
import { findPlace, goTo, replacePlace } from '../places.js';
import { remember } from '../seen.js';
import { listen, redraw, state } from '../state.js';
import { texts } from '../texts.js';
import { button, empty, facts, icon, showProblem } from '../widgets.js';
import { describeItem, findTransfer } from './downloads.js';
import { findList, showItems, toolbar } from './items.js';

/** Pauses before the page asks again when the photos were taken. Their publisher may still be reading them. */
const [FIRST_PAUSE, LONGEST_PAUSE] = [2000, 60_000];

const words = texts.folder;
/** The folder that was open last. */
let open = null;

export function openFolder(folder, path = []) {
  goTo({ folder, path });
  scrollTo(0, 0);
  queueMicrotask(() => document.querySelector('h1')?.focus({ preventScroll: true }));
}

/** Asks whether the open folder is still shared, and moves on to the version that has replaced it. */
async function checkState(opened) {
  if (opened.isAsking) return;
  opened.isAsking = true;
  const answer = await post('/v1/folder/state', opened.shared).catch(() => null);
  opened.isAsking = false;
  const { folder, viewed, ...place } = findPlace();
  if (!answer || folder?.link !== opened.link) return;
  const { newer, is_unshared: isUnshared } = answer;
  if (newer) return replacePlace({ ...place, folder: newer, viewed: viewed?.replace(folder.link, () => newer.link) });
  opened.isUnshared = isUnshared;
  redraw();
}

async function loadTimes(folder) {
  if (folder.times || performance.now() < folder.asksAt || !folder.files.some(file => isPicture({ name: file.path }))) return;
  folder.asksAt = Infinity;
  const times = await post('/v1/folder/times', folder.link).catch(() => null);
  Object.assign(folder, { times: times && new Map(times), signature: null, asksAt: performance.now() + folder.pause, pause: Math.min(2 * folder.pause, LONGEST_PAUSE) });
  redraw();
}

async function load(folder) {
  if (folder.isChecked) return loadTimes(folder);
  if (folder.isLoading) return;
  folder.isLoading = true;
  try {
    const { files, is_whole: isChecked, trouble } = await post('/v1/folder/known', folder.link);
    const isWhole = isChecked || (files.length > 0 && files.reduce((sum, [, size]) => sum + size, 0) === folder.size);
    if (files.length !== folder.files.length) {
      // A folder keeps its name from version to version.
      const isNew = isWhole ? remember(`folder ${folder.name}`, files.map(String)) : () => false;
      Object.assign(folder, { files: files.map(file => ({ path: file[0], size: file[1], isNew: isNew(String(file)) })), signature: null });
    }
    Object.assign(folder, { isWhole, isChecked, problem: null, trouble: trouble ?? folder.trouble });
  } catch (problem) {
    folder.problem = problem;
  }
  folder.isLoading = false;
  redraw();
  if (folder.isChecked) loadTimes(folder);
}

listen('forget', () => (open = null));
listen('poll', () => open && open.link === findPlace().folder?.link && (load(open), checkState(open)));

/** Lists the files and folders at a path. A filter or a search lists the files of all levels below it. */
function listItems(place, kind) {
  const { folder, path } = place;
  const [prefix, parts] = [path.map(part => `${part}/`).join(''), fold(open.typed).split(/\s+/).filter(Boolean)];
  const isOwn = state.publications.some(it => it.root === folder.root);
  const signature = JSON.stringify([prefix, kind, parts, isOwn]);
  if (open.signature === signature) return open.items;
  const [items, isFlat] = [new Map(), parts.length > 0 || !['all', 'folder'].includes(kind)];
  for (const file of open.files.filter(file => file.path.startsWith(prefix))) {
    const names = file.path.slice(prefix.length).split('/');
    if (!parts.every(part => fold(file.path).includes(part))) continue;
    const [inner, isFolder] = isFlat ? [file.path, false] : [prefix + names[0], names.length > 1];
    const item = items.get(inner) ?? {
      name: isFlat ? names.at(-1) : names[0], path: inner, target: joinLink(folder.link, inner), folderRoot: folder.root, isFolder, isOwn, size: 0,
      taken: open.times?.get(inner),
      facts: [isFlat && names.length > 1 && h('bdi', {}, texts.look.inside(names.slice(0, -1).join('/')))],
      open: () => openFolder(folder, inner.split('/')),
    };
    if (isFolder && findKind(file.path) === 'photo') item.cover ??= joinLink(folder.link, file.path);
    items.set(inner, Object.assign(item, { size: item.size + file.size, isNew: item.isNew || file.isNew }));
  }
  return Object.assign(open, { signature, items: [...items.values()] }).items;
}

export function folderView(place, isKept) {
  const { folder, path } = place;
  if (open?.link !== folder.link) {
    open = { ...folder, shared: folder, files: [], typed: '', asksAt: 0, pause: FIRST_PAUSE };
    load(open);
    checkState(open);
  }
  const { isUnshared } = open;
  const list = findList(`${folder.name}/${path.join('/')}`, open.times?.size ? 'taken' : 'name');
  const name = path.at(-1) ?? folder.name;
  const inner = path.join('/');
  const all = listItems(place, list.kind);
  const [count, items] = showItems(list, isUnshared ? all.filter(item => findTransfer(item)?.state === 'done') : all, true, `${folder.link}/${inner}`);
  const whole = inner ? { target: joinLink(folder.link, inner), folderRoot: folder.root, path: inner } : { target: folder.link, latest: folder.follow_link, root: folder.root };
  const shown = describeItem({ ...whole, name, isFolder: true, isUnshared, isOwn: state.publications.some(it => it.root === folder.root) }, words.getAll);
  const crumb = (label, depth) => [icon('chevron'), button(label, () => openFolder(folder, path.slice(0, depth)), { look: 'quiet' })];
  const oninput = event => ((open.typed = event.target.value), redraw());
  return [
    h('div.crumbs', {}, button(texts.views.look, () => goTo({}), { look: 'quiet', symbol: 'back' }), [folder.name, ...path].slice(0, -1).map(crumb)),
    h('header.heading', {},
      h('div', {},
        h('h1', { tabindex: -1 }, h('bdi', {}, name)),
        facts(!inner && [words.files(open.files.length), formatSize(folder.size)], !isUnshared && (isKept ? h('span.good', {}, texts.look.kept) : words.notKept), shown.facts)),
      h('div.actions', {}, shown.actions)),
    shown.below,
    h('form.search', { class: 'narrow', role: 'search', onsubmit: event => event.preventDefault() },
      icon('search'), h('input', { type: 'search', value: open.typed, oninput, placeholder: words.field, 'aria-label': words.field, autocomplete: 'off' })),
    toolbar(list),
    showProblem(open.problem),
    isUnshared && h('p.warning', { role: 'status' }, count > 0 ? words.unsharedWithCopy : words.unshared),
    !isUnshared && !open.isWhole && !open.problem && h('p.note', { role: 'status' }, state.status.missing_consent ? words.needsTrust : open.trouble ? words.away : words.opening),
    items,
    !isUnshared && open.isWhole && count === 0 && empty('folder', open.files.length ? texts.look.noMatch : words.empty, ''),
  ];
}
