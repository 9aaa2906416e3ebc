// The links and codes that the user has pasted into the search field. The node finds them in the text.

import { post } from '../api.js';
import { h } from '../dom.js';
import { findKind } from '../format.js';
import { act, findProblem, redraw } from '../state.js';
import { texts } from '../texts.js';
import { button, facts, fileName, problemAt, row, showProblem } from '../widgets.js';
import { join } from './circles.js';
import { download } from './downloads.js';
import { connect } from './services.js';

const words = texts.look;

/** Returns the `text` with its `links`, or with the `problem` of a damaged one. Returns `null` for words to search for. */
export async function readPasted(text) {
  try {
    const links = text.trim() ? await post('/v1/typed/links', text) : [];
    return links.length ? { text, links } : null;
  } catch (problem) {
    return { text, links: [], problem };
  }
}

const getAll = (links, label) => ({ label, work: () => download(links), place: 'download', view: '#downloads' });

/** Lists what the user can do with a link. Each choice names the place of its problem, and the view that follows. */
function describe({ kind, link, name, is_folder: isFolder }, text) {
  const get = getAll([link], texts.downloads.get);
  if (kind === 'content') return [name ? findKind(name, isFolder) : 'link', name ?? words.fileLink, get];
  if (kind === 'follow') return ['link', words.followLink, get, { ...get, label: words.follow, work: () => download([link], true) }];
  if (kind === 'service') return ['service', words.serviceLink, { label: words.connect, work: () => connect(link), place: link, view: '#share' }];
  const { title, label } = words.circleTexts[kind];
  return ['friends', title, { label, work: () => act('join', () => join(text, kind)), place: 'join' }];
}

async function use({ work, place, view }, done, leaves = true) {
  await work();
  if (findProblem(place)) return;
  done();
  if (view && leaves) location.hash = view;
}

const listFiles = links => links.filter(({ kind }) => kind === 'content' || kind === 'follow').map(({ link }) => link);

/** Does what Enter does. Joining a circle needs a click, and so does a choice between files and a service. */
export function useLinks({ text, links }, done) {
  if (links.length > 1 && listFiles(links).length === links.length) return use(getAll(listFiles(links)), done);
  const [, , first] = links.length === 1 ? describe(links[0], text) : [];
  if (first?.view) use(first, done);
}

/** Shows one link. If it is one of several, the others stay in sight after a click. */
function linkRow(link, { text, links }, done) {
  const [kind, title, ...choices] = describe(link, text);
  const isAlone = links.length === 1;
  const onclick = choice => () => use(choice, isAlone ? done : () => ((link.isUsed = true), redraw()), isAlone);
  const actions = link.isUsed
    ? h('span.badge', {}, texts.items.coming)
    : choices.map((choice, nth) => button(choice.label, onclick(choice), { look: isAlone && nth === 0 && 'main', place: choice.place, about: title }));
  const [{ place }] = choices;
  return row({ key: link.link, kind, title: fileName(title), details: facts(words.linkNote), actions, below: place !== 'download' && problemAt(place) });
}

export function linkRows(pasted, done) {
  if (pasted.problem) return showProblem(pasted.problem);
  const files = listFiles(pasted.links);
  return [
    h('ul.list', {}, pasted.links.map(link => linkRow(link, pasted, done))),
    files.length > 1 && h('div.buttons', {}, button(words.getAll(files.length), () => use(getAll(files), done), { look: 'main', place: 'download' })),
    files.length > 0 && problemAt('download'),
  ];
}
