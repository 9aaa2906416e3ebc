// Starts the page, and draws the frame around the view that the address names.

import { enter } from './api.js';
import { draw, h } from './dom.js';
import { watchDrops } from './dropping.js';
import { explainCutOff, keepPolling, listen, nameNetwork, poll, read, redraw, state } from './state.js';
import { findPlace, goTo } from './places.js';
import { texts } from './texts.js';
import { empty, icon, questionDialog } from './widgets.js';
import { chooserDialog } from './views/chooser.js';
import { countActive, downloadsView, noticeOfArrivals } from './views/downloads.js';
import { friendsView } from './views/friends.js';
import { headline, openNotice, settingsNotice } from './views/headline.js';
import { countNew, lookView } from './views/look.js';
import { circleNotice } from './views/recovery.js';
import { settingsView } from './views/settings.js';
import { shareView } from './views/share.js';
import { addDrafts } from './views/drafts.js';
import { welcomeView } from './views/welcome.js';

/** When the user opens a view, the page `reads` these parts of the state, or else all. */
const VIEWS = [
  { name: 'look', symbol: 'search', view: lookView, count: countNew, reads: ['transfers/missing'] },
  { name: 'downloads', symbol: 'down', view: downloadsView, count: countActive, reads: ['transfers/missing'] },
  { name: 'share', symbol: 'up', view: shareView, reads: ['publications', 'exposed'] },
  { name: 'friends', symbol: 'friends', view: friendsView },
  { name: 'settings', symbol: 'settings', view: settingsView },
];

let isDragging = false;

const findView = () => VIEWS.find(({ name }) => location.hash === `#${name}`) ?? VIEWS[0];

function frame() {
  if (state.cutOff) {
    const cause = explainCutOff();
    const { title, text } = texts.cutOff[cause];
    return h('main.alone', {}, empty(state.cutOff === 'locked' ? 'lock' : 'moon', title, text, cause !== 'restarting' && h('code', {}, 'neblo open')));
  }
  if (!state.status) return null;
  if (state.status.is_new) return [h('main.alone', {}, welcomeView()), questionDialog()];
  const current = findView();
  document.title = `${texts.views[current.name]} · ${nameNetwork()} · NEBLO`;
  const tab = ({ name, symbol, count }) =>
    h('a', { href: `#${name}`, onclick: event => name === current.name && findPlace().folder && (event.preventDefault(), goTo({})), 'aria-current': name === current.name && 'page' },
      icon(symbol), h('span', {}, texts.views[name]), count?.() > 0 && h('span.count', {}, count()));
  return [
    h('aside.side', {},
      h('div.brand', {}, h('img', { src: '/icon.svg', alt: '' }), h('div', {}, h('strong', {}, 'NEBLO'), h('span', {}, nameNetwork()))),
      h('nav', {}, VIEWS.map(tab))),
    h('main.content', {}, headline(), settingsNotice(), openNotice(), circleNotice(), h('div.view', { key: current.name }, current.view())),
    noticeOfArrivals(),
    chooserDialog(),
    questionDialog(),
    isDragging && h('div.curtain', {}, icon('up'), h('p', {}, texts.share.release)),
  ];
}

listen('change', () => draw(document.getElementById('page'), [frame()]));

addEventListener('hashchange', async () => {
  // Somebody has pasted a new address into an open page.
  if (location.hash.startsWith('#token=')) return enter().then(() => poll());
  redraw();
  scrollTo(0, 0);
  queueMicrotask(() => document.querySelector('h1')?.focus({ preventScroll: true }));
  const { reads } = findView();
  if (reads) read(reads);
  else poll();
});
document.addEventListener('visibilitychange', () => document.hidden || poll());
watchDrops(is => ((isDragging = is), redraw()), addDrafts);

await enter();
keepPolling();
