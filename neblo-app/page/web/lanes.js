// Sends the drafts to the node in turn. Short files share a request, because that takes the browser longer than such a file takes the node.

import { Problem } from './api.js';

/** A longer file, such as a photo, has a request of its own, and is not read into memory. */
export const SHORT_BYTES = 1 << 20;
/** Requests at once. The polls need the browser's other connections. */
export const AT_ONCE = 3;
/** Most drafts, and most bytes, that share a request. */
const [SHARED_DRAFTS, SHARED_BYTES] = [100, 4 << 20];

/** The last work in each lane. */
let lanes = Array(AT_ONCE).fill(Promise.resolve());

export const isShort = draft => draft.size <= SHORT_BYTES;

/** Does this work when all lanes are free. */
export function queueAlone(work) {
  const done = Promise.allSettled(lanes).then(work);
  lanes = lanes.map(() => done);
  return done;
}

function queueInLane(work) {
  lanes = [...lanes.slice(1), Promise.allSettled([lanes[0]]).then(work)];
}

function takeBatch(waiting) {
  const batch = [];
  for (let room = SHARED_BYTES; waiting[0]?.draft.size <= room && batch.length < SHARED_DRAFTS; ) {
    const turn = waiting.shift();
    if (turn.draft.request.signal.aborted) turn.reject(new Problem({ code: 'interrupted' }));
    else batch.push(turn), (room -= turn.draft.size);
  }
  return batch;
}

/** Returns a function that takes a short draft with its options, and returns the node's result for it.
 * `send` gets all turns that wait for a lane. It yields a `result` or an `error` for each `index`. */
export function shareRequests(send) {
  const waiting = [];
  async function sendBatch() {
    const batch = takeBatch(waiting);
    let failure = new Problem({ code: 'not_running' });
    try {
      for await (const { index, result, error } of batch.length ? send(batch) : []) {
        if (error) batch[index].reject(new Problem(error));
        else batch[index].resolve(result);
      }
    } catch (problem) {
      failure = problem;
    }
    // This leaves those alone that have their answer.
    batch.forEach(turn => turn.reject(failure));
  }
  return (draft, options) => {
    const turn = { draft, options, ...Promise.withResolvers() };
    waiting.push(turn);
    queueInLane(sendBatch);
    return turn.promise;
  };
}
