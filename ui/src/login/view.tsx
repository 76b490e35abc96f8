// The login form, and the user's name in the header.

import { useSignal } from '@preact/signals';
import type { JSX } from 'preact';
import { type Refused, token, tokenRefusal } from '../api';
import { useExclusive } from '../exclusive';
import { takeFocus } from '../focus';
import { visibleName } from '../keys/bytes';
import { mayDiscard } from '../keys/unsaved';
import { failedLogout, identity, logIn, logOut, needsLogin } from './session';

export function LoginForm() {
  const [name, password] = [useSignal(''), useSignal('')];
  const refusal = useSignal('');
  const exclusively = useExclusive();
  const submit = (event: Event) => {
    event.preventDefault();
    // A second login would leave the first one's token valid after the logout.
    exclusively(() => logIn(name.value, password.value).catch((error: Refused) => {
      [password.value, refusal.value] = ['', error.status === 401 ? 'Wrong user name or password.' : error.message];
    }));
  };
  return (
    <section class="login" aria-labelledby="login">
      <h2 id="login">Log in</h2>
      <p class="soft">This cluster requires authentication to show keys and tenants, or to change members.</p>
      <form onSubmit={submit}>
        <label>User name <input ref={takeFocus} required value={name.value} spellcheck={false} autocomplete="username" onInput={(event) => { name.value = event.currentTarget.value; }} /></label>
        <label>Password <input required type="password" value={password.value} autocomplete="current-password" onInput={(event) => { password.value = event.currentTarget.value; }} /></label>
        <button type="submit" class="main">Log in</button>
      </form>
      {(refusal.value || tokenRefusal.value) && <p role="alert" class="bad">{refusal.value || tokenRefusal.value}</p>}
    </section>
  );
}

export function Account() {
  const { enabled, user } = identity.value;
  const own = token.value;
  const exclusively = useExclusive();
  if (!enabled) return null;
  if (needsLogin.value) return <a class="account" href="#keys">Log in</a>;
  return (
    <span class="account">
      <bdi>{visibleName(user ?? '')}</bdi>
      {own !== null && <> <button type="button" onClick={() => { if (mayDiscard()) exclusively(() => logOut(own)); }}>Log out</button></>}
    </span>
  );
}

export function FailedLogout(): JSX.Element | null {
  const failed = failedLogout.value;
  if (!failed) return null;
  return (
    <p role="alert" class="notice">
      <strong>Your login may still be valid.</strong>{` This tab has stopped using it, but the cluster has not confirmed the logout: ${failed.reason} `}
      <button type="button" onClick={() => logOut(failed.token)}>Try again</button>
    </p>
  );
}
