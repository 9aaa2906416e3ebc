// Marks what is new since the last visit. This browser remembers only short hashes of what it has listed.

import { listen } from './state.js';

const STORED = 'neblo-seen';
/** Most lists that it remembers, and most items of each. In a longer list, nothing is marked. */
const [MAX_LISTS, MAX_ITEMS] = [40, 10_000];

/** FNV-1a. Now and then two names share a hash, and a new one is not marked. */
const hash = text => [...text].reduce((sum, letter) => Math.imul(sum ^ letter.codePointAt(0), 16_777_619), 2_166_136_261) >>> 0;

function read() {
  try {
    return new Map(JSON.parse(localStorage.getItem(STORED)));
  } catch {
    return new Map();
  }
}

const lastVisit = new Map([...read()].map(([list, seen]) => [list, new Set(seen)]));

listen('forget', () => (localStorage.removeItem(STORED), lastVisit.clear()));

/** Remembers the items of a list, and returns a test for those that the last visit lacked. On a first visit, none is new. */
export function remember(name, items) {
  const [list, hashes, saved] = [hash(name), items.map(hash), read()];
  if (!lastVisit.has(list)) lastVisit.set(list, new Set(hashes));
  // An item that is away for a day is not new when it returns.
  const all = [...new Set([...hashes, ...(saved.get(list) ?? [])])].slice(0, MAX_ITEMS);
  saved.delete(list);
  try {
    localStorage.setItem(STORED, JSON.stringify([[list, all], ...saved].slice(0, MAX_LISTS)));
  } catch {
    // A full storage only loses the marks.
  }
  return item => items.length <= MAX_ITEMS && lastVisit.get(list)?.has(hash(item)) === false;
}
