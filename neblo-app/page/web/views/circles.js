// The user's circles: joins or starts one, switches to another, and leaves this one. Each has a node and a page of its own.

import { post } from '../api.js';
import { h } from '../dom.js';
import { act, findProblem, nameNetwork, state } from '../state.js';
import { texts } from '../texts.js';
import { askFirst, button, facts, fieldForm, problemAt, row, showProblem } from '../widgets.js';

const words = texts.circles;

/** Ends the node. The page then says why it is gone. */
export async function endNode(ending, path, request = null) {
  state.ending = ending;
  try {
    return await post(path, request);
  } catch (problem) {
    if (problem.code !== 'not_running') throw ((state.ending = null), problem);
  }
}

/** With a new code for this circle, the node restarts. A text for another circle leads to its page. */
export async function join(code) {
  const needsIpfs = await post('/v1/join/needs-ipfs', code);
  if (needsIpfs && !confirm(words.ipfsQuestion)) throw { code: 'interrupted' };
  const page = await endNode('restarting', needsIpfs ? '/v1/join/through-ipfs' : '/v1/join', code);
  if (page) (state.ending = null), location.assign(page.address);
}

const found = async name => location.assign((await post('/v1/new', name)).address);

export const joinForm = look => fieldForm('join', { ...texts.welcome.join, look, submit: join });
export const pasteForm = () => fieldForm('paste', { ...texts.address.paste, submit: join });
export const recoverForm = () => fieldForm('recover', { ...texts.welcome.recover, submit: text => join(`neblo-recovery: ${text}`) });
export const foundForm = () => fieldForm('new', { ...texts.welcome.new, submit: found });

function otherRow([network, isRunning]) {
  const place = `circle ${network}`;
  const open = () => act(place, async () => location.assign((await post('/v1/switch', network)).address));
  return row({
    key: network,
    kind: 'friends',
    title: h('span.name', {}, h('bdi.stem', {}, network)),
    details: facts(isRunning ? words.running : words.off),
    actions: button(words.open, open, { place, about: network }),
    below: problemAt(place),
  });
}

export function circlesSection(program) {
  const work = () => act('leave', () => endNode('left', '/v1/leave'));
  const force = () => act('leave', () => endNode('left', '/v1/leave/anyway'));
  const anyway = findProblem('leave')?.code === 'partial' && h('div.buttons', {}, button(words.leaveAnyway, force, { look: 'danger' }));
  const question = [words.leaveQuestion, ' ', state.status.circle?.is_founder && words.leaveAsFounder];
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
