// Friends: who is here, who could learn what, and whether others reach this node.

import { h } from '../dom.js';
import { formatDuration, formatSentence, formatSize } from '../format.js';
import { HIDES_AMONG, countOthers, nameNetwork, state } from '../state.js';
import { texts } from '../texts.js';
import { advice, button, heading } from '../widgets.js';
import { circle } from './circle.js';
import { codesSection, invite, inviteSection } from './invite.js';
import { addressSection, isRecoveryDue, recoverySection } from './recovery.js';

/** From this number of possible first relays on, a network hides its users well. */
const ADVISED = 6;
/** Seconds by which a clock may be wrong before the page says so. */
const CLOCK_TOLERANCE = 300;

const words = texts.friends;

const card = (title, mood, verdict, ...more) =>
  h('section.card', {}, h('h2', {}, title), h('p.verdict', { class: mood }, h('span.lamp', {}), h('strong', {}, verdict)), more);

function hidingCard() {
  const { privacy = countOthers().people < HIDES_AMONG ? 'too_few' : 'no_relay', anonymity_set: among, observers = [] } = state.status;
  const { title, text } = words.hidden[privacy] ?? words.hidden.first_relay;
  const members = state.status.circle ? words.members.circle : words.members.open;
  const isGood = privacy === 'first_relay' && among >= ADVISED && !observers.some(it => it.knows_you);
  const describe = ({ role, suspects, knows_you: why }) => h('p.note', {}, words.observers[role]?.(members), ' ', why ? words.knowsYou[why]?.(members) : words.oneOf(members, suspects));
  return card(words.hiding, isGood ? 'good' : 'warn', title(members, among), h('p.note', {}, text), observers.map(describe));
}

function reachCard() {
  const { state: how, is_tested: isTested } = state.status.reachability;
  const next = state.status.reach_step;
  const isDirect = how === 'public' || how === 'forwarded';
  const verdict = isDirect ? (isTested ? 'direct' : 'untested') : how;
  const mood = { direct: 'good', relayed: 'good', checking: 'busy', unreachable: 'bad' }[verdict] ?? 'warn';
  const { title, text } = words.reached[verdict];
  return card(words.reach, mood, title, h('p.note', {}, text), next && h('p.note', {}, advice(next)));
}

function peopleFacts() {
  const { circle, keepers, keepers_here: keepersHere } = state.status;
  return [
    circle && [h('dt', {}, words.people(circle.people_here, circle.people_known)), h('dd', {}, words.noNames)],
    h('dt', {}, keepers > 0 ? words.keepers(keepersHere, keepers) : state.status.is_keeper ? words.youKeep : words.noKeeper),
    h('dd', {}, keepers > 0 || state.status.is_keeper ? words.keepersNote : words.noKeeperNote),
    h('dt', {}, words.relayed(formatSize(state.status.relayed_bytes))),
    h('dd', {}, words.relayedNote),
  ];
}

function details() {
  const { status } = state;
  const lines = {
    version: status.version,
    role: status.subgroup && words.roles[status.subgroup.role],
    connections: words.connections(status.reachability.direct, status.reachability.relayed),
    identity: status.peer_id,
    addresses: status.listen_addrs.join('\n'),
  };
  const line = ([name, value]) => value && [h('dt', {}, words.details[name]), h('dd', {}, value)];
  return h('details.details', {}, h('summary', {}, words.details.title), h('dl', {}, Object.entries(lines).map(line)));
}

export function friendsView() {
  const skew = Math.abs(state.status.clock_ahead);
  const { people, away } = countOthers();
  // While nobody is here, a new address may be all that matters.
  const isCutOff = ['send_address', 'ask_for_address', 'wait_for_friends'].includes(state.status.next?.step);
  return [
    heading(texts.views.friends, words.lead(nameNetwork()), !state.status.circle?.is_removed && button(texts.invite.title, invite, { look: 'main', symbol: 'friends', place: 'invite' })),
    inviteSection(),
    isCutOff && addressSection(),
    isRecoveryDue() && recoverySection(),
    state.status.decoder_fault && h('p.warning', {}, formatSentence(words.decoderFault(state.status.decoder_fault)), ' ', words.decoderNext),
    (state.status.outdated_peers ?? []).map(peer => h('p.warning', {}, words.outdated(peer))),
    skew > CLOCK_TOLERANCE && h('p.warning', {}, words.clock(formatDuration(skew))),
    h('section.picture', { class: 'card' },
      circle(),
      h('div', {},
        h('h2', {}, words.whoIsHere),
        h('dl.knowledge', {}, peopleFacts()),
        away.length > 0 && h('p.note', {}, words.away(away.length, formatDuration(away[0]))))),
    codesSection(),
    h('div.cards', {}, hidingCard(), reachCard(), !isRecoveryDue() && recoverySection(), !isCutOff && addressSection()),
    h('details.details', {},
      h('summary', {}, people < HIDES_AMONG ? words.whoWillKnow : words.whoKnows),
      h('dl', {}, words.knowledge.map(([who, what]) => [h('dt', {}, who), h('dd', {}, what)]))),
    details(),
  ];
}
