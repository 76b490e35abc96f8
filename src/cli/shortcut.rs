//! Defines only the command that a line names. Defining all of them takes longer than a request does, and scripts run these
//! commands in loops.
//!
//! It has no help texts. A line that it does not accept is parsed again with the whole definition, which makes every message.

use std::ffi::OsString;

use clap::{Args, Command, Subcommand};

use super::{GlobalFlags, access, key_ttl, keys, lease, listing, lock, member, snapshot, status, txn};

fn group<S: Subcommand>(command: Command) -> Command {
    S::augment_subcommands(command).subcommand_required(true)
}

type Define = fn(Command) -> Command;

const COMMANDS: [(&str, Define); 14] = [
    ("get", keys::Get::augment_args),
    ("put", keys::Put::augment_args),
    ("del", keys::Del::augment_args),
    ("list", listing::List::augment_args),
    ("ttl", key_ttl::TtlFlags::augment_args),
    ("txn", txn::Txn::augment_args),
    ("compact", txn::Compact::augment_args),
    ("lock", lock::LockFlags::augment_args),
    ("status", status::StatusFlags::augment_args),
    ("lease", group::<lease::LeaseCommand>),
    ("member", group::<member::MemberCommand>),
    ("user", group::<access::user::UserCommand>),
    ("role", group::<access::role::RoleCommand>),
    ("snapshot", group::<snapshot::SnapshotCommand>),
];

/// Returns a definition with the first of these commands that occurs among `arguments`. If that word is something else, such as a
/// flag's value, the line does not parse.
pub(super) fn definition(arguments: &[OsString]) -> Option<Command> {
    let is_named = |word: &OsString| COMMANDS.iter().find(|(name, _)| word == name);
    let (named, _) = arguments.iter().skip(1).find_map(is_named)?;
    // The flags that may precede any command are looked up in `get`.
    let commands = COMMANDS.iter().filter(|(name, _)| name == named || *name == "get");
    let root = GlobalFlags::augment_args(Command::new("kuberaft")).subcommand_required(true);
    Some(root.subcommands(commands.map(|(name, define)| define(Command::new(name)))))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outline(command: &Command) -> String {
        let arguments: Vec<_> = command.get_arguments().collect();
        let inner: Vec<_> = command.get_subcommands().map(outline).collect();
        format!("{} {} {arguments:?} {inner:?}", command.get_name(), command.is_subcommand_required_set())
    }

    #[test]
    fn each_command_is_as_in_the_whole_definition() {
        let whole = <super::super::Cli as clap::CommandFactory>::command();
        for (name, _) in COMMANDS {
            let short = definition(&["kuberaft".into(), name.into()]).unwrap();
            assert!(
                short.get_arguments().map(clap::Arg::get_id).eq(whole.get_arguments().map(clap::Arg::get_id))
            );
            assert!(
                outline(short.find_subcommand(name).unwrap())
                    == outline(whole.find_subcommand(name).unwrap()),
                "{name}"
            );
        }
    }
}
