//! What users and files give as settings: names, addresses, durations, sizes, a TOML file, a stream of JSON.

use std::io::Write;
use std::str::FromStr;

use kuberaft_platform::input::JsonRecords;
use kuberaft_types::fuzz_input::Input;
use kuberaft_types::{Address, ClusterId, Name, NodeId};
use serde_json::{Map, Value};

use super::flags::{load_settings, parse_flags};
use super::units::{Size, Span};

/// What is taken is shown as something that is taken for the same.
fn round_trip<T: FromStr + ToString + PartialEq>(text: &str) {
    if let Ok(value) = text.parse::<T>() {
        let shown = value.to_string();
        let again = shown.parse::<T>();
        assert!(again.is_ok_and(|again| again == value), "{text:?} is shown as {shown:?}");
    }
}

/// A text as each kind of value, or a file of settings: taken or refused with a message.
pub(crate) fn settings(data: &[u8]) {
    let mut input = Input::new(data);
    if input.below(4) == 0 {
        return file(input.rest());
    }
    let bytes = input.rest();
    json(bytes);
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    round_trip::<Name>(text);
    round_trip::<Address>(text);
    round_trip::<Span>(text);
    round_trip::<Size>(text);
    round_trip::<NodeId>(text);
    round_trip::<ClusterId>(text);
    load(format!("--initial-cluster={text}"));
}

fn load(flag: String) {
    let message = match parse_flags(vec![flag.into()], None) {
        Ok(flags) => load_settings(&flags, |_| None).err().map(|error| error.to_string()),
        Err(error) => Some(error.to_string()),
    };
    assert_ne!(message.as_deref(), Some(""));
}

/// Splitting ends, and an array that parses as a whole splits into its objects.
fn json(bytes: &[u8]) {
    let mut records = JsonRecords::new(bytes, "kvs", usize::MAX);
    let objects = std::iter::from_fn(|| records.next().ok()??.parse().ok());
    let objects: Vec<Map<String, Value>> = objects.collect();
    if let Ok(whole) = kuberaft_platform::input::json::<Vec<Map<String, Value>>>(bytes) {
        assert_eq!(objects, whole);
    }
}

fn file(content: &[u8]) {
    let written = tempfile::NamedTempFile::new_in("/dev/shm").or_else(|_| tempfile::NamedTempFile::new());
    let Ok(mut file) = written else { return };
    if file.write_all(content).is_ok() {
        load(format!("--config={}", file.path().display()));
    }
}

/// Inputs to begin with.
pub(crate) fn samples() -> Vec<Vec<u8>> {
    let texts = [
        "kuberaft-0",
        "[::1]:7000",
        "one/10.0.0.1:7001,two/two.example:7001",
        "1h",
        "1h30m0.5s",
        "1.5Mi",
        "\u{feff}[{\"key\":\"a\\\"}\",\"value\":{\"base64\":\"\"}},\r\n{}]",
        "{\"header\":{},\"kvs\":[{\"key\":\"YQ==\"}],\"count\":1}",
        "1536KiB",
        "00000000000000ff",
    ];
    let mut samples: Vec<_> = texts.iter().map(|text| [&[1][..], text.as_bytes()].concat()).collect();
    let file = "name = \"one\"\nclient-addr = \"127.0.0.1:7000\"\nelection-timeout = \"300ms\"\nvalue-bytes-max = \"1MiB\"\npre-vote = true\n";
    samples.push([&[0][..], file.as_bytes()].concat());
    samples
}
