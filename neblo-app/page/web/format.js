// Numbers and names, as people read them.

import { texts } from './texts.js';

const DAY = 86_400_000;
const UNITS = ['byte', 'kilobyte', 'megabyte', 'gigabyte', 'terabyte'];

/** Kinds of files by their endings. A publisher can claim any media type, but the ending decides what a click on the file does. */
const ENDINGS = {
  program: 'exe msi msix bat cmd com scr pif cpl hta lnk reg ps1 vbs vbe js jse wsf jar apk app dmg pkg command deb rpm appimage desktop run sh py',
  photo: 'jpg jpeg png gif webp heic heif hif avif bmp tif tiff',
  video: 'mp4 m4v mkv mov avi webm mpg mpeg wmv 3gp mts m2ts',
  music: 'mp3 m4a flac ogg opus wav aac',
  document: 'pdf txt md rtf doc docx odt xls xlsx ods csv ppt pptx odp epub',
  archive: 'zip 7z rar tar gz xz zst bz2 iso',
};
/** Endings that the page shows itself. The node has the same list, and refuses all others. */
const SHOWN = {
  img: 'jpg jpeg png gif webp avif bmp heic heif hif',
  video: 'mp4 m4v mov webm mkv',
  audio: 'mp3 m4a aac flac ogg opus wav',
  pdf: 'pdf',
  text: 'txt md csv log',
};
const invert = lists => new Map(Object.entries(lists).flatMap(([name, endings]) => endings.split(' ').map(ending => [ending, name])));
const VIEWERS = invert(SHOWN);
const KINDS = invert(ENDINGS);

/** Splits a name before its ending. */
export function splitName(name) {
  const [, stem, ending] = name.match(/^(.+)(\.[^.\s]{1,10})[.\s]*$/su) ?? [name, name, ''];
  return { stem, ending };
}

export const findEnding = name => splitName(name).ending.slice(1).toLowerCase();

export function findKind(name, isFolder) {
  return isFolder ? 'folder' : (KINDS.get(findEnding(name)) ?? 'file');
}

/** Names the way in which the page shows a file, if there is one. */
export const findViewer = name => VIEWERS.get(name.match(/.\.([^.]+)$/s)?.[1].toLowerCase());

/** Writes the node's query for a kind of files. */
export const writeKindQuery = kind => `(${(ENDINGS[kind] ?? kind).split(' ').map(ending => `type:${ending}`).join(' OR ')})`;

/** Writes the link to a path in a folder. The node would take some signs at its ends for punctuation. */
export const joinLink = (link, path) => `${link}/${encodeURIComponent(path).replaceAll('%2F', '/').replace(/[!'*]/g, sign => `%${sign.charCodeAt(0).toString(16)}`)}`;

/** The first collator takes long to load, and the first screen needs none. */
let collator = null;
export const byName = (a, b) => (collator ??= new Intl.Collator(texts.language, { numeric: true })).compare(a, b);

/** Making a format takes far longer than using it, and a list has thousands of sizes and days. */
const formats = new Map();

function findFormat(Format, options) {
  const key = JSON.stringify(options);
  if (!formats.has(key)) formats.set(key, new Format(texts.language, options));
  return formats.get(key);
}

export function formatSize(bytes) {
  const power = Math.min(UNITS.length - 1, Math.floor(Math.log10(Math.max(1, bytes)) / 3));
  const number = bytes / 1000 ** power;
  const options = { style: 'unit', unit: UNITS[power], unitDisplay: power ? 'short' : 'long', maximumFractionDigits: number < 10 ? 1 : 0 };
  return findFormat(Intl.NumberFormat, options).format(number);
}

export function formatDuration(seconds) {
  const [unit, length] = [['day', 86_400], ['hour', 3600], ['minute', 60]].find(([, length]) => seconds >= length) ?? ['second', 1];
  return Math.max(1, Math.round(seconds / length)).toLocaleString(texts.language, { style: 'unit', unit, unitDisplay: 'long' });
}

/** Describes a day, given in days since 1970. */
export function formatDay(day) {
  const days = Math.min(0, day - Math.floor(Date.now() / DAY));
  if (days > -14) return findFormat(Intl.RelativeTimeFormat, { numeric: 'auto' }).format(days, 'day');
  return formatDate(day);
}

/** Writes the date of such a day. The last day of an adopted copy lies beyond all dates. */
export function formatDate(day) {
  const date = new Date(day * DAY);
  return Number.isNaN(date.getTime()) ? texts.furtherNotice : findFormat(Intl.DateTimeFormat, { dateStyle: 'medium', timeZone: 'UTC' }).format(date);
}

/** Turns a text of the node into a sentence. Each error of the system ends with its number, which helps only in a terminal. */
export function formatSentence(message) {
  const text = message.replace(/ \(os error -?\d+\)/g, '');
  return text.charAt(0).toUpperCase() + text.slice(1) + (/[.!?]$/.test(text) ? '' : '.');
}

/** Removes case and accents, for comparing. */
export const fold = text => text.normalize('NFKD').replace(/\p{M}/gu, '').toLowerCase();
