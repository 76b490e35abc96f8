//! `kuberaft member` and `kuberaft transfer-leader`.

use std::fmt::Write;

use clap::{Args, Subcommand};
use kuberaft_client::client::internal::finalize_upgrade;
use kuberaft_client::client::{
    ChangeResult, ClientError, MemberChange, MemberDetail, MemberToAdd, MembersReport, WriteOutcome,
};
use kuberaft_types::internal::{Column, Table};
use kuberaft_types::{Address, LogIndex, Name, NodeId};

use super::client::{ClientFlags, block_on};
use super::output::{Layout, Output};
use super::{CliError, print};

/// The commands below `member`.
#[derive(Clone, Debug, Subcommand)]
pub(super) enum MemberCommand {
    /// List members and their replication progress
    List(AllMembers),
    /// Add a node as a learner, which becomes a voter once it has caught up
    Add(Add),
    /// Promote a learner to voter
    Promote(ChangeMember),
    /// Demote a voter to a learner that is not promoted automatically
    Demote(ChangeMember),
    /// Remove a member permanently
    Remove(ChangeMember),
    /// Turn on the features of the members' version, after which the upgrade cannot be rolled back
    FinalizeUpgrade(AllMembers),
}

#[derive(Clone, Debug, Args)]
pub(super) struct AllMembers {
    #[command(flatten)]
    client: ClientFlags,

    #[command(flatten)]
    output: Output,
}

#[derive(Clone, Debug, Args)]
pub(super) struct Add {
    /// Name of the node
    name: Name,

    /// ID of the node's data directory (16 hex digits), which the node logs while it waits to be added
    #[arg(long, value_name = "ID")]
    id: NodeId,

    /// Peer address of the node, if the other members do not have it in their lists
    #[arg(long, value_name = "HOST:PORT", value_parser = Address::parse_dial)]
    peer_addr: Option<Address>,

    /// Keep the node a learner instead of promoting it
    #[arg(long)]
    learner: bool,

    #[command(flatten)]
    order: Order,
}

#[derive(Clone, Debug, Args)]
pub(super) struct ChangeMember {
    /// Name or ID of the member
    member: String,

    #[command(flatten)]
    order: Order,
}

/// What all changes have in common.
#[derive(Clone, Debug, Args)]
struct Order {
    /// Apply the change only if this is still the current configuration, as shown by `member list`
    #[arg(long, value_name = "INDEX")]
    expected: Option<u64>,

    #[command(flatten)]
    client: ClientFlags,

    #[command(flatten)]
    output: Output,
}

/// The flags of `transfer-leader`.
#[derive(Clone, Debug, Args)]
pub(super) struct TransferLeader {
    /// Name or ID of the new leader [default: the healthiest voter]
    #[arg(long, value_name = "MEMBER")]
    to: Option<String>,

    #[command(flatten)]
    client: ClientFlags,

    #[command(flatten)]
    output: Output,
}

/// Does what `member` is asked for.
pub(super) fn run(member: MemberCommand) -> Result<(), CliError> {
    match member {
        MemberCommand::List(args) => list(&args),
        MemberCommand::FinalizeUpgrade(args) => finalize(&args),
        MemberCommand::Add(Add { name, id, peer_addr, learner, order }) => {
            let text = if learner {
                format!("added {name} as a learner")
            } else {
                format!("added {name} as a learner; it becomes a voter once it has caught up")
            };
            let peer_addr = peer_addr.map(|address| address.to_string());
            let new = MemberToAdd { node_id: id, name: name.to_string(), peer_addr, stays_learner: learner };
            change(&order, &MemberChange::Add(new), &text)
        }
        MemberCommand::Promote(ChangeMember { member, order }) => {
            let text = format!("promoted {member} to voter");
            change(&order, &MemberChange::Promote(member), &text)
        }
        MemberCommand::Demote(ChangeMember { member, order }) => {
            let text = format!("demoted {member} to learner");
            change(&order, &MemberChange::Demote(member), &text)
        }
        MemberCommand::Remove(ChangeMember { member, order }) => {
            let text = format!(
                "removed {member} from the cluster; it sets its data aside once it learns of the removal"
            );
            change(&order, &MemberChange::Remove(member), &text)
        }
    }
}

/// Has another member lead.
pub(super) fn transfer(args: &TransferLeader) -> Result<(), CliError> {
    let TransferLeader { to, client, output } = args;
    let mut cluster = client.cluster()?;
    let done = block_on(async {
        let moved = cluster.transfer_leadership(to.as_deref()).await;
        let already = format!("{} is already the leader", to.as_deref().unwrap_or("that member"));
        moved.map_err(|error| explain(client, &error, already))
    })?;
    let text = match to {
        Some(to) => format!("transferred leadership to {to}"),
        None => "transferred leadership to another member".to_owned(),
    };
    show(*output, done, &text)
}

fn finalize(AllMembers { client, output }: &AllMembers) -> Result<(), CliError> {
    let mut cluster = client.cluster()?;
    let done =
        block_on(async { finalize_upgrade(&mut cluster).await.map_err(|error| client.explain(&error)) })?;
    show(*output, done, "the cluster is at the highest feature level that its members support")
}

fn change(order: &Order, change: &MemberChange, text: &str) -> Result<(), CliError> {
    let Order { expected, client, output } = order;
    let mut cluster = client.cluster()?;
    let done = block_on(async {
        let changed = cluster.change_members(change, expected.map(LogIndex)).await;
        let already = match change {
            MemberChange::Add(new) => format!("{} is already a member", new.name),
            MemberChange::Promote(member) => format!("{member} is already a voter"),
            MemberChange::Demote(member) => format!("{member} is already a learner"),
            MemberChange::Remove(member) => format!("{member} is already removed"),
        };
        changed.map_err(|error| explain(client, &error, already))
    })?;
    show(*output, done, text)
}

fn show(output: Output, done: ChangeResult, text: &str) -> Result<(), CliError> {
    match output.layout() {
        Layout::Table => print::text(&format!("{text} (entry {})\n", done.index)),
        Layout::Json => print::json(&done),
    }
}

/// A refusal, as told to people: also whether it may have been done.
/// `already` is the message if there was nothing to do; the server knows only the member's id.
fn explain(client: &ClientFlags, error: &ClientError, already: String) -> CliError {
    if matches!(error, ClientError::Problem(problem) if problem.reason.as_deref() == Some("already")) {
        return CliError::Failed(already);
    }
    match (client.explain(error), error.outcome()) {
        (explained, WriteOutcome::Unknown) => explained.reworded(|message| {
            format!(
                "{message}; the change may have been applied, or may still be: check `kuberaft member list`"
            )
        }),
        (explained, _) => explained,
    }
}

fn list(args: &AllMembers) -> Result<(), CliError> {
    let mut cluster = args.client.cluster()?;
    let report = block_on(async { cluster.members().await.map_err(|error| args.client.explain(&error)) })?;
    match args.output.layout() {
        Layout::Table => print::text(&table(&report)),
        Layout::Json => print::json(&report),
    }
}

fn table(report: &MembersReport) -> String {
    const HEADINGS: [&str; 7] = ["NAME", "ID", "ROLE", "LAG", "SILENT", "CLIENTS", "PEERS"];
    let mut rows = Vec::new();
    let leader = report.leader.as_ref().map(|leader| leader.node_id);
    for voter in &report.voters {
        rows.push(row(voter, if leader == Some(voter.node_id) { "leader" } else { "voter" }));
    }
    for learner in &report.learners {
        rows.push(row(learner, if learner.stays_learner { "learner, stays" } else { "learner" }));
    }
    let mut text = Table::new(HEADINGS.map(Column::left), rows).to_string();
    let under_way = if report.joint { "; a voter change is in progress" } else { "" };
    writeln!(text, "configuration {}{under_way}", report.configuration_index)
        .expect("writing to a string cannot fail");
    text
}

fn row(member: &MemberDetail, role: &str) -> [String; 7] {
    let unknown = || "-".to_owned();
    [
        member.name.clone(),
        member.node_id.to_string(),
        role.to_owned(),
        member.lag_entries.map_or_else(unknown, |lag| lag.to_string()),
        member.silent_ms.map_or_else(unknown, |silent| format!("{silent}ms")),
        member.client_addr.clone().unwrap_or_else(unknown),
        member.peer_addr.clone().unwrap_or_else(unknown),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_shows_who_leads_and_who_lags() {
        let member = |id: u64, name: &str, lag: u64| MemberDetail {
            node_id: NodeId(id),
            name: name.to_owned(),
            client_addr: Some(format!("{name}:80")),
            peer_addr: None,
            stays_learner: false,
            match_index: Some(LogIndex(100 - lag)),
            lag_entries: Some(lag),
            silent_ms: Some(12),
        };
        let report = MembersReport {
            configuration_index: LogIndex(7),
            joint: false,
            leader: Some(kuberaft_client::client::LeaderReport {
                node_id: NodeId(1),
                name: None,
                client_addr: None,
            }),
            voters: vec![member(1, "a", 0)],
            learners: vec![member(2, "b", 40)],
        };
        let expected = "\
NAME  ID                ROLE     LAG  SILENT  CLIENTS  PEERS
a     0000000000000001  leader   0    12ms    a:80     -
b     0000000000000002  learner  40   12ms    b:80     -
configuration 7
";
        assert_eq!(table(&report), expected);
    }
}
