//! Turns the figures and names of `top` into the cells of its tables.

use std::net::IpAddr;

use console::{measure_text_width, truncate_str};
use indicatif::{BinaryBytes, HumanCount};
use kuberaft_client::client::internal::{TopClient, TopCounts, TopKeys, TopRow};
use kuberaft_types::internal::{on_one_line, shortened};

/// In the order of [`TopCounts::to_array`].
pub(super) const MEASURES: [&str; TopCounts::MEASURES] =
    ["WORK", "REQUESTS", "BYTES", "SCANNED ROWS", "ERRORS", "WATCH EVENTS", "OPEN WATCHES"];
pub(super) const WORK: usize = 0;
pub(super) const REQUESTS: usize = 1;
pub(super) const BYTES: usize = 2;
pub(super) const SCANNED: usize = 3;

/// What a long address must leave of a user, and of a user agent.
const PART_CHARS_MIN: usize = 12;

pub(super) fn duration(micros: Option<u64>) -> String {
    match micros {
        None => "-".into(),
        Some(micros @ ..9_900) => format!("{}.{} ms", micros.div_ceil(100) / 10, micros.div_ceil(100) % 10),
        Some(micros) => format!("{} ms", HumanCount(micros.div_ceil(1_000))),
    }
}

pub(super) fn count<N>(row: &TopRow<N>, measure: usize) -> String {
    let value = row.counts.to_array()[measure];
    let mark = if row.estimated && value > 0 { "~" } else { "" };
    match measure {
        WORK => format!("{mark}{}", duration(Some(value))),
        BYTES => format!("{mark}{}", BinaryBytes(value)),
        _ => format!("{mark}{}", HumanCount(value)),
    }
}

/// Names a client in about `chars` columns. The address leads to the pod, so it is never cut. `port` is shown if there is room.
pub(super) fn client_name(client: &TopClient, port: Option<u16>, chars: usize) -> String {
    let TopClient { user, address, user_agent } = client;
    let [user, agent] = [user, user_agent].map(|text| text.as_deref().map(on_one_line));
    let name = |user: Option<&str>, address: &str, agent: Option<&str>| {
        let user = user.map_or_else(String::new, |user| format!("{user}@"));
        format!("{user}{address} {}", agent.unwrap_or_default()).trim_end().to_owned()
    };
    let socket = address.zip(port).map(|socket| std::net::SocketAddr::from(socket).to_string());
    let address = address.as_ref().map_or_else(|| "*".into(), IpAddr::to_string);
    let whole = name(user.as_deref(), socket.as_ref().unwrap_or(&address), agent.as_deref());
    if measure_text_width(&whole) <= chars {
        return whole;
    }
    let room = chars.saturating_sub(address.len() + 1);
    let for_agent = agent.as_deref().map_or(0, measure_text_width).min(room / 2);
    // Service accounts differ at their ends, and user agents at their beginnings.
    let user = user.map(|user| keep_end(&user, room.saturating_sub(for_agent + 1).max(PART_CHARS_MIN)));
    let left = room.saturating_sub(user.as_deref().map_or(0, |user| measure_text_width(user) + 1));
    let agent = agent.map(|agent| truncate_str(&agent, left.max(PART_CHARS_MIN), "…").into_owned());
    name(user.as_deref(), &address, agent.as_deref())
}

pub(super) fn keep_end(text: &str, chars: usize) -> String {
    match text.chars().count().saturating_sub(chars) {
        0 => text.to_owned(),
        excess => std::iter::once('…').chain(text.chars().skip(excess + 1)).collect(),
    }
}

/// Drops what all methods of an API have in common.
pub(super) fn method_name(request: &str) -> String {
    if request.is_empty() {
        return "(only connects)".into();
    }
    let service = request.strip_prefix('/').and_then(|path| path.split_once('.'));
    let method = service.filter(|(package, _)| package.ends_with("pb")).map_or(request, |(_, method)| method);
    shortened(&on_one_line(method.trim_end_matches("/{key}")), 40)
}

pub(super) fn keys_name(keys: &TopKeys, wildcard: &str) -> String {
    match keys {
        TopKeys::Key(key) => on_one_line(key),
        // As a group, it also has the keys that begin with a random ID, and none of another group.
        TopKeys::Prefix(prefix) if prefix.is_empty() && wildcard.is_empty() => "(no prefix)".into(),
        TopKeys::Prefix(prefix) if prefix.is_empty() => "(all keys)".into(),
        TopKeys::Prefix(prefix) => on_one_line(prefix) + wildcard,
    }
}
