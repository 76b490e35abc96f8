//! The tables of `top`. One that has no rows is empty.

use std::cmp::Reverse;

use console::style;
use indicatif::{BinaryBytes, HumanCount};
use kuberaft_client::client::internal::{TopClient, TopKeys, TopReport, TopRow, TopTable};
use kuberaft_types::internal::{Column, Table, on_one_line, shortened};

use super::cells::{
    BYTES, MEASURES, REQUESTS, SCANNED, WORK, client_name, count, duration, keep_end, keys_name, method_name,
};

/// How much of a report a table shows.
#[derive(Clone, Copy)]
pub(super) struct Room {
    pub(super) rows: usize,
    pub(super) client_chars: usize,
}

fn bold(heading: &str) -> String {
    style(heading).bold().to_string()
}

fn left(heading: &str) -> Column {
    Column::left(bold(heading))
}

fn right(heading: &str) -> Column {
    Column::right(bold(heading))
}

pub(super) fn members(report: &TopReport) -> String {
    let columns = ["READS", "P50", "P99", "WRITES", "P50", "P99", "FAILED", "LAG"].map(right);
    let rows = report.members.iter().filter(|member| member.silent.is_none()).map(|member| {
        let mut row = vec![on_one_line(&member.name) + if member.leader { " (leader)" } else { "" }];
        for class in [member.reads, member.writes] {
            row.extend([HumanCount(class.count).to_string(), duration(class.p50_us), duration(class.p99_us)]);
        }
        row.extend([member.failed, member.apply_lag].map(|count| HumanCount(count).to_string()));
        row
    });
    let mut text = Table::new([left("MEMBER")].into_iter().chain(columns), rows).to_string();
    text.extend(report.members.iter().filter_map(|member| {
        Some(
            on_one_line(&format!("Member {} is not included: {}", member.name, member.silent.as_ref()?))
                + "\n",
        )
    }));
    text
}

fn leaders<N>(table: &TopTable<N>, measure: usize, limit: usize) -> Vec<&TopRow<N>> {
    let mut rows: Vec<_> = table.rows.iter().filter(|row| row.counts.to_array()[measure] > 0).collect();
    rows.sort_by_key(|row| Reverse(row.counts.to_array()[measure]));
    rows.truncate(limit);
    rows
}

fn table<R: IntoIterator<Item = String>>(
    columns: impl IntoIterator<Item = Column>,
    rows: impl Iterator<Item = R>,
) -> String {
    let mut rows = rows.peekable();
    if rows.peek().is_some() { Table::new(columns, rows).to_string() } else { String::new() }
}

/// The clients that cause the most work, each with its main method and prefix.
pub(super) fn work(report: &TopReport, room: Room) -> String {
    let rows = leaders(&report.clients, WORK, room.rows).into_iter().map(|row| {
        let cause = report.causes.iter().find(|cause| cause.client == row.name);
        let prefix = cause.and_then(|cause| cause.prefix.clone()).map(TopKeys::Prefix);
        [
            count(row, WORK),
            client_name(&row.name, None, room.client_chars),
            cause.map_or_else(|| "-".into(), |cause| method_name(&cause.request)),
            prefix.map_or_else(
                || "-".into(),
                |prefix| keep_end(&keys_name(&prefix, ""), room.client_chars / 2),
            ),
        ]
    });
    // Many small clients, or one whose user agent keeps changing, can outweigh the first row.
    let shown: Vec<_> =
        leaders(&report.clients, WORK, room.rows).iter().map(|row| row.counts.work_us).collect();
    let rest_us =
        shown.iter().fold(report.clients.total.work_us, |rest, work_us| rest.saturating_sub(*work_us));
    let rest = shown.first().is_some_and(|most| rest_us > *most);
    let rest =
        rest.then(|| [duration(Some(rest_us)), "(all other clients)".into(), String::new(), String::new()]);
    let rows = rows.chain(rest);
    table([right(MEASURES[WORK]), left("CLIENT"), left("MAIN METHOD"), left("PREFIX")], rows)
}

pub(super) fn holdings(report: &TopReport, room: Room) -> String {
    let rows = report.holdings.iter().take(room.rows).map(|held| {
        [
            BinaryBytes(held.memory_bytes).to_string(),
            HumanCount(held.connections).to_string(),
            HumanCount(held.streams).to_string(),
            client_name(&held.client, None, room.client_chars),
        ]
    });
    table([right("HELD MEMORY"), right("CONNECTIONS"), right("STREAMS"), left("CLIENT")], rows)
}

/// The client and the prefix that have this `rank` in a measure, each behind its count.
fn ranked(report: &TopReport, measure: usize, rank: usize, room: Room) -> Option<Vec<String>> {
    let client = leaders(&report.clients, measure, rank + 1).get(rank).copied();
    let prefix = leaders(&report.prefixes, measure, rank + 1).get(rank).copied();
    let client = client.map(|row| [count(row, measure), client_name(&row.name, None, room.client_chars)]);
    let prefix = prefix.map(|row| [count(row, measure), keys_name(&row.name, "")]);
    (client.is_some() || prefix.is_some()).then(|| {
        client.unwrap_or_default().into_iter().chain(["│".into()]).chain(prefix.unwrap_or_default()).collect()
    })
}

/// For each other measure, the leading clients beside the leading prefixes. It is one table, so that the columns line up.
pub(super) fn rankings(report: &TopReport, room: Room) -> String {
    let mut rows = Vec::new();
    for (measure, heading) in MEASURES.into_iter().enumerate().skip(REQUESTS) {
        for (rank, row) in (0..room.rows).map_while(|rank| ranked(report, measure, rank, room)).enumerate() {
            if rank == 0 {
                rows.extend([Vec::new(), [heading, "CLIENT", "│", heading, "PREFIX"].map(bold).to_vec()]);
            }
            rows.push(row);
        }
    }
    if rows.is_empty() {
        return "No client has sent a request.\n".into();
    }
    let columns =
        [Column::right(""), Column::left(""), Column::left(""), Column::right(""), Column::left("")];
    Table::new(columns, rows.into_iter().skip(1)).to_string()
}

/// As [`rankings`], with one line for each measure.
pub(super) fn first_ranks(report: &TopReport, room: Room) -> String {
    // This table has the most columns, and the work's table names the same clients at more length.
    let room = Room { client_chars: room.client_chars * 3 / 4, ..room };
    let rows = MEASURES.into_iter().enumerate().skip(REQUESTS).filter_map(|(measure, heading)| {
        let mut row = ranked(report, measure, 0, room)?;
        row.insert(0, heading.to_lowercase());
        Some(row)
    });
    table([left("MOST"), right(""), left("CLIENT"), left("│"), right("MOST"), left("PREFIX")], rows)
}

pub(super) fn hot_keys(report: &TopReport, room: Room) -> String {
    let mut rows = leaders(&report.keys, REQUESTS, room.rows);
    // A key can be costly without being asked for often.
    for row in [BYTES, SCANNED].into_iter().flat_map(|measure| leaders(&report.keys, measure, 1)) {
        if rows.iter().all(|known| known.name != row.name) {
            rows.push(row);
        }
    }
    let shown = [REQUESTS, BYTES, SCANNED];
    let columns = shown.map(|measure| right(MEASURES[measure])).into_iter().chain([left("KEY OR RANGE")]);
    let cells = |row: &TopRow<TopKeys>| {
        shown.map(|measure| count(row, measure)).into_iter().chain([keys_name(&row.name, "*")])
    };
    table(columns, rows.into_iter().map(cells))
}

/// A narrow screen cuts the last columns, so the client comes early.
pub(super) fn slow(report: &TopReport, room: Room) -> String {
    if report.slow.is_empty() {
        return "No request was slow.\n".into();
    }
    let columns = [right("SLOWEST")]
        .into_iter()
        .chain(["STAGE", "CLIENT", "REQUEST", "KEYS", "MEMBER", "STATUS"].map(left));
    let rows = report.slow.iter().take(room.rows).map(|slow| {
        let address = slow.address.map(|address| address.ip());
        let client = TopClient { user: slow.user.clone(), address, user_agent: slow.user_agent.clone() };
        let cells: [&str; _] = [
            &format!("{} ms", HumanCount(slow.took_ms)),
            &slow.stage,
            &client_name(&client, slow.address.map(|address| address.port()), room.client_chars),
            &method_name(&slow.request),
            &shortened(slow.keys.as_deref().unwrap_or("-"), 80),
            &slow.member,
            &slow.status,
        ];
        cells.map(on_one_line)
    });
    Table::new(columns, rows).to_string()
}
