//! Tests that the command lines of the manual, the help texts and the chart parse, in this version and in the last release.
//!
//! `tests/fixtures/record-commands` records those of a release, and `tests/replay/excuses.toml` names those that may fail.

mod extract;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs;
use std::path::Path;

use clap::error::{ContextKind, ErrorKind};
use clap::{Command, FromArgMatches};
use kuberaft_plant::Planted;

use super::arguments::{definition, match_arguments, without_empty_variables};
use super::{Cli, CliError};

/// The last release, as `VERSION/COMMIT`.
const RELEASE: &str = "0.1.4/93a10ea7";

/// The fewest words that an excuse must quote. Fewer could be in any changelog.
const QUOTE_WORDS_MIN: usize = 4;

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
        let detail = |kind| error.get(kind).map_or_default(ToString::to_string);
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

/// Returns the release's command lines that `excuses` allows to fail, or the first upgrade step that `changelog` lacks.
fn excused_lines(excuses: &str, changelog: &str) -> Result<BTreeSet<String>, String> {
    #[derive(serde::Deserialize)]
    struct Excuse {
        upgrade_step: String,
        #[serde(default)]
        commands: Vec<String>,
    }
    let heading = concat!("\n## [", env!("CARGO_PKG_VERSION"), "]");
    let section = changelog.split(heading).nth(1).and_then(|rest| rest.split("\n## ").next());
    let section = section.unwrap_or_default().split_whitespace().collect::<Vec<_>>().join(" ");
    let tables: BTreeMap<String, Vec<Excuse>> = toml::from_str(excuses).unwrap();
    let mut lines = BTreeSet::new();
    for excuse in tables.into_values().flatten() {
        let quote: Vec<_> = excuse.upgrade_step.split_whitespace().collect();
        if quote.len() < QUOTE_WORDS_MIN || !section.contains(&quote.join(" ")) {
            return Err(excuse.upgrade_step);
        }
        lines.extend(excuse.commands);
    }
    Ok(lines)
}

/// Returns the lines of a table that do not parse, each with its file and the error.
fn refused_lines(table: &str) -> BTreeMap<String, String> {
    assert!(table.lines().count() > 100, "too few command lines");
    let files: BTreeMap<_, _> =
        table.lines().map(|row| row.split_once('\t').unwrap()).map(|(file, line)| (line, file)).collect();
    let parser = LineParser::new();
    let mut refused = BTreeMap::new();
    for (line, file) in files {
        let (kind, arguments) = line.split_once('\t').unwrap();
        let arguments: Vec<_> = arguments.split('\t').collect();
        if let Err(error) = parser.check(&arguments, kind == "Mention") {
            refused.insert(arguments.join(" "), format!("{file}: {error}"));
        }
    }
    refused
}

#[test]
fn every_documented_command_line_parses() {
    let table = extract::table(Path::new(env!("CARGO_MANIFEST_DIR")));
    // A moved file or a new layout must not switch the test off.
    for source in ["README.md", "docs/", "k8s/", "systemd/", "tests/kubernetes/chart/golden/", "src/cli/"] {
        assert!(table.lines().any(|row| row.starts_with(source)), "no command line in {source}");
    }
    let refused = refused_lines(&table);
    assert!(refused.is_empty(), "{refused:#?}");
}

#[test]
fn the_command_lines_of_the_last_release_parse_or_have_an_upgrade_step() {
    let read = |path: &str| fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap();
    let excused = excused_lines(&read("tests/replay/excuses.toml"), &read("CHANGELOG.md"))
        .expect("an upgrade_step must quote this version's section of CHANGELOG.md");
    let mut refused = refused_lines(&read(&format!("tests/fixtures/{RELEASE}-commands.tsv")));
    for line in excused {
        assert!(refused.remove(&line).is_some(), "`{line}` needs no excuse");
    }
    assert!(refused.is_empty(), "{refused:#?}\nto excuse them: commands = {:?}", refused.keys());
}

#[test]
fn an_excuse_needs_its_upgrade_step_in_the_section_of_this_version() {
    let changelog = concat!(
        "# Changelog\n\n## [",
        env!("CARGO_PKG_VERSION"),
        "]\n### Changed\n- Pass `--new`\n  in its place.\n\n## [0.1.0]\n- This step is much older.\n"
    );
    let excused =
        |quote| excused_lines(&format!("[[excuse]]\nupgrade_step = '{quote}'\ncommands = ['a']"), changelog);
    assert_eq!(excused("Pass `--new` in its place"), Ok(["a".to_owned()].into()));
    for quote in ["", "Pass", "This step is much older", "Pass `--other` in its place"] {
        assert_eq!(excused(quote), Err(quote.to_owned()));
    }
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
