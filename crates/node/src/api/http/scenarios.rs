//! `GET /v1/scenarios` and `GET /v1/scenarios/{name}`: stories of what Raft does, played on this node by the code that it
//! runs itself.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use axum::extract::Request;
use axum::http::header;
use axum::response::IntoResponse;
use bytes::Bytes;
use tokio::sync::{Mutex, Semaphore};
use tokio::task::spawn_blocking;

use super::problem::ProblemKinds;
use super::query::Parameters;
use super::{HttpResult, Problem};
use crate::service::{ErrorCode, RequestError};

/// Path before a scenario's name.
pub(super) const SCENARIOS_PREFIX: &str = "/v1/scenarios/";
/// Stories that are kept; each is about 100 KiB.
const KEPT: usize = 16;
/// Requests that may wait for their story: one is played at a time.
const WAITING_MAX: usize = 8;

/// Plays the scenario of this name with this seed; JSON, or `None` if there is none.
type Play = dyn Fn(&str, u64) -> Option<String> + Send + Sync;

/// The scenarios that a node can play. Clones share what was played.
#[derive(Clone)]
pub struct Scenarios(Arc<ScenarioState>);

struct ScenarioState {
    list: String,
    play: Box<Play>,
    /// By name and seed, the latest last.
    told: Arc<Mutex<VecDeque<(String, u64, Bytes)>>>,
    waiting: Semaphore,
}

impl Scenarios {
    /// `list` is the answer of `GET /v1/scenarios`.
    #[must_use]
    pub fn new(list: String, play: impl Fn(&str, u64) -> Option<String> + Send + Sync + 'static) -> Self {
        let waiting = Semaphore::new(WAITING_MAX);
        Self(Arc::new(ScenarioState { list, play: Box::new(play), told: Arc::default(), waiting }))
    }

    pub(super) fn list(&self, request: &Request) -> HttpResult {
        Parameters::parse(request.uri().query(), &[])?;
        Ok(([(header::CONTENT_TYPE, "application/json")], self.0.list.clone()).into_response())
    }

    pub(super) async fn tell(&self, request: Request) -> HttpResult {
        let seed = Parameters::parse(request.uri().query(), &["seed"])?.seed.unwrap_or(1);
        let name = request.uri().path().strip_prefix(SCENARIOS_PREFIX).unwrap_or_default().to_owned();
        let _turn =
            self.0.waiting.try_acquire().map_err(|_| {
                RequestError::new(ErrorCode::Overloaded, "too many concurrent scenario requests")
            })?;
        let (state, mut told) = (Arc::clone(&self.0), Arc::clone(&self.0.told).lock_owned().await);
        // The lock is kept until the story is told, also if its client is gone by then.
        let story = spawn_blocking(move || {
            if let Some((.., story)) = told.iter().find(|(known, of, _)| (known, *of) == (&name, seed)) {
                return Some(story.clone());
            }
            let story = Bytes::from((state.play)(&name, seed)?);
            if told.len() == KEPT {
                told.pop_front();
            }
            told.push_back((name, seed, story.clone()));
            Some(story)
        });
        let story = story.await.map_err(|error| Problem::internal(error.to_string()))?;
        story.map(answer).ok_or_else(|| Problem::not_found("no such scenario"))
    }
}

/// None at all.
impl Default for Scenarios {
    fn default() -> Self {
        Self::new(r#"{"scenarios":[]}"#.to_owned(), |_, _| None)
    }
}

impl fmt::Debug for Scenarios {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scenarios").finish_non_exhaustive()
    }
}

fn answer(story: Bytes) -> axum::http::Response<axum::body::Body> {
    ([(header::CONTENT_TYPE, "application/json")], story).into_response()
}
