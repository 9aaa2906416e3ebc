// Settings: the user's circles, and all that the node does with this computer.

import { get, post } from '../api.js';
import { h } from '../dom.js';
import { act, forgetViewed, listen, redraw, state } from '../state.js';
import { formatDate, formatSentence, formatSize } from '../format.js';
import { texts } from '../texts.js';
import { askFirst, button, confirmLoss, fieldForm, heading, problemAt, toggle } from '../widgets.js';
import { choosePath } from './chooser.js';
import { circlesSection, endNode } from './circles.js';

const [MEGABYTE, GIGABYTE, MEGABIT] = [1e6, 1e9, 125_000];

/** Most copies that the page names. */
const MAX_LISTED = 500;

const words = texts.settings;
/** The node's answers. A node inside another program has no `program`. */
const known = { program: null, keeper: null, cache: 0 };
/** The states of switches whose change the node has not confirmed yet. */
const pending = new Map();

async function load() {
  await Promise.allSettled(Object.keys(known).map(async name => (known[name] = await get(`/v1/${name}`))));
  redraw();
}

listen('poll', () => location.hash === '#settings' && load());

const save = (path, request) => post(path, request).finally(load);
const prefer = change => post('/v1/preferences', change).then(() => Object.assign(state.status.preferences ?? {}, change));
const card = (title, ...children) => h('section.card', { key: title }, h('h2', {}, title), children);
const note = text => h('p.note', {}, text);

/** Lets the node read a size or speed. Returns `null` for no limit. */
const readAmount = text => post('/v1/typed/amount', text);

/** Writes an amount so that the node reads it back. Three decimals could mean thousands. */
const writeAmount = (number, unit) => `${Number(number.toFixed(2))} ${unit}`;

function switchFor(place, label, about, isOn, work) {
  const change = to => (pending.set(place, to), act(place, () => work(to).finally(() => pending.delete(place))));
  return [toggle(label, about, pending.get(place) ?? isOn, change), problemAt(place)];
}

function computerCard() {
  const { only_here: onlyHere = [], uploads, untold_codes: untold } = state.use;
  const question = [words.quitQuestion, ' ', onlyHere.length > 0 && words.onlyHere(onlyHere.length), ' ', uploads > 0 && `${texts.share.fetching}.`, ' ', untold > 0 && h('strong', {}, texts.invite.untold)];
  const quit = askFirst('quit', { label: words.quit, question, work: () => act('quit', () => endNode('quit', '/v1/stop')), keep: words.keepRunning, hasText: true });
  const meet = async to => (await prefer({ meet_through_ipfs: to }), known.program && endNode('restarting', '/v1/restart'));
  const trust = async to => (await post('/v1/allow-weak', to), Object.assign(state.status, { allows_weak: to, trusted_computers: 0, saved_consents: 0 }));
  const hasConsent = state.status.allows_weak === true || state.status.trusted_computers > 0 || state.status.saved_consents > 0;
  return card(words.computer,
    known.program && switchFor('autostart', words.autostart, words.autostartNote, known.program.starts_with_computer, to => save('/v1/autostart', to)),
    state.status.circle && switchFor('ipfs', words.meet, words.meetNote, state.status.preferences?.meet_through_ipfs, meet),
    switchFor('trust', words.trust, words.trustNote, hasConsent, trust),
    h('div.buttons', {}, quit.button), quit.panel, problemAt('quit'));
}

function describeCopy({ state, last_day: lastDay, is_adopted: isAdopted, has_retained_files: hasRetainedFiles }) {
  if (hasRetainedFiles) return words.retained;
  if (state === 'replaced') return words.copyStates.replaced;
  if (state === 'ended') return words.ended(formatDate(lastDay));
  return [words.copyStates[state], isAdopted ? words.forGood : words.until(formatDate(lastDay))].filter(Boolean).join(', ');
}

function keeperCard() {
  const { size, used, dir, copies, trouble, no_room: noRoom, is_exposed: isExposed, left_behind: leftBehind, smaller_disk: smallerDisk } = known.keeper;
  const submit = async text => {
    const keep = { size: await readAmount(text) };
    if (!keep.size) throw new Error(words.needsSize);
    await confirmLoss({ keep });
    await save('/v1/keeper', keep);
  };
  const move = async () => {
    const chosen = await choosePath(words.keepWhere);
    if (chosen) act('keeper', () => save('/v1/keeper', { dir: chosen.path }));
  };
  const work = () => act('keeper', () => save('/v1/keeper', { off: true }));
  const stop = askFirst('keeper', { label: words.stopKeeping, question: words.stopKeepingQuestion, orders: { keep: { off: true } }, work, keep: words.keepThem, hasText: true });
  const refuse = (target, refuse) => () => act('keeper', () => save('/v1/keeper/refuse', { target, refuse }));
  const adopt = target => () => act('keeper', () => save('/v1/keeper/adopt', { target }));
  const saveFiles = target => async () => {
    const chosen = await choosePath(words.saveWhere);
    if (chosen) act('keeper', () => save('/v1/keeper/save', { target, dir: chosen.path }));
  };
  const line = (key, name, about, ...more) => h('li', { key }, h('div.words', {}, h('bdi.stem', {}, name), about && note(about)), more);
  const isEnding = copy => copy.ends_soon || copy.state === 'ended';
  const showCopy = (copy, nth) => {
    const { name, link } = copy;
    const refusal = askFirst(`refuse ${nth} ${link}`, { label: words.refuse, about: name, question: words.refuseQuestion, orders: { refuse: [link] }, work: refuse(link, true), hasText: true });
    return line(`${nth} ${link}`, name, describeCopy(copy),
      isEnding(copy) && button(words.adopt, adopt(link), { look: 'quiet', about: name }),
      copy.has_retained_files && button(words.saveFiles, saveFiles(link), { look: 'quiet', about: name }),
      refusal.button, refusal.panel);
  };
  const [ending, others] = [copies.filter(isEnding), copies.filter(copy => !isEnding(copy))];
  const damaged = copies.filter(copy => copy.state === 'damaged').length;
  const initial = size ? (size < GIGABYTE ? writeAmount(size / MEGABYTE, 'MB') : writeAmount(size / GIGABYTE, 'GB')) : '';
  const warn = text => text && h('p.warning', {}, text);
  return card(words.keep,
    note([words.keepNote, ' ', !state.status.circle && words.keepStrangers]),
    fieldForm('keep', { field: words.size, label: size ? words.change : words.keepThem, initial, submit }),
    size && [
      h('progress', { max: size, value: used, 'aria-label': words.keep }),
      note([words.used(formatSize(used), formatSize(size), dir), ' ', noRoom > 0 && words.noRoom(noRoom)]),
      warn(smallerDisk && words.smallerDisk(formatSize(smallerDisk))),
      warn(trouble && (words.troubles[trouble.kind] ?? formatSentence(trouble.reason))),
      warn(copies.some(copy => copy.has_retained_files) && words.someRetained),
      warn(damaged > 0 && words.damaged(damaged)), warn(ending.length > 0 && words.ending(ending.length)), warn(isExposed && words.exposed),
      h('details.details', {}, h('summary', {}, words.kept(copies.length)),
        h('ul.plain.copies', {},
          [...ending, ...others].slice(0, MAX_LISTED).map(showCopy),
          known.keeper.refused.map(name => line(name, name, null, button(words.accept, refuse(name, false), { look: 'quiet', about: name }))))),
      h('div.buttons', {}, button(words.otherDisk, move), stop.button), stop.panel,
    ],
    leftBehind.map(({ dir, moves }) => warn(words.leftBehind(dir, moves))),
    problemAt('keeper'));
}

function downloadsCard() {
  const folder = state.status.preferences?.download_folder;
  const use = path => act('folder', () => prefer({ download_folder: path }));
  const choose = async () => {
    const chosen = await choosePath(words.downloadsWhere);
    if (chosen) use(chosen.path);
  };
  return card(texts.views.downloads,
    note(folder ? words.goTo(folder) : texts.downloads.noneNext),
    h('div.buttons', {}, button(words.otherFolder, choose), folder && button(words.usualFolder, () => use(null), { look: 'quiet' })),
    problemAt('folder'),
    note(words.cache(formatSize(known.cache))),
    h('div.buttons', {}, button(words.emptyCache, () => act('cache', () => (forgetViewed(), save('/v1/cache/empty', null))), { place: 'cache' })),
    problemAt('cache'));
}

function speedCard() {
  const limit = name => {
    const rate = state.status.preferences?.[name];
    const submit = async text => prefer({ [name]: text.trim() ? await readAmount(text) : null });
    const initial = rate ? writeAmount(rate / MEGABIT, 'Mbit/s') : '';
    return [note(words.rates[name]), fieldForm(name, { field: words.fields[name], label: words.save, initial, isOptional: true, submit })];
  };
  return card(words.speed, limit('upload_rate'), limit('download_rate'), note(words.speedNote));
}

export function settingsView() {
  return [
    heading(texts.views.settings),
    h('div.cards', {}, computerCard(), known.keeper && keeperCard(), downloadsCard(), speedCard()),
    known.program && circlesSection(known.program),
  ];
}
