//! Keeps a token from a login in use while a program only watches.
//!
//! Members replace such a token in their responses. A watch makes no further request until its member fails, and by then the
//! token may have expired.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use hyper::Method;
use hyper::header::HeaderValue;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

use super::policy::RequestKind;
use super::{Link, locked};
use crate::client::connection::request;

/// The token's lifetime is not known, so the first interval must fit a short one.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
const INTERVAL_MAX: Duration = Duration::from_mins(1);

/// The turns at using the token, which all watches of a client share.
#[derive(Debug, Default)]
pub(super) struct TokenTurns(Mutex<Option<TokenTurn>>);

#[derive(Debug)]
struct TokenTurn {
    due: Instant,
    interval: Duration,
    /// The token when the turn before began.
    token: HeaderValue,
}

impl Link {
    /// Runs for as long as a watch does.
    pub(super) async fn keep_token_in_use(&self) -> Infallible {
        let Some(credentials) = self.settings.credentials.as_ref().filter(|it| it.login_token().is_some())
        else {
            std::future::pending::<!>().await
        };
        let first = || TokenTurn {
            due: Instant::now() + INTERVAL_MIN,
            interval: INTERVAL_MIN,
            token: credentials.header(),
        };
        let turns = &self.family.token_turns.0;
        loop {
            let due = locked(turns).get_or_insert_with(first).due;
            sleep_until(due).await;
            let claimed = locked(turns).as_mut().filter(|turn| turn.due == due).map(|turn| {
                turn.due = Instant::now() + turn.interval;
                std::mem::replace(&mut turn.token, credentials.header())
            });
            let Some(before) = claimed else { continue };
            let used = Box::pin(
                self.run(RequestKind::Read, &|_| request(Method::GET, "/v1/auth".into(), Bytes::new())),
            )
            .await;
            // A token is replaced after a tenth of its lifetime. This one has outlasted an interval, so twice that is still early.
            if used.is_ok()
                && credentials.header() == before
                && let Some(turn) = locked(turns).as_mut()
            {
                turn.interval = INTERVAL_MAX.min(turn.interval * 2);
            }
        }
    }
}
