// Shows a value as JSON, text or hex.

import { useSignal } from '@preact/signals';
import { useId, useMemo } from 'preact/hooks';
import { hexOf, textOf, visible } from './bytes';
import { formatJson, isJson } from './json';

/** The most of a value that is shown or edited. */
export const SHOWN_BYTES = 64 << 10;

type Form = 'JSON' | 'Text' | 'Hex';

export function ValueView({ bytes }: { bytes: Uint8Array }) {
  const wanted = useSignal<Form>('JSON');
  // Several values may be open at once.
  const group = useId();
  const text = useMemo(() => textOf(bytes), [bytes]);
  const forms = useMemo((): Form[] => (text === null ? ['Hex'] : isJson(text) ? ['JSON', 'Text', 'Hex'] : ['Text', 'Hex']), [text]);
  const form = forms.includes(wanted.value) ? wanted.value : forms[0]!;
  const [content, isCut] = useMemo(() => {
    if (form === 'Hex') return [hexOf(bytes.subarray(0, SHOWN_BYTES)), bytes.length > SHOWN_BYTES] as const;
    if (form === 'Text') return [lines(text!.slice(0, SHOWN_BYTES)), text!.length > SHOWN_BYTES] as const;
    const formatted = formatJson(text!, SHOWN_BYTES);
    return [formatted.tokens.map((token) => (token.kind === 'plain' ? token.text : <span class={`json-${token.kind}`}>{token.text}</span>)), formatted.isCut] as const;
  }, [bytes, form]);
  return (
    <>
      <fieldset class="chips">
        <legend class="hidden">Show the value as</legend>
        {forms.map((one) => <label key={one} class="inline"><input type="radio" name={group} checked={form === one} onChange={() => { wanted.value = one; }} /> {one}</label>)}
      </fieldset>
      <pre class={form === 'Hex' ? 'hex' : ''} tabIndex={0}>{content}</pre>
      {isCut && <p class="soft">Only the beginning is shown. <code>kuberaft get</code> prints all of it.</p>}
    </>
  );
}

/** Keeps line breaks and tabs, and escapes other control characters. */
const lines = (text: string) => text.replaceAll('\r\n', '\n').replaceAll(/[^\n\t]+/g, (part) => visible(part));
