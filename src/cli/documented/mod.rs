//! Tests that the command lines of the manual, the help texts and the chart parse, in this version and in every release.
//!
//! `tests/fixtures/record-commands` records those of a release.

mod extract;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::Path;

use clap::error::{ContextKind, ErrorKind};
use clap::{Command, FromArgMatches};

use super::arguments::{definition, match_arguments, without_empty_variables};
use super::{Cli, CliError};
use crate::plant::Planted;

/// Add a release here after recording it.
const RELEASES: [&str; 7] = [
    "0.1.0/d7f9d58",
    "0.1.0/c044eec",
    "0.1.0/68e99d8",
    "0.1.0/542dbfd",
    "0.1.1/63e98ed1",
    "0.1.2/f7ae5c32",
    "0.1.3/30c8a0f1",
];

/// Values for a placeholder such as `ID` or `$before`. The flag has to accept one of them.
const SAMPLES: [&str; 7] = ["1", "1s", "a:1", "00000000000000ab", "10s ago", "bash", "no-flush"];

/// Parses as the program does, but without the variables and the contexts of whoever runs the test.
struct LineParser {
    command: Command,
    contexts: tempfile::NamedTempFile,
}

impl LineParser {
    fn new() -> Self {
        let contexts = tempfile::NamedTempFile::new().unwrap();
        fs::write(&contexts, "[contexts.prod]\nendpoints = 'kv.example:7001'\nuser = 'alice'\n").unwrap();
        let command = definition(Some(&OsString::from("/home/alice")));
        Self { command: without_empty_variables(command, &|_| Some(OsString::new())), contexts }
    }

    fn check(&self, arguments: &[&str], is_mention: bool) -> Result<(), CliError> {
        let words =
            std::iter::once("kuberaft").chain(arguments.iter().copied()).map(OsString::from).collect();
        let error = match match_arguments(self.command.clone(), words, Some(self.contexts.path())) {
            Ok(matches) => return Cli::from_arg_matches(&matches).map(drop).map_err(CliError::Flags),
            Err(CliError::Flags(error)) => error,
            Err(other) => return Err(other),
        };
        let detail = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
        let value = detail(ContextKind::InvalidValue);
        let is_accepted = match error.kind() {
            ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => true,
            // clap reports these last, so it has accepted all the words that are there.
            ErrorKind::MissingRequiredArgument
            | ErrorKind::MissingSubcommand
            | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => is_mention,
            ErrorKind::InvalidValue if value.is_empty() => is_mention,
            // The manual says that this flag needs a special build, so only the rest of the line counts.
            ErrorKind::ValueValidation
                if !Planted::POSSIBLE && detail(ContextKind::InvalidArg).starts_with("--plant ") =>
            {
                let others =
                    arguments.iter().copied().filter(|word| !word.starts_with("--plant") && *word != value);
                return self.check(&others.collect::<Vec<_>>(), true);
            }
            _ if is_placeholder(&value) && arguments.iter().any(|word| word.ends_with(&value)) => {
                SAMPLES.iter().any(|sample| {
                    let fill = |word: &&str| {
                        word.strip_suffix(&value)
                            .map_or((*word).to_owned(), |start| format!("{start}{sample}"))
                    };
                    let filled: Vec<String> = arguments.iter().map(fill).collect();
                    self.check(&filled.iter().map(String::as_str).collect::<Vec<_>>(), is_mention).is_ok()
                })
            }
            _ => false,
        };
        if is_accepted { Ok(()) } else { Err(CliError::Flags(error)) }
    }
}

fn is_placeholder(value: &str) -> bool {
    let is_name = |part: &str| !part.is_empty() && part.chars().all(char::is_uppercase);
    value.contains(['$', '{']) || value.split([':', '/']).any(is_name)
}

#[test]
fn every_documented_command_line_parses() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut tables = vec![("this version", extract::table(root))];
    for release in RELEASES {
        let file = root.join(format!("tests/fixtures/{release}-commands.tsv"));
        tables.push((release, fs::read_to_string(file).unwrap()));
    }
    // A moved file or a new layout must not switch the test off.
    for source in ["README.md", "docs/", "k8s/", "systemd/", "tests/kubernetes/chart/golden/", "src/cli/"] {
        assert!(tables[0].1.lines().any(|row| row.starts_with(source)), "no command line in {source}");
    }
    let mut distinct = BTreeMap::new();
    for (version, table) in &tables {
        assert!(table.lines().count() > 100, "{version} has too few command lines");
        for (file, line) in table.lines().map(|row| row.split_once('\t').unwrap()) {
            distinct.entry(line).or_insert((version, file));
        }
    }
    let parser = LineParser::new();
    let mut failures = Vec::new();
    for (line, (version, file)) in distinct {
        let (kind, arguments) = line.split_once('\t').unwrap();
        let arguments: Vec<_> = arguments.split('\t').collect();
        if let Err(error) = parser.check(&arguments, kind == "Mention") {
            failures.push(format!("{file} of {version}: kuberaft {}\n{error}", arguments.join(" ")));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn a_wrong_command_line_is_noticed() {
    let parser = LineParser::new();
    for line in
        ["gte KEY", "get --revison 1", "get --timeout 5", "member add --id ID --odd", "sim --plant BUG --odd"]
    {
        assert!(parser.check(&line.split(' ').collect::<Vec<_>>(), true).is_err(), "{line}");
    }
    assert!(parser.check(&["put"], false).is_err());
}

#[test]
fn command_lines_are_found_in_prose_shell_and_manifests() {
    let page = "kuberaft has `kuberaft member\nadd [--learner]`.\n```sh\nscp kuberaft host:\n\
                A=1 ./kuberaft get 'a b' \\\n  -o json | kuberaft put c >d # copy\n```";
    let manifest =
        "  args: [serve]\n  a.args:\n    was:\n    - du\n    is:\n    - get\n    - '1'\n- name: b\n";
    let lines = [extract::in_markdown(page), extract::in_yaml(manifest)].concat();
    let found: Vec<_> = lines.iter().map(|line| line.arguments.join(",")).collect();
    assert_eq!(found, ["member,add,--learner", "get,a b,-o,json", "put,c", "serve", "du", "get,1"]);
}
