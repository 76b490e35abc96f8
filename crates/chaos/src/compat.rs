//! Released items that the product does not use.

use crate::chaos::report::{JudgedRound, Verdict, rounds_table};
use crate::chaos::{FinalReport, Load, RoundReport};

impl Load {
    /// Ends the round that runs, if any, and returns its report; then begins a round with keys of its own.
    pub async fn begin(&self, round: &str) -> Option<RoundReport> {
        self.begin_round(round).await.map(|round| round.report)
    }

    /// Ends the round that runs: stops its clients, reads its acknowledged keys back, judges what was seen. `None` if no
    /// round runs.
    pub async fn end(&self) -> Option<RoundReport> {
        self.end_round().await.map(|round| round.report)
    }

    /// Reports of the rounds that are over.
    #[must_use]
    pub fn reports(&self) -> Vec<RoundReport> {
        self.rounds().into_iter().map(|round| round.report).collect()
    }

    /// Ends the round that runs, if any, reads every acknowledged key of every round once more, and deletes all keys
    /// unless they are to be kept.
    pub async fn finish(self) -> FinalReport {
        self.finish_run().await.report
    }
}

/// Rounds as a table for people.
#[must_use]
pub fn table(rounds: &[RoundReport]) -> String {
    let judged = |report: &RoundReport| {
        let verdict = match &report.linearizable {
            Ok(()) => Verdict::Linearizable,
            Err(why) if why.starts_with("undecided") => Verdict::Undecided,
            Err(_) => Verdict::Violated,
        };
        JudgedRound { report: report.clone(), verdict }
    };
    rounds_table(&rounds.iter().map(judged).collect::<Vec<_>>())
}
