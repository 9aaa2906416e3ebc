// The viewer: shows one photo, film, song, text or PDF while it loads, and saves nothing. Arrow keys and swiping lead to the next one.

import { findPart, isPicture } from '../albums.js';
import { h } from '../dom.js';
import { findKind, findViewer, formatSize } from '../format.js';
import { locateFile, locateShown, locateThumbnail } from '../media.js';
import { findPlace, goTo, replacePlace } from '../places.js';
import { redraw, state } from '../state.js';
import { texts } from '../texts.js';
import { button, dialog, fileName, iconButton } from '../widgets.js';
import { describeItem } from './downloads.js';
import { trustButton } from './headline.js';

/** Pixels that a finger must move sideways. */
const SWIPE = 60;
/** Bytes of a text that the viewer shows. */
const MAX_TEXT = 256 * 1024;
/** The node answers at once for a file that has arrived. */
const ANSWER_WITHIN = 5000;

const words = texts.viewer;
/** The file in the viewer: its `stage`, its `text`, whether its Live Photo `isMoving`, and the `step` to its neighbours. */
let current = {};
let touchedAt = null;
let opener = null;

export function openViewer(item) {
  opener = document.activeElement;
  goTo({ ...findPlace(), viewed: item.target });
}

// The focus may be nowhere, because a button has gone.
addEventListener('keydown', event => {
  const by = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
  // A player uses these keys to jump.
  if (by && current.step && document.querySelector('.viewer') && !event.altKey && !event.target.matches('video, audio')) event.preventDefault(), current.step(by);
});

async function readText(file, item) {
  const response = await fetch(locateFile(item.target), { credentials: 'omit', headers: item.size > MAX_TEXT ? { range: `bytes=0-${MAX_TEXT - 1}` } : {} });
  if (!response.ok) throw new Error();
  const bytes = new Uint8Array(await response.arrayBuffer());
  // Programs on Windows may save UTF-16, or the old code page. A cut may split the last character.
  const decode = (encoding, fatal) => new TextDecoder(encoding, { fatal }).decode(bytes, { stream: item.size > MAX_TEXT });
  const marked = { 'ff,fe': 'utf-16le', 'fe,ff': 'utf-16be' }[[...bytes.slice(0, 2)].map(byte => byte.toString(16))];
  try {
    file.text = decode(marked ?? 'utf-8', !marked);
  } catch {
    file.text = decode('windows-1252');
  }
}

/** An element does not say why it has failed. If the node sends the file or refuses its kind, the fault is the format's. */
async function explainFailure(src) {
  const response = await fetch(src, { credentials: 'omit', headers: { range: 'bytes=0-0' }, signal: AbortSignal.timeout(ANSWER_WITHIN) }).catch(() => null);
  return response?.ok || response?.status === 400 ? 'unknown' : 'failed';
}

/** Plays the film of a Live Photo, or returns to the photo. */
const move = isMoving => ((current = { target: current.target, stage: 'loading', isMoving }), redraw());

function content(photo, next, step) {
  const [file, item] = [current, (current.isMoving && findPart(photo, 'live')) || photo];
  const [src, how] = [locateShown(item), findViewer(item.name)];
  const reach = stage => () => ((file.stage = stage), redraw());
  if (!how || file.stage === 'unknown') {
    const why = findKind(item.name) === 'video' ? words.unknownFilm : how ? words.unknown : words.onlySaved;
    const hear = () => ((file.isSoundOnly = true), reach('loading')());
    return h('div.message', { role: 'alert' }, h('p', {}, why), h('div.buttons', {}, describeItem(photo).actions, file.hasSound && button(words.onlySound, hear, { look: 'quiet' })));
  }
  if (file.stage === 'failed' && state.status.missing_consent) {
    return h('div.message', { role: 'alert' }, h('p', {}, words.tooFew, ' ', texts.headline.fewNext), trustButton(() => (current = {})));
  }
  if (file.stage === 'failed') return h('div.message', { role: 'alert' }, h('p', {}, words.failed), button(texts.downloads.retry, () => ((current = {}), redraw())));
  const common = { key: item.target, src, onerror: async () => reach(await explainFailure(src))() };
  if (how === 'video' || how === 'audio') {
    const onended = () => (file.isMoving ? move(false) : how === 'audio' && findViewer(next?.name ?? '') === 'audio' && step(1));
    // A browser without a decoder for the picture plays the sound alone, and reports no error.
    const onloadedmetadata = ({ target }) => reach((file.hasSound = how === 'video' && !target.videoWidth && !file.isSoundOnly) ? 'unknown' : 'loaded')();
    return h(how, { ...common, controls: true, autoplay: true, playsinline: true, onloadedmetadata, onended });
  }
  if (how === 'pdf') return h('iframe', { key: item.target, src, title: item.name, onload: reach('loaded') });
  if (how === 'text') {
    const onmount = () => readText(file, item).then(reach('loaded'), reach('failed'));
    return h('pre', { key: item.target, tabindex: 0, onmount }, file.text, file.text && item.size > MAX_TEXT && `\n\n${words.cut}`);
  }
  const thumbnail = item.folderRoot && file.stage !== 'loaded' && locateThumbnail(item.target);
  return [
    thumbnail && h('img.small', { key: `small ${item.target}`, src: thumbnail, alt: '' }),
    h('img.large', { ...common, alt: item.name, draggable: 'false', onload: reach('loaded') }),
    // The node fetches the next photo while the user looks at this one.
    file.stage === 'loaded' && findViewer(next?.name ?? '') === 'img' && h('img', { key: `next ${next.target}`, src: locateShown(next), alt: '', hidden: true }),
  ];
}

export function viewerDialog(items) {
  const place = findPlace();
  const all = place.viewed ? items.filter(item => item.target === place.viewed || isPicture(item) || (!item.isFolder && findViewer(item.name))) : [];
  const at = all.findIndex(item => item.target === place.viewed);
  if (at < 0) {
    const last = opener;
    [current, opener] = [{}, null];
    if (last) queueMicrotask(() => last.focus());
    return null;
  }
  const item = all[at];
  if (current.target !== item.target) current = { target: item.target, stage: 'loading' };
  const step = by => all[at + by] && replacePlace({ ...place, viewed: all[at + by].target });
  current.step = step;
  const swiping = findViewer(item.name) === 'img' && {
    onpointerdown: event => (touchedAt = event.clientX),
    onpointerup: event => (Math.abs(event.clientX - (touchedAt ?? event.clientX)) > SWIPE && step(Math.sign(touchedAt - event.clientX)), (touchedAt = null)),
  };
  const arrow = (by, label, symbol) => iconButton(label, symbol, () => step(by), item.name, { class: symbol, 'aria-disabled': String(!all[at + by]) });
  const shown = describeItem(item);
  return dialog('viewer', item.name, () => history.back(), {},
    h('header', {},
      iconButton(words.close, 'close', () => history.back(), item.name),
      h('div', {}, fileName(item.name), h('p.facts', {}, h('span', {}, words.position(at + 1, all.length)), h('span', {}, formatSize(item.size)), shown.facts?.filter(it => it?.name))),
      h('div.actions', {}, findPart(item, 'live') && button(current.isMoving ? words.still : words.move, () => move(!current.isMoving), { key: 'live' }), shown.actions)),
    shown.question,
    h('div.screen', { ...swiping }, content(item, all[at + 1], step)),
    current.stage === 'loading' && findViewer(item.name) && h('progress', { 'aria-label': words.loading }),
    arrow(-1, words.previous, 'back'),
    arrow(1, words.next, 'chevron'));
}
