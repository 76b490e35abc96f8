//! The released types give the results that they were released with.

use clap::error::ErrorKind;
use clap::{Args, Command, FromArgMatches};

use super::run::settings;
use super::{Config, ConfigError, RunOptions};
use crate::config::flags::{load_settings, parse_flags};
use crate::config::{NodeSettings, PeerTlsFlags};
use crate::tls::PeerSource;

fn load(args: &str) -> Result<Config, ConfigError> {
    Config::load(args.split_whitespace(), |_| None)
}

fn load_internal(args: &str) -> Result<NodeSettings, String> {
    let flags = parse_flags(args.split_whitespace().map(Into::into).collect(), None).unwrap();
    load_settings(&flags, |_| None).map_err(|error| error.to_string())
}

#[test]
fn a_config_and_its_options_lose_no_setting() {
    assert_eq!(settings(&load("").unwrap(), &RunOptions::default()), NodeSettings::default());
    let args = "--name=b --initial-cluster=a/h:1,b/h:2 --join=wait --ops-addr=:9 --election-timeout=2s \
                --request-timeout=1s --shutdown-timeout=2s --shutdown-delay=3s --checkpoint-interval=4s \
                --quota-bytes=1Gi --peer-secret-file=s --log-format=json --form-cluster=false --streams-max=7 \
                --bcrypt-cost=5 --log-retention-bytes=9 --fairness-slack=200";
    let mut options = RunOptions {
        may_form_cluster: false,
        log_retention_bytes: 9,
        fairness_slack_percent: 200,
        ..RunOptions::default()
    };
    options.connections.streams_max = 7;
    options.access.auth.bcrypt_cost = 5;
    assert_eq!(settings(&load(args).unwrap(), &options), load_internal(args).unwrap());
}

#[test]
fn each_problem_is_its_released_variant_with_the_same_message() {
    let pod = "--discovery=kube --name=kv-1";
    for (args, variant) in [
        ("--config=/nowhere", r#"FileRead { path: "/nowhere""#),
        ("--initial-cluster=a/h:1,b/h:2", r#"NameMissing("a, b")"#),
        ("--name=c --initial-cluster=a/h:1", "NotAMember"),
        (pod, r#"KubeFlagMissing("kube-statefulset")"#),
        (&format!("{pod} --initial-cluster=a/h:1"), "KubeInitialCluster"),
        (&format!("{pod} --kube-statefulset=db"), "KubeName"),
        ("--kube-peer-secret=s", "KubeSecretOutside"),
        ("--peer-addr=h:0", "PeerPortZero"),
        ("--ops-addr=127.0.0.1:7000", r#"SameAddress { first: "--peer-addr", second: "--ops-addr""#),
        ("--advertise-peer-addr=:1", r#"Advertise { flag: "advertise-peer-addr""#),
        ("--name=c --initial-cluster=a/h:1 --join=auto --peer-addr=:1 --insecure-peers", "PeerAddress"),
        ("--heartbeat-interval=1s", "Raft(Heartbeat"),
        ("--client-tls-key=k", r#"TlsPart { given: "client-tls-key", missing: "client-tls-cert" }"#),
        (
            "--peer-secret-file=s --peer-tls-cert=c --peer-tls-key=k --peer-tls-ca=a",
            r#"PeersTwice { one: "peer-secret-file", other: "peer-tls-cert" }"#,
        ),
        ("--peer-addr=:1", "InsecurePeers"),
        ("--watch-progress-interval=1ms", "ProgressInterval"),
        ("--stream-memory=0", r#"Zero("stream-memory")"#),
        ("--value-bytes-max=2Mi", "Limits"),
        ("--request-bytes-max=1Gi", "RequestTooLarge"),
        ("--key-bytes-max=1Mi", "KeyTooLarge"),
        ("--log-segment-bytes=1", "SegmentBytes"),
        ("--auto-compaction-retention=7", r#"Retention("7")"#),
        ("--log-level=a=loud", "LogLevel"),
    ] {
        let error = load(args).unwrap_err();
        assert!(format!("{error:?}").starts_with(variant), "{args}: {error:?}");
        assert_eq!(error.to_string(), load_internal(args).unwrap_err());
    }
}

#[test]
fn an_error_of_a_variable_or_the_file_says_where_it_is() {
    let error = Config::load(["--cpus=1"], |name| (name == "KUBERAFT_PRE_VOTE").then(|| "2".into()));
    let Err(ConfigError::Environment { variable, message }) = error else { panic!("{error:?}") };
    assert_eq!([variable, message], ["KUBERAFT_PRE_VOTE", "invalid value `2`; use one of true, false"]);

    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "nmae = 'a'").unwrap();
    let error = load(&format!("--config={}", file.path().display()));
    let Err(ConfigError::File { path, message }) = error else { panic!("{error:?}") };
    assert_eq!((&*path, &*message), (file.path(), "unknown key `nmae`; did you mean `name`?"));
}

#[test]
fn other_problems_are_errors_of_the_command_line() {
    for (args, kind, text) in [
        ("--help", ErrorKind::DisplayHelp, "The flags of `serve`"),
        ("--cpus=0", ErrorKind::ValueValidation, "error: invalid value '0' for '--cpus <COUNT>'"),
        ("--audit-level=all", ErrorKind::ValueValidation, "error: --audit-level needs --audit-log\n"),
        ("--discovery=kube --form-cluster=false", ErrorKind::ArgumentConflict, "error: --form-cluster=false"),
    ] {
        let Err(ConfigError::Flags(error)) = load(args) else { panic!("{args}") };
        assert!(error.kind() == kind && error.to_string().starts_with(text), "{args}: {error}");
    }
}

#[test]
fn the_flags_of_peer_tls_stand_alone() {
    let settings = |args: &str| {
        let command = PeerTlsFlags::augment_args(Command::new("x")).mut_args(|argument| argument.env(None));
        let matches = command.no_binary_name(true).try_get_matches_from(args.split_whitespace()).unwrap();
        PeerTlsFlags::from_arg_matches(&matches).unwrap().settings()
    };
    assert_eq!(settings("").unwrap(), None);
    assert!(matches!(settings("--peer-secret-file=s"), Ok(Some(PeerSource::Secret(_)))));
    let files = "--peer-tls-cert=c --peer-tls-key=k --peer-tls-ca=a --peer-tls-allowed-name=n";
    assert_eq!(settings(files).unwrap(), load(files).unwrap().tls.peer);
    let part = settings("--peer-tls-ca=a");
    assert!(matches!(part, Err(ConfigError::TlsPart { given: "peer-tls-ca", missing: "peer-tls-cert" })));
}
