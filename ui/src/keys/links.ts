// Addresses of keys and folders, such as `#keys?key=app/config`. `URLSearchParams` would corrupt keys that are not UTF-8.

import { type Text, ancestors, decoded, encoded, idOf } from './bytes';

const folderOf = (key: Text) => ancestors(key).at(-1) ?? '';
const parameter = (name: string, text: Text) => `${name}=${encoded(text).replaceAll('%2F', '/')}`;

/** Returns the address that lists `prefix` and shows `key`. A key implies its own folder. */
export function linkTo(prefix: Text, key: Text | null): string {
  if (key === null) return `#keys?${parameter('prefix', prefix)}`;
  const link = `#keys?${parameter('key', key)}`;
  return idOf(prefix) === idOf(folderOf(key)) ? link : `${link}&${parameter('prefix', prefix)}`;
}

export function parseLink(fragment: string): { prefix: Text | null; key: Text | null } {
  const find = (pattern: RegExp) => {
    const value = pattern.exec(fragment)?.[1];
    return value === undefined ? null : decoded(value);
  };
  const key = find(/[?&]key=([^&]+)/);
  return { key, prefix: find(/[?&]prefix=([^&]*)/) ?? (key === null ? null : folderOf(key)) };
}
