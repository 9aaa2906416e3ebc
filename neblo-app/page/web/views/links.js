// A link or invitation that the user has pasted into the search field.

import { h } from '../dom.js';
import { act, findProblem } from '../state.js';
import { texts } from '../texts.js';
import { button, facts, fileName, problemAt, row } from '../widgets.js';
import { join } from './circles.js';
import { download } from './downloads.js';
import { connect } from './services.js';

const words = texts.look;

export const findLink = text => text.match(/neblo(-[a-z]+)?:[^\s"<>]+/i)?.[0];

/** Lists what the user can do with a link. Each choice names the place of its problem, and the view that follows. */
function describe(link, text) {
  const get = { label: texts.downloads.get, work: () => download([link]), place: 'download', view: '#downloads' };
  const choices = {
    '-join': ['friends', words.invitation, { label: texts.welcome.join.label, work: () => act('join', () => join(text)), place: 'join' }],
    '-connect': ['service', words.serviceLink, { label: words.connect, work: () => connect(link), place: link, view: '#share' }],
    '-follow': ['link', words.followLink, get, { ...get, label: words.follow, work: () => download([link], true) }],
  };
  return choices[link.match(/^neblo(.*?):/i)[1].toLowerCase()] ?? ['link', words.fileLink, get];
}

async function use({ work, place, view }, done) {
  await work();
  if (findProblem(place)) return;
  done();
  if (view) location.hash = view;
}

/** Does what Enter does. Joining a circle needs a click. */
export function useLink(text, done) {
  const [, , first] = describe(findLink(text), text);
  if (first.view) use(first, done);
}

export function linkRow(text, done) {
  const [kind, title, ...choices] = describe(findLink(text), text);
  const actions = choices.map((choice, nth) => button(choice.label, () => use(choice, done), { look: nth === 0 && 'main', place: choice.place }));
  return h('ul.list', {}, row({ kind, title: fileName(title), details: facts(words.linkNote), actions, below: problemAt(choices[0].place) }));
}
