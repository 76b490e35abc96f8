//! A cursor continues the listing that it came from, or is refused.

use kuberaft_core::kv::{Condition, Txn};
use kuberaft_core::supervisor::MemberState;
use kuberaft_types::FeatureLevel;
use serde_json::json;

use super::*;
use crate::service::Permit;

const LAST_WITHOUT_CHECKSUMS: FeatureLevel = FeatureLevel(11);
const FIRST_WITH_CHECKSUMS: FeatureLevel = FeatureLevel(12);

async fn with_keys(level: FeatureLevel) -> TestServer {
    let server = TestServer::start().await;
    server.set_cluster_level(level);
    for key in ["a/1", "a/2/x", "a/3", "a/4", "b/1"] {
        assert_eq!(server.call("PUT", &format!("/v1/kv/{key}"), &[], b"").await.status, 200);
    }
    server
}

impl TestServer {
    fn set_cluster_level(&self, level: FeatureLevel) {
        Arc::make_mut(&mut self.replica.status.write().configuration).feature_level = level;
    }

    async fn cursor_of(&self, target: &str) -> String {
        self.get(target).await.json()["cursor"].as_str().unwrap().to_owned()
    }
}

#[tokio::test]
async fn a_cursor_is_refused_by_every_other_listing() {
    let server = with_keys(FIRST_WITH_CHECKSUMS).await;
    let listings = [
        "/v1/kv?prefix=",
        "/v1/kv?prefix=a/",
        "/v1/kv?prefix=a/&descending",
        "/v1/kv?prefix=a/&start=a/3",
        "/v1/kv?prefix=a/&end=a/3",
        "/v1/folders?prefix=",
        "/v1/folders?prefix=a/",
        "/v1/folders?prefix=a/&depth=2",
    ];
    for own in listings {
        let cursor = server.cursor_of(&format!("{own}&limit=1")).await;
        for other in listings.into_iter().chain(["/v1/changes?prefix=a/"]) {
            let status = server.get(&format!("{other}&cursor={cursor}")).await.status;
            assert_eq!(status, if other == own { 200 } else { 400 }, "{own}, then {other}");
        }
        for cut in 1..cursor.len() {
            for part in [&cursor[..cut], &cursor[cut..]] {
                assert_eq!(server.get(&format!("{own}&cursor={part}")).await.status, 400, "{own}: {part}");
            }
        }
    }
    let cursor = server.cursor_of("/v1/kv?prefix=a/&limit=3").await;
    let rest = server.get(&format!("/v1/kv?keys_only&limit=9&prefix=a%2F&cursor={cursor}")).await.json();
    assert_eq!((&rest["count"], &rest["keys"][0]["key"]), (&json!(1), &json!("a/4")));
}

#[tokio::test]
async fn a_cursor_of_changes_belongs_to_its_prefix_and_filter() {
    let server = with_keys(FIRST_WITH_CHECKSUMS).await;
    // A page ends after 1 MiB of keys.
    let deadline = tokio::time::Instant::now() + std::time::Duration::from_hours(1);
    for number in 0..300 {
        let put = Txn::put(format!("c/{number:04000}").into(), "".into(), Condition::Always);
        server.service.keys.write(&Permit::default(), put.into(), deadline).await.unwrap();
    }
    let first = server.get("/v1/changes?prefix=c/").await.json();
    let cursor = first["cursor"].as_str().unwrap();
    let second = server.get(&format!("/v1/changes?prefix=c/&deleted=false&cursor={cursor}")).await.json();
    assert_eq!(
        [&first, &second].map(|page| page["changes"].as_array().unwrap().len()).iter().sum::<usize>(),
        300
    );
    for other in ["prefix=", "prefix=c/&deleted", "prefix=c/&since=1"] {
        assert_eq!(
            server.get(&format!("/v1/changes?{other}&cursor={cursor}")).await.code(400),
            "bad_request"
        );
    }
    let later = server.get("/v1/changes?prefix=a/&since=4").await.json();
    assert_eq!((&later["changes"][0]["key"], &later["changes"][1]), (&json!("a/4"), &Value::Null));
}

#[tokio::test]
async fn a_listing_crosses_versions_during_an_upgrade() {
    /// What 0.1.4 issues and accepts: revision 6 and the key `a/1`.
    const OLDER_CURSOR: &str = "AAAAAAAAAAZhLzE";
    const FIRST_PAGE: &str = "/v1/kv?prefix=a/&limit=1";
    let server = with_keys(LAST_WITHOUT_CHECKSUMS).await;
    let others_run = |second, third| {
        let levels = [(NodeId(2), second), (NodeId(3), third)].into();
        let confirmed = Some(kuberaft_runtime::driver::now());
        server.service.oversight.publish(Arc::new(MemberState {
            levels,
            confirmed,
            ..MemberState::default()
        }));
    };
    let next = async |cursor: &str| server.get(&format!("{FIRST_PAGE}&cursor={cursor}")).await;

    others_run(FIRST_WITH_CHECKSUMS, LAST_WITHOUT_CHECKSUMS);
    assert_eq!(server.cursor_of(FIRST_PAGE).await, OLDER_CURSOR);

    others_run(FIRST_WITH_CHECKSUMS, FIRST_WITH_CHECKSUMS);
    assert_eq!(next(OLDER_CURSOR).await.json()["keys"][0]["key"], "a/2/x");
    let cursor = server.cursor_of(FIRST_PAGE).await;
    assert_eq!(server.get(&format!("/v1/kv?cursor={cursor}")).await.code(400), "bad_request");

    server.set_cluster_level(FIRST_WITH_CHECKSUMS);
    assert_eq!(next(&cursor).await.json()["keys"][0]["key"], "a/2/x");
    assert_eq!(next(OLDER_CURSOR).await.code(400), "bad_request");
}
