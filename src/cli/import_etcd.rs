//! `kuberaft import-etcd`: the state of an etcd becomes that of a new cluster.

use std::path::PathBuf;

use clap::Args;
use kuberaft_backup::{EtcdSnapshot, EtcdTrust, Restoration};
use kuberaft_node::service::ServiceSettings;
use kuberaft_server::config::Size;

use super::snapshot::{RestoreTarget, restore_backup};
use super::{CliError, terminal};

const STEPS: &str = "Example:
  etcdctl snapshot save etcd.db
  kuberaft import-etcd etcd.db --name 1 --data-dir ./kuberaft-data/1
  kuberaft serve --name 1";

/// The most that `serve --key-bytes-max` takes.
const KEY_BYTES_MAX: usize = 20 << 10;

/// The flags of `import-etcd`.
#[derive(Clone, Debug, Args)]
#[command(after_help = STEPS)]
pub(super) struct ImportEtcdFlags {
    /// Snapshot from `etcdctl snapshot save`, or the data directory of a stopped etcd (not modified)
    #[arg(value_name = "FILE|DIR")]
    file: PathBuf,

    /// Accept a file without a valid trailing checksum, such as a copy of member/snap/db from a stopped etcd
    #[arg(long)]
    skip_hash_check: bool,

    /// Confirm that etcd was shut down cleanly, so that unapplied entries at the end of its log may be left out
    #[arg(long)]
    stopped_cleanly: bool,

    /// Confirm an import that leaves something out, such as old history or keys of the v2 API
    #[arg(short, long)]
    yes: bool,

    /// The --key-bytes-max that the nodes will run with
    ///
    /// A longer key fails the import, because no request could access it.
    #[arg(long, env = "KUBERAFT_KEY_BYTES_MAX", value_name = "SIZE", default_value_t = default_key_bytes())]
    key_bytes_max: Size,

    #[command(flatten)]
    target: RestoreTarget,
}

/// Makes a new cluster of the file.
pub(super) fn import_etcd(args: &ImportEtcdFlags) -> Result<(), CliError> {
    if args.key_bytes_max.0 > KEY_BYTES_MAX {
        return Err(CliError::Failed(format!("--key-bytes-max must be at most {}", Size(KEY_BYTES_MAX))));
    }
    args.target.restore_with(|restoration| convert(args, restoration))
}

fn convert(args: &ImportEtcdFlags, restoration: &Restoration) -> Result<(), CliError> {
    let file = &args.file;
    let file_bytes = EtcdSnapshot::file_bytes(file);
    let trust = EtcdTrust { skips_checksum: args.skip_hash_check, was_stopped_cleanly: args.stopped_cleanly };
    let snapshot = EtcdSnapshot::open(file, trust, Some(&args.target.data_dir))?;
    check_keys(&snapshot, args)?;
    let omissions: Vec<_> = snapshot.history_warning.iter().chain(&snapshot.log_warnings).cloned().collect();
    if args.yes {
        for omission in omissions {
            note!("warning: {omission}");
        }
    } else if !omissions.is_empty() {
        terminal::require_consent(args.yes, &omissions.join("\n"))?;
    }
    if snapshot.has_users {
        note!("authentication is enabled: the new cluster has etcd's users, passwords and roles");
    }
    let failed = |error| CliError::Failed(format!("{} cannot be converted: {error}", file.display()));
    let from = snapshot.into_backup().map_err(failed)?;
    restore_backup(restoration, file, Box::new(from), &args.target, || file_bytes)
}

fn default_key_bytes() -> Size {
    Size(ServiceSettings::default().key_bytes_max)
}

/// Refuses keys that clients could neither read nor delete.
fn check_keys(snapshot: &EtcdSnapshot, args: &ImportEtcdFlags) -> Result<(), CliError> {
    let (file, limit) = (args.file.display(), args.key_bytes_max);
    if let Some(keys) = snapshot.long_keys(limit.0) {
        return Err(CliError::Failed(format!(
            "{file} cannot be imported: a key may have at most {} bytes (--key-bytes-max {limit}), and \
             these are longer:{keys}\nRaise --key-bytes-max, up to {}, here and on every node; or delete \
             the keys in etcd and save another snapshot",
            limit.0,
            Size(KEY_BYTES_MAX)
        )));
    }
    if limit > default_key_bytes() && snapshot.long_keys(default_key_bytes().0).is_some() {
        note!(
            "warning: start every node with --key-bytes-max {limit}, or clients cannot read or delete the longest keys"
        );
    }
    Ok(())
}
