// The first visit: the user joins friends, or starts a circle. The new node then has a page of its own.

import { post } from '../api.js';
import { h } from '../dom.js';
import { act, isRunning, redraw } from '../state.js';
import { texts } from '../texts.js';
import { button, problemAt } from '../widgets.js';

const words = texts.welcome;
const typed = { join: '', new: '' };

function choice(what, look, prepare) {
  const { title, text, field, label } = words[what];
  const oninput = event => ((typed[what] = event.target.value), redraw());
  const onsubmit = event => {
    event.preventDefault();
    if (Object.keys(typed).some(isRunning)) return;
    act(what, async () => location.replace((await post(`/v1/${what}`, prepare(typed[what].trim()))).address));
  };
  return h('form.card', { onsubmit },
    h('h2', {}, title),
    h('p.note', {}, text),
    h('div.inline', {},
      h('input', { value: typed[what], oninput, required: true, placeholder: field, 'aria-label': field, autocomplete: 'off', spellcheck: 'false' }),
      button(isRunning(what) ? words.starting : label, null, { type: 'submit', look, place: what })),
    problemAt(what));
}

export function welcomeView() {
  return h('div.view', { class: 'welcome' },
    h('header', {}, h('img', { src: '/icon.svg', alt: '' }), h('h1', {}, words.title), h('p.lead', {}, words.lead)),
    choice('join', 'main', code => code),
    choice('new', null, name => name.replace(/\s+/g, '-')));
}
