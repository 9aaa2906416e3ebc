// Invitations. The page says where a code works before a friend tries it.

import { get } from '../api.js';
import { h } from '../dom.js';
import { act, redraw } from '../state.js';
import { texts } from '../texts.js';
import { advice, codePanel, copyButton, iconButton, problemAt } from '../widgets.js';

const words = texts.invite;
let invitation = null;

export function invite() {
  location.hash = '#friends';
  act('invite', async () => (invitation = await get('/v1/invitation')));
}

export function inviteSection() {
  if (!invitation) return problemAt('invite');
  const { code, reach, next_step: next } = invitation;
  const close = () => ((invitation = null), redraw());
  return h('section.invitation', { class: 'card' },
    h('div.title', {}, h('h2', {}, words.heading), iconButton(words.close, 'close', close, words.heading)),
    h(reach === 'internet' ? 'p.fine' : 'p.warning', { role: 'status' }, h('strong', {}, words.reach[reach]), ' ', advice(next), ' ', words.otherWay[reach]),
    codePanel(code, h('p.note', {}, words.steps), copyButton(words.copy, code, { look: 'main' })));
}
