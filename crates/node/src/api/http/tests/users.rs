//! Users on the native API: passwords, tokens, revocations, quotas, declarations and the audit log.

use std::io;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use kuberaft_client::client::wire::{
    AccessDeclaration, AccessKind, AccessRequest, PermissionEntry, QuotaLimits,
};
use kuberaft_client::client::{ClientError, ClusterClient, Consistency, Credentials};
use kuberaft_core::kv::access::{ACCESS_LEVEL, LOGOUT_LEVEL};
use kuberaft_platform::metrics::Metrics;
use kuberaft_runtime::driver::Configuration;
use kuberaft_types::{Condition, Password};
use parking_lot::Mutex;
use serde_json::json;

use super::*;
use crate::service::{AuditLevel, AuditLog, AuthSettings};

/// Each user's password is its name with this.
const SECRET: &str = "-sesame";

fn password(name: &str) -> Password {
    Password::new(format!("{name}{SECRET}"))
}

pub(super) fn declaration(users: &[&str]) -> AccessDeclaration {
    let role =
        |name| json!({"name": name, "permissions": [{"prefix": format!("{name}/"), "access": "readwrite"}]});
    let user = |name: &&str| json!({"name": name, "password": password(name), "roles": [name]});
    let (roles, users): (_, Vec<_>) = (["a", "b"].map(role), users.iter().map(user).collect());
    serde_json::from_value(json!({"enabled": true, "roles": roles, "users": users})).unwrap()
}

impl TestServer {
    pub(in crate::api) async fn start_guarded(auth: impl FnOnce(&mut AuthSettings), audit: AuditLog) -> Self {
        let mut settings = AuthSettings { bcrypt_cost: 4, ..AuthSettings::default() };
        auth(&mut settings);
        let server =
            Self::start_with(TestSettings { auth: settings, audit, ..TestSettings::default() }).await;
        let mut status = server.replica.status.write();
        status.configuration =
            Arc::new(Configuration { feature_level: ACCESS_LEVEL, ..(*status.configuration).clone() });
        drop(status);
        server
    }

    /// With authentication: `root`, and `a` and `b`, who each have their own prefix.
    pub(in crate::api) async fn with_tenants(audit: AuditLog) -> Self {
        Self::with_tenants_and(|_| (), audit).await
    }

    pub(in crate::api) async fn with_tenants_and(
        auth: impl FnOnce(&mut AuthSettings),
        audit: AuditLog,
    ) -> Self {
        let server = Self::start_guarded(auth, audit).await;
        server.anonymous().declare_access(&declaration(&["root", "a", "b"]), false).await.unwrap();
        server
    }

    pub(super) fn anonymous(&self) -> ClusterClient {
        ClusterClient::new([self.addr.to_string()], Duration::from_mins(1)).unwrap()
    }

    pub(in crate::api) fn client_of(&self, name: &str) -> ClusterClient {
        self.anonymous().with_credentials(Credentials::password(name, &password(name)).unwrap())
    }

    pub(super) async fn bearer(&self, name: &str) -> String {
        format!("Authorization: Bearer {}", self.token_of(name).await)
    }

    pub(in crate::api) async fn token_of(&self, name: &str) -> String {
        self.anonymous().login(name, &password(name)).await.unwrap()
    }
}

fn refusal<T>(result: Result<T, ClientError>) -> (u16, String) {
    match result {
        Err(ClientError::Problem(problem)) => (problem.status, problem.code.into()),
        Err(other) => panic!("{other}"),
        Ok(_) => panic!("it was allowed"),
    }
}

async fn put(client: &mut ClusterClient, key: &str) -> Result<(), ClientError> {
    client.put(key.as_bytes(), Bytes::from("private value"), Condition::Always).await.map(drop)
}

#[tokio::test]
async fn credentials_that_are_missing_or_malformed_get_401_with_the_cause() {
    let server = TestServer::with_tenants(AuditLog::default()).await;
    let (token, proposals) = (server.token_of("a").await, server.replica.proposals.load(Ordering::SeqCst));
    for (header, expected) in [
        ("X-Nothing: 1".to_owned(), "has no credentials"),
        ("Authorization: Basic !".into(), "NAME:PASSWORD in base64"),
        ("Authorization: Basic YTp3cm9uZw==".into(), "invalid user name or password"),
        ("Authorization: Basic bm9ib2R5Ondyb25n".into(), "invalid user name or password"),
        ("Authorization: Digest a".into(), "must be `Bearer` or `Basic`"),
        ("Authorization: Bearer a.b.c".into(), "neither a member-issued token nor a JWT"),
        ("Authorization: Bearer e30.e30.AA".into(), "--service-account-audience"),
        (format!("Authorization: Bearer {}", token.replace('.', "AAAA.")), "invalid token"),
    ] {
        let (code, detail) = server.call("PUT", "/v1/kv/a/k", &[&header], b"v").await.problem(401);
        assert!(code == "unauthenticated" && detail.contains(expected), "{header}: {detail}");
    }
    let bearer = format!("Authorization: Bearer {token}");
    assert_eq!(server.call("PUT", "/v1/kv/b/k", &[&bearer], b"v").await.code(403), "forbidden");
    assert_eq!(
        server.replica.proposals.load(Ordering::SeqCst),
        proposals,
        "no refused write reaches the log"
    );
    assert_eq!(server.call("PUT", "/v1/kv/a/k", &[&bearer], b"v").await.status, 200);
}

#[tokio::test]
async fn credentials_are_ignored_while_authentication_is_disabled() {
    let server = TestServer::start().await;
    for header in
        ["Authorization: Bearer junk", "Authorization: Basic YTp3cm9uZw==", "Authorization: Digest a"]
    {
        assert_eq!(server.call("PUT", "/v1/kv/k", &[header], b"v").await.status, 200, "{header}");
    }
    let remote = ["X-Forwarded-For: 10.0.0.1", "Content-Type: application/json"];
    let reply = server.call("POST", "/v1/auth/changes", &remote, br#"{"add_role": {"name": "a"}}"#).await;
    assert_eq!(reply.code(403), "forbidden", "a stranger could lock everyone else out");
}

#[tokio::test]
async fn a_write_is_refused_by_a_revocation_that_precedes_it_in_the_log() {
    let server = TestServer::with_tenants(AuditLog::default()).await;
    let (mut root, mut tenant) = (server.client_of("root"), server.client_of("a"));
    let without_a = declaration(&["root", "b"]);
    server.replica.close_gate();
    let late = async {
        server.replica.waits.notified().await;
        let release = async {
            server.replica.waits.notified().await;
            server.replica.open_gate();
        };
        tokio::join!(put(&mut tenant, "a/k"), release).0
    };
    let (revoked, written) = tokio::join!(root.declare_access(&without_a, false), late);
    assert_eq!((revoked.unwrap(), refusal(written).0), (vec!["user a removed".to_owned()], 401));
    assert_eq!(root.get(b"a/k", Consistency::Linearizable).await.unwrap(), None);
}

#[tokio::test]
async fn a_watch_ends_with_its_permission_although_no_key_changes() {
    let server = TestServer::with_tenants(AuditLog::default()).await;
    let mut watch = server.client_of("a").watch(b"a/", None);
    let revoke = async {
        server.has_watchers(1).await;
        server.client_of("root").declare_access(&declaration(&["root"]), false).await.unwrap();
    };
    assert_eq!(refusal(tokio::join!(watch.next(), revoke).0), (403, "forbidden".into()));
}

#[tokio::test]
async fn a_logout_ends_the_watches_of_its_token_once_all_members_understand_it() {
    let server = TestServer::with_tenants(AuditLog::default()).await;
    let token = server.token_of("a").await;
    let bearer = format!("Authorization: Bearer {token}");
    let early = server.call("POST", "/v1/auth/logout", &[&bearer], b"").await;
    assert!(String::from_utf8_lossy(&early.body).contains("finalize-upgrade"), "{}", early.status);

    Arc::make_mut(&mut server.replica.status.write().configuration).feature_level = LOGOUT_LEVEL;
    let mut watch = server.anonymous().with_token(token).watch(b"a/", None);
    let log_out = async {
        server.has_watchers(1).await;
        assert_eq!(server.call("POST", "/v1/auth/logout", &[&bearer], b"").await.status, 200);
    };
    assert_eq!(refusal(tokio::join!(watch.next(), log_out).0), (403, "forbidden".into()));
    let (_, detail) = server.call("GET", "/v1/kv/a/k", &[&bearer], b"").await.problem(401);
    assert!(detail.contains("logged out"), "{detail}");
}

#[tokio::test]
async fn a_new_password_voids_tokens_and_the_same_declaration_does_not() {
    let server = TestServer::with_tenants(AuditLog::default()).await;
    let (mut root, mut tenant) =
        (server.client_of("root"), server.anonymous().with_token(server.token_of("a").await));
    let (mut declared, proposals) =
        (declaration(&["root", "a", "b"]), server.replica.proposals.load(Ordering::SeqCst));
    assert_eq!(root.declare_access(&declared, false).await.unwrap(), [""; 0]);
    declared.users[1].password = Some(Password::new("another"));
    assert_eq!(root.declare_access(&declared, true).await.unwrap(), ["user a changed"]);
    assert_eq!(server.replica.proposals.load(Ordering::SeqCst), proposals);
    put(&mut tenant, "a/k").await.unwrap();
    root.declare_access(&declared, false).await.unwrap();
    assert_eq!([refusal(put(&mut tenant, "a/k").await).0, refusal(tenant.whoami().await).0], [401; 2]);
    assert_eq!(
        refusal(root.declare_access(&declaration(&["a"]), false).await).0,
        400,
        "nobody would be root"
    );
}

#[tokio::test]
async fn a_tenant_sees_only_its_own_user_roles_and_quota() {
    let server = TestServer::with_tenants(AuditLog::default()).await;
    let (mut root, mut tenant) = (server.client_of("root"), server.client_of("a"));
    for name in ["a", "b"] {
        let limits = QuotaLimits::new(name, format!("{name}/").as_bytes(), None, Some(1));
        root.change_access(&AccessRequest::SetQuota(limits)).await.unwrap();
    }
    put(&mut tenant, "a/1").await.unwrap();
    assert_eq!(refusal(put(&mut tenant, "a/2").await), (403, "no_space".into()));
    put(&mut server.client_of("b"), "b/1").await.unwrap();
    let (users, roles, quotas) =
        (tenant.users().await.unwrap(), tenant.roles().await.unwrap(), tenant.quotas().await.unwrap());
    assert_eq!([users.len(), roles.len(), quotas.len(), root.quotas().await.unwrap().len()], [1, 1, 1, 2]);
    assert_eq!((quotas[0].bytes, quotas[0].keys), (16, 1));
    let own = PermissionEntry::prefix(AccessKind::ReadWrite, b"a/");
    assert_eq!(tenant.whoami().await.unwrap().permissions, std::slice::from_ref(&own));
    assert!(
        tenant.is_allowed(own.clone(), None).await.unwrap()
            && !root.is_allowed(own.clone(), Some("b")).await.unwrap()
    );
    assert_eq!(refusal(tenant.is_allowed(own, Some("b")).await).0, 403);
    for (header, is_shown) in [
        ("X-Nothing: 1".into(), false),
        (server.bearer("a").await, false),
        (server.bearer("root").await, true),
    ] {
        let metrics = server.call("GET", "/metrics", &[&header], &[]).await;
        assert!(metrics.text().contains("kuberaft_auth_enabled 1"));
        assert_eq!(metrics.text().contains("kuberaft_tenant_keys{quota=\"a\"} 1"), is_shown, "{header}");
    }
}

#[tokio::test]
async fn a_node_that_requires_authentication_serves_no_key_before_it_is_enabled() {
    let server =
        TestServer::start_guarded(|auth| auth.open_to = crate::service::OpenTo::Nobody, AuditLog::default())
            .await;
    for (method, target) in
        [("GET", "/v1/kv/k"), ("PUT", "/v1/kv/k"), ("GET", "/v1/watch"), ("GET", "/v1/snapshot")]
    {
        assert_eq!(server.call(method, target, &[], &[]).await.code(503), "auth_required", "{target}");
    }
    assert_eq!(server.get("/readyz").await.status, 200, "or a rolling upgrade could not finish");
    assert_eq!(server.get("/v1/status").await.json()["awaits_auth"], true);
    server
        .service
        .users
        .apply_declaration(&crate::api::http::desired_access(&declaration(&["root", "a"])).unwrap())
        .await
        .unwrap();
    put(&mut server.client_of("a"), "a/k").await.unwrap();
    assert_eq!(server.get("/v1/status").await.json().get("awaits_auth"), None);
}

#[derive(Clone, Default)]
pub(super) struct SharedFile(pub(super) Arc<Mutex<Vec<u8>>>);

impl io::Write for SharedFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        io::Write::write(&mut *self.0.lock(), bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn each_audit_level_adds_its_requests_and_none_shows_a_value_or_a_credential() {
    let admin = [
        "null PUT /v1/auth/declared ok",
        "\"a\" PUT /v1/kv/b/k denied",
        "null POST /v1/auth/login unauthenticated",
    ];
    let writes = ["\"a\" PUT /v1/kv/a/k ok"];
    let all = ["null POST /v1/auth/login ok", "\"a\" GET /v1/kv/a/k ok"];
    for (level, expected) in [
        (AuditLevel::Admin, admin.to_vec()),
        (AuditLevel::Writes, [&admin[..], &writes].concat()),
        (AuditLevel::All, [&admin[..], &writes, &all].concat()),
    ] {
        let (file, dropped) = (SharedFile::default(), Metrics::new().audit_lines_dropped_total);
        let opened = file.clone();
        let server =
            TestServer::with_tenants(AuditLog::start(level, move || Ok(opened.clone()), dropped).unwrap())
                .await;
        refusal(put(&mut server.client_of("a"), "b/k").await);
        refusal(server.anonymous().login(password("a").expose(), &password("b")).await);
        put(&mut server.client_of("a"), "a/k").await.unwrap();
        let token = server.token_of("a").await;
        server.anonymous().with_token(token.clone()).get(b"a/k", Consistency::Stale).await.unwrap();
        server.service.audit_log().flush(Duration::from_mins(1));
        let text = String::from_utf8(file.0.lock().clone()).unwrap();
        let lines: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        let text_of = |line: &Value, field: &str| line[field].as_str().unwrap().replace("%2F", "/");
        let brief =
            |line: &Value| format!("{} {} {}", line["user"], text_of(line, "call"), text_of(line, "outcome"));
        assert_eq!(lines.iter().map(brief).collect::<Vec<_>>(), expected);
        assert_eq!(lines[1]["ranges"], json!([{"access": "write", "key": "b/k"}]));
        assert!(
            text_of(&lines[1], "address").starts_with("127.0.0.1:")
                && text_of(&lines[1], "time").ends_with('Z')
        );
        assert!(
            [SECRET, "private value", "$2a$", &token].iter().all(|secret| !text.contains(secret)),
            "{text}"
        );
    }
}

#[tokio::test]
async fn audit_lines_that_cannot_be_written_are_counted() {
    let (dropped, opens) =
        (Metrics::new().audit_lines_dropped_total, std::sync::atomic::AtomicBool::new(true));
    let open = move || {
        if opens.swap(false, Ordering::SeqCst) {
            Ok(io::sink())
        } else {
            Err(io::ErrorKind::StorageFull.into())
        }
    };
    let server =
        TestServer::with_tenants(AuditLog::start(AuditLevel::Admin, open, dropped.clone()).unwrap()).await;
    server.service.audit_log().flush(Duration::from_mins(1));
    assert_eq!(dropped.get(), 1);
}
