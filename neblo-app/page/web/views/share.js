// Share: a place to drop files, and everything that the user shares.

import { post, stream } from '../api.js';
import { h } from '../dom.js';
import { makeAlbum, readChosen } from '../dropping.js';
import { findKind, formatDate, formatSentence, formatSize } from '../format.js';
import { act, readPublication, state } from '../state.js';
import { texts } from '../texts.js';
import { STEP, askFirst, button, facts, fileName, heading, icon, isUntouched, linkTools, moreOnScroll, problemAt, row } from '../widgets.js';
import { choosePath } from './chooser.js';
import { servicesSection } from './services.js';
import { addDrafts, draftsSection, leftOutList, revealsNote } from './drafts.js';

const words = texts.share;
const MOODS = { offered: 'good', changed: 'warn', missing: 'danger' };
/** The page warns this many milliseconds before keepers stop serving something. */
const WARN_BEFORE = 7 * 86_400_000;

const list = { shown: STEP };

/** Copies that keepers serve although the user has stopped sharing them. */
let stillKept = [];

/** The album for which the user chooses files, if any. */
let growing = null;

function chooseFiles(album) {
  growing = album;
  document.querySelector('.drop input').click();
}

function addChosen(event) {
  const sources = readChosen(event.target);
  addDrafts(growing && sources.length ? [makeAlbum(sources, growing)] : sources);
  growing = null;
  scrollTo(0, 0);
}

async function unpublish(link, later) {
  stillKept = stillKept.concat((await post('/v1/unpublish', { target: link, later })).still_kept ?? []);
  await readPublication(link);
}

function stillKeptNotice() {
  const dismiss = () => act('still kept', async () => (stillKept = []));
  return stillKept.length > 0 && h('div.question', { role: 'alert' },
    stillKept.map(({ name, last_day: day, cause }) => h('p', {}, words.stillKept(name, formatDate(day)), ' ', words.keptCauses[cause])),
    h('div.buttons', {}, button(words.dismiss, dismiss)));
}

function choosers() {
  const inPlace = async () => addDrafts([await choosePath(words.chooseTitle, true)].filter(Boolean));
  return [
    button(words.chooseFolder, inPlace, { look: 'main' }),
    button(words.chooseFiles, () => chooseFiles(null)),
    h('input', { type: 'file', hidden: true, multiple: true, onchange: addChosen }),
  ];
}

const namePlace = ({ link }) => `publication ${link}`;
const chooseLink = publication => publication.follow_link ?? publication.share_link;

/** The last description of each untouched row. Comparing all rows again would delay each click. */
const drawn = new WeakMap();

function drawOnce(publication) {
  if (!isUntouched(namePlace(publication), chooseLink(publication))) return publicationRow(publication);
  const hasKeepers = state.status.keepers > 0;
  if (drawn.get(publication)?.hasKeepers !== hasKeepers) drawn.set(publication, { hasKeepers, description: publicationRow(publication) });
  return drawn.get(publication).description;
}

function publicationRow(publication) {
  const { link, name, reason, copies, kept_until: keptUntil, state: stage } = publication;
  const path = publication.original ?? publication.path;
  const [kind, place] = [findKind(name, publication.collection), namePlace(publication)];
  const tools = linkTools(chooseLink(publication), name);
  const question = publication.is_dropped ? words.stopDropped : words.stopQuestion;
  const askToStop = (at, label, note, later) => askFirst(at, { label, about: name, question: `${note}${question}`, orders: { unpublish: [link] }, work: () => act(place, () => unpublish(link, later), []) });
  const stop = publication.later ? askToStop(place, words.stopLater, words.stopLaterNote, true) : askToStop(place, words.stop, '');
  const stopNow = publication.later ? askToStop(`${place} now`, words.stopNow, words.stopNowNote, false) : null;
  const renew = () => act(place, async () => { for await (const _ of stream('/v1/publish', { path, name, again: true })); });
  const isPartly = stage === 'offered' && reason;
  const why = isPartly ? words.partly : (words.why[stage]?.(path) ?? (reason && formatSentence(reason)));
  const hasChanged = stage === 'changed' || isPartly;
  const needsRenewal = (hasChanged || publication.has_new_files) && !publication.follow;
  const renewal = needsRenewal && [!hasChanged && words.hasNewFiles, !publication.follow_link && words.linksEnd].filter(Boolean).join(' ');
  const addPhotos = publication.is_dropped && publication.collection && button(words.addPhotos, () => chooseFiles(name), { about: name });
  const endsSoon = keptUntil * 86_400_000 < Date.now() + WARN_BEFORE;
  return row({
    key: link,
    kind,
    title: fileName(name),
    details: facts(texts.kinds[kind], formatSize(publication.size), h('span', { class: MOODS[stage] }, publication.appears_at && stage === 'offered' ? words.appears(new Date(publication.appears_at * 1000)) : words.stages[stage]), publication.follow && words.follows,
      publication.unlisted && words.unlisted, publication.is_cleaned && words.cleaned, publication.keeps_time && words.withTime, state.status.keepers > 0 && words.copies(copies), keptUntil && words.keptUntil(formatDate(keptUntil))),
    actions: [needsRenewal ? button(words.renew, renew, { look: 'main', place, about: name }) : stage !== 'missing' && [addPhotos, tools.buttons], stop.button, stopNow?.button],
    below: [why && h('p.note', {}, why), renewal && h('p.note', {}, renewal), revealsNote(publication), leftOutList(publication.left_out, words.leftOut), endsSoon && h('p.note', {}, words.endsSoon(formatDate(keptUntil))), publication.note && h('p.note', {}, formatSentence(publication.note)), tools.panel, stop.panel, stopNow?.panel, problemAt(place)],
  });
}

export function shareView() {
  const unknown = state.status.unknown_copies;
  return [
    heading(texts.views.share, state.status.keepers > 0 ? words.leadWithKeepers : words.lead),
    h('div.drop', {},
      icon('up'),
      h('h2', {}, words.drop),
      h('p.note', {}, words.dropNote),
      h('div.buttons', {}, choosers())),
    draftsSection(),
    stillKeptNotice(),
    unknown && h('p.warning', {}, words.unknownCopies(unknown.dir, unknown.names)),
    state.publications.length > 0 && h('section.shared', {},
      h('div.title', {}, h('h2', {}, words.shared), state.use.uploads > 0 && h('span.badge', {}, words.fetching)),
      h('ul.list', {}, state.publications.slice(-list.shown).reverse().map(drawOnce)),
      moreOnScroll(list, state.publications.length)),
    servicesSection(),
  ];
}
