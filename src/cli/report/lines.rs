//! Picks the lines of a log that kuberaft has written. Only in those is it known where the keys are.

use regex::Regex;
use serde_json::Value;

/// What `kubectl logs`, a container runtime, journald or Compose puts before a line. It has no quote, so it holds no JSON.
const HEAD: &str = r"^[\w .:/@+|\[\]-]*?";
/// A record of the text format, and the message with which the program exits.
const TEXT_RECORD: &str =
    r"(?:\d{4}-\d\d-\d\dT[\d:.]+Z +(?:TRACE|DEBUG|INFO|WARN|ERROR) [a-z\d_:]+|(?:^| )error): ";
/// What is left of colours or of `=` after a conversion to other text. The fields of such a line cannot be found.
const CONVERTED: &str =
    r"\^\[|#033|\\(?:e|033|x1[bB]|u001[bB])\[|\\u003[dD]|&#|%3[dD]|(?:client|from)(?: =|=? *: *|= +)[\d\[]";
/// The messages whose fields name a client, each with the first such field.
const PRIVATE_FIELDS: [(&str, &str); 3] =
    [("slow request", " client="), ("refused a connection", " from="), ("before its handshake", " from=")];
/// Where Docker, journald and Cloud Logging put a line in their own JSON.
const WRAPPING_FIELDS: [&str; 3] = ["log", "MESSAGE", "textPayload"];

pub(super) struct LogReader {
    text_record: Regex,
    json_head: Regex,
    converted: Regex,
}

impl LogReader {
    pub(super) fn new() -> Self {
        // ASCII classes, since those of Unicode are slow in a build without optimization.
        let compile = |end: &str| Regex::new(&format!("(?-u){HEAD}{end}")).expect("the patterns are valid");
        Self {
            text_record: compile(TEXT_RECORD),
            json_head: compile(r#"\{""#),
            converted: Regex::new(&format!("(?-u){CONVERTED}")).expect("the pattern is valid"),
        }
    }

    /// Returns the lines that it understands, and how many others there are.
    pub(super) fn understood(&self, log: &[u8]) -> (String, usize) {
        // PowerShell saves a log as UTF-16, and one that is copied from a browser has no-break spaces.
        let log = encoding_rs::UTF_8.decode(log).0.replace('\u{a0}', " ");
        let mut kept = String::new();
        let mut left_out = 0;
        for line in log.lines().filter(|line| !line.trim().is_empty()) {
            match self.record(&console::strip_ansi_codes(line)) {
                Some(record) => kept.extend([record.trim_end(), "\n"]),
                None => left_out += 1,
            }
        }
        (kept, left_out)
    }

    fn intact(&self, line: &str) -> Option<String> {
        let lacks_field =
            PRIVATE_FIELDS.iter().any(|(message, field)| line.contains(message) && !line.contains(field));
        // What follows this field is removed anyway, and may be any text.
        let public = line.split_once(" client=").map_or(line, |(public, _)| public);
        (!lacks_field && !self.converted.is_match(public)).then(|| line.to_owned())
    }

    /// Returns a record without the JSON that it may be wrapped in, whose other fields could hold anything.
    fn record(&self, line: &str) -> Option<String> {
        let Some(head) = self.json_head.find(line) else {
            return self.text_record.is_match(line).then(|| self.intact(line))?;
        };
        let Ok(Value::Object(fields)) = serde_json::from_str(&line[head.end() - 2..]) else {
            return self.text_record.is_match(head.as_str()).then(|| self.intact(line))?;
        };
        let is_own =
            ["timestamp", "level", "message", "target"].iter().all(|name| fields.contains_key(*name));
        // An object is a shipper's addition: kuberaft's own fields are flat.
        if is_own && !fields.values().any(Value::is_object) {
            return Some(line.to_owned());
        }
        let inner = WRAPPING_FIELDS.iter().find_map(|name| fields.get(*name)?.as_str())?;
        self.record(&console::strip_ansi_codes(inner.lines().next()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "2026-01-31T12:00:00.000001Z  WARN kuberaft::service: slow request took_ms=9 client=a";
    const JSON: &str = r#"{"timestamp":"t","level":"WARN","message":"slow request","target":"kuberaft"}"#;

    #[test]
    fn a_record_is_understood_behind_a_prefix_and_in_a_wrapper() {
        let reader = LogReader::new();
        for record in [TEXT, JSON, "error: the data directory is locked"] {
            for head in
                ["", "2026-01-31T12:00:00Z stderr F ", "Jan 31 12:00:00 host kuberaft[7]: ", "kv-1  | "]
            {
                let line = format!("{head}{record}\n");
                assert_eq!(reader.understood(line.as_bytes()), (line, 0));
            }
            let wrapped = serde_json::json!({ "log": format!("{record}\n"), "other": "secret" }).to_string();
            assert_eq!(reader.understood(wrapped.as_bytes()), (format!("{record}\n"), 0));
        }
        let utf16: Vec<u8> =
            format!("\u{feff}{TEXT}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(reader.understood(&utf16), (format!("{TEXT}\n"), 0));
        assert_eq!(reader.understood(TEXT.replace(' ', "\u{a0}").as_bytes()), (format!("{TEXT}\n"), 0));
    }

    #[test]
    fn all_other_lines_are_left_out_and_counted() {
        let indented = format!("{:#}", serde_json::from_str::<Value>(JSON).unwrap());
        let others = [
            r#"  "key_range": "error: secret","#,
            r#"{"fields.key_range":"secret","level":"WARN"}"#,
            r#"{"timestamp":"t","level":"WARN","key_ra"#,
            r#"{"time":"t","call":"PUT /v1/kv/secret","outcome":"ok"}"#,
            "key_range: secret",
            &TEXT.to_uppercase(),
            &TEXT.replace('=', ": "),
            &TEXT.replace("slow request", "closed").replace('=', r"\u003d"),
            &TEXT.replace("slow request", "closed").replace("client", "^[[3mclient^[[0m"),
            "  secret (9000 bytes)",
        ];
        let log = format!("{indented}\n\n{TEXT}\n{}", others.join("\n"));
        assert_eq!(LogReader::new().understood(log.as_bytes()), (format!("{TEXT}\n"), 6 + others.len()));
    }
}
