//! Rewrites clap's errors where it guesses wrong, or repeats a parser's words.

use std::ffi::OsString;

use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use kuberaft_platform::input::is_slip_for;
use kuberaft_server::config::explain_number;
use kuberaft_types::internal::shown_message;

use super::passwords::without_passwords;

/// Words that people try first, and the commands that they mean.
const MEANT: [(&str, &str); 12] = [
    ("backup", "snapshot save FILE"),
    ("restore", "snapshot restore FILE"),
    ("health", "status"),
    ("move-leader", "transfer-leader"),
    ("slowlog", "top"),
    ("undo", "history --prefix PREFIX --deleted"),
    ("endpoint", "status"),
    ("alarm", "status"),
    ("compaction", "compact REVISION"),
    ("check", "bench"),
    ("grant-role", "user grant USER ROLE"),
    ("grant-permission", "role grant"),
];

/// Words that people try as the first one, and that no single command stands for.
const EXPLAINED: [(&str, &str); 4] = [
    ("defrag", "there is nothing to defragment: members reclaim disk space by themselves"),
    ("start", "`kuberaft dev` starts a local cluster, and `kuberaft serve` one node"),
    ("stop", "`kuberaft dev` and `kuberaft serve` stop on Ctrl-C or SIGTERM"),
    (
        "leader",
        "`kuberaft status` shows the leader, `kuberaft elections` the earlier ones, and `kuberaft transfer-leader` moves it",
    ),
];

/// Flags of etcdctl, and what does the same here.
const ETCDCTL_FLAGS: [(&[&str], &str); 10] = [
    (&["-w", "--write-out"], "the output format is `-o`, as in `-o json`"),
    (&["--keys-only"], "`kuberaft list PREFIX` prints only the keys"),
    (&["--count-only"], "`kuberaft du PREFIX` counts the keys"),
    (&["--print-value-only"], "`kuberaft get KEY` prints only the value"),
    (&["--rev"], "reads take `--revision N`, and `watch --since N` starts after revision N"),
    (&["--prev-kv"], "`kuberaft history KEY` prints the earlier values"),
    (&["--cacert"], "the flag is `--tls-ca`"),
    (&["--cert"], "the flags are `--tls-cert` and `--tls-key`"),
    (&["--command-timeout", "--dial-timeout"], "the flag is `--timeout`"),
    (&["--ignore-lease"], "`kuberaft edit KEY` keeps the lease, and `put` takes `--lease ID`"),
];

/// `arguments` are the words that `error` is about, beginning with the program and the command.
pub(super) fn with_better_tips(mut error: clap::Error, arguments: &[OsString]) -> clap::Error {
    if let Some(tried) = error.get(ContextKind::InvalidSubcommand).map(ToString::to_string) {
        suggest_command(&mut error, &tried, arguments);
    }
    let unknown = error.get(ContextKind::InvalidArg).filter(|_| error.kind() == ErrorKind::UnknownArgument);
    if let Some(unknown) = unknown.map(ToString::to_string) {
        suggest_flag(&mut error, &unknown, arguments);
    }
    error
}

fn suggest_command(error: &mut clap::Error, tried: &str, arguments: &[OsString]) {
    let is_first = arguments.get(1).is_some_and(|word| word == tried);
    let meant = MEANT.iter().find(|(word, _)| *word == tried);
    let explained = EXPLAINED.iter().find(|(word, _)| is_first && *word == tried);
    let tip = meant.map(|(_, command)| format!("the command is `kuberaft {command}`"));
    let similar = error.remove(ContextKind::SuggestedSubcommand);
    if let Some(tip) = tip.or(explained.map(|(_, tip)| (*tip).to_owned())) {
        set_tip(error, tip);
    } else if let Some(ContextValue::Strings(mut names)) = similar {
        // clap suggests whatever shares a few letters, such as `debug` for `defrag`.
        names.retain(|name| is_slip_for(tried, name));
        if !names.is_empty() {
            error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(names));
        }
    }
}

fn suggest_flag(error: &mut clap::Error, unknown: &str, arguments: &[OsString]) {
    let tips = error.get(ContextKind::Suggested).map_or_default(ToString::to_string);
    let is_whole_word = arguments.iter().any(|word| word == unknown);
    if let Some((_, tip)) = ETCDCTL_FLAGS.iter().find(|(flags, _)| flags.contains(&unknown)) {
        error.remove(ContextKind::SuggestedArg);
        set_tip(error, *tip);
    } else if !is_whole_word && tips.contains(&format!("-- {unknown}")) {
        // clap reads `-10ms` as the flag `-1`, and its tip would store that. The whole word may be a secret, so it is not repeated.
        set_tip(error, "to pass a key or a value that starts with '-', put '--' before it");
    }
}

fn set_tip(error: &mut clap::Error, tip: impl Into<StyledStr>) {
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
}

pub(super) fn usage_message(error: &clap::Error) -> String {
    let text = error.to_string().replace(&format!("is not in 1..{}", u64::MAX), "is less than 1");
    let cause = std::error::Error::source(error);
    presentable(&cause.map(|cause| text.replace(&cause.to_string(), &explain_number(cause))).unwrap_or(text))
}

/// Returns an error message without passwords, and without the middle of very long lines.
pub(super) fn presentable(message: &str) -> String {
    without_passwords(message).split_inclusive('\n').map(shown_message).collect()
}

#[cfg(test)]
mod tests {
    use crate::cli::arguments::{definition, match_arguments};

    fn tips(line: &str) -> String {
        let words = ["kuberaft"].into_iter().chain(line.split(' ')).map(Into::into).collect();
        let said = match_arguments(definition(None), words, None).unwrap_err().to_string();
        said.lines().filter_map(|line| line.trim().strip_prefix("tip: ")).collect::<Vec<_>>().join("\n")
    }

    #[test]
    fn an_unknown_command_gets_no_unrelated_suggestion() {
        for (line, part) in [
            ("defrag", "nothing to defragment"),
            ("--endpoints a:1 defrag", "nothing to defragment"),
            ("start", "`kuberaft dev`"),
            ("stop", "SIGTERM"),
            ("leader", "`kuberaft status`"),
        ] {
            assert!(tips(line).contains(part) && !tips(line).contains("similar"), "{line}: {}", tips(line));
        }
        for line in ["restart", "remove", "follow start"] {
            assert_eq!(tips(line), "", "{line}");
        }
        for (line, meant) in [
            ("sreve", "'serve'"),
            ("members", "'member'"),
            ("snap", "'snapshot'"),
            ("lease grnat", "'grant'"),
        ] {
            assert!(tips(line).contains(meant), "{line}: {}", tips(line));
        }
    }

    #[test]
    fn a_tip_never_shortens_a_value_that_starts_with_a_dash() {
        for line in ["put a -10ms", "put a -abc", "put a --b=c", "get -100"] {
            assert_eq!(
                tips(line),
                "to pass a key or a value that starts with '-', put '--' before it",
                "{line}"
            );
        }
        assert!(tips("put a -x").ends_with("use '-- -x'"));
    }
}
