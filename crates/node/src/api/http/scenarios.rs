//! `GET /v1/scenarios` and `GET /v1/playground`: stories of what Raft does, played on this node by the code that it
//! runs itself.

use std::collections::VecDeque;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::http::header;
use axum::response::IntoResponse;
use bytes::Bytes;
use kuberaft_runtime::time_slice::in_background;
use tokio::sync::{Mutex, Semaphore};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout_at};

use super::problem::ProblemKinds;
use super::query::Parameters;
use super::{Call, HttpResult, Problem};
use crate::api::request::body::body_of;
use crate::service::{ErrorCode, RequestError};
use crate::traffic::thread_time;

/// Path before a scenario's name.
pub(super) const SCENARIOS_PREFIX: &str = "/v1/scenarios/";
/// Stories that are kept; each is about 100 KiB.
const KEPT: usize = 16;
/// Requests that may wait for their story: one is played at a time.
const WAITING_MAX: usize = 8;
/// Simulations get one part in this many of a core, once they have used up the CPU time of a burst.
const CORE_SHARE: u32 = 10;
const BURST: Duration = Duration::from_millis(500);
/// A debug build is about this many times as slow, and is what learners start with. At the full charge, they would wait for
/// seconds after each click.
const DISCOUNT: u32 = if cfg!(debug_assertions) { 20 } else { 1 };

/// The parameters of `GET /v1/playground`.
#[allow(missing_docs)]
pub struct PlaygroundQuery<'a> {
    pub seed: u64,
    pub nodes: u64,
    pub scenario: Option<&'a str>,
    pub actions: &'a str,
    pub until_us: u64,
}

/// Checks a run. Returns a function that plays it and returns JSON, or why it is refused.
type PrepareRun = fn(&PlaygroundQuery<'_>) -> Result<Box<dyn FnOnce() -> Vec<u8> + Send>, String>;

/// By name and seed, the latest last.
type ToldStories = VecDeque<(String, u64, Bytes)>;

#[derive(Default)]
struct SimulatorState {
    told: ToldStories,
    /// When the CPU time used so far is within the share.
    paid_off_at: Option<Instant>,
}

/// Plays the scenario of this name with this seed; JSON, or `None` if there is none.
type Play = dyn Fn(&str, u64) -> Option<String> + Send + Sync;

/// The scenarios that a node can play. Clones share what was played.
#[derive(Clone)]
pub struct Scenarios(Arc<ScenarioState>);

struct ScenarioState {
    list: String,
    play: Box<Play>,
    playground: Option<PrepareRun>,
    simulator: Arc<Mutex<SimulatorState>>,
    waiting: Semaphore,
}

impl Scenarios {
    /// `list` is the answer of `GET /v1/scenarios`.
    #[must_use]
    pub fn new(
        list: String,
        playground: Option<PrepareRun>,
        play: impl Fn(&str, u64) -> Option<String> + Send + Sync + 'static,
    ) -> Self {
        let waiting = Semaphore::new(WAITING_MAX);
        Self(Arc::new(ScenarioState {
            list,
            play: Box::new(play),
            playground,
            simulator: Arc::default(),
            waiting,
        }))
    }

    pub(super) fn list(&self, request: &Request) -> HttpResult {
        Parameters::parse(request.uri().query(), &[])?;
        Ok(([(header::CONTENT_TYPE, "application/json")], self.0.list.clone()).into_response())
    }

    pub(super) async fn tell(&self, call: &Call, request: Request) -> HttpResult {
        let seed = Parameters::parse(request.uri().query(), &["seed"])?.seed.unwrap_or(1);
        let name = request.uri().path().strip_prefix(SCENARIOS_PREFIX).unwrap_or_default().to_owned();
        let state = Arc::clone(&self.0);
        let story = self.simulate(call, move |told| {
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
        answer(call, story.await?.ok_or_else(|| Problem::not_found("no such scenario"))?).await
    }

    pub(super) async fn playground(&self, call: &Call, request: Request) -> HttpResult {
        let given =
            Parameters::parse(request.uri().query(), &["seed", "nodes", "scenario", "actions", "until"])?;
        let prepare = self.0.playground.ok_or_else(|| Problem::not_found("this node has no playground"))?;
        // Before it waits for its turn, so that a run which is too long is refused at once.
        let play = prepare(&PlaygroundQuery {
            seed: given.seed.unwrap_or(1),
            nodes: given.nodes.unwrap_or(3),
            scenario: given.scenario.as_deref(),
            actions: given.actions.as_deref().unwrap_or_default(),
            until_us: given.until.unwrap_or(1_000_000),
        })
        .map_err(Problem::bad_request)?;
        answer(call, self.simulate(call, |_| play().into_boxed_slice()).await?.into()).await
    }

    /// Runs one simulation at a time, within their share of the CPU. They need no credentials, so they get no thread that a
    /// read of keys could be waiting for.
    async fn simulate<T: Send + 'static>(
        &self,
        call: &Call,
        run: impl FnOnce(&mut ToldStories) -> T + Send + 'static,
    ) -> Result<T, Problem> {
        let busy = || RequestError::new(ErrorCode::Overloaded, "too many concurrent scenario requests");
        let _place = self.0.waiting.try_acquire().map_err(|_| busy())?;
        let turn = timeout_at(call.time(None).deadline(), async {
            let simulator = Arc::clone(&self.0.simulator).lock_owned().await;
            sleep(simulator.pause_at(Instant::now())).await;
            simulator
        });
        let mut simulator = turn.await.map_err(|_| busy())?;
        let payer = call.service.meters.payer(&call.permit);
        // The lock is kept until the end, also if the client is gone by then.
        let result = spawn_blocking(move || {
            let before = thread_time();
            let simulate = || catch_unwind(AssertUnwindSafe(|| run(&mut simulator.told)));
            let result = in_background(|| payer.measure(simulate));
            simulator.charge(Instant::now(), thread_time().saturating_sub(before) / DISCOUNT);
            result.ok()
        });
        result
            .await
            .ok()
            .flatten()
            .ok_or_else(|| Problem::internal("the simulation has failed; the node's log says why"))
    }
}

impl SimulatorState {
    fn pause_at(&self, now: Instant) -> Duration {
        self.paid_off_at.map_or(Duration::ZERO, |at| at - (now + BURST * CORE_SHARE))
    }

    fn charge(&mut self, now: Instant, cpu: Duration) {
        self.paid_off_at = Some(self.paid_off_at.unwrap_or(now).max(now) + cpu * CORE_SHARE);
    }
}

/// None at all.
impl Default for Scenarios {
    fn default() -> Self {
        Self::new(r#"{"scenarios":[]}"#.to_owned(), None, |_, _| None)
    }
}

impl fmt::Debug for Scenarios {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scenarios").finish_non_exhaustive()
    }
}

async fn answer(call: &Call, json: Bytes) -> HttpResult {
    let bytes = json.len();
    let body = body_of(&call.service, &call.permit, json, bytes, call.time(None).deadline_from_now()).await?;
    Ok(([(header::CONTENT_TYPE, "application/json")], body).into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn simulations_without_a_break_get_a_tenth_of_the_time() {
        let mut simulator = SimulatorState::default();
        let start = Instant::now();
        let mut now = start;
        let each = Duration::from_millis(50);
        for run in 0..1_000 {
            assert!(run > 9 || simulator.pause_at(now).is_zero());
            now += simulator.pause_at(now) + each;
            simulator.charge(now, each);
        }
        assert_eq!((now - start).as_secs(), 494);
    }
}
