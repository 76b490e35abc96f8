// Browses keys as folders.

import { signal } from '@preact/signals';
import { useEffect, useLayoutEffect, useMemo } from 'preact/hooks';
import { fragment, navigate } from '../address';
import { counted, size } from '../format';
import { type Permission, allows, identity, needsLogin, seesEverything } from '../login/session';
import { LoginForm } from '../login/view';
import { type Text, ancestors, fieldText, idOf, relative, typedOver, visible } from './bytes';
import { RecentChanges } from './changes';
import { linkTo, parseLink } from './links';
import { Name } from './name';
import { KeyPanel } from './panel';
import { type Page, browse, error, freshAfter, page } from './store';

export function KeysView() {
  if (!allows.value?.keys) {
    return (
      <section aria-labelledby="keys">
        <h2 id="keys">Keys</h2>
        {allows.value === null ? <p class="soft">Loading…</p> : <p>The ops port serves no keys. Open the web UI on the client port (<code>--client-addr</code>).</p>}
      </section>
    );
  }
  return needsLogin.value ? <LoginForm /> : <KeyBrowser />;
}

function KeyBrowser() {
  const readable = seesEverything.value ? null : identity.value.permissions.filter(({ access }) => access !== 'write');
  const address = fragment.value;
  const link = parseLink(address);
  const home = useMemo(() => readable?.find((permission) => permission.prefix !== undefined)?.prefix ?? '', []);
  const prefix = link.prefix ?? home;
  const chosen = link.key;
  /** Of each page after the first, up to the one that is shown. */
  const cursors = useMemo(() => signal<string[]>([]), [idOf(prefix)]);
  const open = (next: Text) => navigate(linkTo(next, chosen), 'push');
  const choose = (key: Text | null) => {
    // A save may finish after the user has moved on.
    if (fragment.peek() === address) navigate(linkTo(prefix, key), 'push');
  };
  // Before the next paint, so that one folder's keys are never shown under another's name.
  useLayoutEffect(() => browse(prefix, cursors.value.at(-1)), [idOf(prefix), cursors.value.at(-1)]);
  useEffect(() => {
    // In the layout for narrow screens, the key is below the list.
    if (chosen !== null) document.getElementById('key')?.scrollIntoView({ block: 'nearest' });
  }, [idOf(chosen ?? '')]);
  const folders = ancestors(prefix);
  const found = page.value;
  const entry = chosen === null ? undefined : found?.keys.find(({ key }) => idOf(key) === idOf(chosen));
  return (
    <div class="columns keys">
      <section aria-labelledby="keys">
        <div class="card-head"><h2 id="keys">Keys</h2>{found && <span class="soft total">{total(found, cursors.value.length === 0)}</span>}</div>
        <label>Prefix <input value={fieldText(prefix)} spellcheck={false} autocomplete="off" onInput={(event) => navigate(linkTo(typedOver(prefix, event.currentTarget.value), chosen), 'replace')} /></label>
        {readable && <Readable permissions={readable} onPrefix={open} onKey={choose} />}
        <nav class="crumbs" aria-label="Folders">
          <button type="button" onClick={() => open('')}>All keys</button>
          {folders.map((folder, at) => <button key={at} type="button" onClick={() => open(folder)}><Name text={relative(folder, folders[at - 1] ?? '')} /></button>)}
        </nav>
        {error.value && <p role="alert" class="bad">{`${found ? 'This list may be out of date' : 'Cannot list the keys'}: ${error.value}`}</p>}
        {found?.isStale && <p role="alert" class="notice"><strong>Stale read.</strong> {`This is the node’s own copy at revision ${found.revision}. Newer writes may be missing.`}</p>}
        {!found && !error.value && <p class="soft">Loading…</p>}
        {found && <Rows found={found} parent={folders.at(-1) ?? ''} chosen={entry?.key} onFolder={open} linkOf={(key) => linkTo(prefix, key)} />}
        {(found?.cursor || cursors.value.length > 0) && (
          <p class="chips">
            <button type="button" disabled={cursors.value.length === 0} onClick={() => { cursors.value = cursors.value.slice(0, -1); }}>Previous</button>
            <button type="button" disabled={!found?.cursor} onClick={() => { cursors.value = [...cursors.value, found!.cursor!]; }}>Next</button>
            <span class="soft">{`Page ${cursors.value.length + 1}`}</span>
          </p>
        )}
        <RecentChanges prefix={prefix} />
      </section>
      <KeyPanel folder={folders.at(-1) ?? ''} chosen={chosen} entry={entry} onChoose={choose} />
    </div>
  );
}

/** The size is known only if this one page has everything. */
function total({ count, folders, keys, cursor }: Page, isFirstPage: boolean): string {
  const sizes = [...folders, ...keys].map(({ bytes }) => bytes);
  const isComplete = isFirstPage && !cursor && count > 0 && !sizes.includes(null);
  return counted(count, 'key') + (isComplete ? `, ${size(sizes.reduce<number>((sum, bytes) => sum + bytes!, 0))}` : '');
}

/** A listing is allowed or refused as a whole, so a tenant needs to know where to look. */
function Readable({ permissions, onPrefix, onKey }: { permissions: Permission[]; onPrefix: (prefix: Text) => void; onKey: (key: Text) => void }) {
  if (permissions.length === 0) return <p class="soft">Your roles do not allow reading any key.</p>;
  const shown = ({ key, prefix, from, to }: Permission) => {
    if (key !== undefined) return <button type="button" onClick={() => onKey(key)}><Name text={visible(key)} /></button>;
    if (prefix !== undefined) return <button type="button" onClick={() => onPrefix(prefix)}><Name text={visible(prefix)} />…</button>;
    return <code>{`from ${visible(from ?? '')}${to ? ` to ${visible(to)}` : ''}`}</code>;
  };
  return <p class="chips"><span class="soft">You can read</span> {permissions.map(shown)}</p>;
}

interface RowsProps {
  found: Page;
  parent: Text;
  chosen: Text | undefined;
  onFolder: (prefix: Text) => void;
  linkOf: (key: Text) => string;
}

function Rows({ found: { count, folders, keys }, parent, chosen, onFolder, linkOf }: RowsProps) {
  if (count === 0) return <p class="soft">No key has this prefix.</p>;
  return (
    <ul class="entries">
      {folders.map((folder) => (
        <li key={`folder ${idOf(folder.prefix)}`}>
          <button type="button" class="folder" onClick={() => onFolder(folder.prefix)}>
            <Icon path="M1.5 3.5h4.5l1.5 2h7v7.5h-13z" />
            <Name text={relative(folder.prefix, parent)} /> <span class="soft">{counted(folder.count, 'key')}</span>{' '}
            <span class="soft size" title={folder.bytes === null ? 'Too many keys to add up here. Open the folder for the sizes in it.' : undefined}>{folder.bytes === null ? '–' : size(folder.bytes)}</span>
          </button>
        </li>
      ))}
      {keys.map(({ key, mod_revision, lease, bytes }) => (
        <li key={`key ${idOf(key)}`}>
          <a href={linkOf(key)} aria-current={key === chosen}>
            <Icon path="M3.5 1.5h6l3 3v10h-9zM9.5 1.5v3h3" />
            <Name class={mod_revision > freshAfter.value ? 'fresh' : ''} text={relative(key, parent) || visible(key)} /> <span class="soft">{lease && 'lease'}</span>{' '}
            <span class="soft size">{size(bytes)}</span>
          </a>
        </li>
      ))}
    </ul>
  );
}

function Icon({ path }: { path: string }) {
  return <svg viewBox="0 0 16 16" aria-hidden="true"><path d={path} /></svg>;
}
