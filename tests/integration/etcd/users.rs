//! Users, roles and permissions next to a real etcd. Both get the same random calls from changing users, as JSON, and every
//! result, code and text must be equal. The generator leaves out only what `docs/access.md` lists as different.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

use super::{STEADY, number, start_etcd_with};
use crate::harness::{Cluster, Folder, Node, PATIENCE, Port, Process, Random, report, succeed, until};

const CHEAP: &str = "--bcrypt-cost=4";
const USERS: [&str; 5] = ["root", "ann", "bob", "certified", ""];
const ROLES: [&str; 5] = ["root", "r1", "r2", "r3", ""];
/// etcd mistakes two ranges with the same start for different ones when one is granted again, so each start has one end.
const GRANTS: [(&str, &str); 8] =
    [("a", "c"), ("b", ""), ("c", "e"), ("d", "\0"), ("e", ""), ("\0", "b"), ("f", "a"), ("", "\0")];

/// One server, and the tokens that it has issued.
struct Gateway {
    address: String,
    tokens: BTreeMap<String, String>,
}

impl Gateway {
    fn new(address: String) -> Self {
        until("the server listens", || TcpStream::connect(&address).ok());
        let mut this = Self { address, tokens: [("junk".into(), "junk.1".into())].into() };
        until("the server has a leader", || {
            this.call("", "kv/range", &json!({"key": "YQ=="}))
                .get("code")
                .is_none_or(|code| code != 14)
                .then_some(())
        });
        this
    }

    fn open(&self, user: &str, path: &str, request: &Value) -> BufReader<TcpStream> {
        let (mut stream, body) = (TcpStream::connect(&self.address).unwrap(), request.to_string());
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        let token = self.tokens.get(user).map_or_default(|token| format!("Authorization: {token}\r\n"));
        let head =
            format!("POST /v3/{path} HTTP/1.0\r\nHost: 127.0.0.1\r\n{token}Content-Length: {}", body.len());
        stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).unwrap();
        let mut reader = BufReader::new(stream);
        reader.by_ref().lines().map(Result::unwrap).find(String::is_empty);
        reader
    }

    /// The first message of the response, without what says who responded or when.
    fn call(&mut self, user: &str, path: &str, request: &Value) -> Value {
        let mut response: Value = serde_json::Deserializer::from_reader(self.open(user, path, request))
            .into_iter()
            .next()
            .unwrap()
            .unwrap();
        let error = response.get("error").filter(|error| error.is_object()).unwrap_or(&response);
        if let Some(code) = error.get("code") {
            return json!({"code": code, "message": error["message"]});
        }
        if let Some(token) = response.as_object_mut().unwrap().remove("token") {
            self.tokens.insert(request["name"].as_str().unwrap().into(), token.as_str().unwrap().into());
        }
        normalize(&mut response);
        response
    }
}

fn normalize(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(normalize),
        Value::Object(fields) => {
            fields.retain(|name, _| {
                !["cluster_id", "member_id", "raft_term", "TTL", "members"].contains(&name.as_str())
            });
            for (name, field) in fields {
                if let ("leases" | "keys", Value::Array(items)) = (name.as_str(), &mut *field) {
                    items.sort_by_key(Value::to_string);
                }
                normalize(field);
            }
        }
        _ => {}
    }
}

struct Calls(Random);

impl Calls {
    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[usize::try_from(self.0.below(all.len() as u64)).unwrap()]
    }

    fn keys(&mut self) -> Value {
        let (key, end) = (
            self.pick(&["a", "b", "b\0", "c", "d", "e", "f"]),
            self.pick(&["", "", "", "\0", "c", "e", "g"]),
        );
        // Whether etcd permits a range that ends before its start depends on the shape of its interval tree.
        let end = if end != "\0" && end < key { "" } else { end };
        json!({"key": BASE64_STANDARD.encode(key), "range_end": BASE64_STANDARD.encode(end), "prev_kv": self.0.below(3) == 0})
    }

    fn put(&mut self) -> Value {
        let (keys, lease) = (self.keys(), self.pick(&[0, 0, 1, 2]));
        json!({"key": keys["key"], "value": "dg==", "prev_kv": keys["prev_kv"], "lease": lease})
    }

    fn txn(&mut self, depth: u64) -> Value {
        let (compare, keys) = (self.keys(), self.keys());
        let compare = json!({"key": compare["key"], "range_end": compare["range_end"], "target": "VERSION", "result": "GREATER", "version": 1});
        let compare = if self.0.below(2) == 0 { vec![compare] } else { Vec::new() };
        let op = match self.0.below(3 + depth) {
            0 => json!({"request_put": self.put()}),
            1 => json!({"request_range": keys}),
            2 => json!({"request_delete_range": keys}),
            _ => json!({"request_txn": self.txn(depth - 1)}),
        };
        json!({"compare": compare, self.pick(&["success", "failure"]): [op]})
    }

    fn management(&mut self) -> (&'static str, Value) {
        let (name, role, (key, end)) = (self.pick(&USERS), self.pick(&ROLES), self.pick(&GRANTS));
        let (key, end, password) =
            (BASE64_STANDARD.encode(key), BASE64_STANDARD.encode(end), format!("{name}-sesame"));
        let kind = self.pick(&["READ", "WRITE", "READWRITE", "READWRITE"]);
        match self.0.below(60) {
            0..=4 => (
                "auth/user/add",
                json!({"name": name, "password": password, "options": {"no_password": name == "certified"}}),
            ),
            5 => ("auth/user/delete", json!({"name": name})),
            6 if name != "certified" => ("auth/user/changepw", json!({"name": name, "password": password})),
            6..=16 if role != "root" || name == "root" => {
                ("auth/user/grant", json!({"user": name, "role": role}))
            }
            17..=19 => ("auth/user/revoke", json!({"name": name, "role": role})),
            20..=24 => ("auth/role/add", json!({"name": role})),
            25 => ("auth/role/delete", json!({"role": role})),
            26..=35 => (
                "auth/role/grant",
                json!({"name": role, "perm": {"permType": kind, "key": key, "range_end": end}}),
            ),
            36 => ("auth/role/grant", json!({"name": role})),
            37..=41 => ("auth/role/revoke", json!({"role": role, "key": key, "range_end": end})),
            42 => ("auth/disable", json!({})),
            43..=48 => ("auth/enable", json!({})),
            49..=51 => ("auth/user/get", json!({"name": name})),
            52..=54 => ("auth/role/get", json!({"role": role})),
            _ => (self.pick(&["auth/user/list", "auth/role/list", "auth/status"]), json!({})),
        }
    }

    /// Who calls what.
    fn next(&mut self) -> (&'static str, &'static str, Value) {
        let (user, lease) =
            (self.pick(&["ann", "ann", "ann", "bob", "bob", "root", "nobody", "junk"]), self.pick(&[1, 2]));
        let (path, request) = match self.0.below(40) {
            0..=9 => {
                let (path, request) = self.management();
                return ("root", path, request);
            }
            10..=12 => self.management(),
            13..=17 => {
                let name = self.pick(&USERS);
                (
                    "auth/authenticate",
                    json!({"name": name, "password": format!("{name}-{}", self.pick(&["sesame", "sesame", "sesame", "wrong"]))}),
                )
            }
            18..=20 => ("kv/put", self.put()),
            21..=23 => ("kv/range", self.keys()),
            24 => ("kv/deleterange", self.keys()),
            25..=29 => ("kv/txn", self.txn(2)),
            30..=31 => ("watch", json!({"create_request": self.keys()})),
            32..=33 => ("lease/grant", json!({"ID": lease, "TTL": 10_000})),
            34 => ("lease/revoke", json!({"ID": lease})),
            35 => ("lease/keepalive", json!({"ID": lease})),
            36 => ("lease/timetolive", json!({"ID": lease, "keys": self.0.below(2) == 0})),
            37 => ("lease/leases", json!({})),
            38 => ("kv/compaction", json!({"revision": 1_u64 << 40})),
            _ => (
                self.pick(&["cluster/member/list", "maintenance/alarm", "maintenance/defragment"]),
                json!({}),
            ),
        };
        (user, path, request)
    }
}

/// An etcd with these flags, if one is named.
fn etcd(folder: &Folder, flags: &[&str]) -> Option<(Process, [Port; 2], Gateway)> {
    let server = super::etcd_or_skip()?;
    let ports = [Port::reserve(), Port::reserve()];
    let process = start_etcd_with(&server, folder, (&ports[0], &ports[1]), flags);
    let gateway = Gateway::new(ports[0].address());
    Some((process, ports, gateway))
}

/// Who has granted each lease. In etcd, anybody may use one that has no keys.
#[derive(Default)]
struct Grantors {
    is_enabled: bool,
    by_lease: BTreeMap<u64, &'static str>,
}

impl Grantors {
    fn note(&mut self, user: &'static str, path: &str, request: &Value, response: &Value) {
        match path {
            _ if response.get("code").is_some() => {}
            "auth/enable" | "auth/disable" => self.is_enabled = path == "auth/enable",
            "lease/grant" if self.is_enabled => {
                self.by_lease.insert(request["ID"].as_u64().unwrap(), user);
            }
            "lease/revoke" => self.by_lease.retain(|id, _| request["ID"] != *id),
            _ => {}
        }
    }

    fn is_about_reserved_lease(&self, etcd: &mut Gateway, user: &str, path: &str, request: &Value) -> bool {
        let is_named = |id: u64| match path {
            "lease/leases" => true,
            "lease/revoke" | "lease/keepalive" => request["ID"] == id,
            _ => request.to_string().contains(&format!("\"lease\":{id}")),
        };
        let mut has_no_keys = |id: u64| {
            let found = etcd.call(user, "lease/timetolive", &json!({"ID": id, "keys": true}));
            found.get("code").is_none() && found.get("keys").is_none()
        };
        let mut foreign = self.by_lease.iter().filter(|(_, grantor)| **grantor != user);
        self.is_enabled && user != "root" && foreign.any(|(id, _)| is_named(*id) && has_no_keys(*id))
    }
}

/// Returns how often each call had each outcome.
fn compare(
    ours: &mut Gateway,
    theirs: &mut Gateway,
    calls: u64,
    seed: u64,
) -> BTreeMap<(&'static str, String), u64> {
    let (mut generator, mut outcomes) = (Calls(Random(seed)), BTreeMap::new());
    let mut grantors = Grantors::default();
    for number in 1..=calls {
        let (user, path, request) = generator.next();
        if grantors.is_about_reserved_lease(theirs, user, path, &request) {
            continue;
        }
        let (our, their) = (ours.call(user, path, &request), theirs.call(user, path, &request));
        assert_eq!(our, their, "call {number} of seed {seed}, by {user}: {path} {request}");
        grantors.note(user, path, &request, &their);
        *outcomes.entry((path, their["message"].as_str().unwrap_or("ok").to_owned())).or_default() += 1;
    }
    outcomes
}

#[test]
fn the_same_calls_of_the_same_users_have_the_same_results_as_in_etcd() {
    let folder = Folder::new();
    let Some((_etcd, _ports, mut theirs)) = etcd(&folder, &[CHEAP]) else { return };
    let (calls, seed) = (
        number("KUBERAFT_ETCD_OPERATIONS").map_or(3_000, |calls| calls.max(30_000) / 10),
        number("KUBERAFT_ETCD_SEED").unwrap_or(1),
    );
    let cluster = Cluster::start_with(1, &[STEADY, CHEAP]);
    let outcomes = compare(&mut Gateway::new(cluster.nodes[0].client.address()), &mut theirs, calls, seed);
    let succeeded =
        outcomes.keys().filter(|(path, outcome)| path.starts_with("auth/") && outcome == "ok").count();
    assert_eq!(succeeded, 17, "each call of Auth succeeded at least once: {outcomes:#?}");
    assert!(outcomes.contains_key(&("kv/txn", "etcdserver: permission denied".into())), "{outcomes:#?}");
    report(format!(
        "{calls} calls of seed {seed}, with {} kinds of outcome, were the same as in etcd",
        outcomes.len()
    ));
}

fn enable(gateway: &mut Gateway) {
    for (path, request) in [
        ("auth/user/add", json!({"name": "root", "password": "root-sesame"})),
        ("auth/user/grant", json!({"user": "root", "role": "root"})),
        ("auth/enable", json!({})),
        ("auth/authenticate", json!({"name": "root", "password": "root-sesame"})),
    ] {
        gateway.call("root", path, &request);
    }
    assert_eq!(gateway.call("root", "auth/status", &json!({}))["enabled"], true);
}

#[test]
fn an_imported_etcd_keeps_its_users_passwords_and_permissions() {
    let folder = Folder::new();
    let Some((_etcd, _ports, mut theirs)) = etcd(&folder, &[CHEAP]) else { return };
    let mut generator = Calls(Random(3));
    for (path, request) in (0..300).map(|_| generator.management()).filter(|(path, _)| *path != "auth/enable")
    {
        theirs.call("", path, &request);
    }
    enable(&mut theirs);
    let pieces =
        serde_json::Deserializer::from_reader(theirs.open("root", "maintenance/snapshot", &json!({})))
            .into_iter();
    let blob = |piece: serde_json::Result<Value>| {
        BASE64_STANDARD.decode(piece.unwrap()["result"]["blob"].as_str().unwrap()).unwrap()
    };
    fs::write(folder.path().join("etcd.db"), pieces.flat_map(blob).collect::<Vec<_>>()).unwrap();

    let (client, peer) = (Port::reserve(), Port::reserve());
    let members = format!("1/{}", peer.address());
    let mut node = Node::new(&folder, "1", (client, peer), &members, &[]);
    succeed(
        folder.path(),
        &["import-etcd", "etcd.db", "--name", "1", "--data-dir", node.data().to_str().unwrap()],
    );
    node.start();
    node.ready();
    let (mut ours, mut allowed) = (Gateway::new(node.client.address()), 0);
    let logins = USERS
        .map(|name| (name, "auth/authenticate", json!({"name": name, "password": format!("{name}-sesame")})));
    let users = USERS.map(|name| ("root", "auth/user/get", json!({"name": name})));
    let roles = ROLES.map(|role| ("root", "auth/role/get", json!({"role": role})));
    let reads = (0..100).map(|_| (generator.pick(&["ann", "bob", "nobody"]), "kv/range", generator.keys()));
    for (user, path, request) in
        logins.into_iter().chain(users).chain(roles).chain([("", "auth/status", json!({}))]).chain(reads)
    {
        let [mut our, mut their] = [&mut ours, &mut theirs].map(|side| {
            let mut response = side.call(user, path, &request);
            // An import raises the revision.
            response.as_object_mut().unwrap().remove("header");
            response
        });
        if path == "auth/status" {
            // It raises the auth revision too, which voids the JWTs that etcd has issued.
            let [ours, theirs] = [&mut our, &mut their]
                .map(|status| status["authRevision"].take().as_str().unwrap().parse::<u64>().unwrap());
            assert!(ours > theirs, "{ours} after {theirs}");
        }
        assert_eq!(our, their, "{user}: {path} {request}");
        allowed += u32::from(path == "kv/range" && our.get("code").is_none());
    }
    assert!((1..100).contains(&allowed), "some reads are allowed and some are not: {allowed}");
}

#[test]
fn a_jwt_of_either_server_is_accepted_by_the_other() {
    let (folder, key) =
        (Folder::new(), rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
    let path = folder.path().join("jwt.key");
    fs::write(&path, key.serialize_pem()).unwrap();
    let flags = [CHEAP, &format!("--auth-token=jwt,sign-method=ES256,priv-key={}", path.display())];
    let Some((_etcd, _ports, mut theirs)) = etcd(&folder, &flags) else { return };
    let cluster = Cluster::start_with(1, &flags);
    let mut ours = Gateway::new(cluster.nodes[0].client.address());
    enable(&mut ours);
    enable(&mut theirs);
    std::mem::swap(&mut ours.tokens, &mut theirs.tokens);
    for (path, request, message) in [
        ("kv/put", json!({"key": "YQ=="}), None),
        ("auth/user/changepw", json!({"name": "root", "password": "new"}), None),
        ("kv/put", json!({"key": "YQ=="}), Some("etcdserver: revision of auth store is old")),
    ] {
        for side in [&mut ours, &mut theirs] {
            assert_eq!(
                side.call("root", path, &request)["message"].as_str(),
                message,
                "{path} at {}",
                side.address
            );
        }
    }
}
