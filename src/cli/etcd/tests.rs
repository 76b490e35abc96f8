//! What becomes of etcd's flags and variables.

use std::collections::BTreeSet;

use clap::Parser;
use kuberaft_server::config::{LogSettings, PortOptions, Setting, load_settings, parse_flags};

use super::super::{Cli, CliCommand};
use super::table::{PROTECTIONS, Support};
use super::*;

/// The settings and the notices for a line as a shell takes it: variables, then the command.
fn start(line: &str) -> Result<(Start, Notices), String> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let (variables, command) = words.split_at(words.iter().take_while(|word| word.contains('=')).count());
    let variables = variables.iter().filter_map(|word| word.split_once('='));
    let environment: Vec<_> = variables.map(|(name, value)| (name.into(), value.into())).collect();
    let arguments = with_implied_command(command.iter().map(OsString::from).collect());
    let cli = Cli::try_parse_from(with_double_dashes(arguments));
    let CliCommand::Etcd(flags) = cli.map_err(|error| error.to_string())?.command else { panic!("{line}") };
    let mut notices = Notices::default();
    let start = flags.start(&environment, &mut notices).map_err(|error| error.to_string())?;
    Ok((start, notices))
}

fn settings(line: &str) -> Result<String, String> {
    start(line).map(|(start, _)| format!("{:?} forced: {}", start.config, start.forces_new_cluster))
}

/// Asserts that `line` and these flags of `serve` give the same settings, apart from those that `serve` has no flag for.
#[track_caller]
fn assert_means(line: &str, serve_flags: &str) {
    let words = serve_flags.split_whitespace().chain(DEFAULTS.split_whitespace());
    let flags = parse_flags(words.map(Into::into).collect(), None).unwrap();
    let found = start(line).unwrap().0.config;
    let mut expected = NodeSettings {
        wal_dir: found.wal_dir.clone(),
        marks_member: found.marks_member,
        exits_when_removed: true,
        has_long_keys: true,
        ..load_settings(&flags, |_| None).unwrap()
    };
    expected.service.settle_time = found.service.settle_time;
    expected.service.hashes_compactions = true;
    expected.service.sends_local_snapshot = true;
    expected.service.waits_until_ready = true;
    expected.log =
        LogSettings { format: expected.log.format, level: expected.log.level, ..found.log.clone() };
    expected.ports = PortOptions {
        peer_listeners: found.ports.peer_listeners.clone(),
        urls: found.ports.urls.clone(),
        listed_urls: found.ports.listed_urls.clone(),
        peer_identity: found.ports.peer_identity.clone(),
        ops_listeners: found.ports.ops_listeners.clone(),
        ..expected.ports
    };
    // etcd's default allows a peer port off loopback, and nothing more.
    expected.ports.has_open_peer_port = false;
    expected.ports.has_dual_wildcard = true;
    assert_eq!(found, expected);
}

const DEFAULTS: &str = " --heartbeat-interval=100ms --election-timeout=1s --log-format=json --insecure-peers=true \
                        --admin-access=network --allowed-hosts=* --auth-required=false";
const TLS: &str = "--cert-file=s.crt --key-file=s.key --listen-client-urls=https://a:1";

#[test]
fn the_flags_of_etcd_mean_what_those_of_serve_mean() {
    let alone = "--name=default --data-dir=default.etcd --log-level=info --client-addr=localhost:2379 \
                 --peer-addr=localhost:2380 --auto-compaction-mode=periodic --auto-compaction-retention=0h";
    assert_means("/usr/bin/etcd", alone);
    assert_means("kuberaft etcd -name default", alone);
    let kubeadm = "etcd --advertise-client-urls=https://10.0.0.1:2379 --cert-file=s.crt --client-cert-auth=true \
                   --data-dir=/var/lib/etcd --feature-gates=InitialCorruptCheck=true \
                   --experimental-initial-corrupt-check=true \
                   --initial-advertise-peer-urls=https://10.0.0.1:2380 --initial-cluster=n1=https://10.0.0.1:2380 \
                   --key-file=s.key --listen-client-urls=https://127.0.0.1:2379,https://10.0.0.1:2379 \
                   --listen-metrics-urls=http://127.0.0.1:2381 --listen-peer-urls=https://10.0.0.1:2380 --name=n1 \
                   --peer-cert-file=p.crt --peer-client-cert-auth=true --peer-key-file=p.key \
                   --peer-trusted-ca-file=ca.crt --snapshot-count=10000 --trusted-ca-file=ca.crt \
                   --experimental-watch-progress-notify-interval=5s";
    let expected = "--name=n1 --data-dir=/var/lib/etcd --log-level=info --client-addr=127.0.0.1:2379 \
                    --etcd-addr=10.0.0.1:2379 --advertise-client-addr=10.0.0.1:2379 --ops-addr=127.0.0.1:2381 \
                    --peer-addr=10.0.0.1:2380 --advertise-peer-addr=10.0.0.1:2380 \
                    --initial-cluster=n1/10.0.0.1:2380 --client-tls-cert=s.crt --client-tls-key=s.key \
                    --client-tls-client-ca=ca.crt --peer-tls-cert=p.crt --peer-tls-key=p.key --peer-tls-ca=ca.crt \
                    --auto-compaction-mode=periodic --auto-compaction-retention=0h --watch-progress-interval=5s";
    assert_means(kubeadm, expected);
    assert!(settings("KUBERAFT_ADMIN_ACCESS=loopback etcd").unwrap().contains("admin_access: Loopback"));
    let everywhere = "etcd --advertise-client-urls=http://0.0.0.0:1 --listen-peer-urls=http://0.0.0.0:2 \
                      --initial-advertise-peer-urls=http://0.0.0.0:2 --initial-cluster=default=http://0.0.0.0:2";
    assert_eq!(start(everywhere).unwrap().0.config.advertise_client_addr, "127.0.0.1:1".parse().ok());
}

#[test]
fn the_client_port_is_open_as_in_etcd_unless_a_secondary_would_lend_its_certificate() {
    use kuberaft_node::service::OpenTo::{Everyone, Trusted};
    let folder = tempfile::tempdir().unwrap();
    let [cert, key] = ["crt", "key"].map(|name| folder.path().join(name).display().to_string());
    let made = rcgen::generate_simple_self_signed(["source".to_owned()]).unwrap();
    std::fs::write(&cert, made.cert.pem()).unwrap();
    std::fs::write(&key, made.signing_key.serialize_pem()).unwrap();
    let follows = &*format!("KUBERAFT_FOLLOW=https://source:2379 KUBERAFT_FOLLOW_TLS_CA={cert}");
    let shows = format!("{follows} KUBERAFT_FOLLOW_TLS_CERT={cert} KUBERAFT_FOLLOW_TLS_KEY={key}");
    for (variables, expected) in [
        ("", Everyone),
        (follows, Everyone),
        (&shows, Trusted),
        (&format!("{shows} KUBERAFT_AUTH_REQUIRED=false"), Everyone),
    ] {
        let line = format!(
            "{variables} etcd --listen-client-urls=http://0.0.0.0:1 --advertise-client-urls=http://a:1"
        );
        assert_eq!(start(&line).unwrap().0.config.access.auth.open_to, expected, "{variables}");
    }
}

const PEERS: &str = "--peer-cert-file=c --peer-key-file=k --peer-trusted-ca-file=a";
const MUTUAL: &str =
    "--cert-file=s.crt --key-file=s.key --listen-client-urls=https://a:1 --trusted-ca-file=a";

/// A flag, a value, the flags that it needs, and a part of the settings that they come to.
const APPLIED: &[(&str, &str, &str, &str)] = &[
    ("name", "n", "", r#"name: Name("n")"#),
    ("data-dir", "d", "", r#"data_dir: "d""#),
    ("listen-client-urls", "http://:1", "", r#" client_addr: Address { host: "::", port: 1 }"#),
    (
        "advertise-client-urls",
        "http://a:1",
        "",
        r#"advertise_client_addr: Some(Address { host: "a", port: 1 }"#,
    ),
    ("listen-peer-urls", "http://localhost:1", "", r#" peer_addr: Address { host: "localhost", port: 1 }"#),
    (
        "initial-advertise-peer-urls",
        "http://a:1",
        "",
        r#"advertise_peer_addr: Some(Address { host: "a", port: 1 }"#,
    ),
    ("listen-metrics-urls", "http://a:1", "", r#"ops_addr: Some(Address { host: "a", port: 1 }"#),
    (
        "initial-cluster",
        "default=http://a:1,b=http://b:1",
        "",
        r#"Name("b"), address: Address { host: "b", port: 1 }"#,
    ),
    ("initial-cluster-state", "existing", "", "may_form_cluster: Some(false)"),
    ("heartbeat-interval", "120", "", "heartbeat_interval: 120ms"),
    ("election-timeout", "1.5s", "", "election_timeout: 1.5s"),
    ("pre-vote", "False", "", "pre_vote: false"),
    ("snapshot-catchup-entries", "7", "", "trailing_entries: 7,"),
    (
        "cert-file",
        "c",
        "--key-file=k --listen-client-urls=https://a:1",
        r#"ClientPortSettings { identity: IdentitySettings { cert: "c""#,
    ),
    ("key-file", "k", "--cert-file=c --listen-client-urls=https://a:1", r#"key: "k" }, client_ca"#),
    ("trusted-ca-file", "a", TLS, r#"client_ca: Some("a")"#),
    ("client-cert-auth", "0", MUTUAL, r#"client_ca: Some("a")"#),
    (
        "peer-cert-file",
        "c",
        "--peer-key-file=k --peer-trusted-ca-file=a",
        r#"PeerSettings { identity: IdentitySettings { cert: "c""#,
    ),
    ("peer-key-file", "k", "--peer-cert-file=c --peer-trusted-ca-file=a", r#"key: "k" }, ca"#),
    ("peer-trusted-ca-file", "a", "--peer-cert-file=c --peer-key-file=k", r#" ca: "a""#),
    ("peer-client-cert-auth", "1", PEERS, r#" ca: "a""#),
    ("peer-cert-allowed-hostname", "n", PEERS, r#"allowed_names: ["n"]"#),
    ("auth-token", "simple", "", "jwt: None"),
    ("auth-token-ttl", "60", "", "token_ttl: 60s"),
    ("bcrypt-cost", "5", "", "bcrypt_cost: 5"),
    ("max-request-bytes", "1048576", "", "value_bytes_max: 1048576, request_bytes_max: 1572864"),
    ("max-concurrent-streams", "0", "", "streams_max: 4294967295"),
    ("grpc-keepalive-interval", "2h0m0s", "", "keepalive_interval: 7200s"),
    ("grpc-keepalive-timeout", "0", "", "keepalive_timeout: 0ns"),
    ("watch-progress-notify-interval", "0.5s", "", "watch_progress_interval: 500ms"),
    ("quota-backend-bytes", "8Gi", "", "quota_bytes: Some(8589934592)"),
    ("auto-compaction-mode", "revision", "--auto-compaction-retention=7", "revisions: 7,"),
    ("auto-compaction-retention", "1h0m0s", "", "micros: 3600000000,"),
    ("log-level", "fatal", "", r#"FilterSettings("error")"#),
    ("log-format", "console", "", "format: Text"),
    ("warning-unary-request-duration", "300ms", "", "slow_request: 300ms"),
    ("listen-client-http-urls", "http://a:2", "", r#"etcd_addr: Some(Address { host: "a", port: 2 }"#),
    ("strict-reconfig-check", "false", "", "settle_time: None"),
    ("force-new-cluster", "True", "", "forced: true"),
    ("auto-tls", "true", "--listen-client-urls=https://a:1", "self_signs_for_clients: true"),
    ("peer-auto-tls", "true", "--listen-peer-urls=https://a:1", "self_signs_for_peers: true"),
    ("client-crl-file", "r", MUTUAL, r#"client_tls: PortSettings { crl: Some("r")"#),
    ("peer-crl-file", "r", PEERS, r#"peer_tls: PortSettings { crl: Some("r")"#),
    ("client-cert-allowed-hostname", "m,n", MUTUAL, r#"allowed_names: ["m", "n"]"#),
    ("peer-cert-allowed-cn", "n", PEERS, r#"allowed_common_names: ["n"]"#),
    ("tls-min-version", "TLS1.3", TLS, "version_min: Some(Tls13)"),
    ("tls-max-version", "TLS1.2", TLS, "version_max: Some(Tls12)"),
    ("cipher-suites", "TLS_AES_128_GCM_SHA256", TLS, r#"cipher_suites: ["TLS_AES_128_GCM_SHA256"]"#),
    ("host-whitelist", "a.example", "", r#"allowed_hosts: [Name("a.example")]"#),
    ("max-txn-ops", "1024", "", "txn_ops_max: 1024"),
    ("socket-reuse-port", "true", "", "reuses_ports: true"),
    ("wal-dir", "w", "", r#"wal_dir: Some("w")"#),
    ("log-outputs", "stderr,f", "", r#"files: ["f"], to_files_only: false"#),
    (
        "peer-client-cert-file",
        "x",
        "--peer-cert-file=c --peer-key-file=k --peer-trusted-ca-file=a --peer-client-key-file=y",
        r#"dialling: Some(IdentitySettings { cert: "x""#,
    ),
    (
        "peer-client-key-file",
        "y",
        "--peer-cert-file=c --peer-key-file=k --peer-trusted-ca-file=a --peer-client-cert-file=x",
        r#"cert: "x", key: "y""#,
    ),
];

#[test]
fn every_applied_flag_and_its_variable_reach_the_settings() {
    let applied = FLAGS.iter().filter(|flag| matches!(flag.support, Support::Applied(..)));
    let tested = APPLIED.iter().map(|row| row.0).chain(["config-file"]);
    assert_eq!(applied.map(|flag| flag.name).collect::<BTreeSet<_>>(), tested.collect());
    for (name, value, others, expected) in APPLIED {
        let found = settings(&format!("etcd --{name}={value} {others}"))
            .unwrap_or_else(|error| panic!("{name}: {error}"));
        assert!(found.contains(expected), "{name}: {found}");
        let variable = name.replace('-', "_").to_uppercase();
        assert_eq!(settings(&format!("ETCD_{variable}={value} etcd {others}")).unwrap(), found);
    }
}

fn from_file(content: &str) -> Result<String, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), content).unwrap();
    settings(&format!("ETCD_DATA_DIR=ignored etcd --config-file={}", file.path().display()))
}

#[test]
fn a_configuration_file_means_what_the_flags_mean() {
    let file = "\u{feff}name: 7\r\npre-vote: no\r\nwatch-progress-notify-interval: 5000000000\r\ncors:\r\n\
                listen-client-urls: https://a:1,http://b:1\r\nclient-transport-security: {cert-file: c, key-file: k}\r\n\
                peer-transport-security: {cert-file: c, key-file: k, trusted-ca-file: a, allowed-cn: [x, y]}";
    let flags = format!(
        "etcd --name=7 --pre-vote=false --watch-progress-notify-interval=5s --listen-client-urls=https://a:1,http://b:1 \
         --cert-file=c --key-file=k {PEERS} --peer-cert-allowed-cn=x,y"
    );
    assert_eq!(from_file(file).unwrap(), settings(&flags).unwrap());
    for (content, part) in [
        ("", "it is empty"),
        ("ETCD_NAME=a", "`key: value`"),
        ("name: [", "line 1"),
        ("discovery: w", "`discovery` in"),
        ("client-transport-security: {allowed-cn: [x]}", "not supported"),
        ("client-transport-security: {trusted_ca_fle: a}", "did you mean `trusted-ca-file`?"),
        ("peer-transport-securty: {cert-file: c}", "did you mean `peer-transport-security`?"),
    ] {
        assert!(from_file(content).unwrap_err().contains(part), "{content}: {:?}", from_file(content));
    }
}

/// `KUBERAFT_UPDATE=1` writes the table again.
#[test]
fn the_manual_has_the_table_of_flags() {
    let describe = |flag: &EtcdFlag| match flag.support {
        Support::Applied(_, help) => ("applied", help),
        Support::Noticed(why) => ("no effect", why),
        Support::Unmet(why) => ("no effect, with a warning", why),
        Support::Refused(_, why) | Support::RefusedUnless(_, why) => ("refused", why),
    };
    // Neighbours with the same treatment and text share a row.
    let rows = FLAGS.chunk_by(|one, next| describe(one) == describe(next)).map(|flags| {
        let (treatment, text) = describe(&flags[0]);
        let names = flags.iter().flat_map(|flag| [flag.name].into_iter().chain(flag.older_name));
        let names: Vec<String> = names.map(|name| format!("`--{name}`")).collect();
        format!(
            "| {} | {treatment} | {} |\n",
            names.join(", "),
            text.replace('<', "&lt;").replace('*', "\\*")
        )
    });
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/appendix/etcd-flags.md");
    let (page, rule) = (std::fs::read_to_string(&path).unwrap(), "| --- | --- | --- |\n");
    let wanted = [page.split_once(rule).unwrap().0.to_owned(), rule.into()].into_iter().chain(rows);
    let wanted: String = wanted.collect();
    if std::env::var_os("KUBERAFT_UPDATE").is_some() {
        return std::fs::write(path, wanted).unwrap();
    }
    assert!(page == wanted, "run this test with KUBERAFT_UPDATE=1");
}

#[test]
fn no_other_flag_or_variable_passes_in_silence() {
    for flag in FLAGS.iter().filter(|flag| !matches!(flag.support, Support::Applied(..))) {
        for name in [flag.name].into_iter().chain(flag.older_name) {
            let variable = format!("ETCD_{}", name.replace('-', "_").to_uppercase());
            let lines = [(format!("etcd --{name}=1"), flag.name), (format!("{variable}=1 etcd"), &variable)];
            for (line, origin) in lines {
                let said = start(&line).map_or_else(
                    |refusal| refusal,
                    |(_, notices)| notices.remarks.concat() + &notices.warnings.concat(),
                );
                assert!(said.contains(origin), "{line}: {said}");
            }
        }
    }
}

#[test]
fn what_would_be_weakened_is_refused_with_the_reason() {
    for (line, part) in [
        ("etcd --no-such-flag", "--no-such-flag"),
        ("ETCD_ROOT_PASSWORD=hush etcd", "KUBERAFT_AUTH_REQUIRED=true"),
        ("ETCD_ROOT_PASSWORD_FILE=f etcd", "KUBERAFT_AUTH_REQUIRED=true"),
        ("ALLOW_NONE_AUTHENTICATION=no etcd", "KUBERAFT_AUTH_REQUIRED=true"),
        ("ETCD_CLIENT_CERTAUTH=true etcd", "did you mean ETCD_CLIENT_CERT_AUTH?"),
        ("ETCD_NAME=a etcd --name=b", "--name and ETCD_NAME have different values"),
        ("KUBERAFT_DATA_DIR=d etcd", "set --data-dir"),
        ("KUBERAFT_AUTH_REQUIRED=true etcd --listen-peer-urls=http://0.0.0.0:1", "KUBERAFT_PEER_SECRET_FILE"),
        ("etcd --auto-tls", "--auto-tls would encrypt nothing"),
        ("etcd --peer-auto-tls", "--peer-auto-tls would encrypt nothing"),
        ("etcd --feature-gates=AllAlpha=true --feature-gates=AllBeta=true", "--feature-gates"),
        ("etcd --listen-client-urls tcp://a:1", "http://host:port"),
        ("etcd --listen-client-urls https://localhost:2379", "--cert-file"),
        (
            "etcd --listen-client-urls http://a:1 --listen-peer-urls http://a:1",
            "--listen-client-urls and --listen-peer-urls",
        ),
        ("etcd --initial-cluster a", "name=http://host:port"),
        ("etcd --client-cert-auth --cert-file a --listen-client-urls https://a:1", "--trusted-ca-file"),
        ("etcd --trusted-ca-file a", "--trusted-ca-file needs --cert-file"),
        ("etcd --peer-client-cert-auth", "--peer-client-cert-auth needs peer TLS"),
        ("etcd --listen-peer-urls https://localhost:1", "https:// needs peer TLS"),
        ("etcd --listen-metrics-urls https://a:1", "TLS only if"),
        ("etcd --listen-peer-urls http://a:1,https://b:1", "all use TLS"),
        ("etcd --feature-gates SetMemberLocalAddr=true", "SetMemberLocalAddr"),
        ("etcd --feature-gates Misspelt=true", "--feature-gates"),
        ("ETCD_CLIENT_CRL_FILE=crl etcd", "ETCD_CLIENT_CRL_FILE needs --trusted-ca-file"),
        ("ETCD_MEMORY_MLOCK=true ETCD_DISCOVERY=a etcd", "ETCD_DISCOVERY"),
        ("ETCD_AUTO_TLS=maybe etcd", "invalid value `maybe` for ETCD_AUTO_TLS"),
        (&format!("ETCD_TLS_MIN_VERSION=TLS1.1 etcd {TLS}"), "ETCD_TLS_MIN_VERSION"),
        (&format!("etcd --cipher-suites=TLS_MISSPELT {TLS}"), "--cipher-suites"),
    ] {
        let error = settings(line).unwrap_err();
        assert!(error.contains(part), "{line}: {error}");
    }
}

#[test]
fn a_value_that_asks_for_nothing_more_is_accepted() {
    let suites = ["AES_128_GCM_SHA256", "AES_256_GCM_SHA384", "CHACHA20_POLY1305_SHA256"]
        .map(|cipher| format!("TLS_ECDHE_RSA_WITH_{cipher},TLS_ECDHE_ECDSA_WITH_{cipher}"));
    for line in [
        "ETCD_AUTO_TLS=false ETCD_PEER_AUTO_TLS=False ETCD_PROXY=off ETCD_CORS=* ETCD_CONFIG_FILE= etcd",
        "ALLOW_NONE_AUTHENTICATION=yes ETCD_HOST=a ETCD_PORT=1 ETCDCTL_CERT=c ETCD_NAME=a etcd --name=a",
        "etcd --max-txn-ops=128 --force-new-cluster=0 --enable-grpc-gateway --wal-dir= --log-outputs=stdout",
        "etcd --tls-min-version=TLS1.3 --snapshot-count=1 --snapshot-count=2 --cert-file=",
        "KUBERAFT_PEER_SECRET_FILE=s etcd --peer-client-cert-auth --listen-peer-urls=https://a:1",
        &format!("etcd --tls-min-version=TLS1.2 --cipher-suites={} {TLS}", suites.join(",")),
    ] {
        settings(line).unwrap_or_else(|error| panic!("{line}: {error}"));
    }
}

#[test]
fn a_setting_that_does_not_count_gets_a_warning() {
    for (line, warning) in [
        (
            "ETCD_DATA_DIRECTORY=d etcd",
            "ETCD_DATA_DIRECTORY is unknown and has no effect; did you mean ETCD_DATA_DIR?",
        ),
        ("etcd --listen-peer-urls=http://0.0.0.0:1", "members do not authenticate each other"),
        ("etcd --cipher-suites=TLS_RSA_WITH_AES_128_CBC_SHA", "not offered"),
        ("etcd --watch-progress-notify-interval=10ms", "minimum of 100ms"),
        ("etcd --max-request-bytes=10485761", "the maximum of 10485760"),
        ("ETCD_MAX_TXN_OPS=20000 etcd", "the maximum of 16384"),
        ("etcd --bcrypt-cost=99", "the default is used"),
        ("etcd --quota-backend-bytes=-1", "cannot be turned off"),
        ("KUBERAFT_DATA_DIR=d etcd --data-dir=e", "KUBERAFT_DATA_DIR has no effect"),
        ("etcd --peer-cert-file=c --peer-key-file=k", "the system's CAs"),
    ] {
        let (_, Notices { warnings, .. }) = start(line).unwrap();
        assert!(matches!(&warnings[..], [only] if only.contains(warning)), "{line}: {warnings:?}");
    }
    let (_, notices) =
        start("ETCD_VERSION=3.6.0 ETCD_SERVICE_HOST=10.0.0.1 ETCD_DISCOVERY_PASSWORD=hush etcd").unwrap();
    assert!(notices.warnings.is_empty() && !notices.remarks.concat().contains("hush"), "{notices:?}");
}

#[test]
fn a_setting_is_spelled_as_a_flag_that_etcd_has() {
    for &setting in Setting::ALL.iter().filter(|setting| spelling::etcd_flag(**setting) != setting.flag()) {
        assert!(FLAGS.iter().any(|flag| flag.name == spelling::etcd_name(setting)), "{setting:?}");
    }
    for (line, message) in [
        ("etcd --max-request-bytes=0", "--max-request-bytes must be greater than zero"),
        ("KUBERAFT_CLIENT_TLS_KEY=k etcd", "--key-file also needs --cert-file"),
        ("etcd --host-whitelist=a/b", "invalid value 'a/b' for '--host-whitelist <HOST,…>': invalid host"),
    ] {
        let error = settings(line).unwrap_err();
        assert!(error.starts_with(message), "{line}: {error}");
    }
}

#[test]
fn the_defaults_of_etcd_rank_between_the_variables_and_the_file_of_serve() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "election-timeout = '4s'\nrequest-timeout = '6s'").unwrap();
    let seconds = |line: &str| {
        let config = start(&format!("KUBERAFT_CONFIG={} {line}", file.path().display())).unwrap().0.config;
        [config.raft.election_timeout, config.service.request_timeout].map(|timeout| timeout.as_secs())
    };
    assert_eq!(seconds("etcd"), [1, 6]);
    assert_eq!(seconds("KUBERAFT_ELECTION_TIMEOUT=3s etcd"), [3, 6]);
    assert_eq!(seconds("KUBERAFT_ELECTION_TIMEOUT=3s etcd --election-timeout=2000"), [2, 6]);
}

#[test]
fn a_configuration_file_may_have_all_that_etcds_parser_takes() {
    for (content, flags) in [
        ("name: a\n---\n", "--name=a"),
        ("# one\n---\nname: a\n--- # two\nname: [", "--name=a"),
        ("name: a\r\n...\r\n", "--name=a"),
        ("name: b\nname: a", "--name=a"),
        ("Name: a\npre-vote: n", "--name=a --pre-vote=false"),
        ("quota-backend-bytes: 8.589934592e+09", "--quota-backend-bytes=8589934592"),
        ("watch-progress-notify-interval: 5e+09", "--watch-progress-notify-interval=5s"),
    ] {
        assert_eq!(from_file(content).unwrap(), settings(&format!("etcd {flags}")).unwrap(), "{content}");
    }
}

#[test]
fn a_repeated_list_replaces_the_earlier_one() {
    for (name, earlier, last, others) in [
        ("listen-client-urls", "http://a:2", "https://a:1", "--cert-file=c --key-file=k"),
        ("listen-peer-urls", "http://0.0.0.0:2", "http://localhost:1", ""),
        ("listen-metrics-urls", "http://a:2", "http://a:1", ""),
        ("initial-cluster", "b=http://b:1", "default=http://a:1", ""),
        ("host-whitelist", "*", "a.example", ""),
        ("peer-cert-allowed-cn", "anybody", "member", PEERS),
        ("client-cert-allowed-hostname", "anybody", "app", MUTUAL),
    ] {
        let repeated = settings(&format!("etcd {others} --{name}={earlier} --{name}={last}")).unwrap();
        assert_eq!(repeated, settings(&format!("etcd {others} --{name}={last}")).unwrap(), "{name}");
    }
}

#[test]
fn a_configuration_file_does_not_drop_a_protection_that_a_flag_asks_for() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "host-whitelist: a.example").unwrap();
    let with_file = |line: &str| settings(&format!("{line} --config-file={}", file.path().display()));
    for line in ["etcd --client-cert-auth", "ETCD_TRUSTED_CA_FILE=a etcd", "etcd --host-whitelist=b.example"]
    {
        assert!(with_file(line).unwrap_err().contains("Move the setting into the file"), "{line}");
    }
    with_file("ETCD_NAME=a etcd --name=b --client-cert-auth=false --host-whitelist=a.example").unwrap();
    assert!(PROTECTIONS.iter().all(|name| FLAGS.iter().any(|flag| flag.name == *name)));
}

#[test]
fn the_file_of_serve_closes_what_the_defaults_of_etcd_open() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "admin-access = 'loopback'\nallowed-hosts = 'a.example'\ninsecure-peers = false")
        .unwrap();
    let line = format!("KUBERAFT_CONFIG={} etcd", file.path().display());
    let found = settings(&line).unwrap();
    assert!(
        found.contains(r#"allowed_hosts: [Name("a.example")]"#) && found.contains("admin_access: Loopback"),
        "{found}"
    );
    assert!(settings(&format!("{line} --listen-peer-urls=http://0.0.0.0:1")).is_err());
}
