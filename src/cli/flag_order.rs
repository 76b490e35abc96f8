//! A property test: the order of flags changes nothing, and neither does a connection flag's place before or behind the command.
//!
//! The lines are drawn from clap's definition, so new commands and flags are covered. The oracle is clap alone, on the usual order.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};

use clap::{Arg, ArgMatches, Command};
use kuberaft_types::internal::Random;

use super::arguments::{definition, leading_flag, match_arguments, without_empty_variables};

/// Names of commands are the values that are most easily misread.
const VALUES: [&str; 7] = ["db", "-", "watch", "ui", "chaos", "list", "member"];

/// Lets every argument take any text, so that the test needs no valid value for each.
fn untyped(command: Command) -> Command {
    let untype = |argument: Arg| {
        if argument.get_action().takes_values() {
            argument.value_parser(clap::value_parser!(String))
        } else {
            argument
        }
    };
    command.mut_args(untype).mut_subcommands(untyped)
}

/// Returns the commands that can be run, each with the words that select it.
fn runnable<'a>(command: &'a Command, parents: &[&'a str]) -> Vec<(Vec<&'a str>, &'a Command)> {
    let mut path = parents.to_vec();
    path.push(command.get_name());
    let mut all: Vec<_> = command.get_subcommands().flat_map(|inner| runnable(inner, &path)).collect();
    if !command.is_subcommand_required_set() {
        all.push((path, command));
    }
    all
}

/// Returns the values of all arguments, by command and name.
fn values(mut command: &Command, mut matches: &ArgMatches) -> BTreeMap<String, Vec<OsString>> {
    let mut all = BTreeMap::new();
    loop {
        all.insert(command.get_name().to_owned(), Vec::new());
        for id in command.get_arguments().map(Arg::get_id) {
            let raw = matches.get_raw(id.as_str()).into_iter().flatten();
            all.insert(format!("{} {id}", command.get_name()), raw.map(OsStr::to_owned).collect());
        }
        let Some((name, inner)) = matches.subcommand() else { return all };
        command = command.find_subcommand(name).unwrap();
        matches = inner;
    }
}

/// Returns one of the spellings of a flag, with its value.
fn spell(flag: &Arg, random: &mut Random) -> String {
    let name = match flag.get_short() {
        Some(short) if random.chance(500) => format!("-{short}"),
        _ => format!("--{}", flag.get_long().unwrap()),
    };
    let is_value_optional = flag.get_num_args().is_some_and(|count| count.min_values() == 0);
    if !flag.get_action().takes_values() || (is_value_optional && random.chance(500)) {
        return name;
    }
    let separator = if flag.is_require_equals_set() || random.chance(250) { '=' } else { ' ' };
    format!("{name}{separator}{}", random.pick(&VALUES))
}

/// Returns the same random arguments twice: in the usual order, and shuffled.
fn draw(root: &Command, path: &[&str], command: &Command, random: &mut Random) -> [String; 2] {
    let mut usual: Vec<String> = path.iter().map(|name| (*name).to_owned()).collect();
    let mut trailing = "";
    for argument in command.get_positionals() {
        if !argument.is_required_set() && random.chance(500) {
            continue;
        }
        if argument.is_last_set() {
            trailing = " -- run --user x";
        } else {
            usual.push(random.pick(&VALUES).to_owned());
        }
    }
    let mut shuffled = usual.clone();
    let mut path_end = path.len();
    // A context adds flags that the oracle would lack.
    let is_drawn = |flag: &&Arg| flag.get_long().is_some_and(|name| name != "context");
    let flags: Vec<_> = command.get_arguments().chain(root.get_arguments()).filter(is_drawn).collect();
    for flag in &flags {
        // About four flags a line: with many more, nearly every line would have a conflict.
        if !flag.is_required_set() && random.index(flags.len() + 4) >= 5 {
            continue;
        }
        let text = spell(flag, random);
        let may_lead = text.starts_with("--") && leading_flag(root, flag.get_long().unwrap()).is_some();
        let first = if may_lead { 1 } else { path_end };
        let at = first + random.index(shuffled.len() + 1 - first);
        path_end += usize::from(at < path_end);
        shuffled.insert(at, text.clone());
        usual.push(text);
    }
    [usual, shuffled].map(|words| words.join(" ") + trailing)
}

#[test]
fn the_order_of_flags_changes_nothing() {
    let root = untyped(without_empty_variables(definition(None), &|_| Some(OsString::new())));
    let mut oracle = root.clone();
    let mut random = Random::from_seed(1);
    for (path, command) in runnable(&root, &[]) {
        // Most can go wrong where a command has both flags and subcommands, or a flag's value is optional.
        let is_ambiguous = command.has_subcommands() || command.get_name() == "ui";
        for _ in 0..if is_ambiguous { 80 } else { 4 } {
            let valid = (0..1000).find_map(|_| {
                let [usual, shuffled] = draw(&root, &path, command, &mut random);
                Some((oracle.try_get_matches_from_mut(usual.split(' ')).ok()?, shuffled))
            });
            let (expected, line) = valid.unwrap_or_else(|| panic!("found no valid line for {path:?}"));
            let found = match_arguments(root.clone(), line.split(' ').map(OsString::from).collect(), None);
            let found = found.unwrap_or_else(|error| panic!("{line}: {error}"));
            assert_eq!(values(&root, &found), values(&root, &expected), "{line}");
        }
    }
}
