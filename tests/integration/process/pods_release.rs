//! Nodes as the pods of a Helm release, which generate their CA and their applications' passwords.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::Stdio;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use kuberaft_client::store::Store;
use serde_json::{Value, json};
use socket2::{Domain, Socket, Type};

use crate::harness::{PATIENCE, Pods, Process, program, runtime, said, until};

fn declare(pods: &Pods, document: &Value) {
    let applications = json!([{"name": "shop", "namespace": "ns", "secretName": "shop", "prefix": "shop/"}]);
    let data = json!({"access.yaml": document.to_string(), "applications.json": applications.to_string()});
    let map =
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "kv-access"}, "data": data});
    pods.server.put("configmaps", map);
}

/// Starts one member with the objects that the chart renders, and waits until application `shop` has a password.
fn install(document: &Value) -> Pods {
    let mut pods = Pods::prepare(1);
    let flags = "--auth-configmap=kv-access --kube-credentials=kv-credentials --kube-tls-names=127.0.0.1 --bcrypt-cost=4";
    pods.cluster.nodes[0].flags.extend(flags.split(' ').map(String::from));
    for name in ["kv-credentials", "kv-administrator", "shop"] {
        pods.server.put("secrets", json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}}));
    }
    declare(&pods, document);
    pods.cluster.start_all();
    until("the application's Secret is filled", || secret(&pods, "shop", "password"));
    pods
}

fn secret(pods: &Pods, name: &str, key: &str) -> Option<String> {
    let encoded = pods.server.get("secrets", name)?["data"][key].as_str()?.to_owned();
    String::from_utf8(BASE64_STANDARD.decode(encoded).unwrap()).ok()
}

/// Writes the application's Secret into directory `secret`, as the kubelet does: each file is whole, old or new.
fn mount(pods: &Pods) -> PathBuf {
    let directory = pods.cluster.directory.path().join("secret");
    fs::create_dir_all(&directory).unwrap();
    for (name, content) in [
        ("endpoints", format!("https://{}", pods.cluster.addresses()[0])),
        ("username", "shop".to_owned()),
        ("password", secret(pods, "shop", "password").unwrap()),
        ("ca.crt", secret(pods, "shop", "ca.crt").unwrap()),
    ] {
        fs::write(directory.join("part"), content).unwrap();
        fs::rename(directory.join("part"), directory.join(name)).unwrap();
    }
    directory
}

/// Stores the application's next password, as `kuberaft rotate` does. The old one is valid until this Unix time.
fn rotate(pods: &Pods, password: &str, previous_until_s: u64) {
    let mut secrets: Value =
        serde_json::from_str(&secret(pods, "kv-credentials", "credentials.json").unwrap()).unwrap();
    secrets["generation"] = json!(secrets["generation"].as_u64().unwrap() + 1);
    secrets["passwords"]["shop"] = json!({"text": password, "previous_until_s": previous_until_s});
    let mut object = pods.server.get("secrets", "kv-credentials").unwrap();
    object["data"]["credentials.json"] = json!(BASE64_STANDARD.encode(secrets.to_string()));
    pods.server.put("secrets", object);
}

fn ask(pods: &Pods, line: &str) -> (Option<i32>, String) {
    said(&pods.cluster.command(&line.split(' ').chain(["--timeout=30s"]).collect::<Vec<_>>()))
}

/// Returns whether a read with these credentials is served, and fails unless it is that or refused as unauthenticated.
#[track_caller]
fn admits(pods: &Pods, credentials: &str) -> bool {
    let (code, said) = ask(pods, format!("list shop/ {credentials}").trim_end());
    assert!(code == Some(0) || said.contains("401"), "{credentials}: {said}");
    code == Some(0)
}

#[test]
fn an_application_follows_the_rotation_of_its_password_and_its_watches_go_on() {
    let pods = install(&json!({}));
    assert!(!admits(&pods, ""), "a new release is closed");
    let (folder, old) = (pods.cluster.directory.path(), secret(&pods, "shop", "password").unwrap());
    let store = runtime().block_on(Store::builder_from_secret(mount(&pods)).unwrap().connect()).unwrap();
    let first = runtime().block_on(store.put("shop/k", "before")).unwrap();
    assert!(runtime().block_on(store.put("other", "v")).is_err(), "it has only its prefix");
    let mut watch = runtime().block_on(async { store.watch("shop/k").await }).unwrap();
    let mut command = program(&[], folder);
    command
        .args(["watch", "shop/k", "--count=3", &format!("--since={}", first.0 - 1)])
        .args(["--user=shop", "--password-file=secret/password", "--tls-ca=secret/ca.crt"])
        .args(["--endpoints", &format!("https://{}", pods.cluster.addresses()[0])]);
    let printed = folder.join("watched");
    let mut watcher =
        Process::start(command.stdout(fs::File::create(&printed).unwrap()).stderr(Stdio::inherit()));
    let has_printed = |value: &str| {
        until(format!("the command prints {value}"), || {
            fs::read_to_string(&printed).ok().filter(|text| text.contains(value))
        })
    };
    let mut write_and_see = |value: &str| {
        let revision = runtime().block_on(store.put("shop/k", value)).unwrap();
        let event = runtime().block_on(async { tokio::time::timeout(PATIENCE, watch.next()).await });
        assert_eq!(event.unwrap().unwrap().unwrap().revision, revision);
        has_printed(value);
    };
    has_printed("before");
    let with_old = format!("--user=shop:{old}");
    fs::write(folder.join("token"), ask(&pods, &format!("auth login {with_old}")).1).unwrap();
    let credentials = [with_old.as_str(), "--token-file=token", "--user=shop:new-sesame"];

    rotate(&pods, "new-sesame", u64::MAX);
    until("the Secret has the new password", || secret(&pods, "shop", "password").filter(|now| *now != old));
    mount(&pods);
    assert_eq!(credentials.map(|one| admits(&pods, one)), [true; 3]);
    write_and_see("during");

    rotate(&pods, "new-sesame", 0);
    until("the old password has ended", || (!admits(&pods, &with_old)).then_some(()));
    assert_eq!(credentials.map(|one| admits(&pods, one)), [false, false, true]);
    write_and_see("after");
    assert!(until("the command ends", || watcher.has_ended()).success());
    assert_eq!(fs::read_to_string(&printed).unwrap().lines().count(), 3);
    assert!(!pods.cluster.nodes[0].log().contains(&old));
}

/// Reads a key in plain text from a loopback address of its own, which a node takes for another host. Returns the connection.
fn read_from(pods: &Pods, host: u8, headers: &str) -> TcpStream {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    socket.bind(&SocketAddr::from(([127, 0, 0, host], 0)).into()).unwrap();
    socket.connect(&pods.cluster.addresses()[0].parse::<SocketAddr>().unwrap().into()).unwrap();
    let mut stream = TcpStream::from(socket);
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    write!(stream, "GET /v1/kv/shop/absent HTTP/1.1\r\nHost: 127.0.0.1\r\n{headers}\r\n").unwrap();
    let mut head = [0; 12];
    stream.read_exact(&mut head).unwrap();
    assert_eq!(String::from_utf8_lossy(&head), "HTTP/1.1 404");
    stream
}

#[test]
fn the_status_of_an_open_release_names_whom_closing_it_would_lock_out() {
    let pods = install(&json!({"enabled": false}));
    let listed = |heading: &str| {
        let (_, status) = ask(&pods, "status -o table");
        let line = status.lines().find_map(|line| line.strip_prefix(heading));
        line.unwrap_or_else(|| panic!("no {heading} in {status}")).to_owned()
    };
    let store = runtime().block_on(Store::builder_from_secret(mount(&pods)).unwrap().connect()).unwrap();
    runtime().block_on(store.put("shop/k", "v")).unwrap();
    for heading in ["Anonymous clients: ", "Unencrypted clients: "] {
        assert!(
            listed(heading).starts_with("none"),
            "neither an application with its Secret nor `status` counts"
        );
    }

    let basic = |password: &str| {
        format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode(format!("shop:{password}")))
    };
    let password = secret(&pods, "shop", "password").unwrap();
    let _connections = [
        read_from(&pods, 21, ""),
        read_from(&pods, 22, &basic(&password)),
        read_from(&pods, 23, &basic("wrong")),
    ];
    assert_eq!(listed("Anonymous clients: "), "127.0.0.21, 127.0.0.23");
    assert_eq!(listed("Unencrypted clients: "), "127.0.0.21, 127.0.0.22, 127.0.0.23");

    declare(&pods, &json!({"enabled": true}));
    until("the release is closed", || {
        runtime().block_on(store.put("shop/k", "v")).unwrap();
        (!admits(&pods, "")).then_some(())
    });
    runtime().block_on(store.put("shop/k", "v")).unwrap();
    assert!(!ask(&pods, "status -o table").1.contains("127.0.0.2"), "a stranger learns no addresses");
}
