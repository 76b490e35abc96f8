//! Warns that enabling authentication locks out an archiver without credentials.

use hyper::Request;
use serde_json::Value;

use crate::cli::client::{ClientFlags, block_on};
use crate::cli::snapshot::access;

/// An archiver counts as running for three of its intervals after a report, and at least for this long.
const RECENT_MS: u64 = 60_000;

/// Whether an archiver has recently reported to any member. Ask before authentication is enabled, while that needs no user.
pub(super) fn is_running(client: &ClientFlags) -> bool {
    let found = block_on(async {
        let access = access(client)?;
        for endpoint in &access.endpoints {
            let request = Request::get("/v1/cluster").body("".into()).expect("the path is constant");
            let asking = async { access.connect(endpoint).await?.request(request).await };
            if let Ok(Ok(response)) = tokio::time::timeout(access.timeout, asking).await
                && let Ok(report) = serde_json::from_slice::<Value>(response.body())
                && let Some(members) = report["members"].as_array()
            {
                return Ok(members.iter().any(|member| is_recent(&member["status"]["archive"])));
            }
        }
        Ok(false)
    });
    // The change itself reports a cluster that cannot be reached.
    found.unwrap_or(false)
}

fn is_recent(report: &Value) -> bool {
    let interval_ms = report["interval_ms"].as_u64().unwrap_or(0);
    report["age_ms"].as_u64().is_some_and(|age_ms| age_ms <= RECENT_MS.max(interval_ms.saturating_mul(3)))
}

pub(super) fn warn() {
    note!(
        "warning: an archiver is reading this cluster. With authentication, it archives nothing unless it has the peer secret or \
         a user with the role `root`; if it has neither, restart `kuberaft archive` with --user and KUBERAFT_PASSWORD"
    );
}
