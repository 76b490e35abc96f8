//! Wrong rules that a test can give a client, to show that the proof on virtual time finds them.

use std::time::Duration;

use super::rules;
use crate::types::Revision;

/// Longer than any run.
const NEVER: Duration = Duration::from_hours(24);

/// A wrong rule of the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientBug {
    /// A watch that has met one member without a leader never asks for a leader again.
    FallbackNeverEnds,
    /// A renewal waits for its response, and is not repeated in time.
    RenewalWaits,
    /// Each `next()` of a watch counts the silence anew, so that beside a timer it never adds up.
    WatchForgetsSilence,
    /// A cancelled call takes with it what it has learned.
    CallForgetsSilence,
    /// A holder counts on its lease for longer than its TTL.
    LeaseCountsLate,
    /// A watch resumes from the present.
    WatchResumesFromNow,
    /// A call that is cancelled while it joins a queue leaves its key there.
    CancelledJoinStays,
    /// Every attempt goes to the first address of a name.
    NameIsOneAddress,
    /// A retry is applied as a new write if the cluster has forgotten the first attempt.
    RetryHasNoBound,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rules {
    sound: rules::Rules,
    pub(crate) bug: Option<ClientBug>,
}

impl Rules {
    fn unless<T>(self, bug: ClientBug, wrong: T, sound: T) -> T {
        if self.bug == Some(bug) { wrong } else { sound }
    }

    pub(super) fn avoids_member(self, silent_for: Duration, share: Duration) -> bool {
        self.unless(ClientBug::CallForgetsSilence, false, self.sound.avoids_member(silent_for, share))
    }

    pub(super) fn addresses_in_turn(self, count: usize) -> usize {
        self.unless(ClientBug::NameIsOneAddress, 1, self.sound.addresses_in_turn(count))
    }

    pub(super) fn bounds_writes(self) -> bool {
        self.unless(ClientBug::RetryHasNoBound, false, self.sound.bounds_writes())
    }

    pub(super) fn watch_patience(self, interval: Duration) -> Duration {
        self.unless(ClientBug::WatchForgetsSilence, NEVER, self.sound.watch_patience(interval))
    }

    pub(super) fn watches_without_leader(self, has_tried_all: bool) -> bool {
        self.unless(ClientBug::FallbackNeverEnds, true, self.sound.watches_without_leader(has_tried_all))
    }

    pub(super) fn fallback_time(self) -> Duration {
        self.unless(ClientBug::FallbackNeverEnds, NEVER, self.sound.fallback_time())
    }

    pub(super) fn resume_after(self, through: Option<Revision>) -> Option<Revision> {
        self.unless(ClientBug::WatchResumesFromNow, None, self.sound.resume_after(through))
    }

    pub(crate) fn undoes_pending_join(self) -> bool {
        self.unless(ClientBug::CancelledJoinStays, false, self.sound.undoes_pending_join())
    }

    pub(super) fn renewal_patience(self, ttl: Duration) -> Duration {
        self.unless(ClientBug::RenewalWaits, ttl * 2 / 3, self.sound.renewal_patience(ttl))
    }

    pub(super) fn lease_time(self, ttl: Duration) -> Duration {
        self.unless(ClientBug::LeaseCountsLate, ttl * 4 / 3, self.sound.lease_time(ttl))
    }
}
