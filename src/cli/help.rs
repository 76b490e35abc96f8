//! The top-level help, with the commands grouped by task. clap itself can only list them under one heading.

use std::fmt::Write;

use clap::Command;

/// Every command is in exactly one group.
pub(super) const GROUPS: [(&str, &[&str]); 8] = [
    ("Run nodes", &["dev", "serve", "form-cluster", "etcd"]),
    (
        "Read and write keys",
        &["get", "put", "del", "list", "edit", "history", "du", "ttl", "watch", "txn", "compact"],
    ),
    ("Coordinate clients", &["lease", "lock", "elect"]),
    (
        "Operate a cluster",
        &["status", "elections", "top", "ui", "member", "transfer-leader", "log-level", "repair-rollout"],
    ),
    ("Control access", &["whoami", "user", "role", "auth", "quota", "rotate"]),
    (
        "Back up and migrate",
        &["snapshot", "archive", "recover", "restore-release", "export", "import", "import-etcd", "follow"],
    ),
    ("Debug and test", &["report", "debug", "bench", "chaos", "sim", "scenario"]),
    ("Set up the CLI", &["context", "completion", "man", "version"]),
];

const FOOTER: &str =
    "Run `kuberaft COMMAND -h` for a command's flags, or `--help` to include the connection flags.
Those may also come before the command: kuberaft --endpoints db:7001 get color
`kuberaft --version` prints the version, the feature level and the formats of the files.";

/// Replaces the list of commands in the help of `command` with the groups.
pub(super) fn grouped(command: Command) -> Command {
    let (heading, literal) = (*command.get_styles().get_header(), *command.get_styles().get_literal());
    let mut list = String::new();
    for (title, names) in GROUPS {
        let _ = writeln!(list, "{heading}{title}:{heading:#}");
        for subcommand in names.iter().filter_map(|name| command.find_subcommand(name)) {
            let names = subcommand.get_name_and_visible_aliases().join(", ");
            let about = subcommand.get_about().map_or_default(ToString::to_string);
            let _ = writeln!(list, "  {literal}{names:<16}{literal:#} {about}");
        }
        list.push('\n');
    }
    command.help_template(format!("{{about}}\n\n{{usage-heading}} {{usage}}\n\n{list}{FOOTER}{{after-help}}"))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::super::Cli;
    use super::*;

    #[test]
    fn every_command_is_in_one_group() {
        let command = Cli::command();
        let mut all: Vec<&str> = command.get_subcommands().map(Command::get_name).collect();
        let mut listed: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        all.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, all);
        let help = grouped(command).render_help().to_string();
        assert!(help.contains("Read and write keys:\n  get ") && help.contains("  put, set "), "{help}");
    }

    #[test]
    fn only_the_long_help_has_the_connection_flags() {
        let mut command = Cli::command();
        let get = command.find_subcommand_mut("get").unwrap();
        let (short, long) = (get.render_help().to_string(), get.render_long_help().to_string());
        for flag in ["--endpoints", "--kube", "--context", "--timeout", "--user", "--token-file", "--tls-ca"]
        {
            assert!(!short.contains(flag) && long.contains(flag), "{flag}");
        }
    }
}
