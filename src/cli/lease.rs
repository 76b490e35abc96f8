//! `kuberaft lease`.

use clap::{Args, Subcommand};
use kuberaft_client::client::ClientError;
use kuberaft_client::client::internal::revoke_empty_leases;
use kuberaft_client::client::wire::{DeletedReport, LeaseEntry, ListedLease, TTL_SECONDS_MAX};
use kuberaft_platform::input;
use kuberaft_types::LeaseId;
use kuberaft_types::internal::shown_name;

use super::client::{ClientFlags, block_on, unless_interrupted};
use super::output::{AnswerFormat, Format};
use super::{CliError, print};

#[derive(Clone, Debug, Subcommand)]
pub(super) enum LeaseCommand {
    /// Grant a lease; the keys attached to it are deleted when it expires
    Grant(GrantFlags),
    /// Keep renewing a lease until interrupted
    KeepAlive(KeepAliveFlags),
    /// Revoke a lease and delete its keys, or revoke all leases without keys
    Revoke(RevokeFlags),
    /// List all leases, with their number of keys and, except at a standby, the time left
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
pub(super) struct RevokeFlags {
    /// The lease ID, as printed by `lease grant`
    #[arg(required_unless_present = "empty")]
    id: Option<LeaseId>,

    /// Revoke every lease that has no keys, including the sessions of clients that hold no lock
    #[arg(long, conflicts_with = "id")]
    empty: bool,

    /// With --empty, keep the leases whose time to live is shorter than this
    #[arg(long, value_name = "TTL", conflicts_with = "id", value_parser = ttl(1))]
    min_ttl: Option<u64>,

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
        LeaseCommand::Revoke(RevokeFlags { id: None, min_ttl, common, .. }) => {
            revoke_empty(min_ttl.unwrap_or(1), &common)
        }
        LeaseCommand::Revoke(RevokeFlags { id: Some(id), common, .. }) => {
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

fn revoke_empty(seconds_min: u64, common: &LeaseListFlags) -> Result<(), CliError> {
    let report = block_on(async {
        revoke_empty_leases(&mut common.client.cluster()?, seconds_min).await.map_err(|error| match error {
            ClientError::Problem(problem) if problem.status == 405 => CliError::Failed(
                "a member is too old for --empty: upgrade all members, and finalize the upgrade".into(),
            ),
            error => common.client.explain(&error),
        })
    })?;
    match common.answer.output {
        Format::Text => print::text(&format!("leases revoked: {}\n", report.revoked)),
        Format::Json => print::json(&report),
    }
}

fn show_listed(lease: &ListedLease, format: Format) -> Result<(), CliError> {
    if format == Format::Json {
        return print::json(lease);
    }
    let user = lease.user.as_ref().map_or_default(|user| format!(" {}", shown_name(user)));
    let left = lease.remaining_seconds.map_or_default(|left| format!(", left: {left} s"));
    // It comes last, because scripts count the columns before it.
    let usage = lease.keys.map(|keys| format!(" (keys: {keys}{left})"));
    print::text(&format!(
        "{} {} s{user}{}\n",
        lease.entry.lease,
        lease.entry.ttl_seconds,
        usage.unwrap_or_default()
    ))
}

fn show(lease: &LeaseEntry, format: Format) -> Result<(), CliError> {
    match format {
        Format::Text => print::text(&format!("{} {} s\n", lease.lease, lease.ttl_seconds)),
        Format::Json => print::json(lease),
    }
}
