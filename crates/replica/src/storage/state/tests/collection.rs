//! Value files are collected one by one: the state stays the same, its size follows the live bytes, and format 6 is converted.

use std::cell::Cell;
use std::fs;
use std::rc::Rc;

use bytes::Bytes;
use kuberaft_core::kv::{
    Action, COMPRESSION_LEVEL, Command, Condition, Keys, Op, RELEASE_LEVEL, Store, Txn, compress_entry,
    decode_entry,
};
use kuberaft_types::FeatureLevel;
use kuberaft_types::internal::Random;

use super::crash::after_a_crash;
use super::values::recorded;
use super::*;
use crate::storage::state::database::at_flush;

const FILE_BYTES: u64 = 64 << 10;
const VALUE_BYTES: usize = 2_000;
const KEYS: u64 = 200;

/// A store and its state on disk, driven as apply and the checkpointer do it.
struct DrivenState {
    directory: tempfile::TempDir,
    state: SledStore,
    store: Store,
    index: u64,
    level: FeatureLevel,
    random: Random,
}

fn hash_of(checkpoint: &Checkpoint, records: Vec<StateRecord>) -> u64 {
    let mut store = Store::at(checkpoint.revision);
    for record in records {
        store.load(record);
    }
    store.release_previous(checkpoint.configuration.feature_level);
    store.hash()
}

impl DrivenState {
    fn new(level: u64) -> Self {
        let directory = temporary();
        let mut state = open(directory.path());
        state.set_disk_limits(0, FILE_BYTES);
        let (store, random) = (Store::default(), Random::from_seed(7));
        let mut node = Self { directory, state, store, index: 0, level: FeatureLevel(level), random };
        (0..KEYS).for_each(|key| node.put(key));
        node
    }

    fn data(&self) -> &Path {
        self.directory.path()
    }

    fn apply(&mut self, action: Action) {
        self.index += 1;
        let mut records = Vec::new();
        let plain = Command::from(action).encode();
        let entry = compress_entry(&plain, 1024).filter(|_| self.level >= COMPRESSION_LEVEL).unwrap_or(plain);
        let (submission, frames) = decode_entry(&entry).unwrap();
        let (level, index) = (self.level, LogIndex(self.index));
        frames
            .lend(&mut self.store, |store| store.execute(level, index, LogTime(0), submission, &mut records))
            .unwrap();
        self.store.release_previous(self.level);
        let configuration = Arc::new(Configuration { feature_level: self.level, ..Configuration::default() });
        assert!(self.state.make_room(&records).unwrap());
        self.state.write(&records).unwrap();
        let revision = self.store.revision();
        self.state.commit(Checkpoint { revision, configuration, ..checkpoint(self.index) }).unwrap();
    }

    fn put(&mut self, key: u64) {
        let bytes = if key.is_multiple_of(10) { 20 } else { VALUE_BYTES };
        let value = Bytes::from(vec![self.index.to_le_bytes()[0]; bytes]);
        self.apply(Txn::put(format!("key-{key}").into(), value, Condition::Always).into());
    }

    fn overwrite(&mut self, count: usize) {
        for _ in 0..count {
            let key = self.random.next_u64() % KEYS;
            self.put(key);
        }
        self.apply(Action::Compact(self.store.revision()));
    }

    /// Begins a round if one is due, and returns whether it was.
    fn begin(&mut self) -> bool {
        let is_due = self.state.needs_rewrite(self.store.stored_bytes()).unwrap();
        if is_due {
            self.state.begin_reclaim(self.state.checkpoint().applied, &self.store.view()).unwrap();
        }
        is_due
    }

    fn finish(&mut self) {
        while self.state.continue_rewrite().unwrap() {}
    }

    /// What the files of values take, of either format.
    fn value_bytes(&self) -> u64 {
        let files =
            fs::read_dir(self.data().join("values")).into_iter().flatten().map(|file| file.unwrap().path());
        let singles = generations(self.data()).unwrap().into_iter();
        let singles = singles.map(|number| generation_path(self.data(), number).join("values"));
        files.chain(singles).filter_map(|path| fs::metadata(path).ok()).map(|file| file.len()).sum()
    }

    fn assert_survives_a_crash(&self) {
        let (checkpoint, records) = after_a_crash(self.data());
        assert_eq!(hash_of(&checkpoint, records), self.store.hash());
    }

    /// Finishes the round, and checks what a crash before or after each flush would leave.
    fn finish_with_crashes(&mut self) {
        let (data, hash, crashes) = (self.data().to_owned(), self.store.hash(), Rc::new(Cell::new(0)));
        let counted = Rc::clone(&crashes);
        let crash = move || {
            let (checkpoint, records) = after_a_crash(&data);
            assert_eq!(hash_of(&checkpoint, records), hash);
            counted.set(counted.get() + 1);
        };
        at_flush::act(crash, || self.finish());
        assert!(crashes.get() > 2);
        self.assert_survives_a_crash();
    }
}

#[test]
fn under_random_overwrites_the_files_stay_in_proportion_to_the_live_bytes() {
    let mut node = DrivenState::new(4);
    let mut rounds = 0;
    for _ in 0..150 {
        node.overwrite(10);
        rounds += usize::from(node.begin());
        for _ in 0..6 {
            node.state.continue_rewrite().unwrap();
        }
        assert!(node.value_bytes() <= node.store.size_bytes() * 16 / 10 + FILE_BYTES);
    }
    assert!(rounds > 5, "{rounds} rounds");
    assert!(fs::read_dir(node.data().join("values")).unwrap().count() < 30);
    assert_eq!(generations(node.data()).unwrap(), [1], "sled was never rewritten for this");
    node.assert_survives_a_crash();
}

#[test]
fn a_crash_at_any_flush_of_a_collection_and_of_a_rewrite_leaves_the_same_state() {
    let mut node = DrivenState::new(4);
    node.state.rewrite_floor_bytes = 1_000;
    node.overwrite(400);
    let before = node.value_bytes();
    assert!(node.begin());
    node.overwrite(5);
    node.finish_with_crashes();
    assert!(node.value_bytes() < before / 2);
    assert_ne!(generations(node.data()).unwrap(), [1]);
    assert!(!node.begin(), "nothing is left to do");
}

#[test]
fn values_that_are_written_during_a_survey_stay_when_their_file_is_collected() {
    // The open file is still open afterwards, or it has been filled and others have followed.
    for (late_puts, file_bytes) in [(1, u64::MAX), (100, FILE_BYTES)] {
        let mut node = DrivenState::new(4);
        node.state.set_disk_limits(0, u64::MAX);
        (0..200).for_each(|_| node.put(1));
        node.overwrite(0);
        node.state.set_disk_limits(0, FILE_BYTES);
        let before = node.value_bytes();
        assert!(node.begin());
        node.state.set_disk_limits(0, file_bytes);
        (0..late_puts).for_each(|key| node.put(KEYS + 1 + key));
        node.finish();
        node.assert_survives_a_crash();
        assert!(node.value_bytes() < before, "the open file was not collected");
        node.put(2);
        node.assert_survives_a_crash();
    }
}

#[test]
fn checkpoints_do_not_wait_for_the_survey_of_a_large_store() {
    let mut node = DrivenState::new(4);
    node.state.background_rows_min = KEYS;
    node.overwrite(400);
    let before = node.value_bytes();
    let (release, held) = std::sync::mpsc::channel::<()>();
    let caller = std::thread::current().id();
    let records: Vec<StateRecord> = node.store.state_records().collect();
    let live = records.into_iter().inspect(move |_| {
        assert_ne!(std::thread::current().id(), caller, "a row is read on the thread of the checkpoints");
        assert!(held.recv().is_err());
    });
    node.state.begin_rewrite(node.state.checkpoint().applied, Box::new(live)).unwrap();
    for _ in 0..10 {
        node.overwrite(5);
        assert!(node.state.continue_rewrite().unwrap());
        assert!(!node.begin(), "a second round begins");
    }
    assert!(node.value_bytes() > before);

    drop(release);
    node.finish_with_crashes();
    assert!(node.value_bytes() < before * 3 / 4);
    assert_ne!(generations(node.data()).unwrap(), [1]);
}

#[test]
fn a_delete_of_everything_and_a_compaction_leave_no_value_file() {
    let mut node = DrivenState::new(RELEASE_LEVEL.0);
    let delete = Op::Delete(Keys::From(Bytes::from_static(b"k")));
    node.apply(
        Txn { success: [delete].into_iter().collect(), ..Txn::delete("k".into(), Condition::Always) }.into(),
    );
    node.apply(Action::Compact(node.store.revision()));
    assert!(node.begin());
    node.finish();
    assert_eq!(node.value_bytes(), 0);
    node.put(1);
    node.assert_survives_a_crash();
}

#[test]
fn a_view_that_no_checkpoint_covers_collects_nothing() {
    let mut node = DrivenState::new(4);
    let before = node.value_bytes();
    node.state.begin_reclaim(checkpoint(node.index + 1).applied, &Store::default().view()).unwrap();
    node.finish();
    assert_eq!(node.value_bytes(), before);
}

#[test]
fn a_live_value_that_is_missing_is_damage_and_not_a_missing_key() {
    let mut node = DrivenState::new(4);
    node.state.begin_reclaim(node.state.checkpoint().applied, &Store::default().view()).unwrap();
    node.finish();
    let error = node.state.restore(&mut |_| {}).unwrap_err();
    assert!(error.exit_code() == 3 && error.to_string().contains("not compacted is missing"), "{error}");
}

#[test]
fn a_flipped_bit_a_short_file_and_a_missing_one_are_damage() {
    let DrivenState { directory, state, .. } = DrivenState::new(4);
    drop(state);
    let path = directory.path().join("values/2");
    let whole = fs::read(&path).unwrap();
    let is_damaged = |what: &str| {
        let error = try_open(directory.path()).and_then(|state| state.restore(&mut |_| {})).unwrap_err();
        assert!(error.exit_code() == 3 && error.to_string().contains(what), "{error}");
    };
    // The checksum, the count and an entry of the first index, a value, the next index, and the last value.
    for at in [0, 4, 8, 20, 24, 24 + VALUE_BYTES, whole.len() - 1] {
        let mut changed = whole.clone();
        changed[at] ^= 2;
        fs::write(&path, changed).unwrap();
        is_damaged("values/2");
    }
    fs::write(&path, &whole[..whole.len() - 1]).unwrap();
    is_damaged("bytes instead of");
    fs::copy(directory.path().join("values/3"), &path).unwrap();
    is_damaged("checksum");
    fs::remove_file(&path).unwrap();
    is_damaged("missing");
}

#[test]
fn a_snapshot_replaces_all_files_and_one_that_is_dropped_leaves_none() {
    let mut node = DrivenState::new(4);
    node.overwrite(400);
    let before = node.value_bytes();
    let records: Vec<StateRecord> = node.store.state_records().collect();
    let stage = |state: &SledStore| {
        let mut staging = state.stage().unwrap();
        staging.write(&records).unwrap();
        staging.seal().unwrap();
        staging
    };
    drop(stage(&node.state));
    assert_eq!(node.value_bytes(), before);
    assert!(node.begin());
    (0..12).for_each(|_| assert!(node.state.continue_rewrite().unwrap()));
    let at = Checkpoint { applied: checkpoint(node.index + 1).applied, ..node.state.checkpoint().clone() };
    node.state.install(stage(&node.state), at).unwrap();
    node.finish();
    assert!(node.value_bytes() < node.store.size_bytes());
    node.assert_survives_a_crash();
}

#[test]
fn the_values_of_formats_5_and_6_are_converted() {
    for (format, commit) in [(5, "c044eec"), (6, "68e99d8")] {
        let directory = recorded(commit);
        let mut state = open(directory.path());
        state.set_disk_limits(0, FILE_BYTES);
        state.rewrite_floor_bytes = 10_000;
        let (index, mut store) = (state.checkpoint().applied.index.0, Store::at(state.checkpoint().revision));
        state.restore(&mut |record| store.load(record)).unwrap();
        assert_eq!(store.hash(), 0x5726_fe54_997f_5e75, "as the release reported it");

        let random = Random::from_seed(7);
        let mut node = DrivenState { directory, state, store, index, level: RELEASE_LEVEL, random };
        node.overwrite(3);
        assert!(node.begin());
        node.finish_with_crashes();
        assert!(!node.begin(), "nothing is left to do");
        let live_bytes = node.store.size_bytes();
        assert!((live_bytes * 9 / 10..live_bytes * 11 / 10).contains(&node.value_bytes()), "format {format}");
    }
}

#[test]
fn compressed_values_wait_for_their_level_and_are_collected_by_the_space_that_they_take() {
    let mut node = DrivenState::new(8);
    node.state.cache_values(0);
    node.store = Store::at(node.store.revision()).with_stubs(512);
    node.state.restore(&mut |record| node.store.load(record)).unwrap();
    let plain_bytes = node.value_bytes();

    node.level = COMPRESSION_LEVEL;
    node.overwrite(300);
    assert!(node.begin(), "most of the plain values are dead");
    node.finish_with_crashes();
    (0..KEYS).for_each(|key| node.put(key));
    node.overwrite(1500);
    while node.begin() {
        node.finish();
    }
    assert!(node.value_bytes() < plain_bytes / 10, "{} of {plain_bytes}", node.value_bytes());
    node.assert_survives_a_crash();

    let mut restarted = Store::at(node.store.revision()).with_stubs(512);
    node.state.restore(&mut |record| restarted.load(record)).unwrap();
    assert_eq!(restarted.stored_bytes(), node.store.stored_bytes());
    for row in restarted.rows_by_revision() {
        assert_eq!(row.whole().unwrap().value_len(), row.value_len());
    }
}

#[test]
fn a_collection_expands_only_a_few_well_compressed_values_at_a_time() {
    let mut node = DrivenState::new(8);
    node.state.cache_values(0);
    node.store = Store::at(node.store.revision()).with_stubs(512);
    node.state.restore(&mut |record| node.store.load(record)).unwrap();
    node.level = COMPRESSION_LEVEL;
    (0..KEYS).for_each(|key| node.put(key));
    let mut put = |key: String, value: Vec<u8>| {
        node.apply(Txn::put(key.into(), value.into(), Condition::Always).into());
    };
    // Together they take a few KiB of one file, next to values that die.
    for number in 0..128 {
        put(format!("zeros-{number}"), vec![0; 1 << 20]);
    }
    let mut random = Random::from_seed(1);
    for _ in 0..20 {
        put("noise".into(), (0..4_000).flat_map(|_| random.next_u64().to_le_bytes()).collect());
    }
    node.overwrite(0);
    assert!(node.begin());
    let mut pieces = 0;
    while node.state.continue_rewrite().unwrap() {
        pieces += 1;
    }
    assert!(pieces >= 32, "128 MiB were expanded in {pieces} pieces");
    node.assert_survives_a_crash();
}
