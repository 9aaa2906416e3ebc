// One sentence about how things are, with the next step if there is one.

import { post } from '../api.js';
import { h } from '../dom.js';
import { formatDuration, formatSentence } from '../format.js';
import { HIDES_AMONG, act, countOthers, state } from '../state.js';
import { texts } from '../texts.js';
import { advice, button, problemAt } from '../widgets.js';
import { askForCode } from './circles.js';
import { invite } from './invite.js';

/** Gives the consent that is missing, and calls `then`. */
export function trustButton(then) {
  const allow = () => act('weak', async () => (await post('/v1/allow-weak', true), then?.()));
  return button(texts.headline.trust, allow, { look: 'main', place: 'weak' });
}

function describeOngoing(missing) {
  const words = texts.headline.ongoing;
  return Object.keys(words).filter(name => missing[name] > 0).map(name => [' ', h('strong', {}, words[name])]);
}

function judge() {
  const { status } = state;
  const { here, people, away } = countOthers();
  const words = texts.headline;
  const inviting = button(texts.invite.title, invite, { look: 'main' });
  const newCode = button(words.newCode, askForCode);
  const toAddress = location.hash !== '#friends' && h('a.button', { href: '#friends' }, texts.address.title);
  const stepActions = { restore_identity: newCode, ask_for_new_code: newCode, send_address: toAddress, ask_for_address: toAddress, wait_for_friends: toAddress };
  if (status.circle?.is_removed) return { mood: 'bad', title: status.circle.is_latecomer ? words.closed : words.removed, text: words.removedNext, action: newCode };
  if (status.disk_trouble) return { mood: 'bad', title: formatSentence(status.disk_trouble) };
  if (status.trouble) return { mood: 'bad', title: formatSentence(status.trouble), text: advice(status.next), action: stepActions[status.next?.step] ?? (!status.ring && newCode) };
  const showCopies = h('a.button', { href: '#settings' }, words.showCopies);
  if (status.keeping?.trouble) return { mood: 'bad', title: words.keeperTrouble, action: showCopies };
  if (!status.ring) return { mood: 'busy', title: words.joining };
  if (here === 0 && away.length) return { mood: 'warn', title: words.allAway, text: words.lastLeft(formatDuration(away[0])) };
  if (here === 0) return { mood: 'warn', title: words.alone, text: words.aloneNext, action: inviting };
  // A computer that has just come is not in the subgroup yet, so its person is not counted.
  const counted = Math.min(here, (status.subgroup?.members ?? 1) - 1);
  if (!status.ready && status.missing_consent && counted > 0) {
    const text = [words.fewNext, describeOngoing(status.missing_consent)];
    return { mood: 'warn', title: people < counted ? words.fewPeople(people + 1) : words.few(counted), text, action: trustButton() };
  }
  if (!status.ready) return { mood: 'busy', title: words.preparing };
  if (status.keeping?.ending) return { mood: 'warn', title: words.connected, text: words.keeperEnding(status.keeping.ending), action: showCopies };
  if (people >= HIDES_AMONG) return { mood: 'good', title: words.connected, text: words.here(here) };
  const refuse = () => act('weak', () => post('/v1/allow-weak', false));
  const action = status.allows_weak && button(words.distrust, refuse, { look: 'quiet', place: 'weak' });
  return { mood: 'good', title: words.connected, text: [words.here(here), ' ', words.visible], action };
}

export function headline() {
  const { mood, title, text, action } = judge();
  return h('section.headline', { class: mood === 'good' && state.status.settings_trouble ? 'warn' : mood },
    h('span.lamp', {}),
    h('div', {}, h('p', {}, h('strong', { role: 'status' }, title), ' ', text), problemAt('weak')),
    action);
}

export function settingsNotice() {
  const trouble = state.status.settings_trouble;
  return trouble && h('p.problem', { role: 'alert' }, texts.settings.damagedFile, ' ', formatSentence(trouble));
}

export const openNotice = () =>
  state.status.is_open && h('p.warning', {}, texts.openNetwork, ' ', h('a', { href: '#settings' }, texts.welcome.new.title));
