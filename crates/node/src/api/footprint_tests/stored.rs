//! What is stored takes no more than the memory quota counts, also while all of it is deleted.

use kuberaft_core::kv::access::{
    AccessChange, Declaration, DeclaredUser, Permission, Principal, Rights, TenantQuota,
};
use kuberaft_core::kv::{
    Action, Command, FOOTPRINT_LEVEL, Keys, KnownLeader, LeaseTimer, Op, RangeRequest, Renewals, Sort,
    SortBy, StateRecord, Store, Submission, Work,
};
use kuberaft_core::wall_time::{ClockReading, WallTime};
use kuberaft_types::{Instant, LeaseId, LogIndex, LogTime, Term};

use super::allocator::Meter;
use super::{put, txn};

/// The larger one is deleted in bulk.
const SIZES: [usize; 2] = [4_000, 70_000];
/// The roots of the trees, and the first chunk of each list.
const FIXED_BYTES: i64 = 16 << 10;

struct Member {
    store: Store,
    timer: LeaseTimer,
    renewals: Renewals,
    applied: u64,
}

impl Member {
    fn submit(&mut self, work: Work) -> Vec<StateRecord> {
        self.applied += 1;
        let (mut changes, time) = (Vec::new(), LogTime(self.applied));
        self.store.mark_time(ClockReading { wall: WallTime(0), log: time }, &mut changes);
        let submission = Submission { principal: Some(Principal::Member), shown: Vec::new(), work };
        self.store.execute(FOOTPRINT_LEVEL, LogIndex(self.applied), time, submission, &mut changes).unwrap();
        changes
    }

    fn apply(&mut self, action: impl Into<Action>) {
        self.submit(Work::Command(Command::from(action.into())));
    }

    fn grant(&mut self, id: usize) -> LeaseId {
        let lease = LeaseId((id as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 1);
        self.apply(Action::Grant { lease, ttl_seconds: 3_600 });
        self.renewals.lock().witness(self.store.active_lease(lease).as_slice());
        lease
    }

    /// Puts keys in no order, which leaves the index emptiest.
    fn fill(&mut self, count: usize, (key_bytes, value_bytes): (usize, usize), batch: usize, lease: LeaseId) {
        let key = |number: usize| format!("{:0key_bytes$x}", number.wrapping_mul(0x9e37_79b1) & 0xffff_ffff);
        for first in (0..count).step_by(batch) {
            self.apply(txn(
                (first..count.min(first + batch)).map(|number| put(key(number), value_bytes, lease))
            ));
        }
    }

    /// Declares them, and has all of it decoded, as requests do.
    fn declare(&mut self, declaration: Declaration) {
        self.submit(Work::Access(AccessChange::Declare(Box::new(declaration))));
        let access = self.store.access();
        assert!(access.users().len() + access.roles().len() + access.quotas().len() > 0);
        access.roles().values().for_each(|role| _ = role.permissions());
    }
}

/// Runs `test` with a new member, on a thread whose allocations are counted.
fn measuring(test: impl FnOnce(&mut Member, &Meter) + Send) {
    let meter = Meter::new();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            meter.attach();
            let renewals = Renewals::default();
            test(
                &mut Member {
                    store: Store::default(),
                    timer: LeaseTimer::new(renewals.clone()),
                    renewals,
                    applied: 0,
                },
                meter,
            );
        });
    });
}

fn signed(bytes: impl TryInto<i64>) -> i64 {
    bytes.try_into().ok().unwrap()
}

fn name(number: usize) -> String {
    format!("{number:x}")
}

fn permission(number: usize) -> Permission {
    Permission { rights: Rights::ReadWrite, keys: Keys::One(name(number).into()) }
}

/// Stores so many things of one kind.
type Add = fn(&mut Member, usize);

const KINDS: [(&str, Add); 12] = [
    ("tiny keys", |member, count| member.fill(count, (8, 0), 128, LeaseId::NONE)),
    ("single puts", |member, count| member.fill(count, (16, 4), 1, LeaseId::NONE)),
    ("the largest small values", |member, count| member.fill(count, (60, 511), 128, LeaseId::NONE)),
    ("long keys", |member, count| member.fill(count / 10, (4_096, 0), 128, LeaseId::NONE)),
    ("keys of one lease", |member, count| {
        let lease = member.grant(0);
        member.fill(count, (8, 0), 128, lease);
    }),
    ("leases", |member, count| (0..count).for_each(|id| _ = member.grant(id))),
    ("leases with a key each", |member, count| {
        for id in 0..count {
            let lease = member.grant(id);
            member.apply(txn([put(name(id), 0, lease)]));
        }
    }),
    ("permissions", |member, count| {
        let roles = [("role".into(), (0..count).map(permission).collect())].into();
        member.declare(Declaration { roles, ..Declaration::default() });
    }),
    ("roles", |member, count| {
        let roles = (0..count).map(|number| (name(number), vec![permission(0)])).collect();
        member.declare(Declaration { roles, ..Declaration::default() });
    }),
    ("users", |member, count| {
        let user = || DeclaredUser { password_hash: None, roles: ["root".into()].into() };
        let users = (0..count / 2).map(|number| (name(number), user())).collect();
        member.declare(Declaration { users, ..Declaration::default() });
    }),
    ("roles of users", |member, count| {
        let roles = || (0..100).map(name);
        let users = (0..count / 100)
            .map(|number| (name(number), DeclaredUser { password_hash: None, roles: roles().collect() }));
        let roles = roles().map(|role| (role, Vec::new())).collect();
        member.declare(Declaration { users: users.collect(), roles, ..Declaration::default() });
    }),
    ("tenant quotas", |member, count| {
        let quota =
            |number| TenantQuota { prefix: format!("{number}/").into(), bytes_max: None, keys_max: Some(1) };
        let quotas = (0..count / 4).map(|number| (name(number), quota(number))).collect();
        member.declare(Declaration { quotas, ..Declaration::default() });
    }),
];

#[test]
fn nothing_that_is_stored_takes_more_than_it_is_charged() {
    for (kind, add) in KINDS {
        for count in SIZES {
            measuring(|member, meter| {
                add(member, count);
                member.timer.count(Instant(0), KnownLeader::This(Term(1)), &member.store);
                let (held, charged) = (meter.bytes(), signed(member.store.memory_bytes()));
                assert!(
                    held <= charged + FIXED_BYTES,
                    "{count} {kind} take {held} bytes, and count as {charged}"
                );

                // Readers keep the earlier state during a large delete, and the checkpoint gets its records afterwards.
                let (readers, keys) = (member.store.view(), member.store.len());
                meter.take_peak();
                drop(member.submit(Work::Command(txn([Op::Delete(Keys::prefix(b""))]).into())));
                let records = if keys < 1 << 16 { 2 * keys * size_of::<StateRecord>() } else { 0 };
                let peak = meter.take_peak() - signed(records);
                assert!(
                    peak <= charged + FIXED_BYTES,
                    "deleting {count} {kind} takes {peak} bytes of {charged}"
                );
                drop(readers);
            });
        }
    }
}

#[test]
fn a_large_value_and_the_history_take_no_more_than_they_are_charged() {
    for count in SIZES {
        measuring(|member, meter| {
            // A member's cache holds the values, and is charged for them. Here nothing does.
            let mut store = Store::at(kuberaft_types::Revision(u64::MAX >> 1));
            for number in 0..count as u64 {
                let at = kuberaft_types::RowRevision { main: kuberaft_types::Revision(number + 2), sub: 0 };
                let key = format!("{:060}", number % 1_000);
                let row = kuberaft_core::kv::Row::put(at, key.as_bytes(), b"", at.main, 1, LeaseId::NONE);
                store.load(StateRecord::Row(row.as_stub(number, 4_096, 0)));
            }
            member.store = store;
            let live = member.store.footprint();
            // The keys' own rows count twice here, and are few.
            let (held, charged) = (meter.bytes(), signed(live + member.store.rows_footprint()));
            assert!(held <= charged, "{count} versions take {held} bytes, and count as {charged}");
        });
    }
}

#[test]
fn a_queued_change_of_access_keeps_only_itself() {
    for count in [200, 2_000] {
        measuring(|member, meter| {
            member.submit(Work::Access(AccessChange::AddRole("role".into())));
            let grant = |number| {
                let keys = Keys::prefix(format!("/tenants/{number:06}/").as_bytes());
                member.submit(Work::Access(AccessChange::GrantPermission(
                    "role".into(),
                    Permission { rights: Rights::Read, keys },
                )))
            };
            let queued: Vec<_> = (0..count).map(grant).collect();
            let each = meter.take_peak() / signed(queued.len());
            assert!(each < 1 << 10, "each of {count} grants takes {each} bytes");
        });
    }
}

#[test]
fn a_scan_takes_no_more_than_it_reserves() {
    let sorts =
        [SortBy::Key, SortBy::ModRevision, SortBy::Value].map(|by| Some(Sort { by, descending: true }));
    for count in SIZES {
        measuring(|member, meter| {
            member.fill(count, (16, 4), 128, LeaseId::NONE);
            for sort in sorts.into_iter().chain([None]) {
                let request = RangeRequest { sort, ..RangeRequest::new(Keys::prefix(b"")) };
                let (before, _) = (meter.bytes(), meter.take_peak());
                assert_eq!(member.store.range(&request).unwrap().rows.len(), count);
                let (took, reserved) =
                    (meter.take_peak() - before, signed(member.store.range_memory_bytes(&request)));
                assert!(
                    took <= reserved + FIXED_BYTES,
                    "{count} keys by {sort:?} take {took} bytes of {reserved}"
                );
            }
        });
    }
}
