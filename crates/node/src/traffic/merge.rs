//! Adds up the reports of time slots, and of members.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::client::internal::{TopCounts, TopReport, TopRow, TopTable};

/// Returns the sum of `reports`, with the first `limit` rows by each measure.
pub(crate) fn merged(reports: &[TopReport], limit: usize) -> TopReport {
    let mut slow: Vec<_> = reports.iter().flat_map(|report| report.slow.clone()).collect();
    slow.sort_by_key(|request| Reverse(request.took_ms));
    slow.truncate(limit);
    let mut members: Vec<_> = reports.iter().flat_map(|report| report.members.clone()).collect();
    members.sort_by(|a, b| a.name.cmp(&b.name));
    TopReport {
        members,
        clients: sum(reports, |report| &report.clients, limit),
        prefixes: sum(reports, |report| &report.prefixes, limit),
        keys: sum(reports, |report| &report.keys, limit),
        slow,
    }
}

fn sum<N: Ord + Clone>(
    reports: &[TopReport],
    table: fn(&TopReport) -> &TopTable<N>,
    limit: usize,
) -> TopTable<N> {
    let mut total = TopCounts::default();
    let mut partial_tables = 0;
    // With the number of partial tables that have a name's exact counts. Any other may have dropped some.
    let mut sums = BTreeMap::<&N, (TopCounts, usize)>::new();
    for table in reports.iter().map(table) {
        total += table.total;
        partial_tables += usize::from(table.partial);
        for row in &table.rows {
            let (counts, exact_in) = sums.entry(&row.name).or_default();
            *counts += row.counts;
            *exact_in += usize::from(table.partial && !row.estimated);
        }
    }
    let mut ranked: Vec<_> = sums
        .into_iter()
        .map(|(name, (counts, exact_in))| {
            (TopRow { name, counts, estimated: exact_in < partial_tables }, false)
        })
        .collect();
    // The sort is stable, so this ends in the order of the first measure, with ties broken by the later ones.
    for measure in (0..TopCounts::MEASURES).rev() {
        ranked.sort_by_key(|(row, _)| Reverse(row.counts.to_array()[measure]));
        for (row, leads) in ranked.iter_mut().take(limit) {
            *leads |= row.counts.to_array()[measure] > 0;
        }
    }
    let leaders = ranked.iter().filter(|(_, leads)| *leads);
    let rows: Vec<_> = leaders
        .map(|(row, _)| TopRow { name: row.name.clone(), counts: row.counts, estimated: row.estimated })
        .collect();
    TopTable { total, partial: partial_tables > 0 || rows.len() < ranked.len(), rows }
}
