//! A logout ends one login, and nothing brings it back while a token of it may be valid.

use super::*;
use crate::kv::lost_rights;

impl Guarded {
    fn with_logins() -> Self {
        Self { level: LOGOUT_LEVEL, ..Self::tenants() }
    }

    fn login(&self, name: &str, id: u64) -> Principal {
        let login = LoginStamp { revision: self.store.access().revision(), id: Some(LoginId(id)) };
        Principal::User { name: name.into(), login: Some(login) }
    }

    fn log_out(&mut self, by: &Principal, logout: Logout) -> Result<(), AccessError> {
        let work = Work::Access(Change::LogOut(logout));
        self.submit(&Submission { principal: Some(by.clone()), shown: Vec::new(), work }).map(drop)
    }
}

fn logout(user: &str, id: u64, now: u64) -> Logout {
    Logout { user: user.into(), id: LoginId(id), now, keep_until: now + 100 }
}

#[test]
fn a_logout_refuses_later_entries_of_its_login_and_of_no_other() {
    let mut tenants = Guarded::with_logins();
    let [ended, other] = [1, 2].map(|id| tenants.login("a", id));
    let before = tenants.store.view();
    tenants.log_out(&ended, logout("a", 1, 0)).unwrap();
    assert_eq!(
        lost_rights(&before, &tenants.store).map(|has_lost| [&ended, &other].map(has_lost)),
        Some([true, false])
    );
    for (principal, expected) in [(ended, Err(InvalidToken)), (other, Ok(()))] {
        let write = Submission { principal: Some(principal), ..Command::from(put("a/k", "v")).into() };
        assert_eq!(Command::feature_level(&write.encode()), LOGOUT_LEVEL);
        assert_eq!(tenants.submit(&write).map(drop), expected);
    }
}

#[test]
fn a_tenant_ends_only_the_login_that_it_uses() {
    let mut tenants = Guarded::with_logins();
    let own = tenants.login("a", 1);
    for foreign in [logout("a", 2, 0), logout("b", 1, 0)] {
        assert_eq!(tenants.log_out(&own, foreign), Err(PermissionDenied));
    }
}

#[test]
fn a_user_at_its_limit_is_refused_until_its_tokens_have_expired() {
    let mut tenants = Guarded::with_logins();
    let mut end = |user: &str, id, now| tenants.log_out(&tenants.login(user, id), logout(user, id, now));
    assert_eq!((0..2_000).take_while(|id| end("a", *id, 0).is_ok()).count(), 1_024);
    assert_eq!(end("a", 5_000, 100), Err(TooManyLogouts));
    end("b", 5_001, 100).unwrap();
    end("a", 5_000, 101).unwrap();
    let is_kept = [0, 5_000, 5_001].map(|id| tenants.store.access().is_logged_out(LoginId(id)));
    assert_eq!(is_kept, [false, true, true]);
}

#[test]
fn logouts_are_stored_behind_each_optional_part_of_the_state() {
    let mut tenants = Guarded::with_logins();
    tenants.log_out(&tenants.login("a", 1), logout("a", 1, 0)).unwrap();
    for alarm in [None, Some(Change::RaiseAlarm(7))] {
        if let Some(alarm) = alarm {
            tenants.change(alarm).unwrap();
        }
        let access = tenants.store.access();
        for access in
            [access.clone(), access.clone().with_etcd_remains(vec![kuberaft_types::Revision(1)], vec![2])]
        {
            assert_eq!(Access::decode(access.encode().into()), Ok(access));
        }
    }
}
