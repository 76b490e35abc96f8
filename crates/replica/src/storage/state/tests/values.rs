//! Large values come back whole, and damage in the single file of format 6 is found.

use std::fs;

use super::*;

/// Unpacks the state that `tests/fixtures/record-overwritten` made with this commit: 600 puts of 2,000 bytes to 200 keys.
pub(super) fn recorded(commit: &str) -> tempfile::TempDir {
    let (unpacked, directory) = (temporary(), temporary());
    let file =
        format!("{}/../../tests/fixtures/0.1.0/{commit}-overwritten.tar.gz", env!("CARGO_MANIFEST_DIR"));
    tar::Archive::new(flate2::read::GzDecoder::new(fs::File::open(file).unwrap()))
        .unpack(unpacked.path())
        .unwrap();
    fs::rename(unpacked.path().join("data"), directory.path()).unwrap();
    directory
}

/// Rows on both sides of the threshold, deletions and outcomes.
fn mixed(entries: std::ops::RangeInclusive<u64>) -> Vec<StateRecord> {
    let bytes = |index: u64| [0, 511, 512, 4096, 70_000][usize::try_from(index % 5).unwrap()];
    entries.flat_map(|index| [row(index, bytes(index)), outcome(index)]).collect()
}

fn write(state: &mut SledStore, records: &[StateRecord], checkpoint: Checkpoint) {
    assert!(state.make_room(records).unwrap());
    state.write(records).unwrap();
    state.commit(checkpoint).unwrap();
}

#[test]
fn values_come_back_in_order_and_those_that_were_not_committed_are_overwritten() {
    let directory = temporary();
    let (data, first) = (directory.path(), mixed(1..=600));
    let mut state = open(data);
    write(&mut state, &first, checkpoint(600));
    state.write(&[row(601, 900_000)]).unwrap();
    drop(state);
    let mut state = check(open(data), data, &checkpoint(600), &first);
    write(&mut state, &mixed(601..=620), checkpoint(620));
    check(state, data, &checkpoint(620), &mixed(1..=620));
}

#[test]
fn a_flipped_bit_a_short_file_and_a_missing_one_are_damage() {
    let directory = recorded("68e99d8");
    let path = generation_path(directory.path(), 1).join("values");
    let (whole, records) = (fs::read(&path).unwrap(), restored(&open(directory.path())));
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
    assert_eq!(restored(&open(directory.path())), records);
}
