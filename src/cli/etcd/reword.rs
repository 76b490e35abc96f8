//! Messages of `serve`, with the names that etcd has for its flags.

use super::translate::RENAMED;

/// etcd's name and that of `serve`, where the values differ, too.
const TRANSLATED: [(&str, &str); 17] = [
    ("listen-client-urls", "client-addr"),
    ("listen-client-urls", "etcd-addr"),
    ("advertise-client-urls", "advertise-client-addr"),
    ("listen-peer-urls", "peer-addr"),
    ("initial-advertise-peer-urls", "advertise-peer-addr"),
    ("listen-metrics-urls", "ops-addr"),
    ("quota-backend-bytes", "quota-bytes"),
    ("max-request-bytes", "request-bytes-max"),
    ("max-request-bytes", "value-bytes-max"),
    ("max-concurrent-streams", "streams-max"),
    ("snapshot-catchup-entries", "trailing-entries"),
    ("watch-progress-notify-interval", "watch-progress-interval"),
    ("warning-unary-request-duration", "slow-request"),
    ("grpc-keepalive-interval", "keepalive-interval"),
    ("grpc-keepalive-timeout", "keepalive-timeout"),
    ("host-whitelist", "allowed-hosts"),
    ("peer-cert-allowed-hostname", "peer-tls-allowed-name"),
];

/// How a line begins that shows a command to run. Its flags are that command's own.
const COMMAND: &str = "  kuberaft ";

pub(super) fn reword(message: &str) -> String {
    let lines = message.split_inclusive('\n');
    lines.map(|line| if line.starts_with(COMMAND) { line.to_owned() } else { reword_line(line) }).collect()
}

fn reword_line(message: &str) -> String {
    let mut parts = message.split("--");
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (flag, rest) =
            part.split_at(part.find(|c: char| !c.is_ascii_lowercase() && c != '-').unwrap_or(part.len()));
        let found = RENAMED.iter().chain(&TRANSLATED).find(|(_, own)| *own == flag);
        text.extend(["--", found.map_or(flag, |(name, _)| name), rest]);
    }
    text
}
