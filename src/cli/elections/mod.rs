//! `kuberaft elections`.

mod reader;

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use kuberaft_client::client::internal::{ElectionEntry, ElectionsReport};
use kuberaft_types::internal::{Column, Table, on_one_line};
use kuberaft_types::{ClusterId, Term};

use self::reader::RecordReader;
use super::client::{ClientFlags, block_on, unless_interrupted};
use super::output::{AnswerFormat, Format, utc};
use super::{CliError, print};

const WATCH_INTERVAL: Duration = Duration::from_millis(250);
/// Far more than a member lists, so that none is printed twice.
const REMEMBERED_MAX: usize = 1_024;

const DETAILS: &str = "\
Lists the last 16 elections that were won, oldest first: the same as in the web UI and the dashboard. WHY is one of:
  hand-over  the leader chose a successor
  health     the leader was sick
  crash      the leader's port refused connections
  timeout    the leader fell silent, or lost its majority
  start      no member had seen a leader since it started

Examples:
  kuberaft elections
  kuberaft elections --watch -o json";

/// The flags of `elections`.
#[derive(Clone, Debug, Args)]
#[command(after_help = DETAILS)]
#[command(mut_arg("output", |output| {
    output.help("Output format: text (a table) or json (one document; with --watch, one election per line)")
}))]
pub(super) struct ElectionsFlags {
    /// Keep running, and print each new election until Ctrl-C
    #[arg(short, long)]
    watch: bool,

    #[command(flatten)]
    answer: AnswerFormat,

    #[command(flatten)]
    client: ClientFlags,
}

pub(super) fn run(args: &ElectionsFlags) -> Result<(), CliError> {
    block_on(async {
        let mut reader = RecordReader::new(&args.client)?;
        if args.watch {
            return match unless_interrupted(watch(reader, args.answer.output)).await {
                Err(CliError::Interrupted(_)) => Ok(()),
                ended => ended,
            };
        }
        let record = reader.read().await?;
        if record.pending {
            note!(
                "warning: the latest elections may be missing; `kuberaft status` shows whether there is a leader"
            );
        }
        match args.answer.output {
            Format::Json => print::json(&record),
            Format::Text => print::text(&table(&record.elections, name_width(&record.elections), true)),
        }
    })
}

async fn watch(mut reader: RecordReader<'_>, format: Format) -> Result<(), CliError> {
    let mut printed = PrintedElections::default();
    let mut record = reader.read().await?;
    // It never shrinks, so that later rows line up with the earlier ones.
    let mut width = 0;
    let mut has_headings = true;
    loop {
        if printed.is_of_another_cluster(&record) {
            note!("warning: the endpoints now belong to another cluster, whose elections follow");
            printed = PrintedElections::default();
        }
        if let missed @ 1.. = printed.missed_before(&record) {
            note!("warning: {missed} elections are missing here, because members keep only the latest ones");
        }
        let new = printed.add(record);
        width = width.max(name_width(&new));
        match format {
            Format::Json => new.iter().try_for_each(print::json)?,
            Format::Text => print::text(&table(&new, width, std::mem::take(&mut has_headings)))?,
        }
        record = next_record(&mut reader).await;
    }
}

/// Outlasts any outage, because elections are watched during trouble.
async fn next_record(reader: &mut RecordReader<'_>) -> ElectionsReport {
    let mut has_failed = false;
    loop {
        tokio::time::sleep(WATCH_INTERVAL).await;
        match reader.read().await {
            Ok(record) => {
                if has_failed {
                    note!("connected to the cluster again");
                }
                return record;
            }
            Err(_) if has_failed => {}
            Err(error) => {
                note!("warning: disconnected from the cluster, and trying again: {error}");
                has_failed = true;
            }
        }
    }
}

/// What a watch has printed. The highest term would not do, because a member may learn of an election after a later one.
#[derive(Default)]
struct PrintedElections {
    cluster_id: Option<ClusterId>,
    terms: BTreeSet<Term>,
    /// The most elections that a record has counted.
    total: u64,
}

impl PrintedElections {
    fn is_of_another_cluster(&self, record: &ElectionsReport) -> bool {
        self.cluster_id.zip(record.cluster_id).is_some_and(|(known, found)| known != found)
    }

    /// Returns how many elections lie between the printed ones and those that `record` lists.
    fn missed_before(&self, record: &ElectionsReport) -> u64 {
        let unlisted = record.totals.values().sum::<u64>().saturating_sub(record.elections.len() as u64);
        if self.terms.is_empty() { 0 } else { unlisted.saturating_sub(self.total) }
    }

    /// Returns the elections of `record` that are new.
    fn add(&mut self, record: ElectionsReport) -> Vec<ElectionEntry> {
        self.total = self.total.max(record.totals.values().sum());
        self.cluster_id = record.cluster_id.or(self.cluster_id);
        let new = record.elections.into_iter().filter(|election| self.terms.insert(election.term)).collect();
        while self.terms.len() > REMEMBERED_MAX {
            self.terms.pop_first();
        }
        new
    }
}

fn name_width(elections: &[ElectionEntry]) -> usize {
    let names = elections.iter().flat_map(|election| election.from.iter().chain([&election.to]));
    names.map(|name| name.chars().count()).max().unwrap_or(0)
}

/// The columns are those of the dashboard's history. They are as wide without headings as with them.
fn table(elections: &[ElectionEntry], name_width: usize, has_headings: bool) -> String {
    let widths = [
        ("WHEN", utc(0).len()),
        ("TERM", 0),
        ("FROM", name_width),
        ("TO", name_width),
        ("WHY", "hand-over".len()),
        ("WITHOUT A LEADER", 0),
    ];
    let columns = widths.map(|(heading, width)| {
        Column::left(if has_headings { heading } else { "" }).at_least(width.max(heading.len()))
    });
    Table::new(columns, elections.iter().map(row)).to_string()
}

fn row(election: &ElectionEntry) -> [String; 6] {
    let leaderless = match election.leaderless_ms {
        None => "unknown".to_owned(),
        Some(ms @ ..1_000) => format!("{ms} ms"),
        Some(ms) => format!("{:.2} s", Duration::from_millis(ms).as_secs_f64()),
    };
    [
        utc(election.time_ms),
        election.term.to_string(),
        on_one_line(election.from.as_deref().unwrap_or("-").as_bytes()),
        on_one_line(election.to.as_bytes()),
        on_one_line(election.cause.replace('_', "-").as_bytes()),
        leaderless,
    ]
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn election(term: u64, cause: &str, leaderless_ms: Option<u64>) -> ElectionEntry {
        ElectionEntry {
            term: Term(term),
            time_ms: term * 61_000,
            from: leaderless_ms.map(|_| "node-1".into()),
            to: "node-2".into(),
            cause: cause.into(),
            leaderless_ms,
        }
    }

    #[test]
    fn rows_that_are_printed_later_line_up_with_the_first_ones() {
        let first = [election(1, "start", None), election(2, "crash", Some(65))];
        let later = [election(3, "hand_over", Some(999)), election(10, "timeout", Some(1_240))];
        let expected = "\
WHEN                     TERM  FROM    TO      WHY        WITHOUT A LEADER
1970-01-01 00:01:01 UTC  1     -       node-2  start      unknown
1970-01-01 00:02:02 UTC  2     node-1  node-2  crash      65 ms
1970-01-01 00:03:03 UTC  3     node-1  node-2  hand-over  999 ms
1970-01-01 00:10:10 UTC  10    node-1  node-2  timeout    1.24 s
";
        let width = name_width(&first);
        assert_eq!(
            table(&first, width, true) + &table(&[], width, false) + &table(&later, width, false),
            expected
        );
    }

    #[test]
    fn a_watch_counts_the_elections_that_have_left_the_record_unseen() {
        let record = |last: u64| ElectionsReport {
            cluster_id: None,
            elections: (last - 15..=last).map(|term| election(term, "crash", None)).collect(),
            totals: [("crash".into(), last)].into(),
            pending: false,
        };
        let mut printed = PrintedElections::default();
        let missed =
            [20, 36, 56, 55].map(|last| (printed.missed_before(&record(last)), printed.add(record(last))).0);
        assert_eq!(missed, [0, 0, 4, 0]);
    }

    #[test]
    fn a_watch_prints_each_election_once_whichever_member_it_asks() {
        let record = |cluster: Option<u64>, terms: &[u64]| ElectionsReport {
            cluster_id: cluster.map(ClusterId),
            elections: terms.iter().map(|term| election(*term, "crash", None)).collect(),
            totals: BTreeMap::new(),
            pending: false,
        };
        let mut printed = PrintedElections::default();
        let mut new = |record| printed.add(record).iter().map(|election| election.term.0).collect::<Vec<_>>();
        assert_eq!(new(record(Some(7), &[1, 4])), [1, 4]);
        assert!(new(record(Some(7), &[1])).is_empty());
        assert_eq!(new(record(Some(7), &[1, 3, 4, 5])), [3, 5]);
        assert!(new(record(None, &[])).is_empty());
        let is_other = [None, Some(7), Some(8)].map(|id| printed.is_of_another_cluster(&record(id, &[1])));
        assert_eq!(is_other, [false, false, true]);
    }
}
