//! What is counted, for how long, and when it is an estimate.

use kuberaft_core::kv::{Condition, Keys, Txn};

use super::*;

fn read(traffic: &Traffic, keys: &Keys, scanned: u64, now: Instant) {
    RequestTrace::new(None, b"reader", RequestName::default()).note(|notes| {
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
    RequestTrace::new(None, b"", RequestName::default()).note(|notes| {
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
    let trace = RequestTrace::new(None, b"", RequestName::default());
    trace.enter(RequestStage::Upload);
    trace.enter(RequestStage::Commit);
    assert_eq!(trace.notes().unwrap().longest_stage(started, started + Duration::from_hours(24)).0, "commit");
}

fn calling(agent: &str, path: &'static str, key: &str) -> RequestTrace {
    let trace = RequestTrace::new(None, agent.as_bytes(), RequestName { verb: "", path });
    trace.note(|notes| notes.read(&Keys::One(key.to_owned().into()), 0));
    trace
}

#[test]
fn work_ranks_the_clients_and_names_the_method_and_prefix_that_cause_most_of_it() {
    let traffic = Traffic::default();
    for number in 0..100 {
        let small = calling("chatty", "Range", &format!("app{number}/a"));
        small.note(|notes| traffic.count(notes, 1, 0, Instant::now()));
        traffic.count_work(&small, 10, 0);
        traffic.count_work(&calling("heavy", "Range", "light/a"), 1, 0);
    }
    let costly = calling("heavy", "Txn", "orders/1");
    costly.note(|notes| traffic.count(notes, 1, 0, Instant::now()));
    traffic.count_work(&costly, 5_000, 0);
    let own = traffic.report(TrafficTables::default(), Instant::now());
    let both = merged(&[own.clone(), own], 5);
    assert_eq!(both.clients.rows.iter().map(|row| row.counts.work_us).collect::<Vec<_>>(), [10_200, 2_000]);
    let causes: Vec<_> = both.causes.iter().map(|cause| (&*cause.request, cause.prefix.as_deref())).collect();
    assert_eq!(causes, [("Txn", Some("orders/")), ("Range", None)]);
}

#[test]
fn a_delete_is_charged_for_the_rows_that_apply_visits_and_only_once() {
    let traffic = Traffic::default();
    let trace = RequestTrace::new(None, b"", RequestName { verb: "", path: "DeleteRange" });
    trace.note(|notes| notes.read(&Keys::prefix(b"jobs/"), 100_000));
    trace.enter(RequestStage::Commit);
    for _ in 0..2 {
        trace.note(|notes| traffic.count(notes, 1, 0, Instant::now()));
    }
    let report = traffic.report(TrafficTables::default(), Instant::now());
    assert_eq!((report.clients.total.work_us, report.prefixes.total.requests), (50_020, 1));
    assert_eq!(report.causes[0].prefix.as_deref(), Some("jobs/"));
}

#[tokio::test]
async fn a_task_is_charged_no_more_than_its_thread_has_worked_however_long_it_waits() {
    let traffic = std::sync::Arc::<Traffic>::default();
    let before = thread_time();
    let task = async {
        let began = thread_time();
        while thread_time() < began + Duration::from_millis(2) {}
        std::thread::sleep(Duration::from_millis(20));
        tokio::time::sleep(Duration::from_millis(20)).await;
    };
    Payer::new(&traffic, &calling("job", "HashKV", "a")).run(task).await;
    let worked = thread_time().saturating_sub(before);
    let charged = traffic.report(TrafficTables::default(), Instant::now()).clients.total.work_us;
    assert!((2_000..=worked.as_micros()).contains(&charged.into()), "{charged} of {worked:?}");
}
