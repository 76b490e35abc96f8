//! Turns the process's arguments, its environment and the current context into a command.

use std::ffi::{OsStr, OsString};
use std::path::Path;

use clap::{Arg, ArgMatches, Command, CommandFactory, FromArgMatches};
use kuberaft_server::config::expand_home_in_paths;

use super::{Cli, CliCommand, CliError, context, etcd, help, hints, shortcut, ui, variables};

/// Returns the command. Refuses misspelt variables.
pub(super) fn parse() -> Result<Cli, CliError> {
    let home = std::env::var_os("HOME");
    let environment: Vec<_> = std::env::vars_os().collect();
    if let Some(command) = shortcut::definition(&std::env::args_os().collect::<Vec<_>>())
        && variables::are_known(&command, &environment)
        && let Ok(cli) = parse_by(expand_home_in_paths(command, home.as_ref()))
    {
        return Ok(cli);
    }
    let command = definition(home.as_ref());
    let spelling = variables::check(&command, &environment);
    let warnings = variables::warnings_for_command(&command, &environment);
    let cli = parse_by(command)?;
    // Only here, so that --help still works.
    spelling?;
    // A node writes its warnings to its log.
    if !matches!(cli.command, CliCommand::Serve(_) | CliCommand::Etcd(_)) {
        for warning in warnings {
            note!("warning: {warning}");
        }
    }
    Ok(cli)
}

fn parse_by(command: Command) -> Result<Cli, CliError> {
    let command = without_empty_variables(command, &|name| std::env::var_os(name));
    let matches = match_arguments(command, std::env::args_os().collect(), context::file_path().as_deref())?;
    Cli::from_arg_matches(&matches).map_err(CliError::Flags)
}

/// Returns all commands and their flags. A `~` in a path expands to `home`.
pub(super) fn definition(home: Option<&OsString>) -> Command {
    expand_home_in_paths(help::grouped(ui::optional_name(Cli::command())), home)
}

/// Parses `arguments`, which start with the program, and adds the flags of a context from the file `contexts`.
pub(super) fn match_arguments(
    command: Command,
    arguments: Vec<OsString>,
    contexts: Option<&Path>,
) -> Result<ArgMatches, CliError> {
    let (arguments, flags_at) = flags_after_command(&command, &etcd::with_implied_command(arguments));
    let mut arguments = etcd::with_double_dashes(arguments);
    let (command, of_context) = context::apply(command, &arguments, contexts)?;
    arguments.splice(flags_at..flags_at, of_context);
    command
        .try_get_matches_from(&arguments)
        .map_err(|error| CliError::Flags(hints::with_better_tips(error, &arguments)))
}

/// Moves connection flags from before the command to behind it, and returns where the command's name ends.
///
/// They cannot be clap's global flags: `serve` has flags of the same names, and offline commands must refuse them.
fn flags_after_command(root: &Command, arguments: &[OsString]) -> (Vec<OsString>, usize) {
    // `ui` is a StatefulSet in `--kube ui status`. It is the command only if the line has no other.
    let mut line = SplitLine::new(root, arguments, Prefer::Value);
    if line.command.is_subcommand_required_set() {
        line = SplitLine::new(root, arguments, Prefer::Command);
    }
    let SplitLine { command, mut path, flags, rest } = line;
    let mut rest = rest.into_iter().peekable();
    // clap stops at the first word that it does not expect, so a misspelt command or `--help` has to precede the flags.
    // Any other word stays in place: `chaos` also runs without a subcommand, and its flags must keep their values.
    let asks_for_help = rest.peek().is_some_and(|word| word == "--help" || word == "-h");
    if command.is_subcommand_required_set() || (command.has_subcommands() && asks_for_help) {
        path.extend(rest.next());
    }
    let end = path.len();
    (path.into_iter().chain(flags).chain(rest).collect(), end)
}

/// How to read a word that can be either the value of a flag, or a command in which that flag needs none.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Prefer {
    Value,
    Command,
}

/// A command line, split where no further subcommand can follow.
struct SplitLine<'a> {
    /// The innermost command that `path` names.
    command: &'a Command,
    /// The program and the names of the subcommands.
    path: Vec<OsString>,
    /// The flags that stood among those names, with their values.
    flags: Vec<OsString>,
    rest: Vec<OsString>,
}

impl<'a> SplitLine<'a> {
    fn new(root: &'a Command, arguments: &[OsString], prefer: Prefer) -> Self {
        let mut command = root;
        let mut rest = arguments.iter().cloned().peekable();
        let mut path = Vec::from_iter(rest.next());
        let mut flags = Vec::new();
        while let Some(word) = rest.peek().filter(|_| command.has_subcommands()) {
            if let Some(subcommand) = command.find_subcommand(word) {
                command = subcommand;
                path.extend(rest.next());
                continue;
            }
            let text = word.to_string_lossy().into_owned();
            let Some(name) = text.strip_prefix("--").and_then(|flag| flag.split('=').next()) else { break };
            let Some(usual) = leading_flag(root, name) else { break };
            flags.extend(rest.next());
            // A command may define the name differently: `--kube` is a switch in `chaos`.
            let flag = find_flag(command, name).unwrap_or(usual);
            if flag.get_action().takes_values() && !text.contains('=') {
                flags.extend(rest.next_if(|next| {
                    let inner = command.find_subcommand(next).and_then(|inner| find_flag(inner, name));
                    let is_command = prefer == Prefer::Command && inner.is_some_and(needs_no_value);
                    !is_command && !next.to_string_lossy().starts_with("--")
                }));
            }
        }
        Self { command, path, flags, rest: rest.collect() }
    }
}

/// Returns the flag of this name if it may precede the command: a global flag or a connection flag.
pub(super) fn leading_flag<'a>(root: &'a Command, name: &str) -> Option<&'a Arg> {
    // As in the manual's reference, the connection flags are those that only the long help of a client command shows.
    let of_client = root.find_subcommand("get").and_then(|get| find_flag(get, name));
    find_flag(root, name).or(of_client.filter(|flag| flag.is_hide_short_help_set()))
}

fn find_flag<'a>(command: &'a Command, name: &str) -> Option<&'a Arg> {
    command.get_arguments().find(|argument| argument.get_long() == Some(name))
}

fn needs_no_value(flag: &Arg) -> bool {
    !flag.get_action().takes_values() || flag.get_num_args().is_some_and(|count| count.min_values() == 0)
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

    fn split(line: &str) -> Vec<OsString> {
        line.split(' ').map(OsString::from).collect()
    }

    #[test]
    fn chaos_keeps_its_flags_with_their_values() {
        let root = definition(None);
        for line in [
            "k chaos --kube --namespace db",
            "k chaos --kube --namespace watch",
            "k chaos --tls-ca f --rounds 3",
            "k chaos --tls-ca f -- --client-tls-cert c",
            "k chaos --detailed-exit-codes -o json",
        ] {
            assert_eq!(flags_after_command(&root, &split(line)).0, split(line));
        }
    }

    #[test]
    fn the_released_connection_flags_may_precede_the_command() {
        let root = definition(None);
        let released = "endpoints kube context timeout user password token-file \
                        tls-ca tls-cert tls-key tls-server-name peer-secret-file";
        for name in released.split(' ') {
            assert!(leading_flag(&root, name).is_some(), "{name}");
        }
    }

    #[test]
    fn etcd_takes_flags_with_one_dash_however_it_is_started() {
        for line in ["/bin/etcd -name a", "k etcd -name a", "k --detailed-exit-codes etcd -name a"] {
            let matches = match_arguments(definition(None), split(line), None).unwrap();
            assert_eq!(matches.subcommand_name(), Some("etcd"));
        }
    }

    #[test]
    fn connection_flags_move_behind_the_command() {
        let root = definition(None);
        for (line, expected, end) in [
            ("k --endpoints a:1 --timeout=1s get x", "k get --endpoints a:1 --timeout=1s x", 2),
            ("k --user get ls", "k ls --user get", 2),
            ("k --kube kv member --user a list -o json", "k member list --kube kv --user a -o json", 3),
            ("k --user a lock x -- run --user b", "k lock --user a x -- run --user b", 2),
            ("k put --user a -- --endpoints get", "k put --user a -- --endpoints get", 2),
            ("k --user a gte x", "k gte --user a x", 2),
            ("k --version", "k --version", 2),
            ("k --user", "k --user", 1),
            ("k --kube ui status", "k status --kube ui", 2),
            ("k --kube chaos watch x", "k watch --kube chaos x", 2),
            ("k --kube ui --port 1", "k ui --kube --port 1", 2),
            ("k --kube --timeout 1s ui", "k ui --kube --timeout 1s", 2),
            ("k --kube chaos --namespace dev", "k chaos --kube --namespace dev", 2),
            ("k --tls-ca f chaos --rounds 3", "k chaos --tls-ca f --rounds 3", 2),
            ("k chaos --endpoints a:1 watch", "k chaos watch --endpoints a:1", 3),
            ("k --user a chaos --help", "k chaos --help --user a", 3),
        ] {
            let (words, at) = flags_after_command(&root, &split(line));
            assert_eq!((words.join(OsStr::new(" ")), at), (expected.into(), end));
        }
    }
}
