//! Shows that the checks can fail.

use kuberaft_client::store::internal::ClientBug;

use super::run;
use super::world::Bug;

#[test]
#[ignore = "the suite `apps` runs it"]
fn each_wrong_rule_is_found() {
    // The seed at which a search from 0 has ended is tried first, which only saves time.
    for (bug, first_seed, symptom) in [
        (Bug::RetryReadsThePresent, 13, "reads that are not its own"),
        (Bug::EndedCallDeletesItsKey, 15, "two clients hold the lock"),
        (Bug::Client(ClientBug::FallbackNeverEnds), 128, "stays stale"),
        (Bug::Client(ClientBug::RenewalWaits), 49, "cost a session"),
        (Bug::Client(ClientBug::WatchForgetsSilence), 8, "stays stale"),
        (Bug::Client(ClientBug::CallForgetsSilence), 8, "never leave"),
        (Bug::Client(ClientBug::LeaseCountsLate), 15, "expired while its session"),
        (Bug::Client(ClientBug::WatchResumesFromNow), 0, "was followed by"),
        (Bug::Client(ClientBug::CancelledJoinStays), 0, "left its key in the queue"),
        (Bug::Client(ClientBug::NameIsOneAddress), 35, "cost a session"),
        (Bug::Client(ClientBug::RetryHasNoBound), 15, "were applied"),
        (Bug::CertificateIsReadOnce, 3, "never got its turn"),
        (Bug::RetryAppliesAgain, 0, "were applied"),
    ] {
        let is_found = |seed| run(seed, Some(bug)).is_err_and(|text| text.contains(symptom));
        assert!([first_seed; 3].into_iter().chain(0..500).any(is_found), "{bug:?} was not found");
    }
}
