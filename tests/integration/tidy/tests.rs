//! Each rule finds a snippet that breaks it.

use super::*;

/// Checks one file and expects exactly these messages, each with its line.
#[track_caller]
fn expect(path: &str, text: &str, expected: &[&str]) {
    let driver = "//! Driver.\nmod handle;\nmod log;\npub use handle::{Handle, WriteError};\n";
    let files =
        [("src/driver/mod.rs".to_owned(), driver.to_owned()), (path.to_owned(), format!("//! Doc.\n{text}"))];
    let found: Vec<String> = check(&files)
        .iter()
        .map(|violation| violation.to_string().replacen(&format!("{path}:"), "", 1))
        .collect();
    assert_eq!(found, expected, "in {path}:\n{text}");
}

#[test]
fn an_import_upward_is_found_however_it_is_written() {
    let message = "`kv` may import plant, types; not `server";
    for (text, rest) in [
        ("use crate::server::Server;", "::Server`"),
        ("use crate::{types::Term, server::{self, Server}};", "`"),
        ("use super::super::server::Server;", "::Server`"),
        ("fn f() { crate::server::run(); }", "::run`"),
        ("fn f() { super::super::server::run(); }", "::run`"),
        ("mod inner { use super::super::super::server::Server; }", "::Server`"),
        ("macro_rules! m { () => { $crate::server::run() } }", "::run`"),
        ("pub(crate) use crate::server as other;", "`"),
        ("fn f() -> Vec<crate::server::Server> { todo!() }", "::Server`"),
        ("#[cfg(test)] mod tests { use crate::server::Server; }", "::Server`"),
    ] {
        let files = [("src/kv/store.rs".to_owned(), format!("//! Doc.\n{text}"))];
        let found: Vec<String> = check(&files).iter().map(ToString::to_string).collect();
        let expected = format!("src/kv/store.rs:2: {message}{rest}");
        assert!(found.contains(&expected), "{text}\nfound {found:?}\nexpected {expected}");
    }
}

#[test]
fn imports_downward_and_within_pass() {
    expect("src/kv/store.rs", "use crate::types::Term;\nuse super::Answer;\nuse self::row::Row;", &[]);
    expect("src/storage/wal.rs", "use crate::raft::{self, Entry};\nfn f() { raft::f(); super::g(); }", &[]);
    expect("src/cli/mod.rs", "use crate::{config, server::Server, sim};", &[]);
    expect("src/main.rs", "fn main() { kuberaft::cli::run(); }", &[]);
    expect("src/raft/mod.rs", "mod log;\npub use log::Log;\n#[cfg(test)]\nmod tests { use super::*; }", &[]);
}

#[test]
fn a_module_outside_the_row_and_the_whole_root_are_found() {
    expect("src/extra.rs", "use crate::raft::Entry;", &[]);
    expect("src/raft/log.rs", "use crate::*;", &["2: `raft` imports the crate's root; name the module"]);
    expect(
        "src/raft/log.rs",
        "use crate::extra::X;",
        &["2: `raft` may import plant, random, types; not `extra::X`"],
    );
    expect(
        "src/server.rs",
        "use crate::cli::run;",
        &["2: `server` may import what is below it; not `cli::run`"],
    );
}

#[test]
fn the_api_takes_only_the_handle_of_the_driver() {
    let rule = "`api` may use only what `driver` exports from its handle";
    expect("src/service/kv.rs", "use crate::driver::{Handle, WriteError};", &[]);
    expect("src/api/kv.rs", "use crate::driver::handle::Handle;", &[]);
    expect("src/api/kv.rs", "use crate::driver::log::Log;", &[&format!("2: {rule}; not `driver::log::Log`")]);
    expect(
        "src/api/kv.rs",
        "use crate::driver;\nfn f(_: driver::Handle, _: driver::Queue) {}",
        &[&format!("3: {rule}; not `driver::Queue`")],
    );
    expect(
        "src/api/kv.rs",
        "use crate::raft::Entry;",
        &[
            "2: `api` may import service, client, driver, membership, kv, tls, etcd, input, types, metrics; not `raft::Entry`",
        ],
    );
}

#[test]
fn the_api_takes_only_the_wire_of_the_client() {
    expect("src/api/kv.rs", "use crate::client::wire::Problem;", &[]);
    expect("src/api/kv.rs", "#[cfg(test)]\nmod tests { use crate::client::Cluster; }", &[]);
    expect(
        "src/api/kv.rs",
        "use crate::client::Cluster;",
        &["2: `api` may use only what `client` says of the wire (`client::wire`); not `client::Cluster`"],
    );
}

#[test]
fn config_takes_only_settings() {
    expect("src/config.rs", "use crate::{raft, storage::WalSettings, types::NodeId};", &[]);
    expect("src/config.rs", "use crate::raft;\nfn f(_: raft::Settings, _: raft::SettingsError) {}", &[]);
    expect(
        "src/config.rs",
        "use crate::raft;\nfn f(_: raft::Entry) {}",
        &[
            "3: `config` may import only each module's own settings (`…Settings`, `SettingsError`); not `raft::Entry`",
        ],
    );
}

#[test]
fn a_dependency_outside_its_room_is_found() {
    expect("src/storage/state.rs", "use sled::Db;\nfn f() -> rustix::io::Result<()> { todo!() }", &[]);
    expect("src/api/grpc/kv.rs", "use tonic::Status;", &[]);
    expect("src/bench/etcd.rs", "use tonic::transport::Channel;", &[]);
    expect("src/bench/mod.rs", "use ::tonic::transport::Channel;", &[]);
    for (path, text, name, rooms) in [
        ("src/kv/store.rs", "fn f() { let _ = sled::open(1); }", "sled", "storage"),
        ("src/server.rs", "use {sled as other};", "sled", "storage"),
        ("src/api/kv.rs", "use ::kube::Client;", "kube", "k8s"),
        ("src/api/kv.rs", "use tonic::Status;", "tonic", "transport, api::grpc, etcd, bench, recovery::etcd"),
        (
            "src/cli/bench.rs",
            "use tonic::Status;",
            "tonic",
            "transport, api::grpc, etcd, bench, recovery::etcd",
        ),
        ("src/driver/mod.rs", "#[axum::debug_handler]\nfn f() {}", "axum", "api, client::wire::response"),
        ("src/transport/peer.rs", "use hyper::Request;", "hyper", "api, client, bench, cli"),
        ("src/storage/wal.rs", "use prometheus::IntGauge;", "prometheus", "metrics"),
        ("src/server.rs", "use crossbeam_channel::bounded;", "crossbeam_channel", "driver"),
        ("src/api/kv.rs", "use rustix::fs;", "rustix", "storage, driver, recovery, cli, server, time_slice"),
    ] {
        expect(path, text, &[&format!("2: one dependency, one room: `{name}` only in {rooms}")]);
    }
}

#[test]
fn impure_code_in_a_pure_module_is_found() {
    for (text, spelled) in [
        ("use std::time::{Duration, Instant};", "std::time::Instant"),
        ("fn f() { std::time::SystemTime::now(); }", "std::time::SystemTime::now"),
        ("use std::time;", "std::time"),
        ("use std::collections::*;", "std::collections::*"),
        ("use std::collections::{BTreeMap, HashMap};", "std::collections::HashMap"),
        ("use std::net::SocketAddr;", "std::net::SocketAddr"),
        ("fn f() { std::thread::yield_now(); }", "std::thread::yield_now"),
        ("use tokio::sync::mpsc;", "tokio::sync::mpsc"),
        ("fn f() { getrandom::u64(); }", "getrandom::u64"),
    ] {
        expect("src/raft/log.rs", text, &[&format!("2: `raft` is pure: no `{spelled}`")]);
        expect("src/driver/core.rs", text, &[]);
    }
    expect("src/kv/store.rs", "use std::time::Duration;\nuse crate::types::Instant;", &[]);
    expect("src/kv/store.rs", "#[cfg(test)]\nmod tests {\n    use std::fs::File;\n}", &[]);
    expect(
        "src/kv/store.rs",
        "#[cfg(not(test))]\nuse std::fs::File;",
        &["3: `kv` is pure: no `std::fs::File`"],
    );
    expect(
        "src/kv/store.rs",
        "#[cfg(test)]\nfn f() {}\nuse std::fs::File;",
        &["4: `kv` is pure: no `std::fs::File`"],
    );
}

#[test]
fn comments_strings_and_characters_are_not_code() {
    let text = r##"
// use crate::server::Server;
/* use sled::Db; /* nested */ unsafe */
const A: &str = "use \" crate::server::Server";
const B: &str = r#"unsafe " sled::Db"#;
const C: char = '"'; const D: char = '\''; fn f<'a>(_: &'a str) {}
const E: &[u8] = b"unsafe"; const F: u8 = b'"';
"##;
    expect("src/kv/store.rs", text, &[]);
}

#[test]
fn a_module_without_its_opening_is_found() {
    let files = [("src/kv/store.rs".to_owned(), "// Store.\n".to_owned())];
    let found = check(&files);
    assert_eq!(found[0].to_string(), "src/kv/store.rs:1: a module starts with `//!` and what it is for");
}

#[test]
fn a_long_file_is_found_and_its_tests_count() {
    let code = "fn f() {}\n";
    let tests = format!("#[cfg(test)]\nmod tests {{\n{}}}\n", code.repeat(97));
    expect("src/kv/store.rs", &code.repeat(598), &[]);
    expect(
        "src/kv/store.rs",
        &format!("{}{tests}", code.repeat(499)),
        &["600: 600 lines; a file stays below 600, split it"],
    );
}

#[test]
fn a_file_of_tests_is_test_code() {
    let impure = "//! Tests.\nuse std::fs;\n".to_owned();
    let files = [
        ("src/kv/mod.rs".to_owned(), "//! Doc.\n#[cfg(test)]\nmod tests;\nmod store;\n".to_owned()),
        ("src/kv/tests.rs".to_owned(), impure.clone()),
        ("src/kv/store/tests/more.rs".to_owned(), impure.clone()),
        ("src/kv/store.rs".to_owned(), "//! Doc.\n#[cfg(test)]\nmod tests;\n".to_owned()),
        ("src/kv/store/tests/mod.rs".to_owned(), impure.clone()),
        ("tests/integration/kv.rs".to_owned(), impure),
    ];
    assert!(check(&files).is_empty());
}

#[test]
fn a_module_in_another_place_than_its_name_says_is_found() {
    let message = "2: a module is where its name says; unit tests are inline or in `tests.rs`";
    for attribute in ["#[path = \"store_tests.rs\"]", "#[cfg_attr(feature = \"a\", path = \"b.rs\")]"] {
        expect("src/kv/store.rs", attribute, &[message]);
    }
    expect("src/k8s/mod.rs", SHARED_TEST_FILE, &[]);
    let files = ["src/kv/store.rs", "src/kv/store/row.rs", "src/kv/view.rs", "src/kv/view/tests.rs"];
    let found = check(&files.map(|path| (path.to_owned(), "//! Doc.\n".to_owned())));
    let found: Vec<String> = found.iter().map(ToString::to_string).collect();
    assert_eq!(found, ["src/kv/store.rs:1: a module with modules of its own is `src/kv/store/mod.rs`"]);
}

#[test]
fn a_process_that_a_test_could_leave_behind_is_found() {
    let message = "2: start it by `harness::Process`, which ends it with the test";
    let text = "fn f() { Command::new(\"true\").spawn().unwrap(); thread::spawn(|| ()); }";
    expect("tests/integration/process/start.rs", text, &[message]);
    expect("tests/integration/harness/program.rs", text, &[]);
}

#[test]
fn unsafe_outside_its_files_is_found() {
    for file in UNSAFE_FILES {
        expect(file, "//! What it is for.\n#[unsafe(no_mangle)]\nfn f() { unsafe { g() } }", &[]);
    }
    expect(
        "src/storage/wal.rs",
        "fn f() { unsafe { g() } }",
        &[
            "2: `unsafe` is allowed in src/storage/sync_file_range.rs, src/time_slice.rs, src/allocator.rs only",
        ],
    );
    expect("src/lib.rs", "#![deny(unsafe_code)]", &[]);
}

#[test]
fn a_bug_planted_outside_of_the_rules_is_found() {
    let switch = "use crate::plant::Planted;\n// Planted here.";
    let message = "a bug is planted in a file of rules only (`rules/`)";
    for path in ["src/raft/log.rs", "src/storage/wal/mod.rs", "src/raft/testing/disk.rs"] {
        expect(path, switch, &[&format!("2: {message}"), &format!("3: {message}")]);
    }
    for path in ["src/raft/rules/mod.rs", "src/storage/wal/rules/planted.rs", "src/sim/run.rs"] {
        expect(path, switch, &[]);
    }
}

#[test]
fn a_module_whose_name_says_nothing_is_found() {
    let message = |name: &str| format!("`{name}` says nothing; name the module after what it is for");
    expect("src/kv/utils.rs", "", &[&format!("1: {}", message("utils"))]);
    expect("src/kv/helpers/mod.rs", "", &[&format!("1: {}", message("helpers"))]);
    expect("tests/integration/common.rs", "", &[&format!("1: {}", message("common"))]);
    expect("src/kv/store.rs", "mod manager {}", &[&format!("2: {}", message("manager"))]);
}
