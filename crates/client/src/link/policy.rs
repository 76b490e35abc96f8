//! Decides where a request goes, when a member is given up, and what may be repeated. It reads no clock and does no I/O.

use std::time::Duration;

use hyper::StatusCode;
use kuberaft_types::internal::Backoff;
use tokio::time::Instant;

#[cfg(feature = "fuzzing")]
pub(crate) use super::planted::Rules;
#[cfg(not(feature = "fuzzing"))]
pub(crate) use super::rules::Rules;
use crate::client::wire::ALREADY_FORWARDED;
use crate::client::{ClientError, WriteOutcome};

/// A write with an idempotency key is not repeated for longer than this: well below the ten minutes for which its
/// outcome is remembered.
pub(super) const REPEAT_MAX: Duration = Duration::from_mins(5);
/// One address may be a load balancer. So many attempts probably reach more than one of its members.
const BALANCED_ATTEMPTS: u32 = 3;
/// For so long after a response, a write needs no probe. A busy client then pays for none.
pub(super) const PROOF_LIFETIME: Duration = Duration::from_millis(100);
/// After so long, HTTP/2 is tried again. Behind a load balancer, a member that fails looks like a proxy without it.
pub(super) const HTTP1_FALLBACK_TIME: Duration = Duration::from_mins(1);
/// How often a connection that ends without a response is tried, before that counts as a proxy without HTTP/2.
pub(super) const HTTP2_ATTEMPTS: u32 = BALANCED_ATTEMPTS;
/// A second upload of more than this would slow the first one down.
pub(super) const HEDGED_BYTES_MAX: u64 = 64 << 10;
/// Opening a watch takes a member no work, so the next one is asked soon, however long the timeout is.
const OPENING_PATIENCE: Duration = Duration::from_millis(1_500);

/// What repeating a request can do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestKind {
    /// No harm.
    Read,
    /// It may take effect twice.
    Write,
    /// A write with an idempotency key, which takes effect once.
    Idempotent,
    /// No harm, and it is urgent: a lease with this TTL has the time `left`.
    Renewal { ttl: Duration, left: Duration },
    /// No harm. The response is a stream.
    Watch,
}

impl RequestKind {
    pub(super) fn is_write(self) -> bool {
        matches!(self, Self::Write | Self::Idempotent)
    }
}

/// The settings that decisions depend on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Policy {
    /// For a call with all its attempts.
    pub(crate) timeout: Duration,
    /// The places that an attempt can go to. A name counts once for each of its addresses.
    pub(crate) endpoints: u32,
    /// A token may be valid at some members only, and a password is the same at all.
    pub(crate) has_token: bool,
    /// Whether a write is repeated until its timeout while the store is full.
    pub(crate) waits_for_space: bool,
    /// Whether calls try to share an HTTP/2 connection.
    pub(crate) multiplexes: bool,
    pub(crate) rules: Rules,
}

impl Policy {
    pub(super) fn new(timeout: Duration) -> Self {
        let rules = Rules::default();
        Self { timeout, endpoints: 1, has_token: false, waits_for_space: true, multiplexes: false, rules }
    }

    /// Returns how long one endpoint may take to respond: a silent one must leave time for the others.
    pub(crate) fn share(self) -> Duration {
        self.timeout / self.endpoints
    }

    /// The table of retries, with one row for each kind of request.
    fn rule(self, kind: RequestKind) -> RetryRule {
        let Self { timeout, endpoints, multiplexes, rules, .. } = self;
        let share = self.share();
        // One address may be many members, so two more get their turn. With a list, the shares already leave time for the
        // others, and only a large transfer still runs after its share.
        let hedge_after =
            if endpoints == 1 { Some(timeout / BALANCED_ATTEMPTS) } else { multiplexes.then_some(share) };
        // Nobody waits for watches and renewals, and all clients of a cluster make them at once when it is in trouble.
        let patient_pause_max = |timeout: Duration| Backoff::OUTAGE.first().min(timeout / 10);
        let read = RetryRule {
            timeout,
            start_within: timeout,
            send_within: share,
            respond_within: share,
            hedge_after,
            probes_hedge: true,
            pause_max: Backoff::ENDPOINTS.first(),
            refusals_max: endpoints,
        };
        match kind {
            RequestKind::Read => read,
            RequestKind::Idempotent => RetryRule { start_within: timeout.min(REPEAT_MAX), ..read },
            RequestKind::Write => RetryRule { respond_within: timeout, hedge_after: None, ..read },
            RequestKind::Watch => RetryRule {
                hedge_after: Some(OPENING_PATIENCE.min(timeout / BALANCED_ATTEMPTS)),
                probes_hedge: false,
                pause_max: patient_pause_max(timeout),
                refusals_max: endpoints.max(BALANCED_ATTEMPTS),
                ..read
            },
            RequestKind::Renewal { ttl, left } => RetryRule {
                timeout: left,
                start_within: left,
                send_within: left,
                respond_within: left,
                hedge_after: Some(rules.renewal_patience(ttl)),
                probes_hedge: false,
                pause_max: patient_pause_max(left),
                refusals_max: endpoints.max(BALANCED_ATTEMPTS),
            },
        }
    }

    /// Returns what follows an attempt that has failed with `error`.
    pub(super) fn retry_after(self, kind: RequestKind, error: &ClientError) -> Retry {
        let status = match error {
            ClientError::Problem(problem) => StatusCode::from_u16(problem.status).ok(),
            _ => None,
        };
        let until_timeout = |is_so: bool| if is_so { Retry::UntilTimeout } else { Retry::Never };
        match (kind, error) {
            (RequestKind::Write, _) if error.outcome() == WriteOutcome::Unknown => Retry::Never,
            _ if status == Some(StatusCode::UNAUTHORIZED) && self.has_token => Retry::AtEachMember,
            _ if has_code(error, "no_space") && is_members_fault(error) && !self.waits_for_space => {
                Retry::AtEachMember
            }
            (RequestKind::Watch, ClientError::Problem(_)) => {
                until_timeout(status >= Some(StatusCode::TOO_MANY_REQUESTS))
            }
            // A watch outlasts any timeout, so it has to end when no member accepts the client.
            (RequestKind::Watch, _) if error.is_misunderstanding() => Retry::AtEachMember,
            (RequestKind::Watch, ClientError::Unexpected { .. }) => Retry::UntilTimeout,
            _ => until_timeout(is_members_fault(error)),
        }
    }
}

/// How the attempts of one kind of request are timed.
#[derive(Clone, Copy)]
struct RetryRule {
    /// For the whole call.
    timeout: Duration,
    /// No attempt begins later in the call than this.
    start_within: Duration,
    /// For an attempt's connection and probe.
    send_within: Duration,
    respond_within: Duration,
    /// After so long, a hedged attempt begins. The first goes on, because a slow member looks like one that hangs.
    hedge_after: Option<Duration>,
    /// Whether a hedged attempt goes only to a ready member. If the whole cluster is in trouble, a copy would add to that.
    probes_hedge: bool,
    /// The pause after each round of the endpoints grows up to this.
    pause_max: Duration,
    /// So many refusals that may each be one member's count as the cluster's.
    refusals_max: u32,
}

/// Whether a request is sent again, to the next member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Retry {
    Never,
    /// Waiting does not help, but another member may respond differently.
    AtEachMember,
    UntilTimeout,
}

/// Whether a member is asked for its readiness before it gets the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Probe {
    None,
    /// Any response will do.
    Alive,
    Ready,
}

/// How to make one attempt.
#[derive(Clone, Copy, Debug)]
pub(super) struct Attempt {
    pub(super) began: Instant,
    pub(super) probe: Probe,
    /// For the connection and the probe.
    pub(super) send_by: Instant,
    pub(super) respond_by: Instant,
    /// The same if the request or its response is large, and may need more than a share.
    pub(super) transfer_by: Instant,
    pub(super) requires_leader: bool,
    /// An earlier attempt is still waiting.
    pub(super) is_hedge: bool,
}

/// The attempts of one call.
pub(super) struct Retries {
    policy: Policy,
    kind: RequestKind,
    rule: RetryRule,
    started: Instant,
    failures: u32,
    /// Those of the failures that call for [`Retry::AtEachMember`].
    refusals: u32,
    running: u32,
    next: Option<Instant>,
    has_met_no_leader: bool,
    /// No further attempt may begin.
    is_final: bool,
    /// The one that says most.
    error: Option<ClientError>,
}

impl Retries {
    pub(super) fn new(policy: Policy, kind: RequestKind, now: Instant) -> Self {
        Self {
            policy,
            kind,
            rule: policy.rule(kind),
            started: now,
            failures: 0,
            refusals: 0,
            running: 0,
            next: Some(now),
            has_met_no_leader: false,
            is_final: false,
            error: None,
        }
    }

    /// Returns when the next attempt is due, unless one ends before.
    pub(super) fn next(&self) -> Option<Instant> {
        self.next
    }

    pub(super) fn begin(&mut self, now: Instant) -> Attempt {
        let RetryRule { timeout, send_within, respond_within, hedge_after, probes_hedge, .. } = self.rule;
        let Policy { endpoints, multiplexes, rules, .. } = self.policy;
        let deadline = self.started + timeout;
        let is_hedge = self.running > 0;
        let (probe, send_within) = if is_hedge && probes_hedge {
            // A member that is slow to say that it is ready is no better than the first.
            (Probe::Ready, send_within.min(timeout / 8))
        } else if self.kind.is_write() && endpoints > 1 && !multiplexes {
            // The kernel accepts connections for a process that hangs, and a write that is left there has an unknown outcome.
            // If no other member is ready either, any may have the write: it waits for a leader, or says why it refuses.
            (if self.failures + 1 < endpoints { Probe::Ready } else { Probe::Alive }, send_within)
        } else {
            (Probe::None, send_within)
        };
        let has_tried_all =
            self.failures >= endpoints.max(BALANCED_ATTEMPTS) || now >= self.started + timeout / 2;
        let falls_back = self.has_met_no_leader && rules.watches_without_leader(has_tried_all);
        self.running += 1;
        self.schedule(hedge_after.map(|after| now + after));
        let respond_by = deadline.min(now + respond_within);
        Attempt {
            began: now,
            probe,
            send_by: deadline.min(now + send_within),
            respond_by,
            transfer_by: if hedge_after.is_some() { deadline } else { respond_by },
            requires_leader: self.kind == RequestKind::Watch && !falls_back,
            is_hedge,
        }
    }

    /// Leaves the bandwidth to a large transfer, until there is just time to repeat it elsewhere.
    pub(super) fn hold_back(&mut self) {
        self.next = self.next.map(|next| next.max(self.started + self.rule.timeout * 2 / 3));
    }

    /// An attempt needs a tenth of the timeout. If the deadline ended it after it was sent, its outcome would be unknown, and
    /// that would hide the definite result of the attempt before.
    fn schedule(&mut self, start: Option<Instant>) {
        let limit = self.rule.start_within;
        self.next = start.filter(|start| !self.is_final && *start + limit / 10 < self.started + limit);
    }

    /// Notes a failed attempt. Returns the error of the whole call if that ends with it.
    pub(super) fn fail(
        &mut self,
        attempt: &Attempt,
        error: ClientError,
        was_sent: bool,
        now: Instant,
    ) -> Option<ClientError> {
        self.running -= 1;
        self.failures += 1;
        self.has_met_no_leader |= has_code(&error, "no_leader");
        let retry = self.policy.retry_after(self.kind, &error);
        self.refusals += u32::from(retry == Retry::AtEachMember);
        if retry == Retry::Never || retry == Retry::AtEachMember && self.refusals >= self.rule.refusals_max {
            if !self.kind.is_write() || is_result(&error) {
                return Some(error);
            }
            self.is_final = true;
        }
        if was_sent || !attempt.is_hedge {
            self.keep_if_telling(error);
        }
        self.schedule(Some(now + self.pause()));
        if self.running == 0 && self.next.is_none() { self.error.take() } else { None }
    }

    fn pause(&self) -> Duration {
        if !self.failures.is_multiple_of(self.policy.endpoints) {
            return Duration::ZERO;
        }
        let rounds = self.failures / self.policy.endpoints;
        (Backoff::ENDPOINTS.first() * rounds).min(self.rule.pause_max)
    }

    fn keep_if_telling(&mut self, error: ClientError) {
        let tells_less = self.error.as_ref().is_some_and(|earlier| match (earlier.outcome(), &error) {
            // That a later attempt was certainly not applied says nothing of the earlier one.
            (WriteOutcome::Unknown, _) => self.kind.is_write() && error.outcome() == WriteOutcome::NotApplied,
            (_, ClientError::Timeout { sent: false }) => true,
            // Only a member that works can know that.
            _ if has_code(earlier, "no_space")
                && error.outcome() == WriteOutcome::NotApplied
                && is_outage(&error) =>
            {
                true
            }
            (_, ClientError::Connect { .. }) => matches!(earlier, ClientError::Problem(_)),
            // A follower forwards a write only once, and the earlier attempt has told how that ended.
            _ => is_already_forwarded(&error),
        });
        self.is_final |= tells_less && is_already_forwarded(&error);
        if !tells_less {
            self.error = Some(error);
        }
    }
}

fn is_among(status: u16, statuses: &[StatusCode]) -> bool {
    statuses.iter().any(|each| *each == status)
}

fn is_members_fault(error: &ClientError) -> bool {
    const TEMPORARY: [StatusCode; 3] =
        [StatusCode::TOO_MANY_REQUESTS, StatusCode::SERVICE_UNAVAILABLE, StatusCode::GATEWAY_TIMEOUT];
    match error {
        ClientError::Connect { .. }
        | ClientError::NotSent(_)
        | ClientError::Broken(_)
        | ClientError::Timeout { .. } => true,
        ClientError::Problem(problem) => is_among(problem.status, &TEMPORARY),
        // A proxy says so of the member behind it.
        ClientError::Unexpected { status, .. } => {
            is_among(*status, &TEMPORARY) || *status == StatusCode::BAD_GATEWAY
        }
        ClientError::Endpoint(_) | ClientError::TargetTooLong | ClientError::IdempotencyKey(_) => false,
    }
}

/// Whether something that lives long waits until a call no longer ends with this error.
pub(crate) fn is_outage(error: &ClientError) -> bool {
    is_members_fault(error) && !is_already_forwarded(error) && !has_code(error, "no_space")
}

/// Whether the state machine gave this response, so that it holds for every attempt with the same idempotency key.
pub(super) fn is_result(error: &ClientError) -> bool {
    const RESULTS: [StatusCode; 3] =
        [StatusCode::NOT_FOUND, StatusCode::PRECONDITION_FAILED, StatusCode::UNPROCESSABLE_ENTITY];
    matches!(error, ClientError::Problem(problem) if is_among(problem.status, &RESULTS))
        || has_code(error, "reads_gone")
}

fn is_already_forwarded(error: &ClientError) -> bool {
    matches!(error, ClientError::Problem(problem) if problem.reason.as_deref() == Some(ALREADY_FORWARDED))
}

pub(crate) fn has_code(error: &ClientError, code: &str) -> bool {
    matches!(error, ClientError::Problem(problem) if problem.code == code)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn retries(kind: RequestKind, endpoints: u32, now: Instant) -> Retries {
        let policy = Policy { endpoints, has_token: true, waits_for_space: false, ..Policy::new(9 * SECOND) };
        Retries::new(policy, kind, now)
    }

    #[test]
    fn the_last_attempt_leaves_time_for_its_answer() {
        let now = Instant::now();
        for (failed_ms, ends) in [(8_099, false), (8_101, true)] {
            let mut call = retries(RequestKind::Read, 3, now);
            let (attempt, failed) = (call.begin(now), now + Duration::from_millis(failed_ms));
            assert_eq!(
                call.fail(&attempt, ClientError::Timeout { sent: true }, true, failed).is_some(),
                ends
            );
        }
    }

    #[test]
    fn behind_one_address_only_what_may_be_repeated_gets_a_second_attempt_while_the_first_waits() {
        let now = Instant::now();
        for (kind, next) in [(RequestKind::Idempotent, Some(now + 3 * SECOND)), (RequestKind::Write, None)] {
            let mut call = retries(kind, 1, now);
            assert_eq!(call.begin(now).respond_by, now + 9 * SECOND);
            assert_eq!(call.next(), next);
        }
    }

    #[test]
    fn a_refused_token_or_a_full_store_ends_a_call_once_each_member_has_said_so() {
        let refusals =
            [(StatusCode::UNAUTHORIZED, "unauthenticated"), (StatusCode::SERVICE_UNAVAILABLE, "no_space")];
        for (status, code) in refusals {
            let now = Instant::now();
            let mut call = retries(RequestKind::Idempotent, 3, now);
            let mut refusal = crate::link::refusal(status, code, "");
            refusal.outcome = Some(WriteOutcome::NotApplied);
            let ends = [(); 3].map(|()| {
                let attempt = call.begin(now);
                call.fail(&attempt, refusal.clone().into(), true, now).is_some()
            });
            assert_eq!(ends, [false, false, true], "{code}");
        }
    }

    #[test]
    fn a_refusal_does_not_end_a_write_while_another_attempt_may_still_apply_it() {
        let now = Instant::now();
        let mut call = retries(RequestKind::Idempotent, 1, now);
        let (first, second) = (call.begin(now), call.begin(now + 3 * SECOND));
        let refused = crate::link::refusal(hyper::StatusCode::FORBIDDEN, "forbidden", "");
        assert!(call.fail(&second, refused.into(), true, now + 3 * SECOND).is_none());
        assert_eq!(call.next(), None);
        let error = call.fail(&first, ClientError::Timeout { sent: true }, true, now + 9 * SECOND);
        assert_eq!(error.unwrap().outcome(), WriteOutcome::Unknown);
    }
}
