//! How results are shown.

use std::io::{IsTerminal, stdout};

use clap::{Args, ValueEnum};
pub(super) use kuberaft_backup::{stamp, utc};

/// For people or for programs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    /// For people. `table`, too, as one variable of the environment is for all commands.
    #[default]
    #[value(alias = "table")]
    Text,
    /// One JSON document.
    Json,
}

/// The flag of what answers people first, on a terminal or not.
#[derive(Clone, Copy, Debug, Args)]
pub(super) struct AnswerFormat {
    /// Output format: text or json
    #[arg(
        short,
        long,
        value_enum,
        default_value_t,
        value_name = "FORMAT",
        env = "KUBERAFT_OUTPUT",
        hide_env_values = true,
        hide_possible_values = true
    )]
    pub(super) output: Format,
}

/// The flag of what administers a cluster.
#[derive(Clone, Copy, Debug, Args)]
pub(super) struct Output {
    /// Output format: table or json [default: table on a terminal, otherwise json]
    #[arg(
        short = 'o',
        long = "output",
        value_enum,
        value_name = "FORMAT",
        env = "KUBERAFT_OUTPUT",
        hide_env_values = true,
        hide_possible_values = true
    )]
    layout: Option<Layout>,
}

/// For people or for programs, where there are many values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Layout {
    /// For people.
    #[value(alias = "text")]
    Table,
    /// One JSON document.
    Json,
}

impl Output {
    /// What was asked for, or what suits where the answer goes.
    pub(super) fn layout(self) -> Layout {
        let suitable = if stdout().is_terminal() { Layout::Table } else { Layout::Json };
        self.layout.unwrap_or(suitable)
    }
}
