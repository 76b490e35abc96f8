//! What can be wrong with a setting, and the message for it.

use std::error::Error;
use std::num::{IntErrorKind, ParseFloatError, ParseIntError};
use std::path::PathBuf;
use std::{fmt, io};

use kuberaft_node::credentials::JwtError;
use kuberaft_node::logging::FilterError;
use kuberaft_types::internal::{on_one_line, shortened, shown_name};
use kuberaft_types::{Address, Name};

use super::limits::{KEY_BYTES_MAX, REQUEST_BYTES_MAX, REQUEST_OVERHEAD_BYTES};
use super::{Setting, Size, Span};

/// Returns the flag, with its dashes, by which the user of a command knows a setting. For `serve` it is [`Setting::flag`].
pub type Spelling = fn(Setting) -> &'static str;

/// A setting that cannot work. It is a usage error. `Display` names the flags of `serve`.
#[derive(Debug)]
pub struct SettingError {
    /// The setting to change.
    pub setting: Setting,
    /// What is wrong with it.
    pub problem: SettingProblem,
}

/// What is wrong with a setting. A [`Setting`] in a variant is the other one that is involved.
#[derive(Debug)]
#[allow(missing_docs, reason = "`SettingError::message` explains each")]
pub enum SettingProblem {
    // A value is malformed.
    Flag(ValueError),
    Variable(ValueError),
    FileRead {
        path: PathBuf,
        error: io::Error,
    },
    File {
        path: PathBuf,
        error: Box<TomlError>,
    },

    // A value is out of range.
    Zero,
    Empty,
    BelowASecond,
    ProgressInterval(Span),
    KeyTooLarge(Size),
    RequestTooLarge(Size),
    RequestTooSmall {
        request: Size,
        key: Size,
        value: Size,
    },
    SegmentBytes(Size),
    Retention(String),
    Raft(kuberaft_raft::SettingsError),
    LogFilter(FilterError),
    Jwt(JwtError),
    /// With the message of [`IssuerSettings::read`](kuberaft_node::credentials::IssuerSettings::read).
    IssuerKeys(String),
    /// Why a source cannot be followed so.
    Source(String),

    // Names and addresses.
    NeedsName {
        members: String,
    },
    NotListed {
        name: Name,
        members: String,
    },
    PortZero(Address),
    SameAddress {
        other: Setting,
        address: Address,
    },
    Undialable {
        address: Address,
        who: &'static str,
    },
    NotAdvertisable(Address),
    InsecurePeers(Address),

    // Settings that need or exclude each other.
    Needs(Setting),
    Excludes(Setting),
    OnlyWith(Setting),
    TlsPart(Setting),
    PeersTwice(Setting),

    // Kubernetes.
    NeedsPod,
    NeedsPodOr(Setting),
    SecretOutsidePod,
    RequiredInPod,
    NotAPod {
        name: Name,
        stateful_set: String,
    },
    StatefulSetDecides,
    LatchDecides,
}

impl SettingProblem {
    /// Returns the error that `setting` has this problem.
    #[must_use]
    pub fn of(self, setting: Setting) -> SettingError {
        SettingError { setting, problem: self }
    }
}

impl SettingError {
    /// Returns what is wrong and what to do about it, with the flags as `spell` names them.
    #[must_use]
    #[expect(clippy::too_many_lines, reason = "one message for each problem")]
    pub fn message(&self, spell: Spelling) -> String {
        use SettingProblem as P;
        let flag = spell(self.setting);
        let list = spell(Setting::InitialCluster);
        let kube = format!("{} kube", spell(Setting::Discovery));
        match &self.problem {
            // As clap reports the same mistake on the command line of `serve`.
            P::Flag(ValueError { value, reason }) => format!(
                "invalid value '{value}' for '{flag} <{}>'{reason}\n\nFor more information, try '--help'.",
                self.setting.definition().value_name
            ),
            P::Variable(error) => format!("environment variable {}: {error}", self.setting.variable()),
            P::FileRead { path, error } => {
                format!("cannot read the configuration file {}: {error}", path.display())
            }
            P::File { path, error } => format!("configuration file {}: {error}", path.display()),

            P::Zero => format!("{flag} must be greater than zero"),
            P::Empty => format!("{flag} is empty"),
            P::BelowASecond => format!("{flag} must be at least a second"),
            P::ProgressInterval(span) => format!("{flag} {span} is too short: the minimum is 100ms"),
            P::KeyTooLarge(size) => format!(
                "{flag} {size} exceeds {}: once percent-encoded, a larger key may not fit in the 64KiB request \
                 target",
                Size(KEY_BYTES_MAX)
            ),
            P::RequestTooLarge(size) => format!(
                "{flag} {size} exceeds {}, the maximum size of a message between members",
                Size(REQUEST_BYTES_MAX)
            ),
            P::RequestTooSmall { request, key, value } => format!(
                "{flag} {request} is too small for the maximum key size ({key}) plus the maximum value size \
                 ({value}) and {REQUEST_OVERHEAD_BYTES} bytes of overhead: raise it or lower the other limits"
            ),
            P::SegmentBytes(size) => format!("{flag} {size} is not between 64KiB and 1GiB"),
            P::Retention(text) => format!(
                "invalid {flag} `{text}`: expected a duration such as 10m or, with {} revision, a number of \
                 revisions such as 10000",
                spell(Setting::AutoCompactionMode)
            ),
            P::Raft(error) => format!("invalid Raft settings: {error}"),
            P::LogFilter(error) => format!("{flag}: {error}"),
            P::Jwt(error) => format!("{flag}: {error}"),
            P::Source(why) => format!("{flag}: {why}"),
            P::IssuerKeys(message) => message.clone(),

            P::NeedsName { members } => format!(
                "{flag} needs {}: specify which of its members this node is ({members})",
                spell(Setting::Name)
            ),
            P::NotListed { name, members } => format!(
                "{flag} {name} is not in {list}, which lists {members}: add {name}/host:port to it, correct the \
                 name, or pass {} to add this node to that cluster",
                spell(Setting::Join)
            ),
            P::PortZero(address) => {
                format!("{flag} {address} has port 0: specify a port, or list this node's address in {list}")
            }
            P::SameAddress { other, address } => {
                format!("{flag} and {} are both {address}: each needs its own port", spell(*other))
            }
            P::Undialable { address, who } => format!(
                "{flag} {address} is a wildcard or has port 0: specify the address at which {who} reach this node"
            ),
            P::NotAdvertisable(address) => format!(
                "{flag} {address} cannot be advertised: set {}, or list this node in {list}",
                spell(Setting::AdvertisePeerAddr)
            ),
            P::InsecurePeers(address) => format!(
                "{flag} {address} is reachable from other machines, and without TLS anyone who connects to it can \
                 change or delete all data. Give all members the same secret with {} (generate one with `openssl \
                 rand -base64 32`), or certificates with {}, {} and {}. Pass {} only if nobody else can connect to \
                 this address",
                spell(Setting::PeerSecretFile),
                spell(Setting::PeerTlsCert),
                spell(Setting::PeerTlsKey),
                spell(Setting::PeerTlsCa),
                spell(Setting::InsecurePeers)
            ),

            P::Needs(other) => format!("{flag} needs {}", spell(*other)),
            P::OnlyWith(other) => format!("{flag} and {} must be used together", spell(*other)),
            P::Excludes(other) => format!("{flag} cannot be used with {}", spell(*other)),
            P::TlsPart(missing) => format!("{flag} also needs {}", spell(*missing)),
            P::PeersTwice(other) => {
                format!("{flag} cannot be used with {}: choose one way to authenticate peers", spell(*other))
            }

            P::NeedsPod => format!("{flag} needs {kube}"),
            P::NeedsPodOr(other) => format!("{flag} needs {} or {kube}", spell(*other)),
            P::SecretOutsidePod => {
                format!("{flag} needs {kube}; outside Kubernetes, use {}", spell(Setting::PeerSecretFile))
            }
            P::RequiredInPod => format!("{kube} needs {flag}, which the Helm chart sets"),
            P::NotAPod { name, stateful_set } => format!(
                "{flag} {name} is not a pod of StatefulSet {stateful_set}: expected {stateful_set}-<ordinal>"
            ),
            P::StatefulSetDecides => {
                format!("{kube} cannot be used with {flag}: the StatefulSet determines the members")
            }
            P::LatchDecides => format!(
                "{flag}=false cannot be used with {kube}: the latch ConfigMap decides whether a cluster is formed"
            ),
        }
    }
}

impl fmt::Display for SettingError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message(Setting::flag))
    }
}

impl Error for SettingError {}

/// A text that is no value of its setting.
#[derive(Debug, thiserror::Error)]
#[error("invalid value `{}`{reason}", shown_name(value))]
pub struct ValueError {
    pub(super) value: String,
    pub(super) reason: ValueReason,
}

impl ValueError {
    /// Returns the error that `value` was rejected because of `cause`.
    #[must_use]
    pub fn new(value: String, cause: &(dyn Error + 'static)) -> Self {
        Self { value, reason: ValueReason::Rejected(explain_number(cause)) }
    }
}

/// Its text continues that of the [`ValueError`].
#[derive(Debug, thiserror::Error)]
pub(super) enum ValueReason {
    #[error(": {0}")]
    Rejected(String),
    #[error("; use one of {}", .0.join(", "))]
    NotOneOf(Vec<String>),
    #[error("")]
    NotUnicode,
}

/// What is wrong in the TOML file.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages explain them")]
pub enum TomlError {
    #[error("it {0}")]
    Encoding(Box<dyn Error + Send + Sync>),
    #[error("{}", explain_toml(.0))]
    Syntax(toml::de::Error),
    #[error("unknown key `{}`; tables are not supported: put each key at the top level", shown_name(.0))]
    Table(String),
    #[error("unknown key `{key}`; did you mean `{nearest}`?")]
    Misspelt { key: String, nearest: String },
    #[error("unknown key `{}`; the keys are: {}", shown_name(key), known.join(", "))]
    Unknown { key: String, known: Vec<&'static str> },
    #[error("`{}` must be a string or a list of strings", .0.name())]
    NotAList(Setting),
    #[error("`{}` must be a string, a number or a boolean", .0.name())]
    NotAScalar(Setting),
    #[error("`{}` must be in quotes, and a duration needs a unit", .0.name())]
    Fraction(Setting),
    #[error("`{}`: {}", .0.name(), .1)]
    Value(Setting, ValueError),
}

/// Describes a mistake in TOML. The parser quotes the whole line, which is left out if it would not fit on a screen.
#[must_use]
pub fn explain_toml(error: &toml::de::Error) -> String {
    const LINE_CHARS_MAX: usize = 300;
    let text = error.to_string();
    if text.lines().all(|line| line.len() <= LINE_CHARS_MAX) {
        return text;
    }
    let place = text.lines().next().filter(|_| error.span().is_some()).unwrap_or("TOML parse error");
    shortened(&on_one_line(&format!("{place}: {}", error.message())), LINE_CHARS_MAX)
}

/// Describes why a value was rejected. For a number, it says what is expected instead of what the parser has found.
#[must_use]
pub fn explain_number(cause: &(dyn Error + 'static)) -> String {
    match cause.downcast_ref::<ParseIntError>().map(ParseIntError::kind) {
        Some(IntErrorKind::PosOverflow) => "the number is too large".into(),
        Some(IntErrorKind::Zero) => "expected a number above zero".into(),
        Some(_) => "expected a whole number in plain digits, such as 50000".into(),
        None if cause.is::<ParseFloatError>() => {
            "expected a number in plain digits, such as 50000 or 0.5".into()
        }
        None => cause.to_string(),
    }
}
