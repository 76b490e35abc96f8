//! Turns the applied flags of etcd into flags of `serve`.

use std::ffi::{OsStr, OsString};
use std::str::FromStr;
use std::time::Duration;

use super::given::{GivenFlags, GivenValue};
use crate::cli::CliError;
use crate::config::{Size, Span};
use crate::server::RunOptions;
use crate::service::internal::wait_until_ready;
use crate::types::Name;

/// etcd allows for as much around a request.
const AROUND_REQUEST_BYTES: usize = 512 << 10;

/// The most that etcd recommends.
const REQUEST_BYTES_MAX: usize = 10 << 20;
/// A transaction has at most this many parts in all.
const TXN_OPS_MAX: usize = 16_384;
/// For how long etcd must have been connected to a member before it counts on it.
const SETTLE_TIME: Duration = Duration::from_secs(5);

/// etcd's defaults where those of `serve` differ. The variables of `serve` override them.
const DEFAULTS: [(&str, &str); 6] = [
    ("heartbeat-interval", "100ms"),
    ("election-timeout", "1s"),
    ("log-format", "json"),
    ("insecure-peers", "true"),
    ("admin-access", "network"),
    ("allowed-hosts", "*"),
];

/// Flags whose values `serve` takes as they are, with their names there.
pub(super) const RENAMED: [(&str, &str); 9] = [
    ("cert-file", "client-tls-cert"),
    ("key-file", "client-tls-key"),
    // As in etcd, an authority is enough to demand certificates.
    ("trusted-ca-file", "client-tls-client-ca"),
    ("peer-cert-file", "peer-tls-cert"),
    ("peer-key-file", "peer-tls-key"),
    ("peer-trusted-ca-file", "peer-tls-ca"),
    ("pre-vote", "pre-vote"),
    ("auth-token", "auth-token"),
    ("bcrypt-cost", "bcrypt-cost"),
];

/// The flags of `serve` that mean the same.
pub(super) struct Translation<'a> {
    pub(super) given: &'a GivenFlags,
    pub(super) warnings: Vec<String>,
    /// Names and values.
    pub(super) flags: Vec<(&'static str, OsString)>,
    /// The same, for where neither these nor a variable say anything.
    pub(super) defaults: Vec<(&'static str, &'static str)>,
    /// What `serve` has no flag for.
    pub(super) options: RunOptions,
    /// The flag or variable that asks for TLS among members, if one does.
    pub(super) wants_peer_tls: Option<String>,
}

impl<'a> Translation<'a> {
    pub(super) fn new(given: &'a GivenFlags) -> Result<Self, CliError> {
        let mut options = RunOptions::default();
        options.exits_when_removed = true;
        options.has_long_keys = true;
        wait_until_ready(&mut options.rules);
        let (warnings, flags, defaults) = (Vec::new(), Vec::new(), DEFAULTS.into());
        let mut translation = Self { given, warnings, flags, defaults, options, wants_peer_tls: None };
        translation.process()?;
        translation.client_addresses()?;
        translation.peer_addresses()?;
        translation.tls()?;
        translation.timing()?;
        translation.limits()?;
        Ok(translation)
    }

    pub(super) fn set(&mut self, flag: &'static str, value: impl AsRef<OsStr>) {
        self.flags.push((flag, value.as_ref().to_owned()));
    }

    pub(super) fn parsed<T: FromStr<Err: std::fmt::Display>>(
        &self,
        name: &str,
    ) -> Result<Option<T>, CliError> {
        let parse = |given: &GivenValue| given.text().parse().map_err(|error| given.invalid(error));
        self.given.get(name).map(parse).transpose()
    }

    /// Returns what the flag's value stands for among `choices`.
    pub(super) fn choice(
        &self,
        name: &str,
        choices: &[(&str, &'static str)],
    ) -> Result<Option<&'static str>, CliError> {
        let Some(given) = self.given.get(name) else { return Ok(None) };
        let chosen = choices.iter().find(|(value, _)| *value == given.text());
        let values = || choices.iter().map(|(value, _)| *value).collect::<Vec<_>>().join(", ");
        chosen
            .map(|(_, meaning)| Some(*meaning))
            .ok_or_else(|| given.invalid(format!("use one of {}", values())))
    }

    fn process(&mut self) -> Result<(), CliError> {
        let name = self.parsed::<Name>("name")?.map_or_else(|| "default".to_owned(), |name| name.to_string());
        let data_dir = self.given.get("data-dir").map(|given| given.value.clone());
        self.set("name", &name);
        self.set("data-dir", data_dir.unwrap_or_else(|| format!("{name}.etcd").into()));
        let levels = ["debug", "info", "warn", "error"].map(|level| (level, level));
        let level =
            self.choice("log-level", &[&levels[..], &[("panic", "error"), ("fatal", "error")]].concat())?;
        self.set("log-level", level.unwrap_or("info"));
        if let Some(format) = self.choice("log-format", &[("json", "json"), ("console", "text")])? {
            self.set("log-format", format);
        }
        if let Some(hosts) = self.given.get("host-whitelist") {
            self.set("allowed-hosts", &hosts.value);
        }
        Ok(())
    }

    fn timing(&mut self) -> Result<(), CliError> {
        for name in ["heartbeat-interval", "election-timeout"] {
            if let Some(given) = self.given.get(name) {
                let span: Span =
                    with_unit(given.text(), "ms").parse().map_err(|error| given.invalid(error))?;
                self.set(name, span.to_string());
            }
        }
        let mode =
            self.choice("auto-compaction-mode", &[("periodic", "periodic"), ("revision", "revision")])?;
        let retention = self.given.get("auto-compaction-retention").map_or("0".into(), GivenValue::text);
        self.set("auto-compaction-mode", mode.unwrap_or("periodic"));
        self.set(
            "auto-compaction-retention",
            with_unit(retention, if mode == Some("revision") { "" } else { "h" }),
        );
        // For the first two, zero stands for the default.
        for (name, flag, takes_zero) in [
            ("watch-progress-notify-interval", "watch-progress-interval", false),
            ("warning-unary-request-duration", "slow-request", false),
            ("grpc-keepalive-interval", "keepalive-interval", true),
            ("grpc-keepalive-timeout", "keepalive-timeout", true),
        ] {
            if let Some(span) = self.parsed::<Span>(name)?.filter(|span| takes_zero || !span.0.is_zero()) {
                self.set(flag, span.to_string());
            }
        }
        Ok(())
    }

    fn limits(&mut self) -> Result<(), CliError> {
        if let Some(quota) = self.parsed::<Size>("quota-backend-bytes")?.filter(|quota| quota.0 > 0) {
            self.set("quota-bytes", quota.to_string());
        }
        let above = |name, most: &dyn std::fmt::Display| {
            self.given.get(name).map(|given| given.invalid(format!("the limit is {most}")))
        };
        let (too_many, too_large) =
            (above("max-txn-ops", &TXN_OPS_MAX), above("max-request-bytes", &REQUEST_BYTES_MAX));
        if let Some((count, error)) = self.parsed::<usize>("max-txn-ops")?.zip(too_many) {
            self.options.rules.txn_ops_max = (count <= TXN_OPS_MAX).then_some(count).ok_or(error)?;
        }
        self.options.rules.hashes_compactions = true;
        self.options.rules.settle_time =
            (!self.given.is("strict-reconfig-check", "false")).then_some(SETTLE_TIME);
        if let Some((size, error)) = self.parsed::<Size>("max-request-bytes")?.zip(too_large) {
            let size = (size.0 <= REQUEST_BYTES_MAX).then_some(size).ok_or(error)?;
            self.set("value-bytes-max", size.to_string());
            self.set("request-bytes-max", Size(size.0.saturating_add(AROUND_REQUEST_BYTES)).to_string());
        }
        if let Some(count) = self.parsed::<u32>("max-concurrent-streams")? {
            self.set("streams-max", if count == 0 { u32::MAX } else { count }.to_string());
        }
        if let Some(seconds) = self.parsed::<u64>("auth-token-ttl")?.filter(|seconds| *seconds > 0) {
            self.set("auth-token-ttl", format!("{seconds}s"));
        }
        if let Some(count) = self.parsed::<u64>("snapshot-catchup-entries")? {
            self.set("trailing-entries", count.to_string());
        }
        Ok(())
    }
}

/// Gives a number without a unit the one that etcd assumes.
fn with_unit(text: String, unit: &str) -> String {
    if text.parse::<u64>().is_ok() { text + unit } else { text }
}
