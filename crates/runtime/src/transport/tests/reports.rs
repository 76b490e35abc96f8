//! What members say of themselves to one that shows the cluster.

use futures_util::stream::{self, BoxStream, StreamExt};
use kuberaft_core::membership::SilenceCause;

use super::*;

/// What each node of these tests says of itself, before it says nothing more.
pub(super) fn sample() -> BoxStream<'static, String> {
    let reports = [r#"{"kind":"status"}"#, r#"{"kind":"sent"}"#].map(str::to_owned);
    stream::iter(reports).chain(stream::pending()).boxed()
}

#[tokio::test]
async fn a_member_hears_what_another_one_says_of_itself() {
    let addresses = Addresses::default();
    let a = start(&addresses, "a", 1, member_of(X)).await;
    let b = start(&addresses, "b", 2, member_of(X)).await;
    let (to_b, _to_a) = (a.run(X, &[(2, "b")]), b.run(X, &[(1, "a")]));
    let mut reports = to_b.peers.member_reports(NodeId(2));
    assert_eq!(reports.next().await.unwrap().unwrap(), r#"{"kind":"status"}"#);
    assert_eq!(reports.next().await.unwrap().unwrap(), r#"{"kind":"sent"}"#);
    b.stop().await;
    let ended = reports.next().await;
    assert!(ended.is_none_or(|report| report.is_err()), "a node that has stopped says nothing more");
}

#[tokio::test]
async fn a_stranger_hears_nothing() {
    let addresses = Addresses::default();
    let stranger = start(&addresses, "a", 9, member_of(X)).await;
    let b = start(&addresses, "b", 2, member_of(X)).await;
    // It knows where b is, and b knows another node under its name.
    let (to_b, _to_a) = (stranger.run(X, &[(2, "b")]), b.run(X, &[(1, "a")]));
    let refused = to_b.peers.member_reports(NodeId(2)).next().await.unwrap().unwrap_err();
    assert!(refused.why.contains("no stream from this sender has been admitted"), "{refused:?}");
    let unknown = to_b.peers.member_reports(NodeId(7)).next().await.unwrap().unwrap_err();
    assert!(unknown.why.contains("no address is known"), "{unknown:?}");
    assert_eq!(unknown.cause, Some(SilenceCause::Unresolved));
}
