// Drafts: files that are not shared yet. A browser does not tell where a file is, so the node gets a copy. Nothing leaves the computer until
// the user has seen what friends will get.

import { post, stream, put } from '../api.js';
import { h } from '../dom.js';
import { findKind, formatSentence, formatSize } from '../format.js';
import { act, findProblem, nameNetwork, redraw } from '../state.js';
import { texts } from '../texts.js';
import { button, facts, fileName, problemAt, row } from '../widgets.js';

const words = texts.drafts;
let drafts = [];
let count = 0;
/** Copies one after the other, so that polls still get a connection. */
let turn = Promise.resolve();

export function addDrafts(sources) {
  if (!sources.length) return;
  for (const source of sources) {
    const draft = { ...source, place: `draft ${++count}`, request: new AbortController(), done: 0, total: 0 };
    drafts.push(draft);
    turn = turn.then(() => act(draft.place, () => copy(draft)));
  }
  location.hash = '#share';
  redraw();
}

async function copy(draft) {
  const { signal } = draft.request;
  const files = await draft.list();
  if (signal.aborted) return;
  if (!files.length) throw new Error(words.noFiles);
  draft.total = files.reduce((sum, { file }) => sum + file.size, 0);
  draft.id = await post('/v1/drafts', { name: draft.name });
  for (const { path, file } of files) {
    await put(`/v1/drafts/${draft.id}?${new URLSearchParams({ path, modified: Math.max(0, file.lastModified) })}`, file, signal);
    draft.done += file.size;
    redraw();
  }
  draft.preview = await post(`/v1/drafts/${draft.id}/preview`, null);
}

function publish(draft) {
  return act(draft.place, async () => {
    for await (const _ of stream(`/v1/drafts/${draft.id}/publish`, null, draft.request.signal));
    drafts = drafts.filter(it => it !== draft);
  });
}

function discard(draft) {
  draft.request.abort();
  drafts = drafts.filter(it => it !== draft);
  if (draft.id) post(`/v1/drafts/${draft.id}/discard`, null).catch(() => {});
  redraw();
}

// Without the page, nobody would say yes to these copies.
addEventListener('beforeunload', event => drafts.length > 0 && event.preventDefault());
addEventListener('pagehide', () => drafts.forEach(discard));

function draftRow(draft) {
  const { name, place, preview, done, total } = draft;
  const kind = findKind(name, draft.isFolder);
  const hasFailed = Boolean(findProblem(place));
  // The page has no options for files that are left out.
  const warn = warning => h('p.warning', {}, formatSentence(warning.replace(/; add --.*$/, '')));
  return row({
    key: place,
    kind,
    title: fileName(name),
    details: preview
      ? facts(texts.kinds[kind], draft.isFolder && words.files(preview.files), formatSize(preview.size))
      : facts(hasFailed ? words.notShared : words.copying),
    actions: [
      preview && button(words.share, () => publish(draft), { look: 'main', place, about: name }),
      button(words.discard, () => discard(draft), { look: 'quiet', about: name }),
    ],
    below: [
      !preview && !hasFailed && h('progress', { max: Math.max(1, total), value: done > 0 && done < total ? done : null, 'aria-label': name }),
      preview?.warnings.map(warn),
      problemAt(place),
    ],
  });
}

export function draftsSection() {
  const ready = drafts.filter(it => it.preview);
  const publishAll = () => act('drafts', async () => { for (const draft of ready) if (drafts.includes(draft)) await publish(draft); });
  return drafts.length > 0 && h('section.drafts', {},
    h('div.title', {},
      h('div', {}, h('h2', {}, words.title), h('p.note', {}, words.lead(nameNetwork()))),
      ready.length > 1 && button(words.shareAll(ready.length), publishAll, { look: 'main', place: 'drafts' })),
    h('ul.list', {}, drafts.map(draftRow)));
}
