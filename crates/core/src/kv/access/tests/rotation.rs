//! While a password is rotated, the old one and its logins stay valid. They end with the rotation, and nothing else does.

use super::*;
use crate::kv::{OldFences, lost_rights, without_logins};

/// Declares user `d` with this hash, and leaves it its previous one if `is_rotating`.
fn declare(hash: &'static str, is_rotating: bool) -> Change {
    let user = DeclaredUser { password_hash: Some(hash.into()), roles: ["a".to_owned()].into() };
    let declaration = Box::new(Declaration {
        users: [("d".to_owned(), user)].into(),
        roles: [("a".to_owned(), vec![Permission { rights: Rights::ReadWrite, keys: Keys::prefix(b"a/") }])]
            .into(),
        ..Declaration::default()
    });
    if is_rotating {
        Change::DeclareRotating(declaration, ["d".to_owned()].into())
    } else {
        Change::Declare(declaration)
    }
}

fn login_at(revision: u64) -> Principal {
    Principal::User { name: "d".into(), login: Some(LoginStamp::of_password(revision)) }
}

impl Guarded {
    fn with_old_password() -> Self {
        let mut this = Self { level: ROTATION_LEVEL, ..Self::tenants() };
        this.change(declare("old", false)).unwrap();
        this
    }

    fn hashes(&self) -> Vec<Bytes> {
        let user = &self.store.access().users()["d"];
        user.password_hash().into_iter().chain(user.previous_hash()).cloned().collect()
    }

    fn login_with_current(&self) -> Principal {
        login_at(self.store.access().revision())
    }

    fn login_with_previous(&self) -> Principal {
        let access = self.store.access();
        login_at(access.revision_of_previous(&access.users()["d"]))
    }

    /// Returns whether each login can write, and whether its watch goes on. The two must agree.
    fn serves<const N: usize>(&mut self, logins: [&Principal; N]) -> [bool; N] {
        logins.map(|login| {
            let mut hub = WatchHub::new(&self.store);
            let watcher = hub.watch(Keys::prefix(b"a/"), None);
            let checked = hub.authorize(watcher, &self.store, login);
            let write =
                Submission { principal: Some(login.clone()), ..Command::from(put("a/k", "v")).into() };
            assert_eq!(self.submit(&write).map(drop), checked);
            assert!(matches!(checked, Ok(()) | Err(InvalidToken)), "{checked:?}");
            checked.is_ok()
        })
    }
}

#[test]
fn both_passwords_and_their_logins_are_valid_until_the_next_plain_declaration() {
    let mut tenants = Guarded::with_old_password();
    let earlier = tenants.login_with_current();
    tenants.change(declare("new", true)).unwrap();
    let (with_old, with_new) = (tenants.login_with_previous(), tenants.login_with_current());
    // The leader repeats its declaration, and other changes move the revision on.
    tenants.change(Change::AddRole("other".into())).unwrap();
    tenants.change(declare("new", true)).unwrap();
    let later_with_old = tenants.login_with_previous();
    assert_eq!(tenants.hashes(), ["new", "old"]);
    assert_eq!(tenants.serves([&earlier, &with_old, &later_with_old, &with_new]), [true; 4]);

    let before = tenants.store.view();
    tenants.change(declare("new", false)).unwrap();
    assert!(lost_rights(&before, &tenants.store).is_some_and(|has_lost| has_lost(&with_old)));
    assert_eq!(tenants.hashes(), ["new"]);
    assert_eq!(
        tenants.serves([&earlier, &with_old, &later_with_old, &with_new]),
        [false, false, false, true]
    );

    tenants.change(declare("new", true)).unwrap();
    assert_eq!(tenants.hashes(), ["new"], "a password that has ended does not come back");
    assert_eq!(tenants.serves([&with_old, &with_new]), [false, true]);
}

#[test]
fn a_second_rotation_ends_the_first_password() {
    let mut tenants = Guarded::with_old_password();
    let earlier = tenants.login_with_current();
    tenants.change(declare("new", true)).unwrap();
    let (with_old, with_new) = (tenants.login_with_previous(), tenants.login_with_current());
    tenants.change(declare("newer", true)).unwrap();
    assert_eq!(tenants.hashes(), ["newer", "new"]);
    assert_eq!(tenants.serves([&earlier, &with_old, &with_new]), [false, false, true]);
}

#[test]
fn a_new_password_without_a_rotation_ends_both_earlier_ones() {
    let mut tenants = Guarded::with_old_password();
    tenants.change(declare("new", true)).unwrap();
    let (with_old, with_new) = (tenants.login_with_previous(), tenants.login_with_current());
    tenants.change(declare("newer", false)).unwrap();
    assert_eq!(tenants.hashes(), ["newer"]);
    assert_eq!(tenants.serves([&with_old, &with_new]), [false, false]);
}

#[test]
fn a_rotation_brings_back_no_login_that_had_ended() {
    let mut tenants = Guarded::with_old_password();
    let ended = tenants.login_with_current();
    tenants.change(declare("new", false)).unwrap();
    tenants.change(declare("newer", true)).unwrap();
    assert_eq!(tenants.serves([&ended]), [false]);
}

#[test]
fn the_old_password_ends_also_if_authentication_was_disabled_during_the_rotation() {
    let mut tenants = Guarded::with_old_password();
    tenants.change(declare("new", true)).unwrap();
    tenants.change(Change::Disable).unwrap();
    tenants.change(Change::Enable).unwrap();
    let with_old = tenants.login_with_previous();
    assert_eq!(tenants.serves([&with_old]), [true]);
    tenants.change(declare("new", false)).unwrap();
    let with_new = tenants.login_with_current();
    assert_eq!(tenants.serves([&with_old, &with_new]), [false, true]);
}

#[test]
fn the_old_password_ends_also_in_a_cluster_that_was_restored_during_the_rotation() {
    let mut tenants = Guarded::with_old_password();
    tenants.change(declare("new", true)).unwrap();
    let record = crate::kv::AccessRecord::new(tenants.store.access(), LogIndex(tenants.index)).unwrap();
    let (record, _) = without_logins(Some(&record), 1_000, OldFences::Lifted);
    tenants.store = Store::default();
    tenants.store.load(StateRecord::Access(record));
    let with_old = tenants.login_with_previous();
    assert_eq!(tenants.serves([&with_old]), [true]);
    tenants.change(declare("new", false)).unwrap();
    let with_new = tenants.login_with_current();
    assert_eq!(tenants.serves([&with_old, &with_new]), [false, true]);
}

/// A leader admits no entry above its cluster's level.
#[test]
fn only_a_rotation_needs_the_new_feature_level() {
    let level = |change| {
        let work = Work::Access(change);
        Command::feature_level(
            &Submission { principal: Some(Principal::Member), shown: Vec::new(), work }.encode(),
        )
    };
    assert_eq!(level(declare("new", true)), FeatureLevel(12));
    assert_eq!(level(declare("new", false)), ACCESS_LEVEL);
}

#[test]
fn a_restart_keeps_the_previous_password() {
    let mut tenants = Guarded::with_old_password();
    tenants.change(declare("new", true)).unwrap();
    let store = &tenants.store;
    for records in [tenants.written.clone(), store.state_records().collect()] {
        let (mut again, mut bytes) = (Store::at(store.revision()), Vec::new());
        for record in records {
            record.encode(&mut bytes);
        }
        for record in StateRecord::decode_all(bytes.into()).unwrap() {
            again.load(record);
        }
        assert_eq!((again.hash(), again.access()), (store.hash(), store.access()));
    }
}

/// Only a release on Kubernetes rotates, so no recorded data directory has these bytes. Later versions must still read them.
#[test]
fn the_encoding_of_a_rotation_is_the_same_in_every_build() {
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat();
    let work = Work::Access(declare("new", true));
    let entry = Submission { principal: Some(Principal::Member), shown: Vec::new(), work }.encode();
    let state =
        Access::default().changed(&declare("old", false)).unwrap().changed(&declare("new", true)).unwrap();
    assert_eq!(
        hex(&entry),
        "03010000000040170001000000010000006401030000006e65770100000001000000610100000001000000610100000002\
         0202000000612f02000000613000000000010000000100000064"
    );
    assert_eq!(
        hex(&state.encode()),
        "00000300000000000000000000000000000001000000010000006401030000006e657701000000010000006103000000000\
         0000002030000006f6c64020000000000000001000000010000006101000000020202000000612f020000006130010000000\
         00000000000000000"
    );
    assert_eq!(Access::decode(state.encode().into()), Ok(state));
}
