//! Lays out the tables of `top`, for a pipe or for a terminal of any size.

use console::{style, truncate_str};
use kuberaft_client::client::internal::TopReport;
use kuberaft_types::internal::on_one_line;

use super::tables::{Room, first_ranks, holdings, hot_keys, members, rankings, slow, work};

const TITLE: &str = "The last minute. ~ marks an estimate.";

/// Returns all tables, for a pipe.
pub(super) fn whole(report: &TopReport, limit: usize) -> String {
    format!("{TITLE}\n\n{}", spacious(report, Room { rows: limit, client_chars: 120 }))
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
    let lines_max = height.saturating_sub(1).max(2);
    let room = |rows| Room { rows, client_chars: (width * 2 / 5).max(24) };
    // A culprit is told by the gap to the next row, so rankings of one row are not worth their headings.
    let spacious =
        (limit.min(2)..=limit).rev().map(|rows| format!("{title}\n\n{}", spacious(report, room(rows))));
    let compact = |rows| format!("{title}\n{}", compact(report, room(rows)));
    let mut layouts = spacious.chain((1..=limit).rev().map(compact));
    let text = layouts.find(|text| text.lines().count() <= lines_max).unwrap_or_else(|| compact(1));
    let mut lines: Vec<&str> = text.lines().collect();
    if lines.len() > lines_max {
        lines.truncate(lines_max - 1);
        lines.push("For the rest: kuberaft top | less");
    }
    lines.into_iter().map(|line| truncate_str(line, width.max(3) - 1, "…").into_owned()).collect()
}

fn spacious(report: &TopReport, room: Room) -> String {
    let tables = [
        members(report),
        work(report, room),
        holdings(report, room),
        rankings(report, room),
        hot_keys(report, room),
        slow(report, room),
    ];
    tables.into_iter().filter(|table| !table.is_empty()).collect::<Vec<_>>().join("\n")
}

/// Most rows go to the work. The slowest requests are often only its victims.
fn compact(report: &TopReport, room: Room) -> String {
    let half = Room { rows: room.rows.div_ceil(2), ..room };
    [
        members(report),
        work(report, room),
        holdings(report, half),
        first_ranks(report, room),
        slow(report, half),
    ]
    .concat()
}

#[cfg(test)]
mod tests {
    use console::measure_text_width;
    use kuberaft_client::client::internal::{
        MemberLatency, SlowRequest, TopCause, TopClient, TopCounts, TopHolding, TopRow,
    };

    use super::*;

    fn busy(client: &TopClient) -> TopReport {
        let counts = TopCounts {
            work_us: 9,
            requests: 1,
            bytes: 2,
            scanned_rows: 3,
            errors: 4,
            watch_events: 5,
            watchers: 6,
        };
        let request = "/etcdserverpb.Maintenance/HashKV".to_owned();
        let slow = SlowRequest {
            took_ms: 12_345,
            stage: "read_index".into(),
            request: request.clone(),
            keys: Some("k".repeat(99)),
            user: client.user.clone(),
            address: client.address.map(|address| (address, 50_000).into()),
            user_agent: client.user_agent.clone(),
            ..SlowRequest::default()
        };
        let mut report = TopReport {
            members: vec![MemberLatency::default(); 3],
            causes: vec![TopCause {
                client: client.clone(),
                request,
                prefix: Some("orders/".into()),
                work_us: 9,
            }],
            holdings: vec![
                TopHolding {
                    client: client.clone(),
                    connections: 900,
                    streams: 0,
                    memory_bytes: 1
                };
                9
            ],
            slow: vec![slow; 9],
            ..TopReport::default()
        };
        report.clients.rows = vec![TopRow { name: client.clone(), counts, estimated: true }; 9];
        report
    }

    #[test]
    fn a_screen_of_any_size_is_not_overrun_and_a_usual_one_has_every_ranking() {
        let report = busy(&TopClient { user_agent: Some("\x1b[2J\n".repeat(99)), ..TopClient::default() });
        for (height, width) in [(3, 3), (10, 40), (24, 80), (70, 200)] {
            let lines = fitted(&report, None, 5, height, width);
            assert!(lines.len() < height && lines.iter().all(|line| measure_text_width(line) < width));
            let text = lines.concat();
            assert!(!text.contains("\x1b[2J") && (height < 24 || text.contains("~6")), "{text}");
        }
    }

    #[test]
    fn clients_that_are_small_by_themselves_get_a_row_together_if_they_outweigh_the_first() {
        let mut report = busy(&TopClient::default());
        for (total_us, has_row) in [(54, false), (55, true)] {
            report.clients.total.work_us = total_us;
            assert_eq!(whole(&report, 5).contains("(all other clients)"), has_row);
        }
    }

    #[test]
    fn on_80_by_24_each_row_shows_who_it_is_and_the_work_has_several() {
        let client = TopClient {
            user: Some("system:serviceaccount:reporting:nightly".into()),
            address: Some([10, 244, 120, 217].into()),
            user_agent: Some("report-job/1.2.3 grpc-go/1.71.0".into()),
        };
        let lines = fitted(&busy(&client), None, 5, 24, 80);
        let count =
            |parts: &[&str]| lines.iter().filter(|line| parts.iter().all(|part| line.contains(part))).count();
        let who = ":nightly@10.244.120.217 report-job";
        let counts =
            [&[who, "Maintenance/HashKV", "orders/"][..], &[who, " 900 "], &[who, "12,345 ms"], &[who, "│"]];
        assert_eq!(counts.map(count), [4, 2, 2, 6], "{}", lines.join("\n"));
    }
}
