//! Removes keys and clients' addresses from the files of a report, which is meant to be shared.
//!
//! It knows how this and earlier versions write them: in the fields below, in audit lines, and after the word "key".

use regex::Regex;
use serde_json::Value;

const REMOVED: &str = "[removed]";
const CLIENT_FIELDS: [&str; 4] = ["client", "user", "user_agent", "key_range"];

/// In each, what lies between the two groups is removed. A key may hold any text, so they reach as far as they can.
const PRIVATE_TEXT: [&str; 6] = [
    r"( client=).*()",
    r"((?:refused a connection|before its handshake).* from=)\S+()",
    r"(value of key ).*()",
    r"(, key ).*( and its value had)",
    r"((?:the longest|the largest), ).*(, has \d+)",
    r"((?m:^)  |\\n  ).*( \(\d+ bytes\))",
];

pub(super) struct Redactor([Regex; PRIVATE_TEXT.len()]);

impl Redactor {
    pub(super) fn new() -> Self {
        Self(PRIVATE_TEXT.map(|pattern| Regex::new(pattern).expect("the patterns are valid")))
    }

    pub(super) fn redacted(&self, file: &[u8]) -> String {
        String::from_utf8_lossy(file)
            .split('\n')
            .map(|line| self.redacted_line(line))
            .collect::<Vec<_>>()
            .join("\n")
    }

    fn redacted_line(&self, line: &str) -> String {
        // The patterns are slow in a build without optimization, and most lines have none of their words.
        let words = ["client", "from", "key", "the l", "bytes)", "address"];
        if !words.iter().any(|word| line.contains(word)) {
            return line.to_owned();
        }
        let line = console::strip_ansi_codes(line);
        // A timestamp of Kubernetes or journald may precede the object.
        let (head, rest) = line.split_at(line.find("{\"").unwrap_or(line.len()));
        let in_head = self.redacted_text(head);
        match serde_json::from_str::<Value>(rest) {
            Ok(audit) if audit.get("call").is_some() && audit.get("outcome").is_some() => {
                format!("{in_head}[audit line removed]")
            }
            Ok(mut object) if in_head == head => {
                if self.redact_json(&mut object) {
                    format!("{head}{object}")
                } else {
                    line.into_owned()
                }
            }
            // The last line of a log may be cut off.
            _ if ["\"client\":", "\"from\":", "\"address\":"].iter().any(|field| rest.contains(field)) => {
                in_head + REMOVED
            }
            _ => self.redacted_text(&line),
        }
    }

    fn redacted_text(&self, text: &str) -> String {
        let replacement = format!("${{1}}{REMOVED}${{2}}");
        self.0
            .iter()
            .fold(text.to_owned(), |text, pattern| pattern.replace_all(&text, &replacement).into_owned())
    }

    /// Returns whether anything was removed.
    fn redact_json(&self, value: &mut Value) -> bool {
        match value {
            Value::String(text) => {
                // Docker and journald wrap a whole line, which may itself be JSON, in a string.
                let redacted = self.redacted(text.as_bytes());
                std::mem::replace(text, redacted) != *text
            }
            Value::Array(items) => {
                items.iter_mut().fold(false, |changed, item| self.redact_json(item) | changed)
            }
            Value::Object(fields) => {
                let is_about_connection = fields.contains_key("port");
                fields.iter_mut().fold(false, |changed, (name, value)| {
                    let is_private =
                        CLIENT_FIELDS.contains(&name.as_str()) || (is_about_connection && name == "from");
                    if is_private {
                        *value = REMOVED.into();
                    }
                    self.redact_json(value) | is_private | changed
                })
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_clients_go_and_the_rest_of_their_lines_stays() {
        let redactor = Redactor::new();
        for line in [
            r#"WARN slow request request=PUT /v1/kv/{key} stage=kept client=secret:1 key_range="key \"secret {"a":1}"#,
            "kept \x1b[3mclient\x1b[0m\x1b[2m=\x1b[0msecret",
            r#"2026-01-31T12:00:00Z {"fields":{"stage":"kept","client":"secret","key_range":"secret"}}"#,
            r#"kept {"client":"secret","key_ra"#,
            r#"kept {"time":"t","address":"secret","call":"PUT /v1/kv/secret","outcome":"ok"}"#,
            r#"refused a connection: no certificate port="client" from=secret:1 unlogged=kept"#,
            r#"{"message":"kept","port":"client","from":"secret"}"#,
            r#"{"error":["kept at the value of key \"secret\", revision 2"]}"#,
            "the largest, of the key secret, has 1 secret, has 9. kept",
            "at revision 3, key secret and its value had 9 bytes, kept",
            r#"{"log":"{\"stage\":\"kept\",\"client\":\"secret\"}\n"}"#,
            "kept:\n  secret (9000 bytes)",
            r#"{"message":"kept:\n  secret (9000 bytes)\n  secret (9001 bytes)"}"#,
        ] {
            let left = redactor.redacted(line.as_bytes());
            assert!(left.contains("kept") && !left.contains("secret"), "{left}");
        }
        let harmless = "receiving a snapshot from=7 keys=3\n{\"keys\":3, \"client_addr\":\"a:1\"}\n";
        assert_eq!(redactor.redacted(harmless.as_bytes()), harmless);
    }
}
