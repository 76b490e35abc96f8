//! What a request's target and headers ask for: percent-decoding, query parameters, conditions, idempotency keys. Strict:
//! what is not understood is refused, so that a misspelt `If-Match` or `?timeout` is never ignored.

use std::borrow::Cow;
use std::time::Duration;

use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use bytes::Bytes;
use kuberaft_backup::parse_rfc3339;
use kuberaft_client::client::internal::X_APPLIED;
use kuberaft_client::client::wire::{Consistency, IDEMPOTENCY_KEY};
use kuberaft_core::kv::{Condition, IdempotencyKey};
use kuberaft_core::wall_time::WallTime;
use kuberaft_platform::input;
use kuberaft_types::internal::shown_name;
use kuberaft_types::{LeaseId, LogIndex, Revision};
use percent_encoding::percent_decode;

use super::Problem;
use super::problem::ProblemKinds;

/// The query parameters that any request may have.
#[derive(Debug, Default, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "each is a parameter")]
pub(super) struct Parameters {
    pub(super) key: Option<Bytes>,
    pub(super) value: Option<Bytes>,
    pub(super) consistency: Consistency,
    pub(super) timeout: Option<Duration>,
    pub(super) expected: Option<LogIndex>,
    pub(super) prefix: Option<Bytes>,
    pub(super) start: Option<Bytes>,
    pub(super) end: Option<Bytes>,
    pub(super) cursor: Option<String>,
    pub(super) limit: Option<u64>,
    pub(super) depth: Option<u64>,
    pub(super) last: Option<u64>,
    pub(super) from: Option<LogIndex>,
    pub(super) nodes: Option<u64>,
    pub(super) until: Option<u64>,
    pub(super) scenario: Option<String>,
    pub(super) actions: Option<String>,
    pub(super) seed: Option<u64>,
    pub(super) revision: Option<Revision>,
    pub(super) since: Option<Revision>,
    pub(super) time: Option<WallTime>,
    pub(super) lease: Option<LeaseId>,
    pub(super) ttl_seconds: Option<u64>,
    pub(super) keys_only: bool,
    pub(super) count_only: bool,
    pub(super) is_descending: bool,
    pub(super) is_history: bool,
    pub(super) only_empty: bool,
    pub(super) only_deletes: bool,
    pub(super) is_dry_run: bool,
}

impl Parameters {
    /// Parses a query; `known` are the parameters that this route takes.
    pub(super) fn parse(query: Option<&str>, known: &[&str]) -> Result<Self, Problem> {
        let mut parameters = Self::default();
        let mut seen = 0_u32;
        for pair in query.unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let name = decode_text(name)?;
            let Some(place) = known.iter().position(|known| *known == name) else {
                return Err(unknown(&name, known));
            };
            if seen & (1 << place) != 0 {
                return Err(Problem::bad_request(format!("duplicate query parameter `{name}`")));
            }
            seen |= 1 << place;
            let as_bytes = match known[place] {
                "key" => Some(&mut parameters.key),
                "prefix" => Some(&mut parameters.prefix),
                "start" => Some(&mut parameters.start),
                "end" => Some(&mut parameters.end),
                _ => None,
            };
            if let Some(parameter) = as_bytes {
                // Keys may be any bytes.
                *parameter = Some(decode(value.as_bytes(), true)?.into_owned().into());
                continue;
            }
            let value = decode_text(value)?;
            match known[place] {
                "value" => parameters.value = Some(value.into_owned().into()),
                "consistency" => parameters.consistency = parse_consistency(&value)?,
                "expected" => {
                    let index = parse_number(&value).map(LogIndex);
                    let wrong = || Problem::bad_request("`expected` must be a configuration index");
                    parameters.expected = Some(index.ok_or_else(wrong)?);
                }
                "cursor" => parameters.cursor = Some(value.into_owned()),
                "limit" => parameters.limit = Some(parse_positive("limit", &value)?),
                "depth" => parameters.depth = Some(parse_positive("depth", &value)?),
                "empty" => parameters.only_empty = parse_flag("empty", &value)?,
                "last" => parameters.last = Some(parse_positive("last", &value)?),
                "history" => parameters.is_history = parse_flag("history", &value)?,
                "deleted" => parameters.only_deletes = parse_flag("deleted", &value)?,
                "from" => parameters.from = Some(LogIndex(parse_positive("from", &value)?)),
                "nodes" => parameters.nodes = Some(parse_positive("nodes", &value)?),
                "until" => parameters.until = Some(parse_positive("until", &value)?),
                "scenario" => parameters.scenario = Some(value.into_owned()),
                "actions" => parameters.actions = Some(value.into_owned()),
                "seed" => parameters.seed = Some(parse_positive("seed", &value)?),
                "revision" => parameters.revision = Some(Revision(parse_positive("revision", &value)?)),
                "lease" => {
                    let wrong =
                        |error| Problem::bad_request(format!("`lease` is not a valid lease id: {error}"));
                    parameters.lease = Some(value.parse().map_err(wrong)?);
                }
                "ttl" | "min_ttl" => parameters.ttl_seconds = Some(parse_ttl(&name, &value)?),
                "since" => parameters.since = Some(Revision(parse_positive("since", &value)?)),
                "time" => parameters.time = Some(parse_time(&value)?),
                "keys_only" => parameters.keys_only = parse_flag("keys_only", &value)?,
                "count_only" => parameters.count_only = parse_flag("count_only", &value)?,
                "descending" => parameters.is_descending = parse_flag("descending", &value)?,
                "dry_run" => parameters.is_dry_run = parse_flag("dry_run", &value)?,
                "timeout" => parameters.timeout = Some(parse_timeout(&value)?),
                _ => return Err(unknown(&name, known)),
            }
        }
        Ok(parameters)
    }
}

fn unknown(name: &str, known: &[&str]) -> Problem {
    let known = if known.is_empty() { "none".into() } else { known.join(", ") };
    Problem::bad_request(format!("unknown query parameter `{}`; supported: {known}", shown_name(name)))
}

fn parse_consistency(value: &str) -> Result<Consistency, Problem> {
    match value {
        "linearizable" => Ok(Consistency::Linearizable),
        "stale" => Ok(Consistency::Stale),
        _ => Err(Problem::bad_request("`consistency` is neither `linearizable` nor `stale`")),
    }
}

fn parse_positive(name: &str, value: &str) -> Result<u64, Problem> {
    parse_number(value)
        .filter(|number| *number > 0)
        .ok_or_else(|| Problem::bad_request(format!("`{name}` must be a positive integer")))
}

/// `?name`, `?name=true` or `?name=false`.
fn parse_flag(name: &str, value: &str) -> Result<bool, Problem> {
    match value {
        "" | "true" => Ok(true),
        "false" => Ok(false),
        _ => Err(Problem::bad_request(format!("`{name}` is neither `true` nor `false`"))),
    }
}

fn parse_timeout(value: &str) -> Result<Duration, Problem> {
    let wrong = || Problem::bad_request("`timeout` must be a positive duration such as `500ms` or `1.5s`");
    input::duration(value).filter(|duration| !duration.is_zero()).ok_or_else(wrong)
}

fn parse_time(value: &str) -> Result<WallTime, Problem> {
    let wrong = || {
        Problem::bad_request(
            "`time` must have a time zone, such as `2026-01-31T12:00:00Z`; write `+` as `%2B`",
        )
    };
    parse_rfc3339(value).ok_or_else(wrong)
}

fn parse_ttl(name: &str, value: &str) -> Result<u64, Problem> {
    let wrong = || {
        Problem::bad_request(format!(
            "`{name}` must be a whole number of seconds such as `30`, `30s` or `5m`"
        ))
    };
    input::seconds(value).ok_or_else(wrong)
}

/// Digits only: `parse` alone would take a sign.
fn parse_number(digits: &str) -> Option<u64> {
    if digits.starts_with('+') { None } else { digits.parse().ok() }
}

/// One name or value of a query, as forms encode it: `+` is a space; UTF-8.
fn decode_text(text: &str) -> Result<Cow<'_, str>, Problem> {
    match decode(text.as_bytes(), true)? {
        Cow::Borrowed(bytes) => std::str::from_utf8(bytes).map(Cow::Borrowed).ok(),
        Cow::Owned(bytes) => String::from_utf8(bytes).map(Cow::Owned).ok(),
    }
    .ok_or_else(|| Problem::bad_request("the query is not UTF-8"))
}

/// The key of a `/v1/kv/{key}` path: any bytes; slashes may be encoded or not.
pub(super) fn decode_key(path: &str) -> Result<Bytes, Problem> {
    Ok(match decode(path.as_bytes(), false)? {
        Cow::Borrowed(bytes) => Bytes::copy_from_slice(bytes),
        Cow::Owned(bytes) => bytes.into(),
    })
}

/// Percent-decodes; a `%` without two hex digits is an error rather than itself.
fn decode(text: &[u8], plus_is_space: bool) -> Result<Cow<'_, [u8]>, Problem> {
    let is_escape = |after: &[u8]| {
        after.first_chunk::<2>().is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit))
    };
    if !text.split(|byte| *byte == b'%').skip(1).all(is_escape) {
        return Err(Problem::bad_request("`%` must be followed by two hex digits"));
    }
    if plus_is_space && text.contains(&b'+') {
        let spaced: Vec<u8> = text.iter().map(|byte| if *byte == b'+' { b' ' } else { *byte }).collect();
        return Ok(percent_decode(&spaced).collect());
    }
    Ok(percent_decode(text).into())
}

/// The condition that `If-Match` or `If-None-Match` puts on a write (RFC 9110, 13.1).
pub(super) fn parse_condition(headers: &HeaderMap) -> Result<Condition, Problem> {
    let if_match = single(headers, &header::IF_MATCH)?;
    let if_none_match = single(headers, &header::IF_NONE_MATCH)?;
    match (if_match, if_none_match) {
        (None, None) => Ok(Condition::Always),
        (Some(value), None) if value == "*" => Ok(Condition::Present),
        (Some(value), None) => parse_etag(value)
            .map(Condition::ModRevision)
            .ok_or_else(|| Problem::bad_request("`If-Match` must be `*` or one quoted revision")),
        (None, Some(value)) if value == "*" => Ok(Condition::Absent),
        (None, Some(_)) => Err(Problem::bad_request("`If-None-Match` must be `*` on a write")),
        (Some(_), Some(_)) => {
            Err(Problem::bad_request("`If-Match` and `If-None-Match` are mutually exclusive"))
        }
    }
}

/// Returns the log index at or before which no attempt of a write was applied.
pub(super) fn parse_bound(headers: &HeaderMap) -> Result<Option<LogIndex>, Problem> {
    let Some(value) = headers.get(X_APPLIED) else { return Ok(None) };
    let index = value.to_str().ok().and_then(|text| text.parse().ok()).map(LogIndex);
    index
        .map(Some)
        .ok_or_else(|| Problem::bad_request("`X-Kuberaft-Applied` must be a log index, as a response has it"))
}

/// The key that [`IDEMPOTENCY_KEY`] gives: 1 to 64 visible ASCII characters, quoted as a string of RFC 8941 (3.3.3) or
/// bare.
pub(super) fn parse_idempotency_key(headers: &HeaderMap) -> Result<Option<IdempotencyKey>, Problem> {
    let Some(value) = single(headers, &IDEMPOTENCY_KEY)? else { return Ok(None) };
    let key = match value.as_bytes() {
        [b'"', quoted @ ..] => unquote(quoted),
        bare => Some(bare.to_vec()),
    };
    key.filter(|key| key.iter().all(u8::is_ascii_graphic))
        .and_then(|key| IdempotencyKey::new(key).ok())
        .map(Some)
        .ok_or_else(|| Problem::bad_request("`Idempotency-Key` must be 1 to 64 visible ASCII characters"))
}

/// What a quoted string holds, from behind the opening quote to the closing one; only quotes and backslashes are
/// escaped.
fn unquote(text: &[u8]) -> Option<Vec<u8>> {
    let mut rest = text.strip_suffix(b"\"")?;
    let mut content = Vec::with_capacity(rest.len());
    while let [byte, tail @ ..] = rest {
        let (byte, tail) = match (byte, tail) {
            (b'\\', [escaped @ (b'"' | b'\\'), tail @ ..]) => (escaped, tail),
            (b'\\' | b'"', _) => return None,
            _ => (byte, tail),
        };
        content.push(*byte);
        rest = tail;
    }
    Some(content)
}

fn single<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Result<Option<&'a HeaderValue>, Problem> {
    let mut values = headers.get_all(name).iter();
    let first = values.next();
    if values.next().is_some() {
        return Err(Problem::bad_request(format!("duplicate header `{name}`")));
    }
    Ok(first)
}

/// `"<revision>"`, the form in which `ETag` gives it.
fn parse_etag(value: &HeaderValue) -> Option<Revision> {
    let quoted = value.to_str().ok()?.strip_prefix('"')?.strip_suffix('"')?;
    parse_number(quoted).map(Revision)
}

#[cfg(test)]
mod tests {
    use kuberaft_client::client::wire::quote;

    use super::*;

    const ALL: [&str; 4] = ["key", "value", "consistency", "timeout"];

    fn detail(result: Result<Parameters, Problem>) -> String {
        let problem = result.unwrap_err();
        assert_eq!((problem.status, &problem.code[..]), (400, "bad_request"));
        problem.detail.into_owned()
    }

    #[test]
    fn a_query_is_decoded_as_forms_are() {
        let parameters = Parameters::parse(Some("key=a%2Fb+c&value=1%2C2,3=4&&timeout=500ms"), &ALL).unwrap();
        assert_eq!(parameters.key.as_deref(), Some(&b"a/b c"[..]));
        assert_eq!(parameters.value.as_deref(), Some(&b"1,2,3=4"[..]));
        assert_eq!(parameters.timeout, Some(Duration::from_millis(500)));
        assert_eq!(parameters.consistency, Consistency::Linearizable);
        assert_eq!(Parameters::parse(None, &[]), Ok(Parameters::default()));
        let parameters = Parameters::parse(Some("key&value=&consistency=stale&timeout=2s"), &ALL).unwrap();
        assert_eq!(parameters.key.as_deref(), Some(&b""[..]));
        assert_eq!(parameters.value.as_deref(), Some(&b""[..]));
        assert_eq!(parameters.consistency, Consistency::Stale);
        assert_eq!(parameters.timeout, Some(Duration::from_secs(2)));
        let parameters = Parameters::parse(Some("timeout=1m0.5s"), &ALL).unwrap();
        assert_eq!(parameters.timeout, Some(Duration::from_millis(60_500)));
    }

    #[test]
    fn what_is_not_understood_is_refused() {
        let refused = |query: &str| detail(Parameters::parse(Some(query), &ALL));
        assert_eq!(
            refused("kye=a"),
            "unknown query parameter `kye`; supported: key, value, consistency, timeout"
        );
        assert_eq!(refused("key=a&key=b"), "duplicate query parameter `key`");
        assert_eq!(refused("value=%ff"), "the query is not UTF-8");
        for bad in ["key=%", "key=%4", "key=%4g", "key=%+1"] {
            assert_eq!(refused(bad), "`%` must be followed by two hex digits", "{bad}");
        }
        let bad = "`consistency` is neither `linearizable` nor `stale`";
        assert_eq!(refused("consistency=strong"), bad);
        for bad in ["", "2", "s", "ms", "0s", "-1s", "1,5s", "1y", "99999999999999999999s"] {
            let query = format!("timeout={bad}");
            assert!(refused(&query).starts_with("`timeout` must be a positive duration"), "{bad}");
        }
        let none = detail(Parameters::parse(Some("key=a"), &[]));
        assert_eq!(none, "unknown query parameter `key`; supported: none");
    }

    #[test]
    fn a_key_in_a_path_is_any_bytes() {
        assert_eq!(decode_key("a/b%2Fc%00%ff+").unwrap(), &b"a/b/c\0\xff+"[..]);
        assert!(decode_key("a%").is_err());
    }

    #[test]
    fn an_idempotency_key_is_bare_or_quoted() {
        let parse = |value: &[u8]| {
            let value = HeaderValue::from_bytes(value).unwrap();
            parse_idempotency_key(&HeaderMap::from_iter([(IDEMPOTENCY_KEY, value)]))
        };
        let key = |text: &str| Ok(Some(IdempotencyKey::new(text.to_owned()).unwrap()));
        assert_eq!(parse_idempotency_key(&HeaderMap::new()), Ok(None));
        let long = "k".repeat(64);
        for (value, name) in [
            ("8e03978e-40d5-43dd", "8e03978e-40d5-43dd"),
            ("\"8e03978e-40d5-43dd\"", "8e03978e-40d5-43dd"),
            (r#""a\"b\\c""#, r#"a"b\c"#),
            (r"a\b", r"a\b"),
            (&long, &long),
        ] {
            assert_eq!(parse(value.as_bytes()), key(name), "{value}");
            assert_eq!(parse(quote(&key(name).unwrap().unwrap()).unwrap().as_bytes()), key(name));
        }
        let quoted = format!("\"{long}k\"");
        let long = format!("{long}k");
        for bad in
            ["", "\"\"", "\"", "\"a", "\"a\"b\"", r#""a\""#, r#""a\b""#, "a b", "\"a b\"", &long, &quoted]
        {
            let problem = parse(bad.as_bytes()).unwrap_err();
            assert_eq!(problem.detail, "`Idempotency-Key` must be 1 to 64 visible ASCII characters", "{bad}");
        }
        assert!(parse(b"\xc3\xa4").is_err());
        assert_eq!(quote(&IdempotencyKey::new(&b"\xff"[..]).unwrap()), None);
        let twice = [(IDEMPOTENCY_KEY, "a".parse().unwrap()), (IDEMPOTENCY_KEY, "a".parse().unwrap())];
        assert!(parse_idempotency_key(&HeaderMap::from_iter(twice)).is_err());
    }

    fn condition(headers: &[(HeaderName, &'static str)]) -> Result<Condition, String> {
        let headers =
            headers.iter().map(|(name, value)| (name.clone(), HeaderValue::from_static(value))).collect();
        parse_condition(&headers).map_err(|problem| problem.detail.into_owned())
    }

    #[test]
    fn conditions_come_from_headers() {
        let (yes, no) = (header::IF_MATCH, header::IF_NONE_MATCH);
        assert_eq!(condition(&[]), Ok(Condition::Always));
        assert_eq!(condition(&[(yes.clone(), "*")]), Ok(Condition::Present));
        assert_eq!(condition(&[(yes.clone(), "\"12\"")]), Ok(Condition::ModRevision(Revision(12))));
        assert_eq!(condition(&[(no.clone(), "*")]), Ok(Condition::Absent));
        for bad in ["12", "W/\"12\"", "\"1\",\"2\"", "\"\"", "\"", "\"-1\"", "\"+1\"", ""] {
            let answer = condition(&[(yes.clone(), bad)]);
            assert_eq!(answer, Err("`If-Match` must be `*` or one quoted revision".into()), "{bad}");
        }
        assert!(condition(&[(no.clone(), "\"1\"")]).is_err());
        assert!(condition(&[(no.clone(), "*"), (yes, "*")]).is_err());
        assert!(condition(&[(no.clone(), "*"), (no, "*")]).is_err());
    }
}
