//! What the layers make of each other, and every refusal.

use std::error::Error;
use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::time::Duration;

use kuberaft_core::consensus::raft_settings;
use kuberaft_node::api::http::{AllowedHost, ConnectionSettings};
use kuberaft_platform::tls::{PeerSource, SecretSource};
use kuberaft_runtime::driver;

use super::builder::SettingsBuilder;
use super::error::{SettingError, SettingProblem};
use super::flags::{load_settings, parse_flags};
use super::settings::worker_threads;
use super::*;

type Loaded = Result<NodeSettings, Box<dyn Error>>;

fn load_with(args: impl IntoIterator<Item: AsRef<OsStr>>, env: impl Fn(&str) -> Option<OsString>) -> Loaded {
    let args = args.into_iter().map(|arg| arg.as_ref().into()).collect();
    Ok(load_settings(&parse_flags(args, env("HOME").as_ref())?, env)?)
}

fn load(args: &str) -> Loaded {
    load_with(args.split_whitespace(), |_| None)
}

fn refusal(args: &str) -> String {
    load(args).unwrap_err().to_string()
}

fn file(text: impl AsRef<[u8]>) -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), text).unwrap();
    file
}

fn load_file(text: impl AsRef<[u8]>) -> Loaded {
    let file = file(text);
    load_with(["--config".as_ref(), file.path().as_os_str()], |_| None)
}

fn load_env(args: &str, name: &'static str, value: &str) -> Loaded {
    load_with(args.split_whitespace(), |wanted| (wanted == name).then(|| value.into()))
}

#[test]
fn defaults_are_a_cluster_of_one() {
    let config = load("").unwrap();
    assert_eq!(config.name.as_str(), "1");
    assert_eq!(config.initial_cluster.peers().len(), 1);
    assert_eq!(config.initial_cluster.peers()[0].address, config.peer_addr);
    assert_eq!(config.data_dir, PathBuf::from("./kuberaft-data/1"));
    assert_eq!(config.raft, raft_settings());
    assert_eq!(config.service.request_timeout, Duration::from_secs(5));
    assert_eq!(config.service.value_bytes_max, 1_572_864);
    assert_eq!(config.lock_timeout, Some(Duration::from_secs(10)));
    let driver = driver::DriverSettings::default();
    assert_eq!(config.driver.disk_reserve_bytes, driver.disk_reserve_bytes);
    assert_eq!(config.driver.log_scrub_interval, driver.log_scrub_interval);
    assert_eq!(config.advertise_client_addr.unwrap().to_string(), "127.0.0.1:7001");
}

#[test]
fn what_is_kept_of_the_log_can_be_set() {
    let config =
        load("--trailing-entries 500 --transfer-log-entries-max 9000 --log-segment-bytes 1MiB").unwrap();
    assert_eq!((config.raft.trailing_entries, config.raft.transfer_log_entries_max), (500, 9000));
    assert_eq!(config.log_segment_bytes, 1 << 20);
    let defaults = load("").unwrap();
    assert_eq!((defaults.raft.trailing_entries, defaults.log_segment_bytes), (10_000, 64 << 20));
    for size in ["1KiB", "2GiB", "8GiB"] {
        let error = load(&format!("--log-segment-bytes {size}")).unwrap_err().to_string();
        assert!(error.contains("is not between 64KiB and 1GiB"), "{error}");
    }
}

#[test]
fn the_size_of_the_state_and_its_history_can_be_set() {
    const MINUTE: u64 = 60_000_000;
    let kept = |args: &str| {
        let retention = load(args).unwrap().retention;
        (retention.micros, retention.revisions, retention.quota_bytes)
    };
    assert_eq!(kept(""), (10 * MINUTE, u64::MAX, None));
    assert_eq!(
        kept("--quota-bytes=2GiB --auto-compaction-retention=1h"),
        (60 * MINUTE, u64::MAX, Some(2 << 30))
    );
    let by_revision = "--auto-compaction-mode=revision --auto-compaction-retention";
    assert_eq!(kept(&format!("{by_revision}=1000")), (u64::MAX, 1000, None));
    assert_eq!(kept(&format!("{by_revision}=0")), (u64::MAX, u64::MAX, None));
    assert_eq!(kept("--auto-compaction-retention=0"), (u64::MAX, u64::MAX, None));
    assert_eq!(load("--auto-compaction-retention=0").unwrap().retention.bytes, u64::MAX);
    assert!(refusal("--quota-bytes=0").contains("--quota-bytes must be greater than zero"));
    for args in
        ["--auto-compaction-retention=1000", "--auto-compaction-mode=revision", &format!("{by_revision}=-1")]
    {
        assert!(refusal(args).contains("expected a duration such as 10m"), "{args}");
    }
    let file =
        load_file("quota-bytes = '5MiB'\nauto-compaction-mode = 'revision'\nauto-compaction-retention = 7\n");
    assert_eq!(file.unwrap().retention.revisions, 7);
}

#[test]
fn leases_need_followers_that_ignore_other_candidates() {
    let config = load("--lease-reads --clock-drift-ppm 500 --disk-stall-timeout 3s").unwrap();
    assert!(config.raft.lease_reads && config.raft.clock_drift_ppm == 500);
    assert_eq!(config.raft.disk_stall_timeout, Duration::from_secs(3));
    load("--lease-reads --check-quorum=false").unwrap_err();
}

#[test]
fn the_disk_reserve_is_a_size_from_any_layer() {
    let bytes = |config: Loaded| config.unwrap().driver.disk_reserve_bytes;
    assert_eq!(bytes(load("--disk-reserve=1GiB")), 1 << 30);
    assert_eq!(bytes(load("--disk-reserve=0")), 0);
    assert_eq!(bytes(load_env("", "KUBERAFT_DISK_RESERVE", "200000")), 200_000);
    assert_eq!(bytes(load_file("disk-reserve = '5MiB'\n")), 5 << 20);
    assert!(refusal("--disk-reserve=much").contains("--disk-reserve"));
}

#[test]
fn others_are_told_a_peer_address_that_they_can_dial() {
    let told = |args: &str| load(args).unwrap().advertise_peer_addr.map(|address| address.to_string());
    assert_eq!(told("").unwrap(), "127.0.0.1:7000");
    assert_eq!(told("--peer-addr 0.0.0.0:7000 --insecure-peers"), None);
    let listed = "--name 1 --initial-cluster 1/a:1,2/b:1 --peer-addr 0.0.0.0:7000 --insecure-peers";
    assert_eq!(told(listed).unwrap(), "a:1");
    assert_eq!(told(&format!("{listed} --advertise-peer-addr c:1")).unwrap(), "c:1");
    assert_eq!(told(&format!("{listed} --hide-peer-addr")), None);
    let joining = "--name 3 --initial-cluster 1/a:1,2/b:1 --join wait --peer-addr d:1 --insecure-peers";
    assert_eq!(told(joining).unwrap(), "d:1");
}

#[test]
fn the_older_spellings_of_flags_work() {
    let config = load(
        "--http_addr=127.0.0.1:8001 --raft_addr=127.0.0.1:8000 --raft_id=2 \
         --raft_cluster=1/127.0.0.1:7000,2/127.0.0.1:8000,3/127.0.0.1:9000",
    )
    .unwrap();
    assert_eq!(config.name.as_str(), "2");
    assert_eq!(config.client_addr.to_string(), "127.0.0.1:8001");
    assert_eq!(config.peer_addr.to_string(), "127.0.0.1:8000");
    assert_eq!(config.initial_cluster.names(), "1, 2, 3");
    assert_eq!(config.data_dir, PathBuf::from("./kuberaft-data/2"));
}

#[test]
fn flag_wins_over_environment_over_file_over_default() {
    let file = file("request-timeout = '3s'\n");
    let path = file.path().display();
    let timeout = |config: NodeSettings| config.service.request_timeout.as_secs();
    let env = "KUBERAFT_REQUEST_TIMEOUT";
    assert_eq!(timeout(load("").unwrap()), 5);
    assert_eq!(timeout(load(&format!("--config {path}")).unwrap()), 3);
    assert_eq!(timeout(load_env(&format!("--config {path}"), env, "2s").unwrap()), 2);
    assert_eq!(timeout(load_env(&format!("--config {path} --request-timeout=1s"), env, "2s").unwrap()), 1);
    assert_eq!(timeout(load_env("", "KUBERAFT_CONFIG", &path.to_string()).unwrap()), 3);
}

#[test]
fn an_empty_variable_counts_as_unset_and_foreign_ones_are_ignored() {
    assert!(load_env("", "KUBERAFT_OPS_ADDR", "").unwrap().ops_addr.is_none());
    assert!(load_env("", "KUBERAFT_SERVICE_HOST", "10.0.0.1").is_ok());
}

#[test]
fn a_file_sets_every_kind_of_value() {
    let config = load_file(
        "name = 'b'\ninitial-cluster = 'a/h:1,b/h:2'\npre-vote = false\nworker-threads = 3\n\
         key-bytes-max = 100\nvalue-bytes-max = '1KiB'\nlog-format = 'json'\n",
    )
    .unwrap();
    assert_eq!(config.name.as_str(), "b");
    assert!(!config.raft.pre_vote && config.raft.check_quorum);
    assert_eq!(config.worker_threads, 3);
    assert_eq!((config.service.key_bytes_max, config.service.value_bytes_max), (100, 1024));
    assert_eq!(config.log.format, LogFormat::Json);
}

#[test]
fn a_file_is_read_as_people_write_it() {
    let text = "\u{feff}name = 'a' # f\u{fc}r uns\r\ninitial-cluster = ['a/:7100', 'b/h:2']\r\nallowed-hosts = []\r\n\
                client-addr = ':7101'\r\nquota-bytes = 1e9\r\nrequest-memory = '1.5Mi'\r\nlock-timeout = '1h30m'\r\n";
    let config = load_file(text).unwrap();
    assert_eq!(config.initial_cluster, "a/127.0.0.1:7100,b/h:2".parse().unwrap());
    assert!(config.client_addr.is_wildcard() && config.client_addr.port == 7101);
    assert_eq!(config.retention.quota_bytes, Some(1_000_000_000));
    assert_eq!(config.request_memory_bytes, Some(3 << 19));
    assert_eq!(config.lock_timeout, Some(Duration::from_mins(90)));
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(load_file(utf16).unwrap(), config);
    assert_eq!(load_file("allowed-hosts = ['a.example', '*.b']").unwrap().allowed_hosts.len(), 2);
    let latin1 = load_file(b"\n# f\xfcr uns").unwrap_err().to_string();
    assert!(latin1.contains("line 2") && latin1.contains("Latin-1"), "{latin1}");
}

#[test]
fn a_tilde_is_the_home_folder_in_every_layer() {
    let file = file("data-dir = '~/kv'\n");
    for args in [format!("--config {}", file.path().display()), "--data-dir=~/kv".to_owned()] {
        assert_eq!(load_env(&args, "HOME", "/home/a").unwrap().data_dir, PathBuf::from("/home/a/kv"));
    }
    let environment = |name: &str| match name {
        "HOME" => Some("/home/a".into()),
        "KUBERAFT_PEER_SECRET_FILE" => Some("~/secret".into()),
        _ => None,
    };
    let peer = load_with(["--name=a"], environment).unwrap().tls.peer;
    let Some(PeerSource::Secret(secret)) = peer else { panic!("{peer:?}") };
    assert_eq!(secret.source, SecretSource::File("/home/a/secret".into()));
}

#[test]
fn wrong_files_are_told_what_is_wrong() {
    let check = |text: &str, part: &str| {
        let message = load_file(text).unwrap_err().to_string();
        assert!(message.starts_with("configuration file /") && message.contains(part), "{text}: {message}");
    };
    check("nmae = 'a'", "unknown key `nmae`; did you mean `name`?");
    check("client_addr = 'a:1'", "unknown key `client_addr`; did you mean `client-addr`?");
    check("KUBERAFT_DATA_DIR = 'a'", "did you mean `data-dir`?");
    check("zzz = 'a'", "unknown key `zzz`; the keys are: name, initial-cluster");
    check("initial-cluster = [1]", "`initial-cluster` must be a string or a list of strings");
    check("name = 1.10", "`name` must be in quotes");
    check("data-dir = '~/kv'", "HOME is not set");
    check("config = 'other.toml'", "unknown key `config`");
    check("name = 'a", "TOML parse error");
    check("name = 'a'\nname = 'b'", "duplicate key");
    check("request-timeout = 5", "`request-timeout`: invalid value `5`: a duration is a number and a unit");
    check("pre-vote = 'maybe'", "`pre-vote`: invalid value `maybe`; use one of true, false");
    check("log-format = 'xml'", "use one of text, json");
    check("worker-threads = 0", "`worker-threads`: invalid value `0`");
    check("limits = { key = 1 }", "`limits`");
    check("name = ['a']", "`name` must be a string, a number or a boolean");
    let missing = refusal("--config /nowhere/kuberaft.toml");
    assert!(missing.contains("cannot read the configuration file /nowhere/kuberaft.toml"), "{missing}");
}

#[test]
fn a_wrong_value_counts_even_where_it_is_overridden() {
    let file = file("request-timeout = 'soon'\n");
    let args = format!("--config {} --request-timeout=1s", file.path().display());
    assert!(refusal(&args).contains("invalid value `soon`"));
    let message =
        load_env("--election-timeout 1s", "KUBERAFT_ELECTION_TIMEOUT", "soon").unwrap_err().to_string();
    assert!(
        message.starts_with("environment variable KUBERAFT_ELECTION_TIMEOUT: invalid value `soon`"),
        "{message}"
    );
}

#[test]
fn what_cannot_work_together_is_refused() {
    let check = |args: &str, part: &str| {
        let message = refusal(args);
        assert!(message.contains(part), "{args}: {message}");
    };
    check("--initial-cluster 1/a:1,2/b:1", "specify which of its members this node is (1, 2)");
    check("--name 3 --initial-cluster 1/a:1,2/b:1", "--name 3 is not in --initial-cluster, which lists 1, 2");
    check("--advertise-peer-addr 0.0.0.0:7000", "specify the address at which peers reach this node");
    check(
        "--name 3 --initial-cluster 1/a:1 --join auto --peer-addr 0.0.0.0:7000 --insecure-peers",
        "set --advertise-peer-addr",
    );
    check("--initial-cluster 1:a:1", "expected name/host:port");
    check("--name ../x", "invalid name `../x`");
    check("--peer-addr 127.0.0.1:0", "--peer-addr 127.0.0.1:0 has port 0");
    check("--client-addr a:1 --peer-addr a:1", "--client-addr and --peer-addr are both a:1");
    check("--ops-addr 127.0.0.1:7001", "--client-addr and --ops-addr are both 127.0.0.1:7001");
    check("--advertise-client-addr 0.0.0.0:7001", "is a wildcard or has port 0");
    check("--heartbeat-interval 200ms", "at most half of the election timeout, 300 ms");
    check("--heartbeat-interval 0s", "must be positive");
    check("--request-timeout 0s", "--request-timeout must be greater than zero");
    check("--value-bytes-max 2MiB", "--request-bytes-max 2MiB is too small");
    check("--request-bytes-max 1GiB", "exceeds 11MiB");
    check("--key-bytes-max 20481", "--key-bytes-max 20481 exceeds 20KiB");
    check("--key-bytes-max 0", "--key-bytes-max must be greater than zero");
    check("--log-level kuberaft=loud", r#"--log-level: invalid log level "kuberaft=loud""#);
    check("--discovery dns", "possible values: static, kube");
    check("--discovery kube", "--discovery kube needs --name");
    check("--frobnicate", "unexpected argument '--frobnicate'");
    check("--name 1 --name 2", "cannot be used multiple times");
    check("stray", "unexpected argument 'stray'");
}

#[test]
fn streams_and_keep_alive_can_be_set() {
    let further = |args: &str| load(args).unwrap();
    assert!(
        further("").connections == ConnectionSettings::default() && further("").may_form_cluster.is_none()
    );
    let set = further("--streams-max=7 --stream-memory=1Gi --keepalive-interval=0 --keepalive-timeout=1.5s")
        .connections;
    assert_eq!((set.streams_max, set.stream_memory_bytes), (7, Some(1 << 30)));
    assert_eq!(
        (set.keepalive_interval, set.keepalive_timeout),
        (Duration::ZERO, Duration::from_millis(1500))
    );
    assert!(
        refusal("--streams-max=0").contains("--streams-max")
            && refusal("--stream-memory=0").contains("greater than zero")
    );
    assert!(refusal(&format!("{POD} --form-cluster=false")).contains("cannot be used with"));
}

#[test]
fn booleans_may_stand_without_a_value() {
    assert!(!load("--pre-vote=false").unwrap().raft.pre_vote);
    assert!(load("--pre-vote --check-quorum=true").unwrap().raft.pre_vote);
}

#[test]
fn the_own_entry_may_differ_from_the_peer_address() {
    let config = load(
        "--name a --peer-addr 0.0.0.0:7000 --client-addr 0.0.0.0:7001 --initial-cluster a/node-a:9000 --insecure-peers",
    );
    let config = config.unwrap();
    assert_eq!(config.peer_addr.to_string(), "0.0.0.0:7000");
    assert_eq!(config.advertise_client_addr.unwrap().to_string(), "node-a:7001");
}

#[test]
fn a_port_still_to_be_chosen_is_advertised_once_bound() {
    assert_eq!(load("--client-addr 127.0.0.1:0").unwrap().advertise_client_addr, None);
}

const POD: &str = "--discovery kube --name kv-1 --kube-namespace ns --kube-statefulset kv --kube-service kv-peers \
    --kube-latch kv-cluster --client-addr 0.0.0.0:7001 --peer-addr 0.0.0.0:7000 --pod-ip 10.0.0.7 \
    --kube-peer-secret kv-peer";

#[test]
fn a_pod_knows_itself_and_its_stateful_set() {
    let config = load(POD).unwrap();
    assert_eq!(config.lock_timeout, None, "as long as it takes");
    let pod = config.kubernetes.unwrap();
    assert_eq!((pod.namespace.as_str(), pod.stateful_set.as_str(), pod.members_max), ("ns", "kv", 9));
    assert_eq!(config.initial_cluster.peers().len(), 1);
    assert_eq!(config.initial_cluster.peers()[0].address.to_string(), "kv-1.kv-peers.ns.svc:7000");
    assert_eq!(config.advertise_client_addr.unwrap().to_string(), "10.0.0.7:7001");
    assert_eq!(config.advertise_peer_addr, None, "peers look up the name");
    assert_eq!(load("").unwrap().kubernetes, None);
}

#[test]
fn a_pod_that_does_not_know_itself_is_refused() {
    let without = |flag: &str| {
        let words: Vec<&str> = POD.split_whitespace().collect();
        let at = words.iter().position(|word| *word == flag).unwrap();
        refusal(&[&words[..at], &words[at + 2..]].concat().join(" "))
    };
    for flag in ["--name", "--kube-namespace", "--kube-statefulset", "--kube-service", "--kube-latch"] {
        assert!(without(flag).contains(&format!("needs {flag}")), "{flag}");
    }
    assert!(refusal(&format!("{POD} --initial-cluster kv-1/a:1")).contains("cannot be used with"));
    assert!(refusal(&POD.replace("kv-1", "kv-x")).contains("expected kv-<ordinal>"));
}

#[test]
fn certificate_key_and_authority_come_together_from_any_layer() {
    let config = load("--peer-tls-cert=c --peer-tls-key=k --peer-tls-ca=a --tls-reload-interval=5s").unwrap();
    let Some(PeerSource::Files(peer)) = config.tls.peer else { panic!("{:?}", config.tls.peer) };
    assert_eq!((peer.identity.cert, peer.identity.key, peer.ca), ("c".into(), "k".into(), "a".into()));
    assert_eq!((config.tls.client, config.tls.reload_interval), (None, Duration::from_secs(5)));
    let file =
        load_file("client-tls-cert = 'c'\nclient-tls-key = 'k'\nclient-tls-client-ca = 'a'\n").unwrap();
    assert_eq!(file.tls.client.unwrap().client_ca, Some("a".into()));
    assert!(load("").unwrap().tls.peer.is_none());
    for (args, part) in [
        ("--peer-tls-cert=c", "--peer-tls-cert also needs --peer-tls-key"),
        ("--peer-tls-cert=c --peer-tls-key=k", "--peer-tls-cert also needs --peer-tls-ca"),
        ("--peer-tls-ca=a", "--peer-tls-ca also needs --peer-tls-cert"),
        ("--peer-tls-allowed-name=n", "--peer-tls-allowed-name also needs --peer-tls-cert"),
        ("--client-tls-key=k", "--client-tls-key also needs --client-tls-cert"),
        ("--client-tls-client-ca=a", "--client-tls-client-ca also needs --client-tls-cert"),
        ("--tls-reload-interval=0s", "--tls-reload-interval must be greater than zero"),
    ] {
        let error = refusal(args);
        assert!(error.contains(part), "{args}: {error}");
    }
    let error = load_env("", "KUBERAFT_PEER_TLS_CA", "a").unwrap_err().to_string();
    assert!(error.contains("--peer-tls-ca also needs --peer-tls-cert"), "{error}");
}

#[test]
fn a_plain_peer_port_that_others_can_reach_must_be_wanted() {
    for address in ["0.0.0.0:7000", "[::]:7000", "10.0.0.1:7000", "node-a:7000"] {
        let alone = format!("--peer-addr {address} --advertise-peer-addr node-a:7000");
        let error = refusal(&alone);
        assert!(error.contains("--peer-secret-file") && error.contains("--insecure-peers"), "{error}");
        for identity in
            ["--insecure-peers", "--peer-secret-file=s", "--peer-tls-cert=c --peer-tls-key=k --peer-tls-ca=a"]
        {
            load(&format!("{alone} {identity}")).unwrap();
        }
        assert!(refusal(&format!("{alone} --insecure-peers=false")).contains("--insecure-peers"));
    }
    for address in
        ["127.0.0.1:7000", "127.3.2.1:7000", "[::1]:7000", "localhost:7000", "[::ffff:127.0.0.1]:7000"]
    {
        load(&format!("--peer-addr {address}")).unwrap();
    }
}

#[test]
fn members_identify_themselves_in_one_way() {
    let files = "--peer-tls-cert=c --peer-tls-key=k --peer-tls-ca=a";
    assert!(refusal("--kube-peer-secret=s").contains("needs --discovery kube"));
    for twice in [
        format!("--peer-secret-file=s {files}"),
        format!("{POD} {files}"),
        format!("{POD} --peer-secret-file=s"),
    ] {
        assert!(refusal(&twice).contains("cannot be used with"), "{twice}");
    }
    let config = load("--peer-secret-file=s --peer-certificate-lifetime=2s").unwrap();
    let Some(PeerSource::Secret(secret)) = config.tls.peer else { panic!("{:?}", config.tls.peer) };
    assert_eq!((secret.source, secret.lifetime), (SecretSource::File("s".into()), Duration::from_secs(2)));
}

#[test]
fn io_threads_grow_with_the_cores_that_a_node_is_meant_to_use() {
    assert_eq!([1, 2, 4, 8, 16, 128].map(|cores| worker_threads(cores, None)), [1, 2, 2, 4, 8, 16]);
    assert_eq!([1, 8, 200].map(|cpus| worker_threads(24, Some(cpus))), [2, 4, 12]);
}

#[test]
fn the_fairness_slack_can_be_set_and_is_never_zero() {
    let slack = |args: &[&str]| load_with(args, |_| None).ok().map(|node| node.fairness_slack_percent);
    assert_eq!(slack(&[]), Some(50));
    assert_eq!([slack(&["--fairness-slack=200"]), slack(&["--fairness-slack=0"])], [Some(200), None]);
}

#[test]
fn the_help_shows_the_defaults_that_apply() {
    assert_eq!(load("").unwrap(), NodeSettings::default());
    // Some settings count only in a pod.
    let pod = "--discovery=kube --name=kv-1 --kube-namespace=n --kube-statefulset=kv --kube-service=s --kube-latch=l";
    for setting in Setting::ALL.iter().filter(|setting| **setting != Setting::Discovery) {
        for default in setting.argument().get_default_values() {
            let flag = format!("{}={}", setting.flag(), default.display());
            assert_eq!(load(&format!("{pod} {flag}")).unwrap(), load(pod).unwrap(), "{flag}");
        }
    }
}

#[test]
fn a_variable_that_clap_reads_is_that_of_its_setting() {
    for setting in Setting::ALL {
        if let Some(variable) = setting.argument().get_env() {
            assert_eq!(variable, OsStr::new(&setting.variable()));
        }
    }
}

#[test]
fn allowed_hosts_add_up_over_the_layers() {
    let file = file("allowed-hosts = ['a', 'b']");
    let args = format!("--config {} --allowed-hosts d,e --allowed-hosts f", file.path().display());
    let hosts = load_env(&args, "KUBERAFT_ALLOWED_HOSTS", "c").unwrap().allowed_hosts;
    assert_eq!(hosts, ["a", "b", "c", "d", "e", "f"].map(|name| AllowedHost::Name(name.into())));
}

#[test]
fn a_typed_value_wins_over_a_variable_once_it_is_claimed() {
    let env = |name: &str| (name == "KUBERAFT_REQUEST_TIMEOUT").then(|| "2s".into());
    let mut builder = SettingsBuilder::new(None);
    builder.node.service.request_timeout = Duration::from_secs(1);
    assert_eq!(builder.clone().build(env).unwrap().service.request_timeout, Duration::from_secs(2));
    builder.claim(Setting::RequestTimeout);
    assert_eq!(builder.build(env).unwrap().service.request_timeout, Duration::from_secs(1));
}

#[test]
fn an_error_has_its_settings_as_fields() {
    let error = |loaded: Loaded| *loaded.unwrap_err().downcast::<SettingError>().unwrap();
    assert_eq!(error(load("--heartbeat-interval=1s")).setting, Setting::HeartbeatInterval);
    assert_eq!(error(load_env("", "KUBERAFT_CPUS", "0")).setting, Setting::Cpus);
    assert_eq!(error(load_file("pre-vote = 2")).setting, Setting::PreVote);
    assert_eq!(error(load_file("zzz = 2")).setting, Setting::ConfigFile);

    let clash = error(load("--ops-addr=127.0.0.1:7001"));
    assert_eq!(clash.setting, Setting::ClientAddr);
    assert!(matches!(clash.problem, SettingProblem::SameAddress { other: Setting::OpsAddr, .. }));
    let message =
        clash.message(|setting| if setting == Setting::OpsAddr { "--metrics" } else { setting.flag() });
    assert!(message.starts_with("--client-addr and --metrics are both"), "{message}");
}

#[test]
fn access_settings_that_lack_their_counterpart_are_refused() {
    let keys = "--service-account-audience=a --service-account-keys=/nowhere";
    for (args, message) in [
        ("--auth-configmap=m", "--auth-configmap needs --discovery kube"),
        (&format!("{POD} --token-review"), "--token-review needs --service-account-audience"),
        ("--service-account-audience=a", "needs --service-account-keys or --discovery kube"),
        (keys, "--service-account-keys and --service-account-issuer must be used together"),
        (&format!("{keys} --service-account-issuer=i"), "--service-account-keys /nowhere: "),
        (&format!("{POD} --service-account-audience="), "--service-account-audience is empty"),
        ("--audit-level=all", "--audit-level needs --audit-log"),
        ("--auth-token-ttl=1ms", "--auth-token-ttl must be at least a second"),
        ("--auth-token=x", "--auth-token: expected `simple`"),
    ] {
        assert!(refusal(args).contains(message), "{args}: {}", refusal(args));
    }
}

/// The flags by which the members of a release generate their credentials.
const RELEASE: &str = "--auth-configmap=kv-access --kube-credentials=kv-credentials";
const SERVER_TLS: &str = "--client-tls-cert=c --client-tls-key=k";

#[test]
fn a_node_that_other_hosts_can_reach_is_closed_to_them_unless_it_is_opened() {
    use kuberaft_node::service::OpenTo::{AsDeclared, Everyone, Nobody, Trusted};
    for (args, unset) in [
        ("", Everyone),
        ("--client-addr=localhost:7001", Everyone),
        ("--client-addr=[::1]:7001", Everyone),
        ("--client-addr=0.0.0.0:7001", Trusted),
        ("--client-addr=[::]:7001", Trusted),
        ("--client-addr=:7001", Trusted),
        ("--client-addr=10.0.0.1:7001", Trusted),
        ("--client-addr=kv.example:7001", Trusted),
        ("--etcd-addr=0.0.0.0:2379", Trusted),
        (POD, Trusted),
        (&format!("{POD} {RELEASE}"), AsDeclared),
    ] {
        let open_to = |more: &str| load(&format!("{args} {more}")).unwrap().access.auth.open_to;
        let found = ["", "--auth-required=false", "--auth-required=true", "--auth-required"].map(open_to);
        assert_eq!(found, [unset, Everyone, Nobody, Nobody], "{args}");
    }
    let by_variable = |value| load_env("--client-addr=:7001", "KUBERAFT_AUTH_REQUIRED", value).unwrap();
    assert_eq!(["false", ""].map(|value| by_variable(value).access.auth.open_to), [Everyone, Trusted]);
}

#[test]
fn the_client_port_demands_what_its_files_imply_unless_it_is_told() {
    let verifying = format!("{SERVER_TLS} --client-tls-client-ca=ca");
    let issuing = format!("{POD} {RELEASE} --kube-tls-names=kv,kv.ns.svc");
    // Whether it serves plain text next to TLS, and whether a certificate is verified but not required.
    for (args, required, expected) in [
        ("", "", (false, false)),
        ("", "nothing", (false, false)),
        (SERVER_TLS, "", (false, false)),
        (SERVER_TLS, "tls", (false, false)),
        (SERVER_TLS, "nothing", (true, false)),
        (&verifying, "", (false, false)),
        (&verifying, "certificate", (false, false)),
        (&verifying, "tls", (false, true)),
        (&verifying, "nothing", (true, true)),
        (&issuing, "", (true, true)),
        (&issuing, "tls", (false, true)),
        (&issuing, "certificate", (false, false)),
    ] {
        let config = load_env(args, "KUBERAFT_CLIENT_TLS_REQUIRE", required).unwrap();
        let is_optional = config.ports.client_tls.is_certificate_optional;
        assert_eq!((config.serves_plain_text, is_optional), expected, "{args} {required}");
        assert_eq!(config.access.auth.is_certificate_optional, is_optional, "{args} {required}");
    }
    assert_eq!(load(&issuing).unwrap().release.tls_names, ["kv", "kv.ns.svc"]);
}

#[test]
fn a_demand_that_the_client_port_cannot_meet_is_refused() {
    for (args, message) in [
        ("--client-tls-require=tls", "--client-tls-require also needs --client-tls-cert"),
        (&format!("{SERVER_TLS} --client-tls-require=certificate"), "also needs --client-tls-client-ca"),
        ("--client-tls-require=always", "nothing, tls, certificate"),
        (&format!("{POD} --kube-tls-names=kv"), "--kube-tls-names needs --kube-credentials"),
        (&format!("{POD} --kube-credentials=c"), "--kube-credentials needs --auth-configmap"),
        (
            &format!("{POD} {RELEASE} --kube-tls-names=kv {SERVER_TLS}"),
            "cannot be used with --client-tls-cert",
        ),
        (RELEASE, "needs --discovery kube"),
    ] {
        assert!(refusal(args).contains(message), "{args}: {}", refusal(args));
    }
}
