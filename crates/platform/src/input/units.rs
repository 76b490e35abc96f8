//! Durations and sizes, in the forms that users of Go and Kubernetes type.

use std::borrow::Cow;
use std::time::Duration;

use jiff::SpanRelativeTo;
use jiff::fmt::friendly::SpanParser;

/// `u64::MAX` has as many. `parse_size` can overflow while it rounds a longer number.
const DIGITS_MAX: usize = 20;

/// Parses a duration such as `300ms`, `1.5s`, `1h30m` or `7d`. A day has 24 hours. Only zero needs no unit.
#[must_use]
pub fn duration(text: &str) -> Option<Duration> {
    let mut text = with_leading_zero(text.trim());
    // Go takes the Greek letter as well as the micro sign, which looks the same.
    if text.contains('\u{3bc}') {
        text = text.replace('\u{3bc}', "u").into();
    }
    // jiff reads `1,500s` as 1.5 s, and `1:30:00` is more likely a time of day.
    if text.contains([',', ':', '-']) {
        return None;
    }
    if text == "0" {
        return Some(Duration::ZERO);
    }
    // Months and years have no fixed length, so this refuses them. A span ends at 20,000 years, which fits 64 bits of microseconds.
    let span = SpanParser::new().parse_span(&*text).ok()?;
    span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?.try_into().ok()
}

/// Parses a time to live: a number of seconds, or a duration that is a whole number of them (`30`, `30s`, `1.5m`).
#[must_use]
pub fn seconds(text: &str) -> Option<u64> {
    let whole = |duration: Duration| (duration.subsec_nanos() == 0).then_some(duration.as_secs());
    text.trim().parse().ok().or_else(|| whole(duration(text)?))
}

/// Parses a number of bytes such as `4096`, `512Mi`, `1.5MiB` or `1GB`. Units with an `i` are powers of 1024, the others of
/// 1000.
pub fn size(text: &str) -> Option<u64> {
    let text = with_leading_zero(text.trim());
    let has_factor = text.contains(|sign: char| sign.is_ascii_alphabetic() && !matches!(sign, 'b' | 'B'));
    // `512m` is half a byte to Kubernetes and 512 MiB to Docker. `1.000` is one byte or a thousand.
    let is_ambiguous = text.ends_with('m') || (text.contains('.') && !has_factor);
    if is_ambiguous || text.contains('-') || text.bytes().filter(u8::is_ascii_digit).count() > DIGITS_MAX {
        return None;
    }
    parse_size::parse_size(&*text).ok()
}

/// Go and Kubernetes take `.5` for `0.5`.
fn with_leading_zero(text: &str) -> Cow<'_, str> {
    if text.starts_with('.') { format!("0{text}").into() } else { text.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_go_writes_them() {
        for (text, millis) in [
            ("0", 0),
            ("0s", 0),
            ("300ms", 300),
            ("1.5s", 1_500),
            (".5s", 500),
            (" 120 s\r", 120_000),
            ("1m", 60_000),
            ("1h30m", 5_400_000),
            ("1h0m0s", 3_600_000),
            ("1m0.5s", 60_500),
            ("1.5h", 5_400_000),
            ("2000us", 2),
            ("2000\u{b5}s", 2),
            ("2000\u{3bc}s", 2),
            ("2000000ns", 2),
            ("1d", 86_400_000),
            ("1d12h", 129_600_000),
            ("1w", 604_800_000),
            ("999999d", 999_999 * 86_400_000),
            ("99999999999s", 99_999_999_999_000),
        ] {
            assert_eq!(duration(text), Some(Duration::from_millis(millis)), "{text}");
        }
    }

    #[test]
    fn a_duration_that_is_ambiguous_negative_or_too_long_is_refused() {
        let ambiguous = ["5", "1.5", "1,500s", "1:30:00", "1M", "1mo", "1y"];
        for text in
            ambiguous.into_iter().chain(["", ".", "ms", "-1s", "1s ago", "5 parsecs", "999999999999h"])
        {
            assert_eq!(duration(text), None, "{text}");
        }
    }

    #[test]
    fn a_time_to_live_is_whole_seconds_with_or_without_a_unit() {
        assert_eq!(["30", "30s", "0.5m", "30000ms"].map(seconds), [Some(30); 4]);
        assert_eq!(["", "1.5s", "30.5", "-1", "soon"].map(seconds), [None; 5]);
    }

    #[test]
    fn sizes_are_read_as_kubernetes_writes_them() {
        for (text, bytes) in [
            ("0", 0),
            ("100B", 100),
            ("2 MiB", 2 << 20),
            ("512Mi", 512 << 20),
            ("1.5MiB", 3 << 19),
            (".5Gi", 1 << 29),
            ("1Ti", 1 << 40),
            ("1k", 1_000),
            ("1KB", 1_000),
            ("5M", 5_000_000),
            ("1GB", 1_000_000_000),
            ("1.073741824e+09", 1 << 30),
            ("18446744073709551615", u64::MAX),
        ] {
            assert_eq!(size(text), Some(bytes), "{text}");
        }
    }

    #[test]
    fn a_size_that_is_ambiguous_negative_or_too_large_is_refused() {
        let large = ["99999999999999999999", "184467440737095516159", "17EiB"];
        for text in
            ["", "KiB", "-1", "1e-3", "512m", "1.000", "1.5B", "1,5MiB", "5 bits"].iter().chain(&large)
        {
            assert_eq!(size(text), None, "{text}");
        }
    }
}
