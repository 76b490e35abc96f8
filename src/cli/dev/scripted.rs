//! `kuberaft dev --scripted`: a JSON command on each line of standard input, and a JSON response to each.

use std::io::{self, BufRead, Read};
use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::thread;
use std::time::Duration;

use kuberaft_chaos::{ControlError, ControlledCluster, ControlledNode, RelayMode, RelaySpeed};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use crate::cli::signals::StopSignals;
use crate::cli::{CliError, print};

/// The rest of a longer line is dropped, so that it fails to parse.
const LINE_BYTES_MAX: u64 = 64 << 10;

// The variants without fields have braces because serde would otherwise accept unknown fields in them.
#[derive(Deserialize)]
#[serde(tag = "command", rename_all = "snake_case", deny_unknown_fields)]
enum ScriptCommand {
    Start {
        node: Option<String>,
        #[serde(default)]
        program: Vec<String>,
    },
    Wait {},
    Stop {
        node: Option<String>,
    },
    Kill {
        node: Option<String>,
    },
    Add {},
    Proxy {
        node: String,
        peer: String,
        addr: SocketAddr,
    },
    Relay {
        target: SocketAddr,
        #[serde(default)]
        delay_ms: u32,
        bytes_per_second: Option<NonZeroU32>,
    },
    SetRelay {
        addr: SocketAddr,
        mode: RelayMode,
    },
    Describe {},
}

#[derive(Default, Serialize)]
struct ScriptResponse {
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    leader: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    addr: Option<SocketAddr>,
    nodes: Vec<NodeDescription>,
}

#[derive(Serialize)]
struct NodeDescription {
    name: String,
    pid: Option<u32>,
    client_addr: String,
    peer_addr: String,
    ops_addr: String,
    data_dir: String,
    log: String,
}

/// Gives the cluster `count` nodes and runs commands on it, until the input ends or a signal arrives.
pub(super) async fn run(mut cluster: ControlledCluster, count: u8) -> Result<(), CliError> {
    let failed = |error: ControlError| CliError::Failed(error.to_string());
    let mut signals = StopSignals::new()?;
    for _ in 0..count {
        cluster.add().map_err(failed)?;
    }
    let done = tokio::select! {
        done = respond(&mut cluster) => done,
        () = signals.next() => Ok(()),
    };
    // The script may delete the directory as soon as this process has exited.
    cluster.kill(None).await.map_err(failed)?;
    done
}

async fn respond(cluster: &mut ControlledCluster) -> Result<(), CliError> {
    let mut lines = read_lines();
    let mut response = ScriptResponse::default();
    loop {
        response.nodes = cluster.nodes.iter_mut().map(describe).collect();
        print::json(&response)?;
        let Some(line) = lines.recv().await else { return Ok(()) };
        let outcome = match serde_json::from_slice(&line) {
            Ok(command) => execute(cluster, command).await.map_err(|error| error.to_string()),
            Err(error) => Err(format!("invalid command: {error}")),
        };
        response = outcome
            .unwrap_or_else(|error| ScriptResponse { error: Some(error), ..ScriptResponse::default() });
    }
}

/// Returns the response, without its nodes.
async fn execute(
    cluster: &mut ControlledCluster,
    command: ScriptCommand,
) -> Result<ScriptResponse, ControlError> {
    let mut response = ScriptResponse::default();
    match command {
        ScriptCommand::Start { node, program } => cluster.start(node.as_deref(), &program)?,
        ScriptCommand::Wait {} => response.leader = Some(cluster.wait().await?),
        ScriptCommand::Stop { node } => cluster.stop(node.as_deref()).await?,
        ScriptCommand::Kill { node } => cluster.kill(node.as_deref()).await?,
        ScriptCommand::Add {} => cluster.add()?,
        ScriptCommand::Proxy { node, peer, addr } => cluster.proxy(&node, &peer, addr)?,
        ScriptCommand::Relay { target, delay_ms, bytes_per_second } => {
            let speed = RelaySpeed { delay: Duration::from_millis(delay_ms.into()), bytes_per_second };
            response.addr = Some(cluster.relay(target, speed).await?);
        }
        ScriptCommand::SetRelay { addr, mode } => cluster.set_relay(addr, mode)?,
        ScriptCommand::Describe {} => {}
    }
    Ok(response)
}

fn describe(member: &mut ControlledNode) -> NodeDescription {
    NodeDescription {
        name: member.node.name.clone(),
        pid: member.pid(),
        client_addr: member.node.client.clone(),
        peer_addr: member.node.peer.clone(),
        ops_addr: member.ops.clone(),
        data_dir: member.node.data.display().to_string(),
        log: member.node.log.display().to_string(),
    }
}

/// Reads standard input on a thread that ends with the process: the runtime would wait for a blocked read of its own.
fn read_lines() -> mpsc::Receiver<Vec<u8>> {
    let (sender, lines) = mpsc::channel(1);
    thread::spawn(move || -> io::Result<()> {
        let mut input = io::stdin().lock();
        loop {
            let mut line = Vec::new();
            if input.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line)? == 0 {
                return Ok(());
            }
            if !line.ends_with(b"\n") {
                input.skip_until(b'\n')?;
            }
            if sender.blocking_send(line).is_err() {
                return Ok(());
            }
        }
    });
    lines
}
