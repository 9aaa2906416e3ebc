// Lets the user choose among the folders of the node's computer. The browser's own chooser does not tell where a file is.

import { post } from '../api.js';
import { h } from '../dom.js';
import { byName, findKind } from '../format.js';
import { act, redraw } from '../state.js';
import { texts } from '../texts.js';
import { button, dialog, fieldForm, fileName, icon, iconButton, problemAt } from '../widgets.js';

const words = texts.chooser;
/** The open question: its `title`, whether it `takesFiles`, and who gets the answer. */
let asking = null;
let folder = null;

async function show(path) {
  const found = await post('/v1/local/folder', path);
  [found.folders, found.files].forEach(all => all.sort(([a], [b]) => byName(a, b)));
  folder = found;
  // The button that had the focus is gone.
  if (asking) redraw(), queueMicrotask(() => document.querySelector('.chooser ul')?.focus());
}

/** Returns `{ path, name, isFolder }`, or `null` if the user closes the chooser. */
export function choosePath(title, takesFiles) {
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

export function chooserDialog() {
  if (!asking) return null;
  const go = path => () => act('chooser', () => show(path));
  const entry = isFolder => ([name, path]) => h('li', { key: path },
    h('button', { type: 'button', onclick: isFolder ? go(path) : () => close({ path, name, isFolder }) },
      h('span.tile', { class: findKind(name, isFolder) }, icon(findKind(name, isFolder))), fileName(name)));
  const choose = () => close({ path: folder.path, name: folder.path.split(/[/\\]/).findLast(Boolean), isFolder: true });
  return dialog('chooser', asking.title, () => close(null), {},
    h('div.title', {}, h('h2', {}, asking.title), iconButton(words.close, 'close', () => close(null), asking.title)),
    folder && [
      h('div.where', {},
        folder.parent && iconButton(words.up, 'back', go(folder.parent), folder.path),
        fieldForm('chooser path', { field: words.path, label: words.go, initial: folder.path, submit: show })),
      h('ul', { key: folder.path, tabindex: -1 }, folder.folders.map(entry(true)), asking.takesFiles && folder.files.map(entry(false))),
      folder.is_cut && h('p.note', {}, words.cut),
    ],
    problemAt('chooser'),
    h('div.buttons', {}, button(words.cancel, () => close(null), { look: 'quiet' }), folder && button(words.choose, choose, { look: 'main' })));
}
