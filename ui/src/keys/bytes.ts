// Keys and values are bytes from anywhere: shown as text, never as markup, and with nothing invisible.

import type { Schemas } from '../schemas';

export type Text = Schemas['Text'];

export function bytesOf(text: Text): Uint8Array {
  if (typeof text === 'string') return new TextEncoder().encode(text);
  return Uint8Array.from(atob(text.base64), (character) => character.charCodeAt(0));
}

/** A character for each byte: names a key in maps, and sorts as the store does. */
export function idOf(text: Text): string {
  return Array.from(bytesOf(text), (byte) => String.fromCharCode(byte)).join('');
}

/** The inverse of `idOf`. */
function fromId(id: string): Text {
  const binary = { base64: btoa(id) };
  return textOf(bytesOf(binary)) ?? binary;
}

/** The folders that a prefix is in, outermost first. That includes itself if it ends in `/`. */
export function ancestors(prefix: Text): Text[] {
  const id = idOf(prefix);
  return [...id.matchAll(/\//g)].map(({ index }) => fromId(id.slice(0, index + 1)));
}

/** The name of a key or folder within `parent`, for display. */
export function relative(key: Text, parent: Text): string {
  return visible(fromId(idOf(key).slice(idOf(parent).length)));
}

const segmentsOf = (text: Text): Text[] => idOf(text).split('/').map(fromId);

/** A key or prefix as a text field can hold it. Only a segment that is not UTF-8 has its bytes escaped. */
export const fieldText = (text: Text): string => segmentsOf(text).map(visible).join('/');

/** Returns what a field holds that showed `before` and was edited. A segment that is still there keeps the bytes behind its escapes. */
export function typedOver(before: Text, typed: string): Text {
  const segments = segmentsOf(before);
  const ids = typed.split('/').map((part, at) => {
    const original = segments[at] ?? '';
    const shown = visible(original);
    return part.startsWith(shown) ? idOf(original) + idOf(part.slice(shown.length)) : idOf(part);
  });
  return fromId(ids.join('/'));
}

/** For a URL. */
export function encoded(text: Text): string {
  const hex = (byte: number) => `%${byte.toString(16).padStart(2, '0').toUpperCase()}`;
  return typeof text === 'string' ? encodeURIComponent(text) : Array.from(bytesOf(text), hex).join('');
}

/** The inverse of `encoded`. A `%` without two hex digits stands for itself. */
export function decoded(text: string): Text {
  return fromId(idOf(text).replaceAll(/%([\da-f]{2})/gi, (_, hex: string) => String.fromCharCode(Number.parseInt(hex, 16))));
}

/** Controls, and marks that turn the direction of text, as escapes. */
export function visible(text: Text): string {
  if (typeof text !== 'string') return [...bytesOf(text)].map(escapeByte).join('');
  return text.replace(/[\p{Cc}\p{Cf}\p{Co}\p{Zl}\p{Zp}]/gu, (character) => `\\u{${character.codePointAt(0)!.toString(16)}}`);
}

/** The name of a user or quota, without the middle of a long one, as the command line shows it. */
export function visibleName(name: string): string {
  const characters = Array.from(name);
  return visible(characters.length > 128 ? [...characters.slice(0, 64), '…', ...characters.slice(-32)].join('') : name);
}

const escapeByte = (byte: number) => (byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : `\\x${byte.toString(16).padStart(2, '0')}`);

/** The text, if the bytes are UTF-8. */
export function textOf(bytes: Uint8Array): string | null {
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return null;
  }
}

/** As `xxd` prints it. */
export function hexOf(bytes: Uint8Array): string {
  const lines: string[] = [];
  for (let at = 0; at < bytes.length; at += 16) {
    const row = [...bytes.subarray(at, at + 16)];
    const hex = row.map((byte) => byte.toString(16).padStart(2, '0')).join(' ');
    const text = row.map((byte) => (byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : '.')).join('');
    lines.push(`${at.toString(16).padStart(8, '0')}  ${hex.padEnd(47)}  ${text}`);
  }
  return lines.join('\n');
}
