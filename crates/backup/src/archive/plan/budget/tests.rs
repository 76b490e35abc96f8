//! Archives of a few files, whose sizes are in MiB.

use std::io;
use std::sync::Arc;

use kuberaft_core::wall_time::ClockPeriod;
use kuberaft_raft::Configuration;
use kuberaft_replica::parts::snapshot::file::About;
use kuberaft_types::{ClusterId, LogIndex, LogPosition, LogTime, NodeId, Revision, Term};

use super::*;
use crate::archive::catalog::{ItemState, Soundness};
use crate::archive::entry_id::EntryId;
use crate::archive::object::{LogObject, ObjectTimes, Timeline};
use crate::archive::plan::upkeep::window;
use crate::archive::ports::{StoreFailure, StoreFailureKind};
use crate::names::Backup;

const MIB: u64 = 1 << 20;
const NOW: WallTime = WallTime(1_000_000_000);

/// The state after the entry at `index`, which was written at that second.
fn about(index: u64) -> About {
    About {
        id: index,
        cluster_id: ClusterId(1),
        node_id: NodeId(1),
        version: String::new(),
        taken_unix_ms: index * 1_000,
        position: LogPosition { index: LogIndex(index), term: Term(1) },
        time: LogTime(index),
        configuration: Configuration::default(),
        configuration_index: LogIndex(0),
        revision: Revision(index),
        keys: 0,
        state_hash: String::new(),
    }
}

fn base(index: u64) -> Item {
    Item::Base(Backup::name_of(&about(index)))
}

/// The object with the one entry at `index`.
fn log(index: u64) -> Item {
    let until = WallTime::from_ms(index * 1_000);
    let from = WallTime::from_ms((index - 1) * 1_000);
    Item::Log(LogObject {
        timeline: Timeline::FIRST,
        before: EntryId::of_backup(&about(index - 1)),
        last: EntryId::of_backup(&about(index)),
        revision: Revision(index),
        times: ObjectTimes::Logged(ClockPeriod { from, until, is_doubtful: false }),
        written: Some(until),
    })
}

/// Returns verified bases of `base_mib` at these indexes, and 1 MiB of log for each entry from 1 to `end`.
fn archive(bases: &[u64], base_mib: u64, end: u64) -> Catalog {
    let mut catalog = Catalog::default();
    let sound = |mib| ItemState { bytes: mib * MIB, soundness: Soundness::Sound, ..ItemState::default() };
    for &index in bases {
        catalog.items.insert(base(index), sound(base_mib));
        catalog.set_head(&Backup::name_of(&about(index)), Some(about(index)));
    }
    catalog.items.extend((1..=end).map(|index| (log(index), sound(1))));
    catalog.reindex();
    catalog
}

fn remove(catalog: &mut Catalog, items: &[Item]) {
    catalog.items.retain(|item, _| !items.contains(item));
    catalog.reindex();
}

fn bases_of(catalog: &Catalog) -> Vec<u64> {
    catalog.bases().iter().map(|base| base.id.index.0).collect()
}

fn newest(catalog: &Catalog) -> Route {
    Router::new(catalog, Evidence::Listed).furthest(catalog.objects()).expect("the newest state has a route")
}

fn limits(budget_mib: u64, capacity_mib: u64) -> SpaceLimits {
    SpaceLimits::new(budget_mib * MIB, 0, Some(capacity_mib * MIB))
}

fn for_base(least_mib: u64, most_mib: u64) -> SpaceDemand {
    let base = BaseEstimate { least_bytes: least_mib * MIB, most_bytes: most_mib * MIB };
    SpaceDemand { upload_bytes: 0, base }
}

fn for_upload(mib: u64) -> SpaceDemand {
    SpaceDemand { upload_bytes: mib * MIB, ..SpaceDemand::default() }
}

/// Carries out all evictions, as the auditor does.
fn fit(limits: SpaceLimits, own: &mut Catalog, others: &mut [Catalog], demand: SpaceDemand) {
    while let Some(eviction) =
        (Occupancy { limits, own, others: others.iter().collect() }).next_eviction(demand, NOW)
    {
        assert!(!eviction.items.is_empty(), "an empty eviction would be repeated for ever");
        remove(eviction.other.map_or(&mut *own, |at| &mut others[at]), &eviction.items);
    }
}

#[test]
fn the_budget_is_the_lesser_of_the_size_and_the_volume() {
    assert_eq!(SpaceLimits::new(100, 30, Some(20)).budget_bytes, 50);
    assert_eq!(SpaceLimits::new(100, 30, Some(500)).budget_bytes, 100);
    assert_eq!(SpaceLimits::new(100, 300, None).budget_bytes, 100);
    assert_eq!([0, 1, 4_096, 4_097].map(allocated), [4_096, 4_096, 4_096, 8_192]);
}

#[test]
fn the_oldest_states_go_first_and_no_more_than_needed() {
    for (budget_mib, demand, kept) in [
        (100, SpaceDemand::default(), &[1, 11, 21][..]),
        (100, for_base(10, 10), &[1, 11, 21]),
        (62, SpaceDemand::default(), &[11, 21]),
        (70, for_base(10, 10), &[11, 21]),
        (70, for_upload(10), &[11, 21]),
        (50, for_base(10, 10), &[21]),
        (1, for_base(10, 10), &[21]),
    ] {
        let mut own = archive(&[1, 11, 21], 10, 30);
        fit(limits(budget_mib, 1_000), &mut own, &mut [], demand);
        assert_eq!(bases_of(&own), kept, "{budget_mib} MiB, {demand:?}");
        let window = window(&own, NOW).unwrap();
        assert_eq!((window.from, window.last_index), (WallTime::from_ms(kept[0] * 1_000), LogIndex(30)));
    }
}

#[test]
fn a_damaged_base_replaces_nothing() {
    let mut own = archive(&[1, 11, 21], 10, 30);
    let failure =
        StoreFailure { kind: StoreFailureKind::Unreadable, cause: Arc::new(io::Error::other("damaged")) };
    own.items.get_mut(&base(21)).unwrap().soundness = Soundness::Unusable(failure);
    fit(limits(1, 1_000), &mut own, &mut [], SpaceDemand::default());
    assert_eq!(newest(&own).base.item(), base(11));
    assert_eq!(newest(&own).end().index, LogIndex(30));
}

#[test]
fn the_last_restorable_state_stays_while_the_log_after_a_gap_has_no_base() {
    let mut own = archive(&[1, 11], 10, 30);
    remove(&mut own, &[log(20)]);
    fit(limits(1, 1_000), &mut own, &mut [], for_base(0, 10));
    assert_eq!((bases_of(&own), newest(&own).end().index), (vec![11], LogIndex(19)));
    assert!(own.items.contains_key(&log(21)));
}

#[test]
fn an_eviction_that_is_interrupted_anywhere_ends_the_same_way() {
    let whole = archive(&[1, 11, 21], 10, 30);
    let limits = limits(22, 22);
    let occupancy = Occupancy { limits, own: &whole, others: Vec::new() };
    let items = occupancy.next_eviction(SpaceDemand::default(), NOW).unwrap().items;
    for done in 0..=items.len() {
        let mut own = whole.clone();
        remove(&mut own, &items[..done]);
        assert_eq!(newest(&own).end().index, LogIndex(30));
        fit(limits, &mut own, &mut [], SpaceDemand::default());
        assert_eq!((bases_of(&own), held_by(&own)), (vec![21], 20 * MIB), "after {done} files");
    }
}

#[test]
fn nothing_goes_for_a_base_that_cannot_fit() {
    let mut own = archive(&[1, 11], 10, 20);
    fit(limits(50, 50), &mut own, &mut [], for_base(40, 40));
    assert_eq!(bases_of(&own), [1, 11]);
}

#[test]
fn a_base_beyond_the_log_frees_a_volume_that_takes_no_more_log() {
    let mut own = archive(&[1, 25], 10, 20);
    fit(limits(41, 41), &mut own, &mut [], for_upload(1));
    assert_eq!(bases_of(&own), [1, 25], "the log may still reach it");
    fit(limits(40, 40), &mut own, &mut [], for_upload(1));
    assert_eq!(own.items.keys().cloned().collect::<Vec<_>>(), [base(25), log(20)]);
}

#[test]
fn another_cluster_goes_first_and_only_under_pressure() {
    for (budget_mib, others_kept, own_kept) in
        [(100, &[1, 11][..], &[1, 11][..]), (80, &[11], &[1, 11]), (50, &[], &[1, 11]), (30, &[], &[11])]
    {
        let mut own = archive(&[1, 11], 10, 20);
        let mut others = [own.clone()];
        fit(limits(budget_mib, 1_000), &mut own, &mut others, SpaceDemand::default());
        assert_eq!(bases_of(&others[0]), others_kept, "{budget_mib} MiB");
        assert_eq!(bases_of(&own), own_kept, "{budget_mib} MiB");
    }
}

#[test]
fn before_the_first_base_another_cluster_yields_only_what_that_needs() {
    for (limits, demand, kept) in [
        (limits(10, 1_000), for_upload(1), &[1, 11][..]),
        (limits(51, 51), for_base(0, 10), &[1, 11]),
        (limits(45, 45), for_base(0, 10), &[11]),
        // The budget alone is no reason, and neither is an estimate that may be too high.
        (limits(10, 1_000), for_base(30, 30), &[11]),
        (limits(45, 45), for_base(0, 30), &[11]),
        (limits(45, 45), for_base(30, 30), &[]),
        (limits(45, 45), for_base(50, 50), &[1, 11]),
    ] {
        let mut others = [archive(&[1, 11], 10, 20)];
        fit(limits, &mut archive(&[], 0, 1), &mut others, demand);
        assert_eq!(bases_of(&others[0]), kept, "{limits:?}, {demand:?}");
    }
}

#[test]
fn a_volume_that_another_cluster_has_filled_takes_the_first_object() {
    let mut others = [archive(&[1, 11], 10, 20)];
    fit(limits(40, 40), &mut Catalog::default(), &mut others, for_upload(1));
    assert_eq!(bases_of(&others[0]), [11]);
    fit(limits(20, 20), &mut Catalog::default(), &mut others, for_upload(1));
    assert!(others[0].items.is_empty());
}

#[test]
fn backups_without_a_log_go_one_by_one_and_a_log_without_a_backup_at_once() {
    let mut others = [archive(&[], 0, 10), archive(&[1, 2, 3], 10, 0)];
    fit(limits(40, 40), &mut archive(&[1], 10, 5), &mut others, SpaceDemand::default());
    assert!(others[0].items.is_empty());
    assert_eq!(bases_of(&others[1]), [2, 3]);
}

#[test]
fn a_base_is_due_while_it_still_fits() {
    let due_at = |budget_mib, base_mib| {
        (1..200).find(|&end| {
            let own = archive(&[1], base_mib, end);
            limits(budget_mib, budget_mib).calls_for_base(&own, &newest(&own))
        })
    };
    assert_eq!(due_at(100, 30), Some(14));
    assert_eq!(due_at(100, 60), Some(38), "two bases do not fit, so the log may fill the budget");
    assert_eq!(due_at(10, 320), Some(13), "a budget that is far too small causes no storm of backups");
    assert_eq!(renewal_bytes(&archive(&[1], 60, 11)), Some(130 * MIB));
}

#[test]
fn the_estimate_of_a_base_grows_when_it_has_filled_the_store() {
    let own = archive(&[1], 10, 7);
    let estimate = |route: Option<&Route>, reported_mib: u64, overflows| {
        let estimate = BaseEstimate::new(&own, route, Some(reported_mib * MIB), overflows);
        (estimate.least_bytes / MIB, estimate.most_bytes / MIB)
    };
    let never = BaseOverflows::default();
    assert_eq!(estimate(None, 40, never), (0, 40));
    assert_eq!(estimate(Some(&newest(&own)), 40, never), (10, 16), "the values compress");
    assert_eq!(estimate(Some(&newest(&own)), 4, never), (4, 4), "keys were deleted");
    assert_eq!(estimate(None, 40, BaseOverflows { count: 1, room_bytes: 16 * MIB }), (18, 50));
    let filled_by_others = BaseOverflows { count: 100, room_bytes: 9_000 * MIB };
    assert_eq!(estimate(None, 40, filled_by_others), (120, 120));
}
