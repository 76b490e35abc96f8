//! Turns the applied flags of etcd into flags of `serve`.

use std::ffi::{OsStr, OsString};
use std::str::FromStr;

use super::given::{GivenFlags, GivenValue, entries};
use crate::cli::CliError;
use crate::config::{Size, Span};
use crate::types::{Address, Name};

/// etcd allows for as much around a request.
const AROUND_REQUEST_BYTES: usize = 512 << 10;

/// Flags whose values `serve` takes as they are, with their names there.
const RENAMED: [(&str, &str); 10] = [
    ("cert-file", "client-tls-cert"),
    ("key-file", "client-tls-key"),
    // As in etcd, an authority is enough to demand certificates.
    ("trusted-ca-file", "client-tls-client-ca"),
    ("peer-cert-file", "peer-tls-cert"),
    ("peer-key-file", "peer-tls-key"),
    ("peer-trusted-ca-file", "peer-tls-ca"),
    ("peer-cert-allowed-hostname", "peer-tls-allowed-name"),
    ("pre-vote", "pre-vote"),
    ("auth-token", "auth-token"),
    ("bcrypt-cost", "bcrypt-cost"),
];

/// Flags that cannot take effect without another one.
const NEEDS: [(&str, &str); 8] = [
    ("cert-file", "key-file"),
    ("key-file", "cert-file"),
    ("trusted-ca-file", "cert-file"),
    ("peer-cert-file", "peer-key-file"),
    ("peer-cert-file", "peer-trusted-ca-file"),
    ("peer-key-file", "peer-cert-file"),
    ("peer-trusted-ca-file", "peer-cert-file"),
    ("peer-cert-allowed-hostname", "peer-cert-file"),
];

/// An address as etcd's flags have it.
struct Url {
    is_tls: bool,
    address: Address,
}

impl FromStr for Url {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (is_tls, rest) = match text.split_once("://") {
            Some(("http", rest)) => (false, rest),
            Some(("https", rest)) => (true, rest),
            _ => return Err("expected http://host:port or https://host:port".into()),
        };
        let address = Address::parse_listen(rest.trim_end_matches('/')).map_err(|error| error.to_string())?;
        Ok(Self { is_tls, address })
    }
}

/// The flags of `serve` that mean the same.
pub(super) struct Translation<'a> {
    given: &'a GivenFlags,
    pub(super) warnings: Vec<String>,
    /// Names and values.
    pub(super) flags: Vec<(&'static str, OsString)>,
    /// The flag or variable that asks for TLS among members, if one does.
    pub(super) wants_peer_tls: Option<String>,
}

impl<'a> Translation<'a> {
    pub(super) fn new(given: &'a GivenFlags) -> Result<Self, CliError> {
        let mut translation = Self { given, warnings: Vec::new(), flags: Vec::new(), wants_peer_tls: None };
        translation.process()?;
        translation.client_addresses()?;
        translation.peer_addresses()?;
        translation.tls()?;
        translation.timing()?;
        translation.limits()?;
        Ok(translation)
    }

    fn set(&mut self, flag: &'static str, value: impl AsRef<OsStr>) {
        self.flags.push((flag, value.as_ref().to_owned()));
    }

    fn parsed<T: FromStr<Err: std::fmt::Display>>(&self, name: &str) -> Result<Option<T>, CliError> {
        let parse = |given: &GivenValue| given.text().parse().map_err(|error| given.invalid(error));
        self.given.get(name).map(parse).transpose()
    }

    /// Returns what the flag's value stands for among `choices`.
    fn choice(&self, name: &str, choices: &[(&str, &'static str)]) -> Result<Option<&'static str>, CliError> {
        let Some(given) = self.given.get(name) else { return Ok(None) };
        let chosen = choices.iter().find(|(value, _)| *value == given.text());
        let values = || choices.iter().map(|(value, _)| *value).collect::<Vec<_>>().join(", ");
        chosen
            .map(|(_, meaning)| Some(*meaning))
            .ok_or_else(|| given.invalid(format!("use one of {}", values())))
    }

    fn urls(&self, name: &str) -> Result<Vec<Url>, CliError> {
        let Some(given) = self.given.get(name) else { return Ok(Vec::new()) };
        entries(&given.text()).map(|url| url.parse().map_err(|error| given.invalid(error))).collect()
    }

    /// Sets `flag` to the first URL of etcd's flag `name`, and returns all of them.
    fn set_first(&mut self, flag: &'static str, name: &str) -> Result<Vec<Url>, CliError> {
        let urls = self.urls(name)?;
        if let [first, others @ ..] = &urls[..] {
            self.set(flag, first.address.to_string());
            if !others.is_empty() {
                self.warnings.push(format!("only the first URL of --{name} is used: {}", first.address));
            }
        }
        Ok(urls)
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
        Ok(())
    }

    fn client_addresses(&mut self) -> Result<(), CliError> {
        let urls = self.urls("listen-client-urls")?;
        let has_certificate = self.given.get("cert-file").is_some();
        if urls.iter().any(|url| url.is_tls != has_certificate) || (urls.is_empty() && has_certificate) {
            let what = "--listen-client-urls have https:// if there is --cert-file, and http:// otherwise";
            return Err(CliError::Usage(what.into()));
        }
        if urls.len() > 2 {
            return Err(too_many("at most two --listen-client-urls are"));
        }
        self.set("client-addr", urls.first().map_or("localhost:2379".into(), |url| url.address.to_string()));
        if let Some(second) = urls.get(1) {
            self.set("etcd-addr", second.address.to_string());
        }
        self.set_first("advertise-client-addr", "advertise-client-urls")?;
        if self.set_first("ops-addr", "listen-metrics-urls")?.first().is_some_and(|url| url.is_tls) {
            let what =
                "--listen-metrics-urls never speaks TLS: give http://, or read /metrics at the client port";
            return Err(CliError::Usage(what.into()));
        }
        Ok(())
    }

    fn peer_addresses(&mut self) -> Result<(), CliError> {
        let listening = self.urls("listen-peer-urls")?;
        if listening.len() > 1 {
            return Err(too_many("only one of --listen-peer-urls is"));
        }
        self.set(
            "peer-addr",
            listening.first().map_or("localhost:2380".into(), |url| url.address.to_string()),
        );
        let advertised = self.set_first("advertise-peer-addr", "initial-advertise-peer-urls")?;
        let mut is_tls = listening.iter().chain(&advertised).any(|url| url.is_tls);
        if let Some(given) = self.given.get("initial-cluster") {
            let mut members = Vec::new();
            for member in entries(&given.text()) {
                let (name, url) =
                    member.split_once('=').ok_or_else(|| given.invalid("expected name=http://host:port"))?;
                let name: Name = name.parse().map_err(|error| given.invalid(error))?;
                let url: Url = url.parse().map_err(|error| given.invalid(error))?;
                is_tls |= url.is_tls;
                members.push(format!("{name}/{}", url.address));
            }
            self.set("initial-cluster", members.join(","));
        }
        self.wants_peer_tls = is_tls.then(|| "a peer URL with https://".to_owned());
        if let Some(may_form) =
            self.choice("initial-cluster-state", &[("new", "true"), ("existing", "false")])?
        {
            self.set("form-cluster", may_form);
        }
        Ok(())
    }

    fn tls(&mut self) -> Result<(), CliError> {
        let given = self.given;
        let demand = |name| given.get(name).filter(|given| given.value == "true");
        let needs = NEEDS.map(|(name, needed)| (given.get(name), needed));
        for (flag, needed) in [(demand("client-cert-auth"), "trusted-ca-file")].into_iter().chain(needs) {
            if let (Some(flag), None) = (flag, given.get(needed)) {
                return Err(CliError::Usage(format!("{} needs --{needed}", flag.origin)));
            }
        }
        if let Some(names) =
            given.get("peer-cert-allowed-hostname").filter(|names| names.text().contains(','))
        {
            return Err(names.invalid("only one name is supported"));
        }
        if let Some(flag) = demand("peer-client-cert-auth") {
            self.wants_peer_tls = Some(flag.origin.clone());
        }
        for (name, flag) in RENAMED {
            if let Some(given) = given.get(name) {
                self.set(flag, &given.value);
            }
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
        if let Some(size) = self.parsed::<Size>("max-request-bytes")? {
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

fn too_many(what: &str) -> CliError {
    CliError::Usage(format!("{what} possible; use a wildcard such as 0.0.0.0 to listen on all addresses"))
}
