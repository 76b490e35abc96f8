//! JSON that people write, with errors in the terms of JSON and not of Rust or serde.

use kuberaft_client::internal::{EncodingError, text};
use kuberaft_types::internal::{on_one_line, shortened, shown_name};
use serde::de::DeserializeOwned;

use super::nearest;

const FOUND_CHARS_MAX: usize = 200;

/// What serde calls a thing, and what a user does. Longer phrases come before their parts.
const TERMS: [(&str, &str); 20] = [
    ("invalid type: unit variant, expected newtype variant", "found a name alone, expected {\"name\": {…}}"),
    ("invalid type: map, expected unit", "found an object, expected a string"),
    ("invalid type: floating point", "found the number"),
    ("invalid type: integer", "found the number"),
    ("invalid value: integer", "found the number"),
    ("invalid type: boolean", "found"),
    ("invalid type: sequence", "found an array"),
    ("invalid type: map", "found an object"),
    ("invalid type: string", "found the string"),
    ("invalid value: string", "found the string"),
    ("invalid type:", "found"),
    ("invalid length 0", "found an empty array"),
    ("invalid length", "found an array of length"),
    ("unknown variant", "unknown name"),
    ("expected ident", "expected a JSON value"),
    ("expected value", "expected a JSON value of the right kind"),
    ("EOF while parsing a list", "the text ends inside an array"),
    ("EOF while parsing a value", "the text ends before a value"),
    ("EOF while parsing", "the text ends inside"),
    ("recursion limit exceeded", "arrays and objects are nested more than 127 deep"),
];

/// Why a text is not the JSON that was expected. The message follows the name of the input.
#[derive(Debug, thiserror::Error)]
pub enum JsonError {
    #[error(transparent)]
    Encoding(#[from] EncodingError),
    #[error("is invalid: {0}")]
    Content(String),
}

/// Parses one JSON document. An error names the field, the line and the column.
pub fn json<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, JsonError> {
    let text = text(bytes)?;
    serde_json::from_str(&text).map_err(|error| {
        // Tracking the path allocates for each field, so only a failure pays for it.
        let again = serde_path_to_error::deserialize::<_, T>(&mut serde_json::Deserializer::from_str(&text));
        let path = again.err().map(|error| error.path().to_string());
        let path =
            path.as_deref().map(|path| path.trim_end_matches(['.', '?'])).filter(|path| !path.is_empty());
        let field = path.map_or_else(String::new, |path| format!("`{}`: ", shown_name(path)));
        JsonError::Content(format!("{field}{}", explain_json(&error)))
    })
}

/// Describes a parser's error, with its line and column if it has them.
#[must_use]
pub fn explain_json(error: &serde_json::Error) -> String {
    match error.line() {
        0 => cause(error),
        line => format!("{} at line {line} column {}", cause(error), error.column()),
    }
}

/// Describes a parser's error without its position.
pub(super) fn cause(error: &serde_json::Error) -> String {
    let message = error.to_string();
    let position = format!(" at line {} column {}", error.line(), error.column());
    let message = message.strip_suffix(&position).unwrap_or(&message);
    let term = TERMS.iter().find_map(|(term, plain)| Some(format!("{plain}{}", message.strip_prefix(term)?)));
    let message = term.unwrap_or_else(|| message.to_owned());
    // What was found is the user's text, within a few words.
    let shown = |text: &str| shortened(&on_one_line(text), FOUND_CHARS_MAX);
    let Some((found, expected)) = message.rsplit_once(", expected ") else { return shown(&message) };
    let hint = found.starts_with("unknown ").then(|| suggestion(found, expected)).flatten();
    let hint = hint.map_or_else(String::new, |name| format!(" (did you mean `{name}`?)"));
    format!("{}{hint}, expected {}", shown(found), kind(expected))
}

/// The name in backticks of `expected` that is closest to the one in `found`.
fn suggestion<'a>(found: &str, expected: &'a str) -> Option<&'a str> {
    nearest(found.split('`').nth(1)?, expected.split('`').skip(1).step_by(2))
}

fn kind(expected: &str) -> &str {
    match expected {
        "u8" | "u16" | "u32" | "u64" | "usize" => "a whole number, 0 or above",
        "i32" | "i64" => "a whole number",
        "a sequence" => "an array",
        "a map" => "an object",
        _ if expected.starts_with("struct ") => "an object",
        _ => expected,
    }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    #[derive(Debug, Default, Deserialize, PartialEq)]
    #[serde(default, deny_unknown_fields)]
    struct Order {
        count: u64,
        steps: Vec<OrderStep>,
    }

    #[derive(Debug, Deserialize, PartialEq)]
    #[serde(rename_all = "snake_case")]
    enum OrderStep {
        Nested(Order),
    }

    #[test]
    fn a_byte_order_mark_and_crlf_are_accepted() {
        assert_eq!(json::<Order>(b"\xef\xbb\xbf{\r\n\"count\": 1\r\n}\r\n").unwrap().count, 1);
    }

    #[test]
    fn an_error_names_the_field_and_no_type_of_rust() {
        let deep = r#"{"steps":[{"nested":"#.repeat(50);
        for (text, part) in [
            (
                r#"{"count":1.5}"#,
                "`count`: found the number `1.5`, expected a whole number, 0 or above at line 1",
            ),
            (r#"{"count":-1}"#, "`count`: found the number `-1`, expected a whole number"),
            (r#"{"count":null}"#, "`count`: found null, expected a whole number"),
            (r#"{"steps":{}}"#, "`steps`: found an object, expected an array"),
            (r#"{"steps":[{"nested":1}]}"#, "`steps[0].nested`: found the number `1`, expected an object"),
            (r#"{"steps":["nested"]}"#, "`steps[0].nested`: found a name alone"),
            (r#"{"steps":[{"nestde":{}}]}"#, "unknown name `nestde` (did you mean `nested`?)"),
            (r#"{"Count":1}"#, "unknown field `Count` (did you mean `count`?)"),
            ("true", "invalid: found `true`, expected an object"),
            (r#"{"count":1"#, "the text ends inside an object"),
            ("{} {}", "trailing characters"),
            (&deep, "nested more than 127 deep"),
        ] {
            let message = json::<Order>(text.as_bytes()).unwrap_err().to_string();
            assert!(message.contains(part), "{text}: {message}");
        }
    }
}
