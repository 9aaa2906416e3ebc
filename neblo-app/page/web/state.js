// The page's copy of what the node knows. The node keeps everything that matters, so closing the page loses nothing.

import { get, post, run } from './api.js';

const POLL_EVERY = 1000;
/** A list of publications makes the node look at the user's drives, so only every fifth poll asks for it. */
const LIST_EVERY = 5;

/** A node that is not back after this time has failed to start. */
const RESTARTS_WITHIN = 60_000;

/** After a drawing, news of work under way wait so many times as long as it took. */
const PACE = 5;

const ALWAYS = ['status', 'use', 'wishes', 'transfers', 'connections'];
const LISTS = ['media', 'publications', 'exposed', 'transfers/missing'];

/** With fewer other people, they can tell what the user does. */
export const HIDES_AMONG = 3;

export const state = {
  /** `locked` or `not_running` while the page cannot talk to its node. */
  cutOff: null,
  /** If the user has ended the node: `how`, which is `restarting`, `quit` or `left`, in which `run`, and `at` what time. */
  ending: null,
  status: null,
  use: { uploads: 0, connections: 0, downloads: 0 },
  transfers: [],
  publications: [],
  exposed: [],
  codes: [],
  wishes: [],
  connections: [],
  /** The numbers of downloads that the user has deleted or moved. */
  'transfers/missing': [],
  /** The beginning of the addresses of friends' files. */
  media: null,
};

const listeners = { change: [], poll: [], forget: [] };
let isChangeDue = false;
/** The time before which `redrawPaced` does not draw, and its timer. */
let [pausedUntil, pacedDraw] = [0, null];
/** Each reading of the node's state has a number. For each part of `state`, this has the one that it is from. */
const readAt = new Map();
let readings = 0;

export const listen = (event, listener) => listeners[event].push(listener);

/** Draws the page again soon. */
export function redraw() {
  if (isChangeDue) return;
  isChangeDue = true;
  queueMicrotask(() => {
    isChangeDue = false;
    clearTimeout(pacedDraw);
    pacedDraw = null;
    const began = performance.now();
    listeners.change.forEach(listener => listener());
    pausedUntil = performance.now() + PACE * (performance.now() - began);
  });
}

/** Does the same for work that may report hundreds of times a second. Drawing each report would take longer than the work. */
export function redrawPaced() {
  const pause = pausedUntil - performance.now();
  if (pause > 0) pacedDraw ??= setTimeout(redraw, pause);
  else redraw();
}

/** The tabs of this browser. */
const tabs = new BroadcastChannel('neblo-forget');
const forgetHere = () => (listeners.forget.forEach(listener => listener()), redraw());
tabs.onmessage = forgetHere;

/** Removes from this browser all traces of what its user has looked at. */
export function forgetViewed() {
  forgetHere();
  tabs.postMessage(null);
}

/** Takes a part of the state, unless a later reading has answered first. Returns whether it has. */
function take(name, value, reading) {
  if (reading < (readAt.get(name) ?? 0)) return false;
  readAt.set(name, reading);
  state[name] = value;
  return true;
}

/** Returns whether the node now serves friends' files at another port. The page's policy admits only the one that it was loaded with. */
const hasMediaMoved = media => Boolean(media && state.media) && new URL(media).port !== new URL(state.media).port;

/** Asks the node for these parts of its state. */
export async function read(names) {
  const reading = ++readings;
  const answers = await Promise.allSettled(names.map(name => get(`/v1/${name}`)));
  if (hasMediaMoved(answers[names.indexOf('media')]?.value)) return location.reload();
  answers.forEach(({ value }, place) => value && take(names[place], value, reading));
  const code = answers[0].reason?.code;
  // An older answer must not bring back a node that has ended since.
  if (names[0] === 'status' && take('cutOff', code === 'locked' || code === 'not_running' ? code : null, reading)) {
    if (!code && state.ending?.run !== run) state.ending = null;
  }
  if (!state.cutOff) listeners.poll.forEach(listener => listener());
  redraw();
}

/** Asks the node for its state now. */
export function poll(withLists = true) {
  const lists = [...LISTS, ...(state.status?.circle ? ['codes'] : [])];
  return read([...ALWAYS, ...(withLists || state.cutOff ? lists : [])]);
}

/** Reads the publication of one link again. The whole list takes long if it has thousands. */
export async function readPublication(link) {
  const found = (await post('/v1/publications/find', { link })).filter(it => it.link === link);
  take('publications', [...state.publications.filter(it => it.link !== link), ...found], ++readings);
}

/** A drive that wakes up delays the lists. The other polls go on meanwhile, so that the page stays alive. */
export async function keepPolling() {
  let listing = null;
  await poll();
  for (let round = 1; ; round++) {
    await new Promise(resume => setTimeout(resume, POLL_EVERY));
    if (document.hidden) continue;
    if (round % LIST_EVERY === 0 && !listing) listing = poll().finally(() => (listing = null));
    else await poll(false);
  }
}

/** The other computers: how many are here, how many other people they belong to, and the seconds since each absent one left. */
export function countOthers() {
  const { computers, subgroup, circle, ring } = state.status;
  const here = Math.max(0, computers ? computers.here - 1 : Math.max((subgroup?.members ?? 1) - 1, ring?.successors ?? 0));
  return { here, people: circle ? Math.max(0, circle.people_here - 1) : here, away: computers?.away ?? [] };
}

/** Says why the page cannot talk to its node. */
export function explainCutOff() {
  const { cutOff, ending } = state;
  const hasFailedToStart = ending?.how === 'restarting' && performance.now() - ending.at > RESTARTS_WITHIN;
  return cutOff === 'not_running' && ending && !hasFailedToStart ? ending.how : cutOff;
}

export const nameNetwork = () => state.status.circle?.title ?? state.status.network;

const problems = new Map();
/** The action at each place. It looks busy until the page has the new state, but the user can act again as soon as it `isDone`. */
const running = new Map();

/** The last poll after an action, and the one that waits for it. */
let [lastPoll, nextPoll] = [Promise.resolve(), null];

/** Actions that end during one poll share the next, because sharing hundreds of drafts would else fetch all lists for each. */
function pollAfterAction() {
  const begin = () => ((nextPoll = null), (lastPoll = poll()));
  return (nextPoll ??= lastPoll.then(begin, begin));
}

/** Does what the user asked for. A view shows a failure at its `place`, until the next try.
 * Then it reads the whole state, or after a success only what the action `changes`. */
export async function act(place, work, changes) {
  if (running.get(place)?.isDone === false) return;
  const action = { isDone: false };
  running.set(place, action);
  problems.delete(place);
  redrawPaced();
  try {
    await work();
  } catch (problem) {
    if (problem.code !== 'interrupted') problems.set(place, problem);
  }
  action.isDone = true;
  if (!changes || problems.has(place)) await pollAfterAction();
  else if (changes.length) await read(changes);
  if (running.get(place) === action) running.delete(place);
  redrawPaced();
}

/** Waits until the node can share. */
export async function waitUntilReady(signal) {
  while (!state.status?.ready && !signal.aborted) await new Promise(resume => setTimeout(resume, POLL_EVERY)).then(() => document.hidden && poll(false));
}

export const findProblem = place => problems.get(place);
export const clearProblem = place => problems.delete(place);
export const isRunning = place => running.has(place);
