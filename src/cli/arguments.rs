//! Turns the process's arguments, its environment and the current context into a command.

use std::ffi::{OsStr, OsString};

use clap::{Command, CommandFactory, FromArgMatches};
use kuberaft_server::internal::expand_home_in_paths;

use super::{Cli, CliCommand, CliError, context, etcd, help, ui, variables};

/// The flags that may come before the command, besides those that a context holds. Each takes a value.
const OTHER_CONNECTION_FLAGS: [&str; 3] = ["context", "password", "timeout"];

/// Returns the command. Warns of misspelt variables.
pub(super) fn parse() -> Result<Cli, CliError> {
    let command = help::grouped(ui::optional_name(Cli::command()));
    let warnings = variables::warnings_for_command(&command, &std::env::vars_os().collect::<Vec<_>>());
    let command = without_empty_variables(command, &|name| std::env::var_os(name));
    let command = expand_home_in_paths(command, std::env::var_os("HOME").as_ref());
    let (mut arguments, flags_at) =
        flags_after_command(&command, etcd::arguments(std::env::args_os().collect()));
    let (command, of_context) = context::apply(command, &arguments)?;
    arguments.splice(flags_at..flags_at, of_context);
    let cli = command.try_get_matches_from(&arguments).and_then(|matches| Cli::from_arg_matches(&matches));
    let cli = cli.map_err(CliError::Flags)?;
    // A node writes its warnings to its log.
    if !matches!(cli.command, CliCommand::Serve(_) | CliCommand::Etcd(_)) {
        for warning in warnings {
            note!("warning: {warning}");
        }
    }
    Ok(cli)
}

/// Moves connection flags from before the command to behind it, and returns where the command's name ends.
///
/// They cannot be clap's global flags: `serve` has flags of the same names, and offline commands must refuse them.
fn flags_after_command(mut command: &Command, arguments: Vec<OsString>) -> (Vec<OsString>, usize) {
    let mut rest = arguments.into_iter().peekable();
    let (mut path, mut moved) = (Vec::from_iter(rest.next()), Vec::new());
    while let Some(word) = rest.peek().filter(|_| command.has_subcommands()) {
        let text = word.to_string_lossy();
        let flag = text.strip_prefix("--").and_then(|flag| flag.split('=').next());
        let is_connection = |flag| OTHER_CONNECTION_FLAGS.contains(&flag) || context::is_setting(flag);
        if let Some(subcommand) = command.find_subcommand(word) {
            command = subcommand;
            path.extend(rest.next());
        } else if flag == Some("detailed-exit-codes") {
            moved.extend(rest.next());
        } else if flag.is_some_and(is_connection) {
            let words = if text.contains('=') { 1 } else { 2 };
            moved.extend(rest.by_ref().take(words));
        } else {
            // The mistake is this word, and not the flags before it.
            path.extend(rest.next());
            break;
        }
    }
    let end = path.len();
    (path.into_iter().chain(moved).chain(rest).collect(), end)
}

/// An empty variable of the environment counts as one that is not set, for every flag of every command.
pub(super) fn without_empty_variables(
    command: Command,
    value: &dyn Fn(&OsStr) -> Option<OsString>,
) -> Command {
    let command = command.mut_args(|argument| {
        let is_empty =
            argument.get_env().is_some_and(|name| value(name).is_some_and(|value| value.is_empty()));
        if is_empty { argument.env(None) } else { argument }
    });
    command.mut_subcommands(|command| without_empty_variables(command, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_flags_move_behind_the_command() {
        for (line, expected, end) in [
            ("k --endpoints a:1 --timeout=1s get x", "k get --endpoints a:1 --timeout=1s x", 2),
            ("k --user get ls", "k ls --user get", 2),
            ("k --kube kv member --user a list -o json", "k member list --kube kv --user a -o json", 3),
            ("k --user a lock x -- run --user b", "k lock --user a x -- run --user b", 2),
            ("k put --user a -- --endpoints get", "k put --user a -- --endpoints get", 2),
            ("k --user a gte x", "k gte --user a x", 2),
            ("k --version", "k --version", 2),
            ("k --user", "k --user", 1),
        ] {
            let (words, at) = flags_after_command(&Cli::command(), line.split(' ').map(Into::into).collect());
            assert_eq!((words.join(OsStr::new(" ")), at), (expected.into(), end));
        }
    }
}
