//! Without authentication, a node gives no key to another host unless it is told to.

use std::path::Path;
use std::process::Stdio;

use crate::harness::{Authority, Folder, Network, Process, program, until};

const OTHER: &str = Network::OTHER_HOST;
const SERVER_TLS: &str = "--client-tls-cert=node.crt --client-tls-key=node.key --client-tls-client-ca=ca.crt";
/// The node's certificate does not name the other host's address.
const TLS: &str = "--tls-ca=ca.crt --tls-server-name=localhost";
const CERTIFICATE: &str = "--tls-cert=client.crt --tls-key=client.key";

/// Nodes and clients in one namespace and one directory.
struct Machine<'a> {
    network: Network,
    directory: &'a Path,
}

impl<'a> Machine<'a> {
    fn new(directory: &'a Path) -> Option<Self> {
        Some(Self { network: Network::new()?, directory })
    }

    /// Starts a node, and waits until the command `ready` succeeds.
    fn start(&self, line: &str, ready: &str) -> Process {
        let mut command = program(&self.network.enter, self.directory);
        command.args(line.split_whitespace()).env("KUBERAFT_LOG_LEVEL", "error").stdout(Stdio::null());
        let mut node = Process::start(&mut command);
        until(format!("`{ready}` succeeds"), || {
            assert!(node.has_ended().is_none(), "`{line}` has ended");
            (self.network.run(self.directory, ready).0 == Some(0)).then_some(())
        });
        node
    }

    #[track_caller]
    fn served(&self, line: &str) -> String {
        let (code, said) = self.network.run(self.directory, &format!("{line} --timeout=30s"));
        assert_eq!(code, Some(0), "{line}: {said}");
        said
    }

    #[track_caller]
    fn refused(&self, line: &str, why: &[&str]) {
        let (code, said) = self.network.run(self.directory, &format!("{line} --timeout=3s"));
        assert!(code != Some(0) && !said.contains("canary"), "{line}: {said}");
        assert!(why.iter().all(|part| said.contains(part)), "{line}: {said}");
    }
}

const REMEDIES: [&str; 3] = ["kuberaft auth enable", "--client-tls-client-ca", "--auth-required=false"];

fn authority() -> Authority {
    let authority = Authority::new();
    authority.sign("node", 2100);
    authority.sign("client", 2100);
    authority
}

#[test]
fn a_node_on_all_addresses_serves_its_own_machine_until_it_is_opened_or_has_users() {
    let folder = Folder::new();
    let Some(machine) = Machine::new(folder.path()) else { return };
    let (serve, other) =
        ("serve --client-addr=0.0.0.0:7001 --bcrypt-cost=4", format!("--endpoints={OTHER}:7001"));
    let mut node = machine.start(serve, "put k canary");
    for line in ["get k", "put k changed", "del k", "export", "watch k --since=1 --count=1", "lease grant 60"]
    {
        machine.refused(&format!("{line} {other}"), &REMEDIES);
    }
    for line in ["snapshot save backup", "compact 2", "user add root --no-password"] {
        machine.refused(&format!("{line} {other}"), &[]);
    }
    machine.served(&format!("status {other}"));
    assert!(machine.served("get k").starts_with("canary"));

    node.terminate();
    let mut node = machine.start(&format!("{serve} --auth-required=false"), "get k");
    assert!(machine.served(&format!("get k {other}")).starts_with("canary"));
    machine.served(&format!("put other v {other}"));

    node.terminate();
    let _node = machine.start(serve, "get k");
    std::fs::write(folder.path().join("access.yaml"), ROOT_ONLY).unwrap();
    std::fs::write(folder.path().join("root.txt"), "sesame").unwrap();
    machine.served("auth apply access.yaml");
    assert!(machine.served(&format!("get k {other} --user=root:sesame")).starts_with("canary"));
    machine.refused(&format!("get k {other}"), &["401"]);
}

const ROOT_ONLY: &str = "enabled: true\nusers: [{name: root, roles: [root], passwordFile: root.txt}]\n";

#[test]
fn a_certificate_admits_another_host_only_where_all_clients_need_one() {
    let authority = authority();
    let directory = authority.path("");
    let Some(machine) = Machine::new(&directory) else { return };
    let serve = format!("serve --client-addr=0.0.0.0:7001 {SERVER_TLS}");
    let other = format!("--endpoints=https://{OTHER}:7001 {TLS} {CERTIFICATE}");
    let mut node = machine.start(&serve, &format!("put k canary {other}"));
    node.terminate();

    let _node = machine.start(&format!("{serve} --client-tls-require=nothing"), "get k");
    machine.refused(&format!("get k {other}"), &REMEDIES);
    machine.refused(&format!("user add root --no-password {other}"), &[]);
}

#[test]
fn a_secondary_lends_its_certificate_to_no_other_host() {
    let authority = authority();
    let directory = authority.path("");
    let Some(machine) = Machine::new(&directory) else { return };
    let at_source = format!("--endpoints=https://127.0.0.1:7011 {TLS} {CERTIFICATE}");
    let _source = machine.start(
        &format!(
            "serve --data-dir=source --client-addr=127.0.0.1:7011 --peer-addr=127.0.0.1:7010 {SERVER_TLS}"
        ),
        &format!("put k canary {at_source}"),
    );
    let follow = "serve --client-addr=0.0.0.0:7001 --follow=https://127.0.0.1:7011 --follow-tls-ca=ca.crt \
                  --follow-tls-cert=client.crt --follow-tls-key=client.key";
    let other = format!("--endpoints={OTHER}:7001");
    let mut secondary = machine.start(follow, "get k");
    machine.refused(&format!("get k {other}"), &REMEDIES);
    machine.served("follow forward");
    machine.refused(&format!("put k changed {other}"), &REMEDIES);
    machine.refused(&format!("get k {other}"), &REMEDIES);
    assert!(machine.served(&format!("get k {at_source}")).starts_with("canary"));

    secondary.terminate();
    let _secondary = machine.start(&format!("{follow} --auth-required=false"), "get k");
    assert!(machine.served(&format!("get k {other}")).starts_with("canary"));
}
