//! Turns the applied flags of etcd into the settings of a node.

use std::ffi::{OsStr, OsString};
use std::fmt::Display;
use std::str::FromStr;
use std::time::Duration;

use kuberaft_node::credentials::BCRYPT_COSTS;
use kuberaft_node::service::AdminAccess;
use kuberaft_server::config::{CompactionMode, LogFormat, Setting, SettingsBuilder, Size, Span};
use kuberaft_types::Name;

use super::given::{GivenFlags, GivenValue};
use super::spelling::{etcd_name, rejected};
use crate::cli::CliError;

/// etcd allows for as much around a request.
const AROUND_REQUEST_BYTES: usize = 512 << 10;

/// The most that etcd recommends.
const REQUEST_BYTES_MAX: usize = 10 << 20;
/// A transaction has at most this many parts in all.
const TXN_OPS_MAX: usize = 16_384;
/// For how long etcd must have been connected to a member before it counts on it.
const SETTLE_TIME: Duration = Duration::from_secs(5);

/// etcd raises a shorter interval of progress notifications to this.
const PROGRESS_INTERVAL_MIN: Span = Span(Duration::from_millis(100));

/// The outputs of etcd's log that all mean standard error here.
const LOG_STREAMS: [&str; 6] =
    ["default", "stderr", "stdout", "systemd/journal", "/dev/stderr", "/dev/stdout"];

/// Stores a value in its field.
pub(super) type Store<T> = fn(&mut SettingsBuilder, T);

/// Sets a field to its default.
type SetDefault = fn(&mut SettingsBuilder);

/// etcd's defaults where those of `serve` differ. The variables of `serve` override them; its TOML file does not.
const DEFAULTS: [(Setting, SetDefault); 4] = [
    (Setting::HeartbeatInterval, |s| s.node.raft.heartbeat_interval = Duration::from_millis(100)),
    (Setting::ElectionTimeout, |s| s.node.raft.election_timeout = Duration::from_secs(1)),
    (Setting::LogFormat, |s| s.node.log.format = LogFormat::Json),
    (Setting::LongKeys, |s| s.node.has_long_keys = true),
];

/// The settings that etcd's flags come to, before the variables and the file of `serve` are added.
pub(super) struct Translation<'a> {
    pub(super) given: &'a GivenFlags,
    pub(super) builder: SettingsBuilder,
    pub(super) warnings: Vec<String>,
    /// The flag or variable that asks for TLS among members, if one does.
    pub(super) wants_peer_tls: Option<String>,
    /// What was set, with each value as a variable of `serve` would have it.
    values: Vec<(Setting, OsString)>,
}

impl<'a> Translation<'a> {
    /// Translates `given`. `env` looks up an environment variable.
    pub(super) fn new(
        given: &'a GivenFlags,
        env: &dyn Fn(&str) -> Option<OsString>,
    ) -> Result<Self, CliError> {
        let mut builder = SettingsBuilder::new(env("HOME"));
        builder.node.exits_when_removed = true;
        // These two of etcd's defaults open the node, so they are not claimed: the TOML file of `serve` can close it.
        builder.allows_insecure_peers = true;
        builder.is_etcd = true;
        builder.node.service.admin_access = AdminAccess::Network;
        builder.node.service.waits_until_ready = true;
        let mut translation =
            Self { given, builder, warnings: Vec::new(), wants_peer_tls: None, values: Vec::new() };
        translation.process()?;
        translation.client_addresses()?;
        translation.peer_addresses()?;
        translation.tls()?;
        translation.timing()?;
        translation.limits()?;
        translation.meet_variables(env);
        Ok(translation)
    }

    /// Warns of each variable of `serve` that is overridden, and applies etcd's defaults where there is none.
    fn meet_variables(&mut self, env: &dyn Fn(&str) -> Option<OsString>) {
        for (setting, value) in &self.values {
            let name = setting.variable();
            if env(&name).is_some_and(|other| other != *value) {
                let why = "etcd's flag for this setting, or its default, overrides it";
                self.warnings.push(format!("{name} has no effect: {why}"));
            }
        }
        for (setting, apply) in DEFAULTS {
            let is_set = self.values.iter().any(|(set, _)| *set == setting);
            if !is_set && env(&setting.variable()).is_none() {
                apply(self.builder.claim(setting));
            }
        }
    }

    /// Claims `setting` for a value that reads as `shown`, and returns the builder for the caller to assign it.
    pub(super) fn claim(&mut self, setting: Setting, shown: impl Into<OsString>) -> &mut SettingsBuilder {
        self.values.push((setting, shown.into()));
        self.builder.claim(setting)
    }

    pub(super) fn set<T: Display>(&mut self, setting: Setting, value: T, store: Store<T>) {
        store(self.claim(setting, value.to_string()), value);
    }

    /// Sets a setting whose flag in etcd has the syntax and the range of the one in `serve`, if it is given.
    pub(super) fn pass_on(&mut self, setting: Setting) -> Result<(), CliError> {
        self.given.get(etcd_name(setting)).map_or(Ok(()), |given| self.parse(setting, &given.value))
    }

    fn parse(&mut self, setting: Setting, text: &OsStr) -> Result<(), CliError> {
        self.values.push((setting, text.into()));
        self.builder.parse(setting, text).map_err(|error| rejected(&error))
    }

    pub(super) fn parsed<T: FromStr<Err: Display>>(&self, name: &str) -> Result<Option<T>, CliError> {
        let parse = |given: &GivenValue| given.text().parse().map_err(|error| given.invalid(error));
        self.given.get(name).map(parse).transpose()
    }

    /// Returns what the flag's value stands for among `choices`.
    pub(super) fn choice<T: Copy>(&self, name: &str, choices: &[(&str, T)]) -> Result<Option<T>, CliError> {
        let Some(given) = self.given.get(name) else { return Ok(None) };
        let chosen = choices.iter().find(|(value, _)| *value == given.text());
        let values = || choices.iter().map(|(value, _)| *value).collect::<Vec<_>>().join(", ");
        chosen
            .map(|(_, meaning)| Some(*meaning))
            .ok_or_else(|| given.invalid(format!("use one of {}", values())))
    }

    fn process(&mut self) -> Result<(), CliError> {
        let name: Name = self.parsed("name")?.unwrap_or_else(|| "default".parse().expect("it is a name"));
        let data_dir = format!("{name}.etcd");
        self.set(Setting::Name, name, |s, name| s.name = Some(name));
        if self.given.get("data-dir").is_none() {
            self.set(Setting::DataDir, data_dir, |s, path| s.data_dir = Some(path.into()));
        }
        self.pass_on(Setting::DataDir)?;
        let levels = ["debug", "info", "warn", "error"].map(|level| (level, level));
        let level =
            self.choice("log-level", &[&levels[..], &[("panic", "error"), ("fatal", "error")]].concat())?;
        self.set(Setting::LogLevel, level.unwrap_or("info"), |s, level| s.log_level = Some(level.into()));
        let formats = [("json", ("json", LogFormat::Json)), ("console", ("text", LogFormat::Text))];
        if let Some((shown, format)) = self.choice("log-format", &formats)? {
            self.claim(Setting::LogFormat, shown).node.log.format = format;
        }
        let (streams, files): (Vec<_>, Vec<_>) = self
            .given
            .list("log-outputs")
            .into_iter()
            .partition(|output| LOG_STREAMS.contains(&output.as_str()));
        let node = &mut self.builder.node;
        node.wal_dir = self.given.get("wal-dir").map(|given| given.value.clone().into());
        node.log.to_stdout = !streams.is_empty() && streams.iter().all(|stream| stream.ends_with("stdout"));
        node.log.to_files_only = streams.is_empty() && !files.is_empty();
        node.log.files = files.iter().map(|file| file.trim_start_matches("file://").into()).collect();
        self.pass_on(Setting::AllowedHosts)
    }

    fn timing(&mut self) -> Result<(), CliError> {
        let in_milliseconds: [(Setting, Store<Span>); 2] = [
            (Setting::HeartbeatInterval, |s, span| s.node.raft.heartbeat_interval = span.0),
            (Setting::ElectionTimeout, |s, span| s.node.raft.election_timeout = span.0),
        ];
        for (setting, store) in in_milliseconds {
            if let Some(given) = self.given.get(etcd_name(setting)) {
                let span = with_unit(given.text(), "ms").parse().map_err(|error| given.invalid(error))?;
                self.set(setting, span, store);
            }
        }
        self.history()?;
        // For the first two, zero stands for the default.
        let with_units: [(Setting, bool, Store<Span>); 4] = [
            (Setting::WatchProgressInterval, false, |s, span| {
                s.node.service.watch_progress_interval = span.0;
            }),
            (Setting::SlowRequest, false, |s, span| s.node.service.slow_request = span.0),
            (Setting::KeepaliveInterval, true, |s, span| s.node.connections.keepalive_interval = span.0),
            (Setting::KeepaliveTimeout, true, |s, span| s.node.connections.keepalive_timeout = span.0),
        ];
        for (setting, takes_zero, store) in with_units {
            let mut span = self.parsed::<Span>(etcd_name(setting))?;
            if setting == Setting::WatchProgressInterval
                && span.is_some_and(|span| !span.0.is_zero() && span.0 < PROGRESS_INTERVAL_MIN.0)
            {
                self.warnings.push(format!(
                    "--{} is raised to its minimum of {PROGRESS_INTERVAL_MIN}",
                    etcd_name(setting)
                ));
                span = Some(PROGRESS_INTERVAL_MIN);
            }
            if let Some(span) = span.filter(|span| takes_zero || !span.0.is_zero()) {
                self.set(setting, span, store);
            }
        }
        Ok(())
    }

    fn history(&mut self) -> Result<(), CliError> {
        let modes = [("periodic", CompactionMode::Periodic), ("revision", CompactionMode::Revision)];
        let mode = self.choice("auto-compaction-mode", &modes)?.unwrap_or_default();
        let (shown, unit) = match mode {
            CompactionMode::Periodic => ("periodic", "h"),
            CompactionMode::Revision => ("revision", ""),
        };
        self.claim(Setting::AutoCompactionMode, shown).history.mode = mode;
        let retention = self.given.get("auto-compaction-retention").map_or("0".into(), GivenValue::text);
        let retention = with_unit(retention, unit);
        self.set(Setting::AutoCompactionRetention, retention, |s, text| s.history.retention = Some(text));
        Ok(())
    }

    /// Applications prescribe a large round number to mean "no limit", so that must not stop the start.
    fn at_most(&mut self, flag: &str, wanted: usize, most: usize) -> usize {
        if wanted > most {
            self.warnings.push(format!("--{flag} is above the maximum of {most}, which is used instead"));
        }
        wanted.min(most)
    }

    fn limits(&mut self) -> Result<(), CliError> {
        if self
            .parsed::<i64>("bcrypt-cost")?
            .is_some_and(|cost| !u32::try_from(cost).is_ok_and(|cost| BCRYPT_COSTS.contains(&cost)))
        {
            self.warnings.push("--bcrypt-cost is not between 4 and 31, so the default is used".into());
        } else {
            self.pass_on(Setting::BcryptCost)?;
        }
        if matches!(self.parsed::<i64>("quota-backend-bytes"), Ok(Some(..0))) {
            self.warnings.push("--quota-backend-bytes is negative, but the quota cannot be turned off: it follows the volume".into());
        } else if let Some(quota) = self.parsed::<Size>("quota-backend-bytes")?.filter(|quota| quota.0 > 0) {
            self.set(Setting::QuotaBytes, quota, |s, size| {
                s.node.retention.quota_bytes = Some(size.0 as u64);
            });
        }
        if let Some(count) = self.parsed::<usize>("max-txn-ops")? {
            let count = self.at_most("max-txn-ops", count, TXN_OPS_MAX);
            self.set(Setting::TxnOpsMax, count, |s, count| s.node.service.txn_ops_max = count);
        }
        self.builder.node.service.hashes_compactions = true;
        self.builder.node.service.sends_local_snapshot = true;
        self.builder.node.service.settle_time =
            (!self.given.is("strict-reconfig-check", "false")).then_some(SETTLE_TIME);
        if let Some(size) = self.parsed::<Size>("max-request-bytes")? {
            let size = Size(self.at_most("max-request-bytes", size.0, REQUEST_BYTES_MAX));
            self.set(Setting::ValueBytesMax, size, |s, size| s.node.service.value_bytes_max = size.0);
            let request = Size(size.0.saturating_add(AROUND_REQUEST_BYTES));
            self.set(Setting::RequestBytesMax, request, |s, size| s.node.service.request_bytes_max = size.0);
        }
        if let Some(count) = self.parsed::<u32>("max-concurrent-streams")? {
            let count = if count == 0 { u32::MAX } else { count };
            self.set(Setting::StreamsMax, count, |s, count| s.node.connections.streams_max = count);
        }
        if let Some(seconds) = self.parsed::<u64>("auth-token-ttl")?.filter(|seconds| *seconds > 0) {
            // The parser of durations refuses one that is too long to add to a time.
            self.parse(Setting::AuthTokenTtl, format!("{seconds}s").as_ref())?;
        }
        if let Some(count) = self.parsed::<u64>("snapshot-catchup-entries")? {
            self.set(Setting::TrailingEntries, count, |s, count| s.node.raft.trailing_entries = count);
        }
        Ok(())
    }
}

/// Gives a number without a unit the one that etcd assumes.
fn with_unit(text: String, unit: &str) -> String {
    if text.parse::<u64>().is_ok() { text + unit } else { text }
}
