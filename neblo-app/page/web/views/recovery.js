// What lets a circle outlive a computer or an address: the founder's recovery text, and the message with a new address.

import { post } from '../api.js';
import { h } from '../dom.js';
import { act, nameNetwork, redraw, state } from '../state.js';
import { texts } from '../texts.js';
import { button, copyButton, problemAt } from '../widgets.js';
import { pasteForm } from './circles.js';

/** The node's answers, while the page shows them. */
const shown = { recovery: null, addresses: null };

/** Whether the founder had not seen the text when this view opened. Its section then stays at the top. */
let wasDue = false;

addEventListener('hashchange', () => ((shown.recovery = shown.addresses = null), (wasDue = false)));

export const isRecoveryDue = () => (wasDue ||= state.status.circle?.needs_recovery_text);

const show = name => () => act(name, async () => (shown[name] = await post(`/v1/${name}`, null)));
const hide = name => () => ((shown[name] = null), redraw());

export function recoverySection() {
  const [words, { recovery }, circle] = [texts.recovery, shown, state.status.circle];
  return circle?.is_founder && h('section.recovery', { class: 'card' },
    h('h2', {}, words.title),
    h(circle.needs_recovery_text ? 'p.warning' : 'p.note', {}, words.lead),
    recovery && [h('code.paper', { tabindex: 0 }, recovery.text), h('p.note', {}, words.steps, ' ', recovery.addresses.length === 0 && words.noFriend)],
    h('div.buttons', {}, recovery ? button(words.hide, hide('recovery')) : button(words.show, show('recovery'), { place: 'recovery' })),
    problemAt('recovery'));
}

export function addressSection() {
  const [words, { addresses }, circle] = [texts.address, shown, state.status.circle];
  return circle && h('section.address', { class: 'card' },
    h('h2', {}, words.title),
    circle.has_moved ? h('p.warning', {}, words.moved) : h('p.note', {}, words.lead),
    addresses && h('code', { tabindex: 0 }, addresses.message),
    addresses?.gives_away?.length > 0 && h('p.note', {}, texts.givesAway(addresses.gives_away)),
    h('div.buttons', {}, addresses
      ? copyButton(words.copy, words.message(nameNetwork(), addresses.message), { look: 'main' })
      : button(words.show, show('addresses'), { place: 'addresses', look: circle.has_moved && 'main' })),
    problemAt('addresses'),
    pasteForm());
}

/** Leads from other views to what the user should do under Friends. */
export function circleNotice() {
  const { circle, next } = state.status;
  const hasMoved = circle?.has_moved && next?.step !== 'send_address';
  const text = (circle?.untold_codes > 0 && texts.invite.untold) || (circle?.overused_codes > 0 && texts.invite.overusedNotice) || (hasMoved && texts.address.moved) || (circle?.needs_recovery_text && texts.recovery.notice);
  return text && location.hash !== '#friends' && h('p.warning', { role: 'status' }, text, ' ', h('a', { href: '#friends' }, texts.views.friends));
}
