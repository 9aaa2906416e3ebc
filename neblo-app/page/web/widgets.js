// Pieces that several views use.

import { Problem, post } from './api.js';
import { h } from './dom.js';
import { formatSentence, splitName } from './format.js';
import { act, clearProblem, findProblem, isRunning, redraw } from './state.js';
import { texts } from './texts.js';

const SHEET = 'M6 3h8l5 5v13H6zM14 3v5h5';
const ICONS = {
  search: 'M4 11a7 7 0 1 0 14 0a7 7 0 1 0-14 0M16 16l5 5',
  down: 'M12 4v11M7 11l5 5 5-5M5 20h14',
  up: 'M12 16V5M7 9l5-5 5 5M5 20h14',
  friends: 'M5.5 8.5a3.5 3.5 0 1 0 7 0a3.5 3.5 0 1 0-7 0M2.5 20c0-7 13-7 13 0M16 5.2c4 .6 4 6 0 6.6M18 15.2c2.2.7 3.5 2.3 3.5 4.8',
  folder: 'M3 5h6l2 3h10v11H3z',
  file: SHEET,
  document: `${SHEET}M9.5 13h6M9.5 17h4`,
  photo: 'M4 5h16v14H4zM4 16l5-5 4 4 2-2 5 4M15.5 9h.01',
  video: 'M3 6h13v12H3zM16 11l5-3v8l-5-3',
  music: 'M9 18V6l11-2v12M4 18a2.5 2.5 0 1 0 5 0a2.5 2.5 0 1 0-5 0M15 16a2.5 2.5 0 1 0 5 0a2.5 2.5 0 1 0-5 0',
  archive: 'M3 5h18v4H3zM5 9v11h14V9M10 13h4',
  program: 'M12 4l9.5 16h-19zM12 10v4M12 17h.01',
  service: 'M4 5h16v6H4zM4 13h16v6H4zM8 8h.01M8 16h.01',
  link: 'M10 14l4-4M11 7l1.5-1.5a4.2 4.2 0 0 1 6 6L17 13M13 17l-1.5 1.5a4.2 4.2 0 0 1-6-6L7 11',
  qr: 'M4 4h6v6H4zM14 4h6v6h-6zM4 14h6v6H4zM14 14h2v2h-2zM20 14v3M14 20h6',
  check: 'M5 12.5l4.5 4.5L19 7.5',
  close: 'M6 6l12 12M18 6L6 18',
  pause: 'M9 6v12M15 6v12',
  play: 'M8 5l11 7-11 7z',
  chevron: 'M9 6l6 6-6 6',
  back: 'M15 6l-6 6 6 6',
  settings: 'M4 7h9M17 7h3M4 17h3M11 17h9M13 7a2 2 0 1 0 4 0a2 2 0 1 0-4 0M7 17a2 2 0 1 0 4 0a2 2 0 1 0-4 0',
  lock: 'M5 11h14v9H5zM8 11V8a4 4 0 0 1 8 0v3',
  moon: 'M20 14.5A8.5 8.5 0 1 1 9.5 4a7 7 0 0 0 10.5 10.5z',
};
/** Time for which a button says that it has copied. */
const COPIED_FOR = 2000;
/** Rows that a list shows at first, and that it adds when the user scrolls near its end. */
export const STEP = 120;

const icons = new Map(Object.entries(ICONS).map(([name, d]) => [name, h('svg.icon', { viewBox: '0 0 24 24', 'aria-hidden': 'true' }, h('path', { d }))]));
export const icon = name => icons.get(name);

/** A button. `look` is `main` or `quiet`. While the action at `place` runs, it looks busy but keeps the focus.
 * Its label is its `key`, so a button under the focus never turns into another one. */
export function button(label, onclick, { look, symbol, place, about, ...more } = {}) {
  const attributes = { key: label, type: 'button', class: look, onclick, 'aria-label': about && `${label}: ${about}`, 'aria-busy': isRunning(place) && 'true' };
  return h('button.button', { ...attributes, ...more }, symbol && icon(symbol), h('span', {}, label));
}

export function iconButton(label, symbol, onclick, about, more) {
  return h('button.round', { key: label, type: 'button', onclick, title: label, 'aria-label': `${label}: ${about}`, ...more }, icon(symbol));
}

/** A name that may be a stranger's. If it is too long, its ending stays in sight. */
export function fileName(name) {
  const { stem, ending } = splitName(name);
  return h('span.name', { title: name }, h('bdi.stem', {}, stem), h('bdi.ending', {}, ending));
}

export const facts = (...all) => h('p.facts', {}, all.flat().filter(Boolean).map(fact => (fact.name ? fact : h('span', {}, fact))));

/** A line of a list: a tile for its kind, words, buttons, and more below them. */
export function row({ key, kind, cover, tick, title, details, actions, below }) {
  return h('li.row', { key },
    h(tick ? 'label.front' : 'span.front', {}, tick, h('span.tile', { class: kind }, icon(kind), cover)),
    h('div.words', {}, title, details),
    h('div.actions', {}, actions),
    h('div.below', {}, below));
}

/** The end of a list that has `shown` only some of its rows. Drawing thousands would take seconds, after each poll. */
export function moreOnScroll(list, count) {
  const showMore = () => ((list.shown += STEP), redraw());
  const watchEnd = node => {
    const observer = new IntersectionObserver(([{ isIntersecting }]) => isIntersecting && (observer.disconnect(), showMore()), { rootMargin: '800px' });
    observer.observe(node);
  };
  return count > list.shown && h('p.summary', { key: `after ${list.shown}`, onmount: watchEnd }, texts.items.more(count - list.shown));
}

export function heading(title, lead, ...more) {
  return h('header.heading', {}, h('div', {}, h('h1', { tabindex: -1 }, title), lead && h('p.lead', {}, lead)), more);
}

export const empty = (symbol, title, text, ...more) => h('div.empty', {}, icon(symbol), h('h2', {}, title), h('p', {}, text), more);

/** A checkbox with its label, and a note below that. */
export function toggle(label, note, checked, onchange, more) {
  const box = h('input', { type: 'checkbox', checked: Boolean(checked), onchange: event => (onchange(event.target.checked), redraw()), ...more });
  return h('label.toggle', { key: label }, box, h('span', {}, label, note && h('small', {}, note)));
}

/** A window above the page. It keeps the focus inside, and Escape closes it. */
export function dialog(look, label, close, attributes, ...children) {
  const oncancel = event => (event.preventDefault(), close());
  return h('dialog', { key: look, class: look, 'aria-label': label, onmount: node => node.showModal(), oncancel, ...attributes }, children);
}

/** The node's next step in the page's words. One that only a command can take has none. */
export function advice(next) {
  const step = next?.step === 'advice' ? next.text : texts.steps[next?.step];
  const words = typeof step === 'function' ? step(next) : step;
  return words && h('span.advice', {}, formatSentence(words));
}

export const problemAt = place => showProblem(findProblem(place));

export function showProblem(problem) {
  if (!problem) return null;
  return h('p.problem', { role: 'alert' }, formatSentence(problem.message || texts.noAnswer), ' ', advice(problem.next));
}

let copied = null;

export function copyButton(label, text, options) {
  const copy = async () => {
    await navigator.clipboard.writeText(text);
    const mine = (copied = { text });
    redraw();
    setTimeout(() => copied === mine && ((copied = null), redraw()), COPIED_FOR);
  };
  const isCopied = copied?.text === text;
  return button(isCopied ? texts.copied : label, copy, { key: label, symbol: isCopied ? 'check' : 'link', 'aria-live': 'polite', ...options });
}

const codes = new Map();

/** A link as a QR code, and as text. */
function codePanel(text, ...beside) {
  if (!codes.has(text)) {
    codes.set(text, []);
    post('/v1/qr', text).then(rows => (codes.set(text, rows), redraw()), () => {});
  }
  const rows = codes.get(text);
  const squares = rows.flatMap((row, y) => row.map((isDark, x) => (isDark ? `M${x} ${y}h1v1h-1z` : ''))).join('');
  // Scanners need a margin of four squares.
  const viewBox = `-4 -4 ${rows.length + 8} ${rows.length + 8}`;
  return h('div.code', {},
    h('svg.qr', { viewBox, role: 'img', 'aria-label': texts.qrCode }, h('path', { d: squares })),
    h('div.beside', {}, h('code', { tabindex: 0 }, text), beside));
}

const shownCodes = new Set();

/** The buttons that pass a link on, and the panel that one of them opens. */
export function linkTools(link, about) {
  const isShown = shownCodes.has(link);
  const toggle = () => (isShown ? shownCodes.delete(link) : shownCodes.add(link), redraw());
  return {
    buttons: [copyButton(texts.copyLink, link, { about }), iconButton(texts.qrCode, 'qr', toggle, about, { 'aria-expanded': String(isShown) })],
    panel: isShown && codePanel(link, h('p.note', {}, texts.linkUse)),
  };
}

let asking = null;

/** Whether the widgets at a place, and those of a link, are as they were before the user touched them. */
export function isUntouched(place, link) {
  const isAsking = asking?.place.startsWith(place);
  return !isAsking && !isRunning(place) && !findProblem(place) && copied?.text !== link && !shownCodes.has(link);
}

const findLastCopies = orders => post('/v1/last-copies', orders);

const nameLastCopies = names => names.length > 0 && h('div.warning.last-copies', {},
  h('p', {}, texts.lastCopies(names.length)),
  h('ul', { tabindex: 0 }, names.map(name => h('li', {}, h('bdi', {}, name)))));

let question = null;

/** Asks in a window above the page. Returns once the user agrees. Otherwise it interrupts the action. */
export async function confirmOrStop(content, { yes, no }) {
  const { promise, resolve } = Promise.withResolvers();
  question?.answer(false);
  question = { content, yes, no, answer: isAgreed => ((question = null), redraw(), resolve(isAgreed)) };
  redraw();
  if (!(await promise)) throw new Problem({ code: 'interrupted' });
}

/** Does that if these orders would destroy a last copy. */
export async function confirmLoss(orders) {
  const names = await findLastCopies(orders);
  if (names.length) await confirmOrStop(nameLastCopies(names), { yes: texts.deleteForGood, no: texts.keep });
}

export function questionDialog() {
  if (!question) return null;
  const { content, yes, no, answer } = question;
  return dialog('confirm', yes, () => answer(false), {},
    content,
    h('div.buttons', {}, button(yes, () => answer(true), { look: 'danger' }), button(no, () => answer(false), { autofocus: true })));
}

/** A button for something that cannot be undone. It asks in place first, with the focus on the harmless answer.
 * The question names the last copies that its `orders` would destroy. */
export function askFirst(place, { label, about, question, orders, work, confirm = label, keep = texts.keep, hasText }) {
  const close = () => {
    const opener = asking.opener;
    asking = null;
    redraw();
    opener.focus();
  };
  const isOpen = asking?.place === place;
  const open = async ({ currentTarget: opener }) => {
    if (isOpen) return close();
    // If the node does not answer, the order fails too, and says why.
    const names = orders ? await findLastCopies(orders).catch(() => []) : [];
    asking = { place, opener, names };
    redraw();
  };
  const expanded = { 'aria-expanded': String(isOpen) };
  const onkeydown = event => event.key === 'Escape' && close();
  return {
    button: hasText ? button(label, open, { place, about, ...expanded }) : iconButton(label, 'close', open, about, expanded),
    panel: isOpen && h('div.question', { role: 'group', 'aria-label': label, onkeydown },
      h('p', {}, question),
      nameLastCopies(asking.names),
      h('div.buttons', {}, button(confirm, () => (close(), work()), { look: 'danger' }), button(keep, close, { onmount: node => node.focus() }))),
  };
}

const typedTexts = new Map();

/** Returns what the user has typed into the form at `place`, if it is not submitted yet. */
export const findTyped = place => typedTexts.get(place);

/** Lets the form at `place` show its initial text again. */
export function resetForm(place) {
  typedTexts.delete(place);
  clearProblem(place);
}

/** A form with one text field, which may have several `rows`. `submit` gets its text, and runs as the action at `place`. */
export function fieldForm(place, { field, label, look, initial = '', submit, inputmode, isOptional, rows }) {
  const value = typedTexts.get(place) ?? initial;
  const oninput = event => (typedTexts.set(place, event.target.value), redraw());
  const onsubmit = event => (event.preventDefault(), act(place, async () => (await submit(value), typedTexts.delete(place))));
  const attributes = { name: place, value, rows, oninput, required: !isOptional, inputmode, placeholder: field, 'aria-label': field, autocomplete: 'off', spellcheck: 'false' };
  return [
    h('form.inline', { key: place, onsubmit }, h(rows ? 'textarea' : 'input', attributes), button(label, null, { type: 'submit', look, place })),
    problemAt(place),
  ];
}
