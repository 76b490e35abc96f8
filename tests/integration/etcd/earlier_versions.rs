//! Followers of etcd 3.5 and 3.6. `scripts/test --long` builds those, and runs these tests.

use serde_json::json;

use super::following::{Etcd, calls_of, encoded, follower_of, run};
use super::shadow::shadow_an_etcd;
use crate::harness::{program_or_skip, until};

fn etcd_3_5() -> Option<String> {
    program_or_skip("ETCD_3_5", "scripts/tool etcd-3.5")
}

#[test]
#[ignore = "needs etcd 3.5"]
fn a_shadow_stays_equal_to_etcd_3_5() {
    let Some(server) = etcd_3_5() else { return };
    shadow_an_etcd(server);
}

#[test]
#[ignore = "needs etcd 3.6"]
fn a_shadow_stays_equal_to_etcd_3_6() {
    let Some(server) = program_or_skip("ETCD_3_6", "scripts/tool etcd-3.6") else { return };
    shadow_an_etcd(server);
}

#[test]
#[ignore = "needs etcd 3.5"]
fn the_plan_names_etcd_3_5_and_no_user_is_copied_from_behind_its_fence() {
    let Some(server) = etcd_3_5() else { return };
    let etcd = Etcd::start_with(server, &[]);
    let shadow = etcd.follower(1);
    let alarm = |action| {
        etcd.call("maintenance/alarm", &json!({"action": action, "memberID": 1, "alarm": "CORRUPT"}))
    };
    alarm("ACTIVATE");
    etcd.call("auth/role/add", &json!({"name": "behind"}));
    let checks = calls_of(&etcd, "AuthStatus");
    until("the users were checked twice", || (calls_of(&etcd, "AuthStatus") > checks + 1).then_some(()));
    assert!(!run(&shadow, "role list --timeout=1s", 0).contains("behind"));
    alarm("DEACTIVATE");
    assert!(run(&shadow, "follow promote --yes", 0).contains("etcd 3.5"));
}

#[test]
#[ignore = "needs etcd 3.5"]
fn a_fence_that_the_alarm_nospace_has_opened_ends_the_promotion() {
    let Some(server) = etcd_3_5() else { return };
    let etcd = Etcd::start_with(server, &[]);
    let shadow = follower_of(&etcd.ports[0], 1, &[]);
    // Both alarms are listed then, and only the later one has an effect. It is the fence of the first promotion, in its second epoch.
    let fence = shadow.nodes[0].status().unwrap().cluster_id.unwrap().0 & !0xff_ffff | 2;
    for (id, alarm) in [(fence, "CORRUPT"), (1, "NOSPACE")] {
        etcd.call(
            "maintenance/alarm",
            &json!({"action": "ACTIVATE", "memberID": id.to_string(), "alarm": alarm}),
        );
    }
    assert!(etcd.call("kv/deleterange", &json!({"key": encoded("k")}))["header"].is_object());
    assert!(run(&shadow, "follow promote --yes", 1).contains("takes writes in spite of the fence"));
}
