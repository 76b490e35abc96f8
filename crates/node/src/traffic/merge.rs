//! Adds up the reports of time slots, and of members.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use kuberaft_client::client::internal::{
    TopCause, TopClient, TopCounts, TopHolding, TopReport, TopRow, TopTable,
};

/// A prefix is named if it has at least this fraction of a method's work.
const PREFIX_PARTS: u64 = 4;

/// Returns the sum of `reports`, with the first `limit` rows by each measure.
pub(crate) fn merged(reports: &[TopReport], limit: usize) -> TopReport {
    let mut slow: Vec<_> = reports.iter().flat_map(|report| report.slow.clone()).collect();
    slow.sort_by_key(|request| Reverse(request.took_ms));
    slow.truncate(limit);
    let mut members: Vec<_> = reports.iter().flat_map(|report| report.members.clone()).collect();
    members.sort_by(|a, b| a.name.cmp(&b.name));
    let clients = sum(reports, |report| &report.clients, limit);
    let mut exposed: Vec<_> = reports.iter().flat_map(|report| report.exposed.clone()).collect();
    // Of the members that have seen a client, the most recent one counts.
    exposed.sort();
    exposed.dedup_by_key(|client| (client.exposure, client.address));
    TopReport {
        members,
        exposed,
        causes: main_causes(reports, &clients),
        holdings: largest_holdings(reports, limit),
        clients,
        prefixes: sum(reports, |report| &report.prefixes, limit),
        keys: sum(reports, |report| &report.keys, limit),
        slow,
    }
}

fn main_causes(reports: &[TopReport], clients: &TopTable<TopClient>) -> Vec<TopCause> {
    let mut sums = BTreeMap::<&TopClient, BTreeMap<&str, BTreeMap<Option<&str>, u64>>>::new();
    for TopCause { client, request, prefix, work_us } in reports.iter().flat_map(|report| &report.causes) {
        let sum =
            sums.entry(client).or_default().entry(request).or_default().entry(prefix.as_deref()).or_default();
        *sum = sum.saturating_add(*work_us);
    }
    let main_cause = |client: &TopClient| {
        let methods = sums.get(client)?.iter().map(|(request, prefixes)| {
            (prefixes.values().copied().fold(0, u64::saturating_add), request, prefixes)
        });
        let (work_us, request, prefixes) = methods.max_by_key(|(work_us, ..)| *work_us)?;
        let (prefix, share) = prefixes.iter().max_by_key(|(_, share)| **share)?;
        let prefix = prefix.filter(|_| *share >= work_us / PREFIX_PARTS).map(str::to_owned);
        Some(TopCause { client: client.clone(), request: (*request).to_owned(), prefix, work_us })
    };
    clients.rows.iter().filter_map(|row| main_cause(&row.name)).collect()
}

fn largest_holdings(reports: &[TopReport], limit: usize) -> Vec<TopHolding> {
    let mut sums = BTreeMap::<&TopClient, [u64; 3]>::new();
    for held in reports.iter().flat_map(|report| &report.holdings) {
        let counts = [held.connections, held.streams, held.memory_bytes];
        for (sum, count) in sums.entry(&held.client).or_default().iter_mut().zip(counts) {
            *sum = sum.saturating_add(count);
        }
    }
    let holding = |(client, [connections, streams, memory_bytes]): (&TopClient, [u64; 3])| TopHolding {
        client: client.clone(),
        connections,
        streams,
        memory_bytes,
    };
    let mut holdings: Vec<_> = sums.into_iter().map(holding).collect();
    // Connections and streams are charged memory too, so this one order finds a leak of any of the three.
    holdings.sort_by_key(|held| Reverse((held.memory_bytes, held.streams)));
    holdings.truncate(limit);
    holdings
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
