// The first visit: the user joins friends, starts a circle, or recovers one. The new node then has a page of its own.

import { h } from '../dom.js';
import { texts } from '../texts.js';
import { foundForm, joinForm, recoverForm } from './circles.js';

const words = texts.welcome;

const choice = ({ title, text }, form) => h('section.card', {}, h('h2', {}, title), h('p.note', {}, text), form);

export function welcomeView() {
  return h('div.view', { class: 'welcome' },
    h('header', {}, h('img', { src: '/icon.svg', alt: '' }), h('h1', {}, words.title), h('p.lead', {}, words.lead)),
    choice(words.join, joinForm('main')),
    choice(words.new, foundForm()),
    choice(words.recover, recoverForm()));
}
