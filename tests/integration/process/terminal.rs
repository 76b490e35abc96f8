//! What commands do only on a terminal: they ask, escape, colour and draw progress.

use std::fs::{self, File, OpenOptions};
use std::io::{Read, Write};

use rustix::fs::OFlags;
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};

use crate::harness::{Cluster, Process, program};

/// Runs a command on a pseudo-terminal on which `typed` was typed. Returns its exit code and what it showed.
pub(super) fn on_terminal(cluster: &Cluster, words: &[&str], typed: &str) -> (i32, String) {
    let mut screen =
        File::from(openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC).unwrap());
    grantpt(&screen).and_then(|()| unlockpt(&screen)).unwrap();
    let name = ptsname(&screen, Vec::new()).unwrap().into_string().unwrap();
    let end = || {
        use std::os::unix::fs::OpenOptionsExt;
        let flags = OFlags::NOCTTY.bits().cast_signed();
        OpenOptions::new().read(true).write(true).custom_flags(flags).open(&name).unwrap()
    };
    let mut command = program(&[], cluster.nodes[0].home());
    command.env("KUBERAFT_ENDPOINTS", &cluster.addresses()[0]).env("TERM", "xterm");
    command
        .env_remove("NO_COLOR")
        .env_remove("CLICOLOR")
        .args(words)
        .stdin(end())
        .stdout(end())
        .stderr(end());
    let process = Process::start(&mut command);
    drop(command);
    screen.write_all(typed.as_bytes()).unwrap();
    let mut shown = Vec::new();
    // Linux reports an error once the other end is closed.
    let _ = screen.read_to_end(&mut shown);
    (process.output().status.code().unwrap(), String::from_utf8(shown).unwrap())
}

#[test]
fn a_terminal_gets_questions_escapes_colours_and_progress() {
    let cluster = Cluster::start(1);
    let check = |words: &[&str], typed: &str, code: i32, part: &str| {
        let (ended, shown) = on_terminal(&cluster, words, typed);
        assert!(ended == code && shown.contains(part), "{words:?}: {ended}: {shown:?}");
        shown
    };
    cluster.nodes[0].put("k", "\x1b]0;title\x07").unwrap();
    for words in [&["get", "k"][..], &["get", "--prefix", ""], &["history", "k"]] {
        assert!(!check(words, "", 0, r"\x1b]0;title\x07").contains('\x1b'));
    }
    assert_eq!(cluster.command(&["get", "k"]).stdout, b"\x1b]0;title\x07");
    check(&["import", "no\x1b[2Jfile"], "", 1, r"no\x1b[2Jfile");
    check(&["status"], "", 0, "\x1b[32mok\x1b[0m");
    for (words, verb) in [
        (&["export", "-o", "keys"][..], "Exporting ["),
        (&["import", "keys"], "Importing ["),
        (&["snapshot", "save", "backup"], "Saving ["),
        (&["snapshot", "restore", "backup", "--name=new", "--data-dir=new"], "Reading ["),
    ] {
        let shown = check(words, "", 0, verb);
        assert!(shown.contains("/s, ") && shown.contains(" left"), "{shown:?}");
    }
    assert!(fs::read_to_string(cluster.nodes[0].home().join("keys")).unwrap().starts_with(r#"{"key":"k""#));
    check(&["snapshot", "keygen", "key"], "", 0, "");
    check(&["export", "--encryption-key-file=key"], "", 2, "--plaintext");
    check(&["del", "--prefix", ""], "\n", 1, "nothing was changed");
    check(&["del", "--prefix", ""], "y\n", 0, "keys deleted: 1");
}

#[test]
fn names_of_users_roles_and_quotas_forge_no_row() {
    let (cluster, name) = (Cluster::start(1), format!("x\x1b[2J\nforged{}", "n".repeat(500)));
    for words in [
        &["user", "add", &name, "--no-password"][..],
        &["role", "add", &name],
        &["user", "grant", &name, &name],
        &["quota", "set", &name, "--prefix=q/", "--max-keys=1"],
    ] {
        let (code, shown) = on_terminal(&cluster, words, "");
        assert_eq!((code, shown.lines().count(), shown.contains('\x1b')), (0, 1, false), "{shown:?}");
    }
    for kind in ["user", "role", "quota"] {
        let (_, shown) = on_terminal(&cluster, &[kind, "list"], "");
        assert!(shown.contains(r"x\x1b[2J\nforged") && !shown.contains('\x1b'), "{shown:?}");
        assert!(shown.lines().all(|line| line.len() < 300), "{shown:?}");
    }
}
