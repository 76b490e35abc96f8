//! Lays out the report of `top` as text.

use std::cmp::Reverse;

use console::{style, truncate_str};
use indicatif::{BinaryBytes, HumanCount};
use kuberaft_types::internal::{Column, Table, on_one_line, shortened};

use crate::client::internal::{TopClient, TopCounts, TopKeys, TopReport, TopRow, TopTable};

/// In the order of [`TopCounts::to_array`].
const MEASURES: [&str; TopCounts::MEASURES] =
    ["REQUESTS", "BYTES", "SCANNED ROWS", "ERRORS", "WATCH EVENTS", "OPEN WATCHES"];
const REQUESTS: usize = 0;
const BYTES: usize = 1;
const SCANNED: usize = 2;
const TITLE: &str = "The last minute. ~ marks an estimate.";

/// Returns all tables, for a pipe.
pub(super) fn whole(report: &TopReport, limit: usize) -> String {
    format!("{TITLE}\n\n{}", tables(report, limit, 120))
}

/// Returns the lines of one screen, with as many rows as fit. `failure` says why the report is out of date.
pub(super) fn fitted(
    report: &TopReport,
    failure: Option<&str>,
    limit: usize,
    height: usize,
    width: usize,
) -> Vec<String> {
    let title = failure.map_or_else(
        || format!("{TITLE} Ctrl-C quits."),
        |why| style(format!("Out of date: {}", on_one_line(why))).red().to_string(),
    );
    // The cursor takes a line.
    let room = height.saturating_sub(1).max(2);
    let text = |limit| format!("{title}\n\n{}", tables(report, limit, (width * 2 / 5).max(24)));
    let fitting = (1..=limit).rev().map(text).find(|text| text.lines().count() <= room);
    let text = fitting.unwrap_or_else(|| text(1).replace("\n\n", "\n"));
    let mut lines: Vec<&str> = text.lines().collect();
    if lines.len() > room {
        lines.truncate(room - 1);
        lines.push("For the rest: kuberaft top | less");
    }
    lines.into_iter().map(|line| truncate_str(line, width.max(3) - 1, "…").into_owned()).collect()
}

fn tables(report: &TopReport, limit: usize, client_chars: usize) -> String {
    let tables = [
        members(report),
        rankings(report, limit, client_chars),
        hot_keys(report, limit),
        slow(report, limit),
    ];
    tables.into_iter().filter(|table| !table.is_empty()).collect::<Vec<_>>().join("\n")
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

fn latency(micros: Option<u64>) -> String {
    match micros {
        None => "-".into(),
        Some(micros @ ..9_900) => format!("{}.{} ms", micros.div_ceil(100) / 10, micros.div_ceil(100) % 10),
        Some(micros) => format!("{} ms", HumanCount(micros.div_ceil(1_000))),
    }
}

fn members(report: &TopReport) -> String {
    let columns = ["READS", "P50", "P99", "WRITES", "P50", "P99", "FAILED", "LAG"].map(right);
    let rows = report.members.iter().filter(|member| member.silent.is_none()).map(|member| {
        let mut row = vec![on_one_line(&member.name) + if member.leader { " (leader)" } else { "" }];
        for class in [member.reads, member.writes] {
            row.extend([HumanCount(class.count).to_string(), latency(class.p50_us), latency(class.p99_us)]);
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

fn count<N>(row: &TopRow<N>, measure: usize) -> String {
    let value = row.counts.to_array()[measure];
    let mark = if row.estimated && value > 0 { "~" } else { "" };
    if measure == BYTES {
        format!("{mark}{}", BinaryBytes(value))
    } else {
        format!("{mark}{}", HumanCount(value))
    }
}

fn client_name(user: Option<&str>, address: Option<impl ToString>, agent: Option<&str>) -> String {
    let user = user.map_or_else(String::new, |user| format!("{user}@"));
    let address = address.map_or_else(|| "unknown".into(), |address| address.to_string());
    on_one_line(format!("{user}{address} {}", agent.unwrap_or_default()).trim_end())
}

fn keys_name(keys: &TopKeys, wildcard: &str) -> String {
    match keys {
        TopKeys::Key(key) => on_one_line(key),
        TopKeys::Prefix(prefix) if prefix.is_empty() => "(all keys)".into(),
        TopKeys::Prefix(prefix) => on_one_line(prefix) + wildcard,
    }
}

/// For each measure, the leading clients beside the leading prefixes. It is one table, so that the columns line up.
fn rankings(report: &TopReport, limit: usize, client_chars: usize) -> String {
    let mut rows = Vec::new();
    for (measure, heading) in MEASURES.into_iter().enumerate() {
        let clients = leaders(&report.clients, measure, limit);
        let prefixes = leaders(&report.prefixes, measure, limit);
        for rank in 0..clients.len().max(prefixes.len()) {
            if rank == 0 {
                rows.extend([Vec::new(), [heading, "CLIENT", "│", heading, "PREFIX"].map(bold).to_vec()]);
            }
            let client = clients.get(rank).map(|row| {
                let TopClient { user, address, user_agent } = &row.name;
                let name = client_name(user.as_deref(), *address, user_agent.as_deref());
                [count(row, measure), truncate_str(&name, client_chars, "…").into_owned()]
            });
            let prefix = prefixes.get(rank).map(|row| [count(row, measure), keys_name(&row.name, "")]);
            rows.push(
                client
                    .unwrap_or_default()
                    .into_iter()
                    .chain(["│".into()])
                    .chain(prefix.unwrap_or_default())
                    .collect(),
            );
        }
    }
    if rows.is_empty() {
        return "No client has sent a request.\n".into();
    }
    let columns =
        [Column::right(""), Column::left(""), Column::left(""), Column::right(""), Column::left("")];
    Table::new(columns, rows.into_iter().skip(1)).to_string()
}

fn hot_keys(report: &TopReport, limit: usize) -> String {
    let mut rows = leaders(&report.keys, REQUESTS, limit);
    // A key can be costly without being asked for often.
    for row in [BYTES, SCANNED].into_iter().flat_map(|measure| leaders(&report.keys, measure, 1)) {
        if rows.iter().all(|known| known.name != row.name) {
            rows.push(row);
        }
    }
    if rows.is_empty() {
        return String::new();
    }
    let shown = [REQUESTS, BYTES, SCANNED];
    let columns = shown.map(|measure| right(MEASURES[measure])).into_iter().chain([left("KEY OR RANGE")]);
    let cells = |row: &TopRow<TopKeys>| {
        shown.map(|measure| count(row, measure)).into_iter().chain([keys_name(&row.name, "*")])
    };
    Table::new(columns, rows.into_iter().map(cells)).to_string()
}

fn slow(report: &TopReport, limit: usize) -> String {
    if report.slow.is_empty() {
        return "No request was slow.\n".into();
    }
    let columns = [right("SLOWEST")]
        .into_iter()
        .chain(["STAGE", "MEMBER", "REQUEST", "KEYS", "CLIENT", "STATUS"].map(left));
    let rows = report.slow.iter().take(limit).map(|slow| {
        let cells: [&str; _] = [
            &format!("{} ms", HumanCount(slow.took_ms)),
            &slow.stage,
            &slow.member,
            slow.request.trim_start_matches("/etcdserverpb.").trim_end_matches("/{key}"),
            &shortened(slow.keys.as_deref().unwrap_or("-"), 80),
            &client_name(slow.user.as_deref(), slow.address, slow.user_agent.as_deref()),
            &slow.status,
        ];
        cells.map(on_one_line)
    });
    Table::new(columns, rows).to_string()
}

#[cfg(test)]
mod tests {
    use console::measure_text_width;

    use super::*;

    #[test]
    fn a_screen_of_any_size_is_not_overrun_and_a_usual_one_has_every_ranking() {
        let mut report = TopReport::default();
        let counts =
            TopCounts { requests: 1, bytes: 2, scanned_rows: 3, errors: 4, watch_events: 5, watchers: 6 };
        let name = TopClient { user_agent: Some("\x1b[2J\n".repeat(99)), ..TopClient::default() };
        report.clients.rows = vec![TopRow { name, counts, estimated: true }; 9];
        for (height, width) in [(3, 3), (10, 40), (24, 80), (70, 200)] {
            let lines = fitted(&report, None, 5, height, width);
            assert!(lines.len() < height && lines.iter().all(|line| measure_text_width(line) < width));
            let text = lines.concat();
            assert!(!text.contains("\x1b[2J") && (height < 24 || text.contains("~6")), "{text}");
        }
    }
}
