// Indents JSON without parsing its values. A round trip through `JSON.parse` would round big numbers, drop repeated keys and
// reorder numeric ones.

import { visible } from './bytes';

export interface Token {
  kind: 'name' | 'string' | 'literal' | 'plain';
  text: string;
}

const TOKENS = /"[^"\\]*(?:\\.[^"\\]*)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/g;
/** Deeper levels are not indented further, or the output would grow with the square of the input. */
const DEPTH_MAX = 32;

export function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** Formats valid JSON, and stops once the output has `lengthMax` characters. */
export function formatJson(json: string, lengthMax: number): { tokens: Token[]; isCut: boolean } {
  const tokens: Token[] = [];
  let [depth, length] = [0, 0];
  const newline = () => `\n${'  '.repeat(Math.min(depth, DEPTH_MAX))}`;
  const tokenOf = (text: string): Token => {
    if (text === '{' || text === '[') {
      depth++;
      return { kind: 'plain', text: text + newline() };
    }
    if (text === '}' || text === ']') {
      depth--;
      return { kind: 'plain', text: newline() + text };
    }
    if (text === ',' || text === ':') return { kind: 'plain', text: text + (text === ',' ? newline() : ' ') };
    if (/^[{[]/.test(text)) return { kind: 'plain', text: text.replace(/\s+/, '') };
    return { kind: text.startsWith('"') ? 'string' : 'literal', text: visible(text) };
  };
  for (const [text] of json.matchAll(TOKENS)) {
    if (text === ':') tokens.at(-1)!.kind = 'name';
    const token = tokenOf(text);
    tokens.push({ ...token, text: token.text.slice(0, lengthMax - length) });
    length += token.text.length;
    if (length > lengthMax) return { tokens, isCut: true };
  }
  return { tokens, isCut: false };
}
