// Share: a place to drop files, and everything that the user shares.

import { post, stream } from '../api.js';
import { h } from '../dom.js';
import { readChosen } from '../dropping.js';
import { findKind, formatSentence, formatSize } from '../format.js';
import { act, state } from '../state.js';
import { texts } from '../texts.js';
import { askFirst, button, facts, fileName, heading, icon, linkTools, problemAt, row } from '../widgets.js';
import { servicesSection } from './services.js';
import { addDrafts, draftsSection } from './drafts.js';

const words = texts.share;
const MOODS = { offered: 'good', changed: 'warn', missing: 'danger' };

function chooser(label, look, kind) {
  const onchange = event => addDrafts(readChosen(event.target));
  return [
    button(label, event => event.currentTarget.nextSibling.click(), { look }),
    h('input', { type: 'file', hidden: true, onchange, [kind]: true }),
  ];
}

function publicationRow(publication) {
  const { link, name, path, reason, state: stage } = publication;
  const [kind, place] = [findKind(name, publication.collection), `publication ${link}`];
  const tools = linkTools(publication.share_link, name);
  const work = () => act(place, () => post('/v1/unpublish', { target: link }));
  const stop = askFirst(place, { label: words.stop, about: name, question: words.stopQuestion, work });
  const renew = () => act(place, async () => { for await (const _ of stream('/v1/publish', { path, name, again: true })); });
  const isPartly = stage === 'offered' && reason;
  const why = isPartly ? words.partly : (words.why[stage]?.(path) ?? (reason && formatSentence(reason)));
  return row({
    key: link,
    kind,
    title: fileName(name),
    details: facts(texts.kinds[kind], formatSize(publication.size), h('span', { class: MOODS[stage] }, words.stages[stage]), publication.follow && words.follows),
    actions: [(stage === 'changed' || isPartly) && !publication.follow ? button(words.renew, renew, { look: 'main', place, about: name }) : stage !== 'missing' && tools.buttons, stop.button],
    below: [why && h('p.note', {}, why), tools.panel, stop.panel, problemAt(place)],
  });
}

export function shareView() {
  return [
    heading(texts.views.share, words.lead),
    h('div.drop', {},
      icon('up'),
      h('h2', {}, words.drop),
      h('div.buttons', {}, chooser(words.chooseFiles, 'main', 'multiple'), chooser(words.chooseFolder, null, 'webkitdirectory'))),
    draftsSection(),
    state.publications.length > 0 && h('section.shared', {},
      h('div.title', {}, h('h2', {}, words.shared), state.use.uploads > 0 && h('span.badge', {}, words.fetching)),
      h('ul.list', {}, state.publications.toReversed().map(publicationRow))),
    servicesSection(),
  ];
}
