// Lets the user choose among the folders of the node's computer. The browser's own chooser does not tell where a file is.

import { post } from '../api.js';
import { h } from '../dom.js';
import { byName, findKind } from '../format.js';
import { act, redraw } from '../state.js';
import { texts } from '../texts.js';
import { button, dialog, fieldForm, fileName, findTyped, icon, iconButton, problemAt, resetForm } from '../widgets.js';

/** The place of the form for a typed path. */
const TYPED = 'chooser path';

const words = texts.chooser;
/** The open question: its `title`, whether it `takesFiles`, and who gets the answer. */
let asking = null;
let folder = null;

/** The node reads the path, so it may be as the user has typed it. */
async function show(path) {
  const found = await post('/v1/local/folder', path);
  if (found.file && !asking?.takesFiles) throw new Error(words.isFile);
  resetForm(TYPED);
  [found.folders, found.files].forEach(all => all.sort(([a], [b]) => byName(a, b)));
  folder = found;
  // The button that had the focus is gone.
  if (asking) redraw(), queueMicrotask(() => document.querySelector('.chooser ul')?.focus());
}

/** Returns `{ path, name, isFolder }`, or `null` if the user closes the chooser. */
export function choosePath(title, takesFiles) {
  resetForm(TYPED);
  act('chooser', () => show(folder?.path ?? null).catch(() => show(null)));
  const opener = document.activeElement;
  return new Promise(answer => (asking = { title, takesFiles, answer, opener }));
}

function close(choice) {
  const { answer, opener } = asking;
  asking = null;
  redraw();
  queueMicrotask(() => opener.focus());
  answer(choice);
}

/** Goes to a typed path. If that is a file, the user has chosen it. */
async function showTyped(path) {
  await show(path);
  if (folder.file && asking) close({ name: folder.file[0], path: folder.file[1], isFolder: false });
}

/** A typed path counts, also if the user has not gone there yet. */
async function choose() {
  if (findTyped(TYPED) !== undefined) await showTyped(findTyped(TYPED));
  if (asking) close({ path: folder.path, name: folder.name ?? folder.path, isFolder: true });
}

export function chooserDialog() {
  if (!asking) return null;
  const go = path => () => act('chooser', () => show(path));
  const entry = isFolder => ([name, path]) => h('li', { key: path },
    h('button', { type: 'button', onclick: isFolder ? go(path) : () => close({ path, name, isFolder }) },
      h('span.tile', { class: findKind(name, isFolder) }, icon(findKind(name, isFolder))), fileName(name)));
  return dialog('chooser', asking.title, () => close(null), {},
    h('div.title', {}, h('h2', {}, asking.title), iconButton(words.close, 'close', () => close(null), asking.title)),
    folder && [
      h('div.where', {},
        folder.parent && iconButton(words.up, 'back', go(folder.parent), folder.path),
        fieldForm(TYPED, { field: words.path, label: words.go, initial: folder.path, submit: showTyped })),
      h('ul', { key: folder.path, tabindex: -1 }, folder.folders.map(entry(true)), asking.takesFiles && folder.files.map(entry(false))),
      folder.is_cut && h('p.note', {}, words.cut),
    ],
    problemAt('chooser'),
    h('div.buttons', {}, button(words.cancel, () => close(null), { look: 'quiet' }), folder && button(words.choose, () => act(TYPED, choose), { look: 'main' })));
}
