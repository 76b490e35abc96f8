//! Large values are in the value file: they come back whole, damage is found, and earlier directories are converted.

use std::cell::RefCell;
use std::fs;
use std::path::PathBuf;
use std::rc::Rc;

use kuberaft_types::FeatureLevel;
use serde_json::{Value, json};

use super::crash::after_a_crash;
use super::*;
use crate::storage::state::database::at_flush;

pub(super) fn of_format(format: u32) -> (tempfile::TempDir, SledStore) {
    let directory = temporary();
    let (meta, node_id) = (meta(directory.path()), NodeId(1));
    meta.put("identity", &json!({"format": format, "node_id": node_id, "name": "a", "cluster_id": null}))
        .unwrap();
    SledStore::create(&meta, directory.path()).unwrap();
    let state = SledStore::open(meta, directory.path()).unwrap();
    (directory, state)
}

fn file(data: &Path) -> PathBuf {
    generation_path(data, generations(data).unwrap()[0]).join("values")
}

/// Rows on both sides of the threshold, deletions and outcomes.
fn mixed(entries: std::ops::RangeInclusive<u64>) -> Vec<StateRecord> {
    let bytes = |index: u64| [0, 511, 512, 4096, 70_000][usize::try_from(index % 5).unwrap()];
    entries.flat_map(|index| [row(index, bytes(index)), outcome(index)]).collect()
}

fn value_bytes(records: &[StateRecord]) -> u64 {
    let length =
        |record: &StateRecord| if let StateRecord::Row(row) = record { row.value().len() as u64 } else { 0 };
    records.iter().map(length).filter(|bytes| *bytes >= 512).sum()
}

fn write(state: &mut SledStore, records: &[StateRecord], checkpoint: Checkpoint) {
    assert!(state.make_room(records).unwrap());
    state.write(records).unwrap();
    state.commit(checkpoint).unwrap();
}

#[test]
fn values_come_back_in_order_and_those_that_were_not_committed_are_overwritten() {
    let (directory, mut state) = of_format(6);
    let (data, first) = (directory.path(), mixed(1..=600));
    write(&mut state, &first, checkpoint(600));
    assert_eq!(fs::metadata(file(data)).unwrap().len(), value_bytes(&first));
    state.write(&[row(601, 900_000)]).unwrap();
    drop(state);
    let mut state = check(open(data), data, &checkpoint(600), &first);
    write(&mut state, &mixed(601..=620), checkpoint(620));
    check(state, data, &checkpoint(620), &mixed(1..=620));
}

#[test]
fn a_flipped_bit_a_short_file_and_a_missing_one_are_damage() {
    let (directory, mut state) = of_format(6);
    write(&mut state, &mixed(1..=600), checkpoint(600));
    drop(state);
    let (path, whole) = (file(directory.path()), fs::read(file(directory.path())).unwrap());
    let is_damaged = |what: &str| {
        let error = try_open(directory.path()).and_then(|state| state.restore(&mut |_| {})).unwrap_err();
        let text = error.to_string();
        assert!(error.exit_code() == 3 && text.contains("values") && text.contains(what), "{error}");
    };
    for at in [0, 512, whole.len() / 2, whole.len() - 1] {
        let mut changed = whole.clone();
        changed[at] ^= 1;
        fs::write(&path, changed).unwrap();
        is_damaged("checksum");
    }
    fs::write(&path, &whole[..whole.len() - 1]).unwrap();
    is_damaged("bytes instead of");
    fs::remove_file(&path).unwrap();
    is_damaged("missing");
    fs::write(&path, whole).unwrap();
    assert_eq!(restored(&open(directory.path())), mixed(1..=600));
}

#[test]
fn a_rewrite_drops_dead_values_and_a_crash_at_any_flush_leaves_one_state() {
    let (directory, mut state) = of_format(6);
    let data = directory.path().to_owned();
    state.rewrite_floor_bytes = 100_000;
    write(&mut state, &mixed(1..=100), checkpoint(100));
    let live = mixed(91..=100);
    assert!(state.needs_rewrite(StoredBytes(value_bytes(&live))).unwrap());
    state.begin_rewrite(checkpoint(100).applied, Box::new(live.into_iter())).unwrap();
    write(&mut state, &mixed(101..=160), checkpoint(160));
    let (seen, crashed) = (Rc::new(RefCell::new(Vec::new())), data.clone());
    let noted = Rc::clone(&seen);
    let crash = move || noted.borrow_mut().push(after_a_crash(&crashed).1);
    at_flush::act(crash, || while state.continue_rewrite().unwrap() {});
    seen.borrow_mut().dedup();
    assert!(*seen.borrow() == [mixed(1..=160), mixed(91..=160)]);
    assert_eq!(fs::metadata(file(&data)).unwrap().len(), value_bytes(&mixed(91..=160)));
    check(state, &data, &checkpoint(160), &mixed(91..=160));
}

#[test]
fn a_directory_of_format_5_stays_so_until_its_cluster_cannot_go_back_and_is_then_converted() {
    let (directory, mut state) = of_format(5);
    let data = directory.path();
    let format = || meta(data).get::<Value>("identity").unwrap().unwrap()["format"].clone();
    let at_level = |index, level| {
        let configuration = Configuration { feature_level: FeatureLevel(level), ..Configuration::default() };
        Checkpoint { configuration: Arc::new(configuration), ..checkpoint(index) }
    };
    write(&mut state, &mixed(1..=50), at_level(50, 2));
    drop(state);
    assert_eq!((format(), file(data).exists()), (json!(5), false));

    let (mut state, all) = (open(data), mixed(1..=70));
    state.rewrite_floor_bytes = 100_000;
    assert_eq!(restored(&state), mixed(1..=50));
    assert!(!state.needs_rewrite(StoredBytes(value_bytes(&all))).unwrap());
    write(&mut state, &mixed(51..=60), at_level(60, 3));
    write(&mut state, &mixed(61..=70), at_level(70, 3));
    assert_eq!(fs::metadata(file(data)).unwrap().len(), value_bytes(&mixed(61..=70)));
    assert_eq!(restored(&state), all);
    assert!(state.needs_rewrite(StoredBytes(value_bytes(&all))).unwrap());
    state.begin_rewrite(checkpoint(70).applied, Box::new(all.clone().into_iter())).unwrap();
    while state.continue_rewrite().unwrap() {}
    assert!(!state.needs_rewrite(StoredBytes(value_bytes(&all))).unwrap());
    drop(check(state, data, &at_level(70, 3), &all));
    assert_eq!((format(), fs::metadata(file(data)).unwrap().len()), (json!(6), value_bytes(&all)));
}
