//! A store with stubs behaves as one with whole rows.

use bytes::Bytes;
use kuberaft_types::{LogIndex, LogTime, NodeId};

use super::*;
use crate::kv::access::{AccessChange, Principal};
use crate::kv::{
    Answer, Command, Compare, CompareTarget, Condition, Keys, MEMORY_QUOTA_LEVEL, Op, RangeRequest, Relation,
    Sort, SortBy, StateRecord, Store, Submission, Txn, TxnError, View, Work,
};

#[derive(Default)]
struct MemoryFile(Mutex<Vec<u8>>, std::sync::OnceLock<String>);

impl ValueSource for MemoryFile {
    fn read(&self, ranges: &[Range<u64>], _: &mut dyn FnMut(u64)) -> Result<Vec<Vec<u8>>, ValueError> {
        let at = |offset| usize::try_from(offset).unwrap();
        Ok(ranges
            .iter()
            .map(|range| self.0.lock().unwrap()[at(range.start)..at(range.end)].to_vec())
            .collect())
    }

    fn path(&self) -> &Path {
        Path::new("file")
    }

    fn restore(&self, values: &[(u64, &[u8])]) -> bool {
        for (offset, value) in values {
            self.0.lock().unwrap()[usize::try_from(*offset).unwrap()..][..value.len()].copy_from_slice(value);
        }
        true
    }

    fn give_up(&self, why: &str) {
        self.1.get_or_init(|| why.to_owned());
    }
}

/// Member 1 sends wrong bytes, and member 2 has this state.
struct TwoPeers(View);

impl ValuePeers for TwoPeers {
    fn members(&self) -> Vec<NodeId> {
        vec![NodeId(1), NodeId(2)]
    }

    fn fetch(&self, peer: NodeId, names: &[ValueName]) -> Vec<PeerCopy> {
        let copy = |name| {
            if peer.0 == 1 { PeerCopy::Value(vec![1; 900].into()) } else { copy_for_peer(&self.0, name) }
        };
        names.iter().map(copy).collect()
    }
}

fn key(number: usize) -> Bytes {
    format!("{number:04}").into()
}

fn value(number: usize) -> Bytes {
    format!("{:0900}", number * 7 % 1000).into()
}

fn run(store: &mut Store, txn: Txn) -> Answer {
    store.execute_command(LogIndex(1), LogTime(1), txn.into(), &mut Vec::new())
}

/// A store of 1,000 values, with a cache for 100.
fn filled(bytes_min: usize) -> (Store, Arc<MemoryFile>, Arc<ValueHome>) {
    let (mut store, file) = (Store::default().with_stubs(bytes_min), Arc::new(MemoryFile::default()));
    let home = Arc::new(ValueHome { source: file.clone(), cache: ValueCache::new(100 << 10, bytes_min) });
    for number in 0..1000 {
        run(&mut store, Txn::put(key(number), value(number), Condition::Always)).unwrap();
        file.0.lock().unwrap().extend(value(number));
        home.place(store.get(&key(number)).unwrap(), 900 * number as u64..900 * (number as u64 + 1));
    }
    (store, file, home)
}

fn readers() -> [Txn; 3] {
    let of = |op| Txn { success: [op].into_iter().collect(), ..Txn::default() };
    let mut compare = of(Op::Delete(Keys::One(key(9))));
    compare.compares.push(Compare {
        keys: Keys::One(key(0)),
        relation: Relation::Equal,
        target: CompareTarget::Value(value(0)),
    });
    let sort = Some(Sort { by: SortBy::Value, descending: true });
    [
        compare,
        of(Op::Range(RangeRequest { sort, ..RangeRequest::new(Keys::prefix(b"")) }.into())),
        of(Op::Put { key: key(0), value: None, lease: None }),
    ]
}

#[test]
fn stubs_give_the_results_and_records_of_whole_rows() {
    let (mut stubs, mut whole) = (filled(512).0, filled(usize::MAX).0);
    for txn in readers() {
        assert!(stubs.reads_stubs(&txn));
        assert_eq!(stubs.loading(|store| run(store, txn.clone())), Ok(run(&mut whole, txn)));
        assert_eq!(
            (stubs.hash(), stubs.size_bytes(), stubs.resident_bytes()),
            (whole.hash(), whole.size_bytes(), whole.resident_bytes())
        );
    }
    let loaded: Vec<_> = whole_records(stubs.state_records()).map(Result::unwrap).collect();
    assert!(!loaded.iter().any(|record| matches!(record, StateRecord::Row(row) if row.is_stub())));
    assert!(loaded.into_iter().eq(whole.state_records()));
}

#[test]
fn a_damaged_value_is_an_error_and_changes_nothing() {
    let (mut store, file, _) = filled(512);
    file.0.lock().unwrap()[5] ^= 1;
    let before = store.hash();
    for txn in readers() {
        assert!(store.loading(|store| run(store, txn)).unwrap_err().what.contains("revision 2"));
        assert_eq!(store.hash(), before);
    }
    assert!(whole_records(store.state_records()).next().unwrap().is_err());
    assert!(scrub_rows(&store.rows_by_revision()).is_err());
}

#[test]
fn a_damaged_value_comes_from_the_peer_that_has_a_good_copy() {
    let (mut store, file, home) = filled(512);
    let (mut other, other_file, _) = filled(512);
    run(&mut other, Txn::put(key(0), value(1), Condition::Always)).unwrap();
    let peers: Arc<dyn ValuePeers> = Arc::new(TwoPeers(other.view()));
    let repairs = &home.cache.repairs;
    repairs.enable(kuberaft_plant::Planted::NONE);
    repairs.fetch_from(&peers);
    let intact = file.0.lock().unwrap().clone();
    let flip = |file: &MemoryFile, number: usize| file.0.lock().unwrap()[900 * number] ^= 1;
    for (file, number) in [(&file, 0), (&file, 1), (&other_file, 1)] {
        flip(file, number);
    }

    let [compare, ..] = readers();
    store.loading(|store| run(store, compare)).unwrap().unwrap();
    assert!(store.get(&key(9)).is_none());
    let lost = store.get(&key(1)).unwrap().whole().unwrap_err();
    assert!(lost.search == PeerSearch::Lost && lost.what.contains("key \"0001\""), "{lost}");
    assert_eq!(repairs.suspects(), 1);

    flip(&other_file, 1);
    assert_eq!(repairs.retry(&store, false), None);
    assert!(repairs.suspects() == 0 && *file.0.lock().unwrap() == intact);
}

#[test]
fn a_scan_spares_the_cache_and_a_repeated_list_enters_it() {
    let (store, _, home) = filled(512);
    let misses = |numbers: Range<usize>| {
        let before = home.cache.usage().reads;
        for number in numbers {
            assert_eq!(store.get(&key(number)).unwrap().whole().unwrap().value(), value(number));
        }
        assert!(home.cache.usage().bytes <= 100 << 10);
        home.cache.usage().reads - before
    };
    assert_eq!([0..900, 0..900, 920..1000].map(misses), [900, 900, 0]);
    assert_eq!([0..50, 0..50, 0..50, 0..50].map(misses)[3], 0);
    drop(store);
    assert_eq!((home.cache.usage().bytes, Arc::strong_count(&home)), (0, 1));
}

#[test]
fn the_memory_quota_counts_stubs_and_small_rows() {
    let mut store = filled(512).0;
    let work = Work::Access(AccessChange::SetMemoryQuota(200_000));
    let quota = Submission { principal: Some(Principal::Member), shown: Vec::new(), work };
    assert_eq!(Command::feature_level(&quota.encode()), MEMORY_QUOTA_LEVEL);
    store.execute(MEMORY_QUOTA_LEVEL, LogIndex(1), LogTime(1), quota, &mut Vec::new()).unwrap();
    let small =
        |store: &mut Store, number| run(store, Txn::put(key(number), vec![0; 451].into(), Condition::Always));
    assert_eq!(store.resident_bytes(), 1000 * (45 + 4 + 128));
    assert_eq!((1000..2000).take_while(|number| small(&mut store, *number).is_ok()).count(), 47);
    let mut restored = Store::at(store.revision());
    store.state_records().for_each(|record| restored.load(record));
    assert_eq!(small(&mut restored, 0), Err(TxnError::QuotaExceeded));
    run(
        &mut restored,
        Txn { success: [Op::Delete(Keys::prefix(b"1"))].into_iter().collect(), ..Txn::default() },
    )
    .unwrap();
    small(&mut restored, 0).unwrap();
}

/// A store without a cache whose one value is `stored` in its file, and a peer that has the value uncompressed.
fn stored_as(stored: &[u8]) -> (Row, Arc<MemoryFile>, Arc<dyn ValuePeers>) {
    let mut store = Store::default().with_stubs(512);
    run(&mut store, Txn::put(key(0), value(0), Condition::Always)).unwrap();
    let (row, file) = (store.get(&key(0)).unwrap().clone(), Arc::new(MemoryFile::default()));
    let home = Arc::new(ValueHome { source: file.clone(), cache: ValueCache::new(0, 512) });
    file.0.lock().unwrap().extend(stored);
    home.place(&row, 0..stored.len() as u64);
    let peers: Arc<dyn ValuePeers> = Arc::new(TwoPeers(filled(512).0.view()));
    home.cache.repairs.enable(kuberaft_plant::Planted::NONE);
    home.cache.repairs.fetch_from(&peers);
    (row, file, peers)
}

#[test]
fn any_flipped_bit_of_a_frame_is_repaired_or_harmless() {
    let frame = compression::compress(&value(0)).unwrap();
    let (row, file, _peers) = stored_as(&frame);
    let mut repaired = 0;
    for bit in 0..8 * frame.len() {
        file.0.lock().unwrap().clone_from(&frame);
        file.0.lock().unwrap()[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(row.whole().unwrap().value(), value(0), "bit {bit}");
        repaired += usize::from(*file.0.lock().unwrap() == frame);
    }
    assert!(repaired > 7 * frame.len() && file.1.get().is_none(), "{repaired}");
}

#[test]
fn a_file_is_written_anew_if_the_library_now_makes_another_frame() {
    let mut frame = compression::compress(&value(0)).unwrap();
    // As if an earlier version had made a longer one, which is damaged now.
    frame.push(0);
    let (row, file, _peers) = stored_as(&frame);
    assert_eq!(row.whole().unwrap().value(), value(0));
    assert_eq!(
        (file.1.get().unwrap().as_str(), &*file.0.lock().unwrap()),
        ("a repaired value does not fit its place", &frame)
    );
}

#[test]
fn a_frame_of_a_longer_value_is_damage() {
    let (row, _, _) = stored_as(&compression::compress(&vec![b'0'; 10 << 20]).unwrap());
    assert_eq!(row.whole().unwrap_err().fault, ValueFault::Changed);
}
