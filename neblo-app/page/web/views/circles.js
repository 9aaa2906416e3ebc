// The user's circles: joins or starts one, switches to another, and leaves this one. Each has a node and a page of its own.

import { post, run } from '../api.js';
import { h } from '../dom.js';
import { act, findProblem, nameNetwork, redraw, state } from '../state.js';
import { texts } from '../texts.js';
import { askFirst, button, confirmOrStop, facts, fieldForm, problemAt, row, showProblem } from '../widgets.js';

const words = texts.circles;

/** Ends the node. The page then says why it is gone. */
export async function endNode(how, path, request = null) {
  state.ending = { how, run, at: performance.now() };
  try {
    return await post(path, request);
  } catch (problem) {
    if (problem.code !== 'not_running') throw ((state.ending = null), problem);
  }
}

/** The page for newcomers ends once there is a node, so Back must not lead to it. */
const leadTo = ({ address }) => (state.status.is_new ? location.replace(address) : location.assign(address));

/** With a new code for this circle, the node restarts. A text for another circle leads to its page. */
export async function join(text, expected) {
  const risks = await post('/v1/join/risks', { text, expected });
  const warnings = [risks.meets_through_ipfs && words.ipfsQuestion, risks.is_open && texts.openNetwork].filter(Boolean);
  if (warnings.length) await confirmOrStop(warnings.map(warning => h('p', {}, warning)), { yes: words.joinAnyway, no: words.doNotJoin });
  const page = await endNode('restarting', '/v1/join', { text, expected, accepts_risks: warnings.length > 0 });
  if (page) (state.ending = null), leadTo(page);
}

/** Whether the field for a code takes the focus as soon as it is drawn. */
let wantsCode = false;

export function askForCode() {
  wantsCode = true;
  location.hash = '#settings';
  redraw();
}

/** A change of the view scrolls to its top first. */
function focusCode() {
  wantsCode = false;
  requestAnimationFrame(() => document.querySelector('[name=join]')?.focus());
}

export const joinForm = look => fieldForm('join', { ...texts.welcome.join, look, submit: text => join(text, 'invitation') });
export const pasteForm = () => fieldForm('paste', { ...texts.address.paste, submit: text => join(text, 'addresses') });
export const recoverForm = () => fieldForm('recover', { ...texts.welcome.recover, rows: 7, submit: text => join(text, 'recovery') });
export const foundForm = () => fieldForm('new', { ...texts.welcome.new, submit: async name => leadTo(await post('/v1/new', name)) });

function otherRow({ network, title, is_running: isRunning }) {
  const place = `circle ${network}`;
  const open = () => act(place, async () => leadTo(await post('/v1/switch', network)));
  return row({
    key: network,
    kind: 'friends',
    title: h('span.name', {}, h('bdi.stem', {}, title ?? network)),
    details: facts(isRunning ? words.running : words.off),
    actions: button(words.open, open, { place, about: title ?? network }),
    below: problemAt(place),
  });
}

export function circlesSection(program) {
  if (wantsCode) focusCode();
  const work = () => act('leave', () => endNode('left', '/v1/leave'));
  const force = () => act('leave', () => endNode('left', '/v1/leave/anyway'));
  const anyway = findProblem('leave')?.code === 'partial' && h('div.buttons', {}, button(words.leaveAnyway, force, { look: 'danger' }));
  const question = [words.leaveQuestion, ' ', state.status.circle?.is_founder && words.leaveAsFounder, ' ', state.status.circle?.untold_codes > 0 && texts.invite.untold];
  const leave = askFirst('leave', { label: words.leave, question, orders: { leave: true }, work, keep: words.stay, hasText: true });
  return h('section.circles', {},
    h('h2', {}, words.title),
    showProblem(program.problem),
    h('ul.list', {},
      row({ kind: 'friends', title: h('span.name', {}, h('bdi.stem', {}, nameNetwork())), details: facts(words.current), actions: leave.button, below: [leave.panel, problemAt('leave'), anyway] }),
      program.others.map(otherRow)),
    h('p.note', {}, words.lead),
    joinForm(),
    foundForm());
}
