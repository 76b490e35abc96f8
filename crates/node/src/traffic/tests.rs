//! What is counted, for how long, and when it is an estimate.

use super::*;
use crate::kv::{Condition, Keys, Txn};

fn read(traffic: &Traffic, keys: &Keys, scanned: u64, now: Instant) {
    RequestTrace::new(None, b"reader").note(|notes| {
        notes.read(keys, scanned);
        traffic.count(notes, 1, 0, now);
    });
}

#[test]
fn a_request_is_forgotten_after_a_minute() {
    let traffic = Traffic::default();
    let start = Instant::now();
    let at = |second| start + Duration::from_secs(second);
    for second in 0..100 {
        read(&traffic, &Keys::One("a".into()), 0, at(second));
    }
    let requests = |second| traffic.report(TrafficTables::default(), at(second)).clients.total.requests;
    assert_eq!([99, 100, 149, 150].map(requests), [60, 50, 10, 0]);
}

#[test]
fn one_scan_outlasts_a_flood_of_distinct_keys_and_all_its_pages_have_one_row() {
    let traffic = Traffic::default();
    let now = Instant::now();
    read(&traffic, &Keys::prefix(b"app/jobs/"), 500, now);
    for number in 0..20_000 {
        read(&traffic, &Keys::One(format!("{number}/{}", "k".repeat(1_000)).into()), 0, now);
    }
    read(&traffic, &Keys::Range { from: "app/jobs/7".into(), to: "app/jobs0".into() }, 100, now);
    let own = traffic.report(TrafficTables::default(), now);
    assert!(own.keys.rows.len() <= LEADERS && own.keys.rows[1].estimated);
    assert!(matches!(&own.keys.rows[1].name, TopKeys::Key(key) if key.len() < 200 && key.ends_with('…')));
    let both = merged(&[own.clone(), own.clone()], 1);
    let row = &both.keys.rows[0];
    assert_eq!(
        (&row.name, row.counts.scanned_rows, row.estimated),
        (&TopKeys::Prefix("app/jobs/".into()), 1_200, false)
    );
    // A member that has dropped rows may have dropped this one.
    let mut other = own.clone();
    other.keys.rows.remove(0);
    assert!(merged(&[own, other], 1).keys.rows.iter().all(|row| row.estimated));
}

#[test]
fn a_transaction_counts_once_for_a_prefix_and_each_value_for_its_key() {
    let traffic = Traffic::default();
    let mut txn = Txn::put("a/large".into(), vec![0; 1_000].into(), Condition::Always);
    txn.success.extend(Txn::put("a/small".into(), "".into(), Condition::Always).success);
    RequestTrace::new(None, b"").note(|notes| {
        notes.txn(&txn, &|| None);
        notes.request_bytes = 1_040;
        traffic.count(notes, 1, 0, Instant::now());
    });
    let report = traffic.report(TrafficTables::default(), Instant::now());
    assert_eq!((report.prefixes.rows[0].counts.requests, report.prefixes.rows[0].counts.bytes), (1, 1_040));
    assert_eq!(report.keys.rows.iter().map(|row| row.counts.bytes).collect::<Vec<_>>(), [1_020, 20]);
}

#[test]
fn the_slowest_request_outlasts_its_victims() {
    let traffic = Traffic::default();
    let now = Instant::now();
    for took_ms in [900].into_iter().chain(100..800) {
        traffic.keep_slow(took_ms, now, || SlowRequest { took_ms, ..SlowRequest::default() });
    }
    let slow = traffic.report(TrafficTables::default(), now).slow;
    assert_eq!((slow.len(), slow[0].took_ms, slow[1].took_ms), (SLOW_REQUESTS_MAX, 900, 799));
}

#[test]
fn a_request_that_ends_early_blames_the_stage_that_it_was_in() {
    let started = Instant::now();
    let trace = RequestTrace::new(None, b"");
    trace.enter(RequestStage::Upload);
    trace.enter(RequestStage::Commit);
    assert_eq!(trace.notes().unwrap().longest_stage(started, started + Duration::from_hours(24)).0, "commit");
}
