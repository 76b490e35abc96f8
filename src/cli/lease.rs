//! `kuberaft lease`.

use clap::{Args, Subcommand};
use kuberaft_types::internal::shown_name;

use super::client::{ClientFlags, block_on, unless_interrupted};
use super::output::{AnswerFormat, Format};
use super::{CliError, print};
use crate::client::wire::{DeletedReport, LeaseEntry, ListedLease, TTL_SECONDS_MAX};
use crate::input;
use crate::types::LeaseId;

#[derive(Clone, Debug, Subcommand)]
pub(super) enum LeaseCommand {
    /// Grant a lease; the keys attached to it are deleted when it expires
    Grant(GrantFlags),
    /// Keep renewing a lease until interrupted
    KeepAlive(KeepAliveFlags),
    /// Revoke a lease and delete its keys
    Revoke(LeaseFlags),
    /// List all leases
    List(LeaseListFlags),
}

/// Returns the parser of a time to live of at least `seconds_min`.
pub(super) fn ttl(seconds_min: u64) -> impl Fn(&str) -> Result<u64, String> + Clone {
    move |text| {
        let seconds =
            input::seconds(text).filter(|seconds| (seconds_min..=TTL_SECONDS_MAX).contains(seconds));
        seconds.ok_or_else(|| {
            format!(
                "a TTL must be {seconds_min} to {TTL_SECONDS_MAX} whole seconds, for example 30, 30s or 5m"
            )
        })
    }
}

#[derive(Clone, Debug, Args)]
pub(super) struct GrantFlags {
    /// Time to live, in seconds or with a unit: 30, 30s, 5m
    #[arg(value_parser = ttl(1))]
    ttl: u64,

    #[command(flatten)]
    common: LeaseListFlags,
}

#[derive(Clone, Debug, Args)]
pub(super) struct KeepAliveFlags {
    /// Renew the lease once and exit
    #[arg(long)]
    once: bool,

    #[command(flatten)]
    lease: LeaseFlags,
}

#[derive(Clone, Debug, Args)]
pub(super) struct LeaseFlags {
    /// The lease ID, as printed by `lease grant`
    id: LeaseId,

    #[command(flatten)]
    common: LeaseListFlags,
}

#[derive(Clone, Debug, Args)]
pub(super) struct LeaseListFlags {
    #[command(flatten)]
    client: ClientFlags,

    #[command(flatten)]
    answer: AnswerFormat,
}

pub(super) fn run(command: LeaseCommand) -> Result<(), CliError> {
    match command {
        LeaseCommand::Grant(GrantFlags { ttl, common }) => {
            let lease = block_on(async {
                let granted = common.client.cluster()?.grant_lease(ttl).await;
                granted.map_err(|error| common.client.explain(&error))
            })?;
            show(&lease, common.answer.output)
        }
        LeaseCommand::KeepAlive(flags) => keep_alive(&flags),
        LeaseCommand::Revoke(LeaseFlags { id, common }) => {
            let report = block_on(async {
                let revoked = common.client.cluster()?.revoke_lease(id).await;
                revoked.map_err(|error| common.client.explain_write(&error))
            })?;
            match common.answer.output {
                Format::Json => print::json(&report),
                Format::Text => {
                    let DeletedReport { revision, deleted } = report;
                    print::text(&format!("revision {revision}, keys deleted: {deleted}\n"))
                }
            }
        }
        LeaseCommand::List(common) => {
            let report = block_on(async {
                let leases = common.client.cluster()?.leases_with_users().await;
                leases.map_err(|error| common.client.explain(&error))
            })?;
            report.leases.iter().try_for_each(|lease| show_listed(lease, common.answer.output))
        }
    }
}

fn keep_alive(
    KeepAliveFlags { once, lease: LeaseFlags { id, common } }: &KeepAliveFlags,
) -> Result<(), CliError> {
    block_on(unless_interrupted(async {
        let mut client = common.client.cluster()?;
        let lease = client.renew_lease(*id).await.map_err(|error| common.client.explain(&error))?;
        show(&lease, common.answer.output)?;
        if *once {
            return Ok(());
        }
        Err(common.client.explain(&client.keep_lease(lease).await))
    }))
}

fn show_listed(lease: &ListedLease, format: Format) -> Result<(), CliError> {
    let ListedLease { entry, user: Some(user), .. } = lease else { return show(&lease.entry, format) };
    match format {
        Format::Text => {
            print::text(&format!("{} {} s {}\n", entry.lease, entry.ttl_seconds, shown_name(user)))
        }
        Format::Json => print::json(lease),
    }
}

fn show(lease: &LeaseEntry, format: Format) -> Result<(), CliError> {
    match format {
        Format::Text => print::text(&format!("{} {} s\n", lease.lease, lease.ttl_seconds)),
        Format::Json => print::json(lease),
    }
}
