//! Replays of a log of 40 entries, with a backup after the tenth and a stamp after every fifth.

use std::ops::ControlFlow;

use bytes::Bytes;
use kuberaft_core::kv::{Action, Command, Condition, Txn};
use kuberaft_raft::{ApplyInput, Committed, Entry, Payload};
use kuberaft_types::{LeaseId, LogTime, NodeId, Revision, Term};

use super::*;
use crate::parts::snapshot::PendingLoads;
use crate::parts::snapshot::file::Save;
use crate::parts::{Apply, BatchOutput, SharedStore};
use crate::storage::Checkpoint;

struct RecordedLog {
    backup: Vec<u8>,
    /// Eight entries each.
    pages: Vec<ArchivePage>,
    /// Revision and digest after each entry, from index 1.
    states: Vec<(Revision, u64)>,
}

fn history() -> RecordedLog {
    let mut apply = Apply::new(SharedStore::default(), PendingLoads::default(), &Checkpoint::default());
    let mut history = RecordedLog { backup: Vec::new(), pages: Vec::new(), states: Vec::new() };
    for number in 1..=40 {
        let action = match number % 3 {
            0 => Action::Grant { lease: LeaseId(number), ttl_seconds: 9 },
            _ => Txn::put(format!("k{}", number % 7).into(), "v".into(), Condition::Always).into(),
        };
        let (index, payload) = (LogIndex(number), Payload::Command(Command::from(action).encode()));
        let entry = Entry { term: Term(1), index, time: LogTime(number), payload };
        let committed = Committed { entry: entry.clone(), proposal: None };
        apply.apply_batch(vec![ApplyInput::Entries(vec![committed])], &mut BatchOutput::default()).unwrap();
        let digest = apply.store().digest();
        let revision = apply.store().revision();
        history.states.push((revision, digest.value));
        if number % 8 == 1 {
            let (cluster_id, level) = (ClusterId(7), FeatureLevel(0));
            history.pages.push(ArchivePage {
                cluster_id,
                level,
                first: index,
                entries: vec![],
                stamps: vec![],
            });
        }
        let page = history.pages.last_mut().unwrap();
        page.entries.push(entry);
        page.stamps.extend((number % 5 == 0).then_some(StateStamp {
            index,
            unix_ms: number * 100,
            revision,
            digest,
        }));
        if number == 10 {
            Save::new(apply.cut(), ClusterId(7), NodeId(1), 1, 1_000).write(|piece| {
                history.backup.extend_from_slice(&piece);
                ControlFlow::Continue(())
            });
        }
    }
    history
}

/// The index, digest and time that a replay reaches.
fn replay(history: &RecordedLog, goal: ReplayGoal) -> Result<(u64, u64, u64), ArchiveError> {
    let mut replay = Replay::begin(&mut &history.backup[..], goal).unwrap();
    history.pages.iter().try_for_each(|page| replay.take_page(ArchivePage::decode(&mut page.encode())?))?;
    let Replayed { cut, unix_ms } = replay.finish();
    Ok((cut.snapshot.position.index.0, cut.view.hash(), unix_ms))
}

#[test]
fn each_revision_gives_the_last_state_that_had_it() {
    let history = history();
    for revision in history.states[9].0.0..=history.states[39].0.0 {
        let last = history.states.iter().rposition(|(reached, _)| reached.0 == revision).unwrap();
        let (index, hash, _) = replay(&history, ReplayGoal::Revision(Revision(revision))).unwrap();
        assert_eq!((index, hash), (last as u64 + 1, history.states[last].1), "{revision}");
    }
    assert_eq!(replay(&history, ReplayGoal::End).unwrap(), (40, history.states[39].1, 4_000));
}

#[test]
fn a_time_never_gives_an_entry_that_was_applied_after_it() {
    let history = history();
    for (time, index) in [(1_000, 10), (1_499, 10), (1_500, 15), (3_999, 35), (9_000, 40)] {
        let hash = history.states[usize::try_from(index).unwrap() - 1].1;
        assert_eq!(replay(&history, ReplayGoal::Time(time)).unwrap(), (index, hash, index * 100));
    }
}

#[test]
fn a_gap_a_foreign_page_and_another_state_are_errors() {
    let refusal = |change: fn(&mut Vec<ArchivePage>)| {
        let mut history = history();
        change(&mut history.pages);
        replay(&history, ReplayGoal::End).unwrap_err().to_string()
    };
    assert_eq!(refusal(|pages| drop(pages.remove(2))), "entries 17 to 24 are missing before it");
    assert!(refusal(|pages| pages[2].cluster_id = ClusterId(8)).contains("belongs to cluster"));
    assert!(refusal(|pages| pages[2].level = FeatureLevel(99)).contains("feature level 99"));
    assert!(refusal(|pages| pages[2].entries[1].payload = Payload::Noop).contains("after entry 20 differs"));
}

#[test]
fn a_page_that_was_truncated_or_altered_anywhere_is_refused() {
    let page = history().pages.remove(1);
    let bytes = page.encode();
    assert_eq!(ArchivePage::decode(&mut bytes.clone()).unwrap(), page);
    for at in 0..bytes.len() {
        assert!(ArchivePage::decode(&mut bytes.slice(..at)).is_err(), "{at}");
        let mut altered = bytes.to_vec();
        altered[at] ^= 1 << (at % 8);
        assert!(ArchivePage::decode(&mut Bytes::from(altered)).is_err(), "{at}");
    }
}
