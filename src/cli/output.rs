//! How results are shown.

use std::io::{IsTerminal, stdout};

use clap::{Args, ValueEnum};
use jiff::Timestamp;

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

/// A moment, as `2026-01-31 12:00:00 UTC`.
pub(super) fn utc(unix_ms: u64) -> String {
    timestamp(unix_ms).strftime("%Y-%m-%d %H:%M:%S UTC").to_string()
}

/// The same moment as a part of file names, in the order of time: `20260131T120000Z`.
pub(super) fn stamp(unix_ms: u64) -> String {
    timestamp(unix_ms).strftime("%Y%m%dT%H%M%SZ").to_string()
}

/// A file may hold any number; the calendar ends with the year 9999.
fn timestamp(unix_ms: u64) -> Timestamp {
    i64::try_from(unix_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok()).unwrap_or(Timestamp::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moments_are_shown_as_dates() {
        assert_eq!(utc(0), "1970-01-01 00:00:00 UTC");
        assert_eq!(utc(951_782_399_999), "2000-02-28 23:59:59 UTC");
        assert_eq!(utc(951_782_400_000), "2000-02-29 00:00:00 UTC");
        assert_eq!(utc(1_767_225_600_000), "2026-01-01 00:00:00 UTC");
        assert_eq!(stamp(1_767_225_600_000), "20260101T000000Z");
        assert!(utc(u64::MAX).starts_with("9999-12-"));
    }
}
