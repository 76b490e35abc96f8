//! `kuberaft dev --scripted`.

use std::io::{BufRead, BufReader, PipeReader, PipeWriter, Write, pipe};
use std::net::TcpListener;
use std::path::Path;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::harness::{Authority, Folder, Process, fail, program, succeed, until};

/// A `dev`, and the pipes of the script that controls it.
struct Script {
    dev: Process,
    commands: PipeWriter,
    responses: BufReader<PipeReader>,
    /// The latest response.
    response: Value,
}

impl Script {
    fn open(directory: &Path, flags: &[&str]) -> Self {
        let (input, commands) = pipe().unwrap();
        let (responses, output) = pipe().unwrap();
        let dev = Process::start(
            program(&[], directory).args(["dev", "--scripted"]).args(flags).stdin(input).stdout(output),
        );
        let mut script = Self { dev, commands, responses: BufReader::new(responses), response: Value::Null };
        script.receive();
        script
    }

    /// Opens it, and waits until all nodes are ready.
    fn ready(directory: &Path, flags: &[&str]) -> Self {
        let mut script = Self::open(directory, flags);
        script.run(&json!({"command": "start"}));
        script.wait();
        script
    }

    fn receive(&mut self) {
        let mut line = String::new();
        self.responses.read_line(&mut line).unwrap();
        self.response = serde_json::from_str(&line).unwrap();
    }

    /// Returns the error of the response, if it has one.
    fn send(&mut self, line: &str) -> Option<String> {
        writeln!(self.commands, "{line}").unwrap();
        self.receive();
        self.response.get("error").map(|error| error.as_str().unwrap().to_owned())
    }

    fn run(&mut self, command: &Value) {
        assert_eq!(self.send(&command.to_string()), None, "{command}");
    }

    /// Returns the leader.
    fn wait(&mut self) -> String {
        self.run(&json!({"command": "wait"}));
        self.response["leader"].as_str().unwrap().to_owned()
    }

    fn node(&self, name: &str) -> &Value {
        self.response["nodes"].as_array().unwrap().iter().find(|node| node["name"] == name).unwrap()
    }

    fn address(&self, name: &str, field: &str) -> String {
        self.node(name)[field].as_str().unwrap().to_owned()
    }

    fn pid(&self, name: &str) -> Option<Pid> {
        self.node(name)["pid"].as_i64().and_then(|pid| Pid::from_raw(pid.try_into().unwrap()))
    }

    /// Runs a client command against a node, and returns what it prints.
    fn client(&self, directory: &Path, name: &str, words: &[&str]) -> String {
        let endpoint = self.address(name, "client_addr");
        succeed(directory, &[words, &["--timeout=30s", "--endpoints", &endpoint]].concat())
    }
}

fn exists(pid: Pid) -> bool {
    Path::new(&format!("/proc/{}", pid.as_raw_nonzero())).exists()
}

#[test]
fn nodes_stop_and_start_on_request_with_their_addresses_and_data() {
    let directory = Folder::new();
    let mut script = Script::ready(directory.path(), &[]);
    script.client(directory.path(), "1", &["put", "kept", "yes"]);
    for command in ["kill", "stop"] {
        let leader = script.wait();
        let address = script.address(&leader, "client_addr");
        let pid = script.pid(&leader).unwrap();
        script.run(&json!({"command": command, "node": leader}));
        assert!(script.pid(&leader).is_none() && !exists(pid));
        assert_ne!(script.wait(), leader);
        script.run(&json!({"command": "start", "node": leader}));
        script.wait();
        assert_eq!(script.address(&leader, "client_addr"), address);
        assert_eq!(script.client(directory.path(), &leader, &["get", "kept"]).trim(), "yes");
    }
    assert!(directory.path().join(script.address("2", "data_dir")).is_dir());
    assert!(directory.path().join(script.address("2", "log")).is_file());

    // The next run has other ports.
    script.dev.terminate();
    let script = Script::ready(directory.path(), &[]);
    assert_eq!(script.client(directory.path(), "3", &["get", "kept"]).trim(), "yes");
}

#[test]
fn the_end_of_the_input_ends_all_nodes_even_a_paused_one() {
    let directory = Folder::new();
    let script = Script::ready(directory.path(), &["--nodes=2"]);
    let pids = ["1", "2"].map(|name| script.pid(name).unwrap());
    kill_process(pids[0], Signal::STOP).unwrap();
    let Script { mut dev, commands, .. } = script;
    drop(commands);
    assert!(until("dev exits", || dev.has_ended()).success());
    assert!(!pids.into_iter().any(exists));
}

#[test]
fn an_added_node_joins() {
    let directory = Folder::new();
    let mut script = Script::ready(directory.path(), &["--nodes=1", "--", "--admit=anyone"]);
    script.client(directory.path(), "1", &["put", "kept", "yes"]);
    let first = script.pid("1");
    script.run(&json!({"command": "add"}));
    assert!(script.pid("2").is_none());
    script.run(&json!({"command": "start"}));
    script.wait();
    assert_eq!(script.pid("1"), first);
    assert_eq!(script.client(directory.path(), "2", &["get", "kept"]).trim(), "yes");
}

#[test]
fn a_node_reaches_a_peer_through_its_proxy() {
    let directory = Folder::new();
    let mut script = Script::open(directory.path(), &["--nodes=2"]);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let proxy = json!({"command": "proxy", "node": "1", "peer": "2", "addr": listener.local_addr().unwrap()});
    script.run(&proxy);
    script.run(&json!({"command": "start"}));
    until("node 1 connects to the proxy", || listener.accept().ok());
    // Otherwise node 1 would learn the direct address.
    let words = std::fs::read_to_string(format!("/proc/{}/cmdline", script.node("2")["pid"])).unwrap();
    assert!(words.contains("--hide-peer-addr"), "{words}");
    assert!(script.send(&proxy.to_string()).unwrap().contains("before the first node starts"));
}

#[test]
fn a_node_runs_below_a_wrapper_and_is_waited_for_under_client_tls() {
    let directory = Folder::new();
    let authority = Authority::new();
    authority.sign("node", 2100);
    let tls = authority.flags(true);
    let flags: Vec<&str> = ["--nodes=1", "--"].into_iter().chain(tls.iter().map(String::as_str)).collect();
    let mut script = Script::open(directory.path(), &flags);
    script
        .run(&json!({"command": "start", "program": ["env", "WRAPPED=yes", env!("CARGO_BIN_EXE_kuberaft")]}));
    assert_eq!(script.wait(), "1");
    let variables = std::fs::read(format!("/proc/{}/environ", script.node("1")["pid"])).unwrap();
    assert!(String::from_utf8_lossy(&variables).contains("WRAPPED=yes"));
}

#[test]
fn waiting_reports_a_node_that_exited_with_its_log() {
    let directory = Folder::new();
    let mut script = Script::open(directory.path(), &["--nodes=1", "--", "--no-such-flag"]);
    script.run(&json!({"command": "start"}));
    let error = script.send(r#"{"command": "wait"}"#).unwrap();
    assert!(error.contains("node 1 exited with exit code 2") && error.contains("--no-such-flag"), "{error}");
    assert!(script.pid("1").is_none());
}

#[test]
fn a_bad_command_gets_one_error_and_the_next_one_is_run() {
    let directory = Folder::new();
    let mut script = Script::open(directory.path(), &["--nodes=7"]);
    for (line, expected) in [
        ("start", "invalid command"),
        ("", "invalid command"),
        (&"x".repeat(200_000), "invalid command"),
        (r#"{"command": "pause"}"#, "unknown variant `pause`"),
        (r#"{"command": "kill", "name": "1"}"#, "unknown field `name`"),
        (r#"{"command": "wait", "node": "1"}"#, "unknown field `node`"),
        (r#"{"command": "stop", "node": "8"}"#, "there is no node 8"),
        (r#"{"command": "proxy", "node": "1", "peer": "8", "addr": "127.0.0.1:1"}"#, "there is no node 8"),
        (r#"{"command": "start", "program": ["./missing"]}"#, "cannot start node 1"),
        (r#"{"command": "relay", "target": "127.0.0.1:1", "bytes_per_second": 0}"#, "nonzero"),
        (r#"{"command": "set_relay", "addr": "127.0.0.1:1", "mode": "open"}"#, "there is no relay"),
        (r#"{"command": "add"}"#, "at most 7 nodes"),
        (r#"{"command": "wait"}"#, "no node is running"),
    ] {
        let error = script.send(line).unwrap();
        assert!(error.contains(expected), "{error}");
    }
    script.run(&json!({"command": "describe"}));
    assert_eq!(script.response["nodes"].as_array().unwrap().len(), 7);
    let error = fail(directory.path(), &["dev", "--scripted", "--base-port=7100"], 2);
    assert!(error.contains("cannot be used with"), "{error}");
}
