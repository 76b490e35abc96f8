//! What becomes of etcd's flags and variables.

use clap::Parser;

use super::super::{Cli, CliCommand};
use super::table::Support;
use super::*;

/// The flags of `serve` and the notices for a line as a shell takes it: variables, then the command.
fn start(line: &str) -> Result<(String, Notices), String> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let (variables, command) = words.split_at(words.iter().take_while(|word| word.contains('=')).count());
    let variables = variables.iter().filter_map(|word| word.split_once('='));
    let environment: Vec<_> = variables.map(|(name, value)| (name.into(), value.into())).collect();
    let cli = Cli::try_parse_from(arguments(command.iter().map(OsString::from).collect()));
    let CliCommand::Etcd(flags) = cli.map_err(|error| error.to_string())?.command else { panic!("{line}") };
    let mut notices = Notices::default();
    let flags = flags.to_serve(&environment, &mut notices).map_err(|error| error.to_string())?;
    Ok((flags.join(OsStr::new(" ")).into_string().unwrap(), notices))
}

fn serve(line: &str) -> Result<String, String> {
    start(line).map(|(flags, _)| flags)
}

const TLS: &str = "--cert-file=s.crt --key-file=s.key --listen-client-urls=https://a:1";

#[test]
fn the_flags_of_etcd_become_those_of_serve() {
    let alone = "--name=default --data-dir=default.etcd --log-level=info --client-addr=localhost:2379 \
                 --peer-addr=localhost:2380 --auto-compaction-mode=periodic --auto-compaction-retention=0h";
    assert_eq!(serve("/usr/bin/etcd").unwrap(), alone);
    assert_eq!(serve("kuberaft etcd -name default").unwrap(), alone);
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
    assert_eq!(serve(kubeadm).unwrap(), expected);
}

#[test]
fn every_applied_flag_and_its_variable_reach_the_settings() {
    let peers = "--peer-cert-file=c --peer-key-file=k --peer-trusted-ca-file=a";
    let rows = [
        ("name", "n", "", "--name=n"),
        ("data-dir", "d", "", "--data-dir=d"),
        ("listen-client-urls", "http://:1", "", "--client-addr=[::]:1"),
        ("advertise-client-urls", "http://a:1", "", "--advertise-client-addr=a:1"),
        ("listen-peer-urls", "http://localhost:1", "", "--peer-addr=localhost:1"),
        ("initial-advertise-peer-urls", "http://a:1", "", "--advertise-peer-addr=a:1"),
        ("listen-metrics-urls", "http://a:1", "", "--ops-addr=a:1"),
        ("initial-cluster", "default=http://a:1,b=http://b:1", "", "--initial-cluster=default/a:1,b/b:1"),
        ("initial-cluster-state", "existing", "", "--form-cluster=false"),
        ("heartbeat-interval", "100", "", "--heartbeat-interval=100ms"),
        ("election-timeout", "1.5s", "", "--election-timeout=1500ms"),
        ("pre-vote", "False", "", "--pre-vote=false"),
        ("snapshot-catchup-entries", "7", "", "--trailing-entries=7"),
        ("cert-file", "c", "--key-file=k --listen-client-urls=https://a:1", "--client-tls-cert=c"),
        ("key-file", "k", "--cert-file=c --listen-client-urls=https://a:1", "--client-tls-key=k"),
        ("trusted-ca-file", "a", TLS, "--client-tls-client-ca=a"),
        ("client-cert-auth", "0", &format!("{TLS} --trusted-ca-file=a"), "--client-tls-client-ca=a"),
        ("peer-cert-file", "c", "--peer-key-file=k --peer-trusted-ca-file=a", "--peer-tls-cert=c"),
        ("peer-key-file", "k", "--peer-cert-file=c --peer-trusted-ca-file=a", "--peer-tls-key=k"),
        ("peer-trusted-ca-file", "a", "--peer-cert-file=c --peer-key-file=k", "--peer-tls-ca=a"),
        ("peer-client-cert-auth", "1", peers, "--peer-tls-ca=a"),
        ("peer-cert-allowed-hostname", "n", peers, "--peer-tls-allowed-name=n"),
        ("auth-token", "simple", "", "--auth-token=simple"),
        ("auth-token-ttl", "60", "", "--auth-token-ttl=60s"),
        ("bcrypt-cost", "5", "", "--bcrypt-cost=5"),
        ("max-request-bytes", "1048576", "", "--value-bytes-max=1MiB --request-bytes-max=1536KiB"),
        ("max-concurrent-streams", "0", "", "--streams-max=4294967295"),
        ("grpc-keepalive-interval", "2h0m0s", "", "--keepalive-interval=2h"),
        ("grpc-keepalive-timeout", "0", "", "--keepalive-timeout=0s"),
        ("watch-progress-notify-interval", "0.5s", "", "--watch-progress-interval=500ms"),
        ("quota-backend-bytes", "8Gi", "", "--quota-bytes=8GiB"),
        ("auto-compaction-mode", "revision", "", "=revision --auto-compaction-retention=0"),
        ("auto-compaction-retention", "1h0m0s", "", "--auto-compaction-retention=1h0m0s"),
        ("log-level", "fatal", "", "--log-level=error"),
        ("log-format", "json", "", "--log-format=json"),
        ("warning-unary-request-duration", "300ms", "", "--slow-request=300ms"),
    ];
    let applied = FLAGS.iter().filter(|flag| matches!(flag.support, Support::Applied(..)));
    assert_eq!(applied.map(|flag| flag.name).collect::<Vec<_>>(), rows.map(|row| row.0));
    for (name, value, others, expected) in rows {
        let flags = serve(&format!("etcd --{name}={value} {others}")).unwrap();
        assert!(flags.contains(expected), "{name}: {flags}");
        let variable = name.replace('-', "_").to_uppercase();
        assert_eq!(serve(&format!("ETCD_{variable}={value} etcd {others}")).unwrap(), flags);
        Config::load(flags.split(' '), |_| None).unwrap_or_else(|error| panic!("{name}: {error}"));
    }
}

#[test]
fn no_other_flag_or_variable_passes_in_silence() {
    for flag in FLAGS.iter().filter(|flag| !matches!(flag.support, Support::Applied(..))) {
        for name in [flag.name].into_iter().chain(flag.older_name) {
            let variable = format!("ETCD_{}", name.replace('-', "_").to_uppercase());
            let lines = [(format!("etcd --{name}=1"), flag.name), (format!("{variable}=1 etcd"), &variable)];
            for (line, origin) in lines {
                let said =
                    start(&line).map_or_else(|refusal| refusal, |(_, notices)| notices.remarks.concat());
                assert!(said.contains(origin), "{line}: {said}");
            }
        }
    }
}

#[test]
fn what_would_be_weakened_is_refused_with_the_reason() {
    for (line, part) in [
        ("etcd --no-such-flag", "--no-such-flag"),
        ("etcd --listen-client-urls unix://a", "http://host:port"),
        ("etcd --listen-client-urls https://localhost:2379", "--cert-file"),
        ("etcd --listen-client-urls http://a:1,http://a:2,http://a:3", "at most two"),
        ("etcd --initial-cluster a", "name=http://host:port"),
        ("etcd --client-cert-auth --cert-file a --listen-client-urls https://a:1", "--trusted-ca-file"),
        ("etcd --trusted-ca-file a", "--trusted-ca-file needs --cert-file"),
        ("etcd --peer-client-cert-auth", "--peer-client-cert-auth needs TLS among members"),
        ("etcd --listen-peer-urls https://localhost:1", "https:// needs TLS among members"),
        ("etcd --listen-metrics-urls https://a:1", "never speaks TLS"),
        ("etcd --log-outputs stderr,/var/log/etcd.log", "never to a file"),
        ("etcd --feature-gates SetMemberLocalAddr=true", "SetMemberLocalAddr"),
        ("etcd --feature-gates Misspelt=true", "--feature-gates"),
        ("ETCD_CLIENT_CRL_FILE=crl etcd", "ETCD_CLIENT_CRL_FILE is not supported as given: revocation lists"),
        ("ETCD_CONFIG_FILE=etcd.yml ETCD_WAL_DIR=wal etcd", "ETCD_WAL_DIR"),
        ("ETCD_FORCE_NEW_CLUSTER=True etcd", "kuberaft recover"),
        ("ETCD_MAX_TXN_OPS=1024 etcd", "at most 128"),
        ("ETCD_AUTO_TLS=maybe etcd", "invalid value `maybe` for ETCD_AUTO_TLS"),
        (&format!("ETCD_TLS_MIN_VERSION=TLS1.3 etcd {TLS}"), "ETCD_TLS_MIN_VERSION"),
        (&format!("etcd --cipher-suites=TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384 {TLS}"), "--cipher-suites"),
    ] {
        let error = serve(line).unwrap_err();
        assert!(error.contains(part), "{line}: {error}");
    }
}

#[test]
fn a_value_that_asks_for_nothing_more_is_accepted() {
    let suites = ["AES_128_GCM_SHA256", "AES_256_GCM_SHA384", "CHACHA20_POLY1305_SHA256"]
        .map(|cipher| format!("TLS_ECDHE_RSA_WITH_{cipher},TLS_ECDHE_ECDSA_WITH_{cipher}"));
    for line in [
        "ETCD_AUTO_TLS=false ETCD_PEER_AUTO_TLS=False ETCD_PROXY=off ETCD_CORS=* ETCD_CONFIG_FILE= etcd",
        "etcd --max-txn-ops=128 --force-new-cluster=0 --enable-grpc-gateway --wal-dir= --log-outputs=stdout",
        "etcd --tls-min-version=TLS1.3 --snapshot-count=1 --snapshot-count=2 --cert-file=",
        "KUBERAFT_PEER_SECRET_FILE=s etcd --peer-client-cert-auth --listen-peer-urls=https://a:1",
        &format!("etcd --tls-min-version=TLS1.2 --cipher-suites={} {TLS}", suites.join(",")),
    ] {
        serve(line).unwrap_or_else(|error| panic!("{line}: {error}"));
    }
}

#[test]
fn a_setting_that_does_not_count_gets_a_warning() {
    for (line, warning) in [
        ("ETCD_DATADIR=d etcd", "ETCD_DATADIR is unknown and has no effect; did you mean ETCD_DATA_DIR?"),
        ("ETCD_NAME=a etcd --name=b", "ETCD_NAME has no effect: --name overrides it"),
        ("KUBERAFT_DATA_DIR=d etcd", "KUBERAFT_DATA_DIR has no effect"),
        (
            "etcd --advertise-client-urls=http://a:1,http://b:1",
            "only the first URL of --advertise-client-urls",
        ),
    ] {
        let (_, Notices { warnings, .. }) = start(line).unwrap();
        assert!(matches!(&warnings[..], [only] if only.contains(warning)), "{line}: {warnings:?}");
    }
    let (_, notices) =
        start("ETCD_VERSION=3.6.0 ETCD_SERVICE_HOST=10.0.0.1 ETCD_DISCOVERY_PASSWORD=hush etcd").unwrap();
    assert!(notices.warnings.is_empty() && !notices.remarks.concat().contains("hush"), "{notices:?}");
}
