//! Named connection settings: which cluster a command reaches, and with which credentials.

use std::fs;
use std::path::Path;

use crate::harness::{Cluster, Port, program};

/// Returns the exit code and all output. Leading `NAME=value` words of `line` are variables.
fn run(home: &Path, line: &str) -> (i32, String) {
    let mut command = program(&[], home);
    let (variables, words): (Vec<_>, Vec<_>) =
        line.split(' ').partition(|word| word.starts_with("KUBERAFT_"));
    command.envs(variables.iter().filter_map(|word| word.split_once('='))).env("XDG_CONFIG_HOME", home);
    let output = command.env("KUBERAFT_TIMEOUT", "2s").args(words).output().unwrap();
    (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[test]
fn a_context_chooses_the_cluster_and_never_mixes_with_another_choice() {
    let (cluster, closed) = (Cluster::start(1), Port::reserve());
    let (home, here, nowhere) = (cluster.nodes[0].home(), &cluster.addresses()[0], closed.address());
    cluster.nodes[0].put("k", "found").unwrap();
    let check = |line: &str, code: i32, part: &str| {
        let line = line.replace("HERE", here).replace("NOWHERE", &nowhere);
        let (ended, printed) = run(home, &line);
        assert!(ended == code && printed.contains(part), "{line}: {ended}: {printed}");
    };
    check("context set good --endpoints HERE", 0, "saved context good");
    check("context set secure --endpoints NOWHERE --token-file token", 0, "saved");
    check("context set bad --endpoints nowhere", 2, "invalid --endpoints");
    check("context set bad --endpoints HERE --user a:sesame", 2, "does not store passwords");
    check("context use bad", 2, "no context `bad`");
    check("get k --context bad", 2, "no context `bad`");
    check("--context good get k", 0, "found");
    check("KUBERAFT_CONTEXT=good get k", 0, "found");
    check("KUBERAFT_KUBE=kv KUBERAFT_ENDPOINTS=NOWHERE get k --context good", 0, "found");
    check("KUBERAFT_CONTEXT=good KUBERAFT_ENDPOINTS=NOWHERE get k", 2, "conflicts");
    check("context use secure", 0, "switched");
    check("context list", 0, "* secure  --endpoints");
    // The token file does not exist, so any command that takes it from the context fails, and names it.
    let token = home.canonicalize().unwrap().join("token").display().to_string();
    check("get k", 1, &token);
    check("KUBERAFT_TOKEN_FILE=other get k", 1, "token in other");
    check("KUBERAFT_USER=a:b get k --context secure", 1, &token);
    check("get k --context secure --endpoints HERE", 1, &token);
    check("get k --endpoints HERE", 0, "found");
    check("KUBERAFT_ENDPOINTS=HERE get k", 0, "found");
    check("KUBERAFT_CONTEXT=secure get k --endpoints HERE", 0, "found");
    check("context use good", 0, "switched");
    check("member list -o json", 0, "voter");
    check("context delete good", 0, "deleted");
    check("context list -o json", 0, "\"current\":null");
    fs::write(home.join("kuberaft/contexts.toml"), "current = 'gone'").unwrap();
    check("context list", 0, "`gone` does not exist");
    check("get k", 2, "no context `gone`");
    fs::write(home.join("kuberaft/contexts.toml"), "[contexts.a]\nendpoint = 'x'").unwrap();
    check("get k", 2, "contexts.toml");
    check("get -h", 0, "Usage");
    check("get k --endpoints HERE", 0, "found");
    check("version", 0, &run(home, "--version").1);
}

#[test]
fn contexts_that_are_saved_at_the_same_time_are_all_kept() {
    let home = tempfile::tempdir().unwrap();
    std::thread::scope(|scope| {
        for number in 0..16 {
            let (home, line) = (home.path(), format!("context set c{number} --endpoints 127.0.0.1:1"));
            scope.spawn(move || assert_eq!(run(home, &line).0, 0));
        }
    });
    assert_eq!(run(home.path(), "context list").1.lines().count(), 16);
}

#[test]
fn comments_stay_in_the_file() {
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join("kuberaft/contexts.toml");
    fs::create_dir(path.parent().unwrap()).unwrap();
    let context = "\n# production\n[contexts.a]\n# ask first\nendpoints = \"127.0.0.1:1\" # tunnel\n";
    fs::write(&path, format!("# mine\ncurrent = 'a'\n{context}")).unwrap();
    for line in ["set b --kube kv", "set a --endpoints 127.0.0.1:2", "unset", "delete b"] {
        assert_eq!(run(home.path(), &format!("context {line}")).0, 0, "{line}");
    }
    assert_eq!(fs::read_to_string(path).unwrap(), format!("# mine\n{}", context.replace(":1", ":2")));
}
