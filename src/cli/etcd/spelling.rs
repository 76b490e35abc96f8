//! The flags by which a user of etcd knows the settings of a node.

use kuberaft_server::config::{Setting, SettingError};

use crate::cli::CliError;

/// Returns etcd's flag for `setting`. Where it has the same name, or etcd has none, that is the flag of `serve`.
pub(super) fn etcd_flag(setting: Setting) -> &'static str {
    match setting {
        Setting::ClientAddr | Setting::EtcdAddr => "--listen-client-urls",
        Setting::AdvertiseClientAddr => "--advertise-client-urls",
        Setting::PeerAddr => "--listen-peer-urls",
        Setting::AdvertisePeerAddr => "--initial-advertise-peer-urls",
        Setting::OpsAddr => "--listen-metrics-urls",
        Setting::ClientTlsCert => "--cert-file",
        Setting::ClientTlsKey => "--key-file",
        Setting::ClientTlsClientCa => "--trusted-ca-file",
        Setting::PeerTlsCert => "--peer-cert-file",
        Setting::PeerTlsKey => "--peer-key-file",
        Setting::PeerTlsCa => "--peer-trusted-ca-file",
        Setting::PeerTlsAllowedName => "--peer-cert-allowed-hostname",
        Setting::QuotaBytes => "--quota-backend-bytes",
        Setting::RequestBytesMax | Setting::ValueBytesMax => "--max-request-bytes",
        Setting::TxnOpsMax => "--max-txn-ops",
        Setting::StreamsMax => "--max-concurrent-streams",
        Setting::TrailingEntries => "--snapshot-catchup-entries",
        Setting::WatchProgressInterval => "--watch-progress-notify-interval",
        Setting::SlowRequest => "--warning-unary-request-duration",
        Setting::KeepaliveInterval => "--grpc-keepalive-interval",
        Setting::KeepaliveTimeout => "--grpc-keepalive-timeout",
        Setting::AllowedHosts => "--host-whitelist",
        _ => setting.flag(),
    }
}

/// As [`etcd_flag`], without the dashes.
pub(super) fn etcd_name(setting: Setting) -> &'static str {
    &etcd_flag(setting)[2..]
}

/// Returns the usage error for a setting that cannot work.
pub(super) fn rejected(error: &SettingError) -> CliError {
    CliError::Usage(error.message(etcd_flag).trim_end().to_owned())
}
