//! Members and commands on a machine whose name server and whose route for IPv6 drop every packet.

use std::fs::{self, File};
use std::process::{Command, Stdio};

use crate::harness::{Folder, Network, Process, UNSHARE, program, said, until};

/// Packets to both networks leave through a device on whose other end nobody listens.
const SILENT_LINK: &str = "ip link add silent type veth peer name nobody && ip link set nobody up \
    && ip link set silent arp off up && ip address add 198.51.100.1/24 dev silent \
    && ip address add 2001:db8::1/64 dev silent nodad";

struct Machine {
    network: Network,
    folder: Folder,
}

impl Machine {
    /// The name server is asked first, for `lookup_seconds`. The names are then found in a file, with the silent address first.
    fn new(lookup_seconds: u32) -> Option<Self> {
        let (network, folder) = (Network::new()?, Folder::new());
        let linked = Command::new(&network.enter[0])
            .args(&network.enter[1..])
            .args(["sh", "-c", SILENT_LINK])
            .status();
        assert!(linked.unwrap().success());
        let (timeout, attempts) = (lookup_seconds.min(30), lookup_seconds.div_ceil(30));
        let resolver =
            format!("nameserver 198.51.100.53\nsearch .\noptions timeout:{timeout} attempts:{attempts}\n");
        let hosts = "2001:db8::2 kv1.test kv2.test\n127.0.0.1 kv1.test kv2.test\n";
        for (file, text) in
            [("resolv.conf", &*resolver), ("hosts", hosts), ("nsswitch.conf", "hosts: dns files\n")]
        {
            fs::write(folder.path().join(file), text).unwrap();
        }
        Some(Self { network, folder })
    }

    fn command(&self, line: &str) -> Command {
        let script = "for file in resolv.conf hosts nsswitch.conf; do mount --bind $file /etc/$file || exit; done; exec \"$0\" \"$@\"";
        let own_files = [UNSHARE, "--mount", "sh", "-c", script].map(str::to_owned);
        let mut command = program(&[&self.network.enter[..], &own_files].concat(), self.folder.path());
        command.args(line.split_whitespace()).env("RESOLV_MULTI", "on");
        command
    }
}

#[test]
fn members_and_clients_connect_although_lookups_outlast_an_attempt_and_ipv6_is_silent() {
    let Some(machine) = Machine::new(3) else { return };
    let log = |number| machine.folder.path().join(format!("{number}.log"));
    let _members = [1, 2].map(|number| {
        let line = format!(
            "serve --name=kv{number} --client-addr=127.0.0.1:{number}701 --peer-addr=127.0.0.1:{number}700 --form-cluster=true \
             --initial-cluster=kv1/kv1.test:1700,kv2/kv2.test:2700 --allowed-hosts=*.test"
        );
        Process::start(machine.command(&line).stdout(Stdio::null()).stderr(File::create(log(number)).unwrap()))
    });
    let (code, told) = said(
        &machine.command("put k v --endpoints=kv2.test:2701,kv1.test:1701 --timeout=60s").output().unwrap(),
    );
    let logged = fs::read_to_string(log(1)).unwrap();
    assert_eq!(code, Some(0), "{told}\n{logged}");
    assert!(
        logged.contains("the lookup of kv2.test took") && !logged.contains("firewall is dropping"),
        "{logged}"
    );
}

#[test]
fn a_command_ends_while_its_lookup_goes_on_and_names_it() {
    // Longer than a test waits.
    let Some(machine) = Machine::new(150) else { return };
    for line in ["get k", "status", "snapshot save file"] {
        let mut command = machine.command(&format!("{line} --endpoints=kv1.test:1701 --timeout=300ms"));
        let errors = machine.folder.path().join("errors");
        let mut process =
            Process::start(command.stdout(Stdio::null()).stderr(File::create(&errors).unwrap()));
        let status = until(format!("`{line}` ends"), || process.has_ended());
        let told = fs::read_to_string(errors).unwrap();
        assert!(
            !status.success() && told.contains("the lookup of kv1.test has not finished"),
            "{line}: {told}"
        );
    }
}

#[test]
fn with_the_flags_of_etcd_the_wildcard_of_ipv4_includes_ipv6_and_leftover_flags_are_warnings() {
    let Some(network) = Network::new() else { return };
    let folder = Folder::new();
    let log = folder.path().join("log");
    let line = "etcd --listen-client-urls=http://0.0.0.0:2379 --advertise-client-urls=http://[::1]:2379 \
                --listen-peer-urls=http://0.0.0.0:2380 --enable-v2 --enable-log-rotation --log-level=warn";
    let mut command = program(&network.enter, folder.path());
    let _node = Process::start(command.args(line.split_whitespace()).stderr(File::create(&log).unwrap()));
    for host in ["[::1]", "127.0.0.1"] {
        let (code, told) =
            network.run(folder.path(), &format!("put k v --endpoints={host}:2379 --timeout=30s"));
        assert_eq!(code, Some(0), "{host}: {told}");
    }
    let logged = fs::read_to_string(log).unwrap();
    for flag in ["--enable-v2", "--enable-log-rotation"] {
        assert!(logged.contains(&format!("{flag} has no effect")), "{logged}");
    }
}
