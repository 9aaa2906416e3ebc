// Invitations. The page says where a code works before a friend tries it. In a circle, each friend gets a code of their own, which the user
// can close or take back.

import { get, post } from '../api.js';
import { h } from '../dom.js';
import { formatDuration } from '../format.js';
import { act, nameNetwork, redraw, state } from '../state.js';
import { texts } from '../texts.js';
import { advice, askFirst, button, copyButton, facts, iconButton, problemAt, row } from '../widgets.js';

/** Most computers that the page names for one code. */
const MAX_SHOWN_USERS = 5;

const words = texts.invite;
/** The friend's name while the user types it, or else `null`. */
let name = null;
let invitation = null;
/** The codes that were made in this tab, by number. The node cannot show one again. */
const made = new Map();

export function invite() {
  location.hash = '#friends';
  if (!state.status.circle) return act('invite', async () => (invitation = await get('/v1/invitation')));
  [name, invitation] = ['', null];
  redraw();
  requestAnimationFrame(() => document.querySelector('.invitation input')?.focus());
}

function makeCode(event) {
  event.preventDefault();
  act('invite', async () => {
    const answer = await post('/v1/invitation', { name: name.trim() || null });
    state.codes = await get('/v1/codes');
    [invitation, name] = [{ ...answer, number: state.codes.at(-1).number }, null];
    made.set(invitation.number, invitation);
  });
}

function nameForm() {
  const oninput = event => ((name = event.target.value), redraw());
  return [
    h('p.note', {}, words.nameNote),
    h('form.inline', { onsubmit: makeCode },
      h('input', { value: name, oninput, placeholder: words.name, 'aria-label': words.name, autocomplete: 'off' }),
      button(words.make, null, { type: 'submit', look: 'main', place: 'invite' })),
  ];
}

function code({ code, reach, next, gives_away: hosts = [] }) {
  const [steps, message] = state.status.is_open ? [words.openSteps, words.openMessage] : [words.steps, words.message];
  return [
    h(reach === 'internet' ? 'p.fine' : 'p.warning', { role: 'status' }, h('strong', {}, words.reach[reach]), ' ', advice(next), ' ', words.otherWay[reach]),
    h('code', { tabindex: 0 }, code),
    h('p.note', {}, steps, ' ', state.status.circle && (state.status.circle.is_founder ? words.oneEach : words.asMember)),
    hosts.length > 0 && h('p.note', {}, texts.givesAway(hosts)),
    h('div.buttons', {}, copyButton(words.copy, message(nameNetwork(), code), { look: 'main' })),
  ];
}

export function inviteSection() {
  const listed = state.codes.find(code => code.number === invitation?.number);
  // Nobody can join with such a code any more.
  if (listed?.is_removed || listed?.is_closed) invitation = null;
  if (state.status.circle?.is_removed) invitation = name = null;
  if (!invitation && name === null) return problemAt('invite');
  const heading = listed?.name ? words.headingFor(listed.name) : words.heading;
  const close = () => ((invitation = name = null), redraw());
  return h('section.invitation', { class: 'card' },
    h('div.title', {}, h('h2', {}, heading), iconButton(words.close, 'close', close, heading)),
    invitation ? code(invitation) : nameForm(),
    problemAt('invite'));
}

const nameCode = ({ name, number, is_own: isOwn }) => name ?? (isOwn ? words.own : words.unnamed(number));

/** A code that is taken back stays in the list until a friend has heard of that. */
const untoldRow = code => row({
  key: code.number,
  kind: 'friends',
  title: h('span.name', {}, h('bdi.stem', {}, nameCode(code))),
  details: facts(h('span.warn', {}, words.removed)),
  below: h('p.warning', {}, words.untold),
});

function codeRow(code) {
  if (code.is_removed) return untoldRow(code);
  const { number, age, computers, here, is_closed: isClosed, is_overused: isOverused, is_recovered: isRecovered, used_by: usedBy } = code;
  const [title, place] = [nameCode(code), `code ${number}`];
  const work = () => act(place, () => post('/v1/codes/remove', { code: String(number) }));
  const remove = askFirst(place, { label: words.remove, about: title, question: words.removeQuestion, work });
  const closeCode = () => act(place, () => post('/v1/codes/close', { code: String(number) }));
  const close = askFirst(`${place} close`, { label: words.closeCode, question: words.closeQuestion, work: closeCode, keep: words.leaveOpen, hasText: true });
  return row({
    key: number,
    kind: 'friends',
    title: h('span.name', {}, h('bdi.stem', {}, title)),
    details: facts(here > 0 ? h('span.good', {}, words.here) : computers > 0 ? words.away : words.unused, isClosed && words.closed, isRecovered ? !code.is_own && words.recovered : words.made(formatDuration(age))),
    actions: [made.has(number) && computers === 0 && !isClosed && button(words.show, () => ((invitation = made.get(number)), redraw(), scrollTo(0, 0)), { about: title }), (!isClosed || isOverused) && close.button, remove.button],
    below: [
      code.is_untold && h('p.warning', {}, words.untold),
      isOverused && h('p.warning', {}, words.overused(usedBy.length)),
      (isOverused || isRecovered) && usedBy.length > 0 && h('p.note', {}, words.identities, usedBy.slice(0, MAX_SHOWN_USERS).map(peer => h('code', {}, peer))),
      close.panel, remove.panel, problemAt(place),
    ],
  });
}

export function codesSection() {
  const codes = state.codes.filter(code => !code.is_removed || code.is_untold);
  return codes.length > 0 && !state.status.circle?.is_removed && h('section.codes', {}, h('h2', {}, words.list), h('ul.list', {}, codes.map(codeRow)));
}
