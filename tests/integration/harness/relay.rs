//! What stands between nodes, and between a client and a node: relays that delay, refuse or lose what is sent one way.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use kuberaft_chaos::{Relay, RelayMode, RelaySpeed};
use tokio::runtime::{Builder, Runtime};

use super::Cluster;

/// Three nodes, each of which reaches each other one through a relay of its own.
pub(crate) struct Relayed {
    pub(crate) cluster: Cluster,
    relays: Vec<(usize, usize, Relay)>,
    /// Not the shared one, where the clients of other tests would hold up the relays.
    _runtime: Runtime,
}

impl Relayed {
    /// Nodes with these flags. Each byte between them takes `delay`.
    pub(crate) fn start(delay: Duration, flags: &[&str]) -> Self {
        Self::start_with([RelaySpeed { delay, bytes_per_second: None }; 3], flags)
    }

    /// Nodes with these flags, and the speed of the links to each.
    pub(crate) fn start_with(speeds: [RelaySpeed; 3], flags: &[&str]) -> Self {
        let mut cluster = Cluster::prepare(3, &[flags, &["--hide-peer-addr"]].concat());
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let mut relays = Vec::new();
        for from in 0..3 {
            let mut list = Vec::new();
            for (to, speed) in speeds.into_iter().enumerate() {
                let mut address = cluster.nodes[to].peer.address();
                if from != to {
                    let relay = runtime.block_on(Relay::start(address.parse().unwrap(), speed)).unwrap();
                    address = relay.address().to_string();
                    relays.push((from, to, relay));
                }
                list.push(format!("{}/{address}", cluster.nodes[to].name));
            }
            let flags = &mut cluster.nodes[from].flags;
            let at = flags.iter().position(|flag| flag.starts_with("--raft_cluster=")).unwrap();
            flags[at] = format!("--raft_cluster={}", list.join(","));
        }
        cluster.start_all();
        Self { cluster, relays, _runtime: runtime }
    }

    /// What happens from now on to what `from` sends to `to`.
    pub(crate) fn set(&self, from: usize, to: usize, mode: RelayMode) {
        let relay = self.relays.iter().find(|(one, other, _)| (*one, *other) == (from, to));
        relay.expect("they are two of the nodes").2.set(mode);
    }
}

/// A proxy in front of the address that says so in each request, as those on other machines do. Returns its own.
pub(crate) fn proxy(node: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        for client in listener.incoming() {
            let (mut client, node) = (client.unwrap(), node.clone());
            thread::spawn(move || {
                let mut head = Vec::new();
                while !head.ends_with(b"\r\n\r\n") {
                    let mut byte = [0];
                    if client.read(&mut byte).unwrap_or(0) == 0 {
                        return;
                    }
                    head.push(byte[0]);
                }
                head.truncate(head.len() - 2);
                head.extend(b"Via: 1.1 elsewhere\r\nConnection: close\r\n\r\n");
                let mut server = TcpStream::connect(node).unwrap();
                server.write_all(&head).unwrap();
                let _ = std::io::copy(&mut server, &mut client);
            });
        }
    });
    address
}
