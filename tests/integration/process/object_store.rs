//! Backups in an object store: a real server that speaks the protocol of S3, on loopback.

use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value;

use super::archive::{newest_range, objects, start_archiver};
use crate::harness::{Cluster, Folder, Port, Process, noise, program, program_or_skip, until};

const BACKUPS: &str = "s3://backups/nightly";
const SECRET: &str = "correct horse";
/// Each backup has several parts.
const VALUES: usize = 20;
const VALUE_BYTES: usize = 1_000_000;

/// A server and its bucket, which is a folder.
struct ObjectStore {
    program: String,
    folder: Folder,
    port: Port,
    process: Process,
}

impl ObjectStore {
    /// `None` without a server to test with, which is told.
    fn start() -> Option<Self> {
        let program = program_or_skip("S3_SERVER", "scripts/s3-server")?;
        let folder = Folder::new();
        fs::create_dir(folder.path().join("backups")).unwrap();
        let mut store = Self { program, folder, port: Port::reserve(), process: Process::default() };
        store.serve("unlimited");
        Some(store)
    }

    /// Starts the server, again if it runs already. It writes no file of more than `file_blocks` times 512 bytes.
    fn serve(&mut self, file_blocks: &str) {
        self.process.kill();
        let script = format!("ulimit -f {file_blocks}; exec \"$0\" \"$@\"");
        let mut command = Command::new("sh");
        command.args(["-c", &script, &self.program, "--quiet", "--access", "user", "--secret", SECRET]);
        command.args(["--port", &self.port.address(), "posix"]).arg(self.folder.path());
        self.process = Process::start(command.stdout(Stdio::null()).stderr(Stdio::null()));
        until("the object store listens", || TcpStream::connect(self.port.address()).ok());
    }

    /// The program with credentials for this store.
    fn command(&self, directory: &Path, secret: &str, arguments: &[&str]) -> Command {
        let mut command = program(&[], directory);
        command.env("AWS_ENDPOINT_URL", format!("http://{}", self.port.address()));
        command.env("AWS_ACCESS_KEY_ID", "user").env("AWS_SECRET_ACCESS_KEY", secret).args(arguments);
        command
    }

    fn succeed(&self, directory: &Path, arguments: &[&str]) -> Value {
        let output = self.command(directory, SECRET, arguments).output().unwrap();
        assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        serde_json::from_slice(&output.stdout).unwrap()
    }

    fn fail(&self, directory: &Path, secret: &str, arguments: &[&str]) -> String {
        let output = self.command(directory, secret, arguments).output().unwrap();
        let told = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(1), "{told}");
        assert!(told.len() < 500, "{told}");
        told
    }

    /// Parts of objects that are not complete.
    fn parts(&self) -> Vec<PathBuf> {
        let mut folders = vec![self.folder.path().join("backups/.sgwtmp/multipart")];
        let mut files = Vec::new();
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(folder).into_iter().flatten().filter_map(Result::ok) {
                let list = if entry.path().is_dir() { &mut folders } else { &mut files };
                list.push(entry.path());
            }
        }
        files
    }
}

/// One node with some megabytes, and how it is asked for a backup.
fn filled() -> (Cluster, String) {
    // The backup must be large enough for an upload in several parts.
    let cluster = Cluster::start_with(1, &["--compress-values=false"]);
    for number in 0..VALUES {
        let value = number.to_string().repeat(VALUE_BYTES);
        cluster.nodes[0].put(&format!("key-{number}"), value[..VALUE_BYTES].to_owned()).unwrap();
    }
    let endpoint = cluster.nodes[0].client.address();
    (cluster, endpoint)
}

#[test]
fn a_backup_in_an_object_store_is_whole_and_restored_from_there() {
    let Some(store) = ObjectStore::start() else { return };
    let (cluster, endpoint) = filled();
    let directory = cluster.directory.path();
    let save = ["snapshot", "save", "--to", BACKUPS, "--keep", "1", "--endpoints", &endpoint];
    let saved = store.succeed(directory, &save);
    assert!(saved["file_bytes"].as_u64().unwrap() > (VALUES * VALUE_BYTES) as u64, "{saved}");
    let inspected = store.succeed(directory, &["snapshot", "inspect", BACKUPS]);
    assert_eq!(inspected, saved);

    // A later one takes its place. Two backups of one second have the same name.
    cluster.nodes[0].put("later", "value").unwrap();
    let later = until("the next second", || {
        let later = store.succeed(directory, &save);
        (later["file"] != saved["file"]).then_some(later)
    });
    assert_eq!(later["removed"][0], saved["file"], "{later}");
    let listed = store.succeed(directory, &["snapshot", "list", BACKUPS]);
    assert_eq!(listed.as_array().unwrap().len(), 1, "{listed}");
    assert_eq!((&listed[0]["file"], &listed[0]["keys"]), (&later["file"], &later["keys"]));

    let mut restored = Cluster::prepare(1, &[]);
    let data = restored.nodes[0].data();
    let arguments = ["snapshot", "restore", BACKUPS, "--name", "1", "--data-dir", data.to_str().unwrap()];
    let told = store.succeed(directory, &arguments);
    assert_eq!(told["state_hash"], later["state_hash"]);
    restored.nodes[0].start();
    restored.ready();
    assert_eq!(restored.nodes[0].fetch("/get?key=later"), (200, "value".into()));
}

#[test]
fn a_backup_that_fails_harms_no_older_one() {
    let Some(mut store) = ObjectStore::start() else { return };
    let (cluster, endpoint) = filled();
    let directory = cluster.directory.path();
    let save = ["snapshot", "save", "--to", BACKUPS, "--endpoints", &endpoint];
    let saved = store.succeed(directory, &save);
    let is_unharmed = |store: &ObjectStore| {
        let listed = store.succeed(directory, &["snapshot", "list", BACKUPS]);
        // One that was killed may have been complete already.
        for backup in listed.as_array().unwrap() {
            let found = store.succeed(directory, &["snapshot", "inspect", backup["file"].as_str().unwrap()]);
            assert_eq!(found["state_hash"], saved["state_hash"]);
        }
        assert!(listed.as_array().unwrap().iter().any(|backup| backup["file"] == saved["file"]), "{listed}");
    };

    let told = store.fail(directory, "wrong", &save);
    assert!(told.contains("signature"), "{told}");
    let elsewhere = ["snapshot", "save", "--to", "s3://nowhere", "--endpoints", &endpoint];
    let told = store.fail(directory, SECRET, &elsewhere);
    assert!(told.contains("NoSuchBucket"), "{told}");
    is_unharmed(&store);

    // The program dies with a part of the object sent.
    let mut command = store.command(directory, SECRET, &save);
    let mut saving = Process::start(command.stdout(Stdio::null()).stderr(Stdio::null()));
    until("a part is sent, or all is", || {
        (!store.parts().is_empty() || saving.has_ended().is_some()).then_some(())
    });
    saving.kill();
    is_unharmed(&store);

    // There is no room for a part, then no server.
    store.serve("2000");
    store.fail(directory, SECRET, &save);
    store.serve("unlimited");
    is_unharmed(&store);
    store.process.kill();
    let told = store.fail(directory, SECRET, &save);
    assert!(told.contains("refused"), "{told}");
}

#[test]
fn an_archive_outlasts_a_full_bucket_and_an_outage_and_never_restores_a_wrong_state() {
    let Some(mut store) = ObjectStore::start() else { return };
    let cluster = Cluster::start(1);
    let (directory, node) = (cluster.directory.path(), &cluster.nodes[0]);
    let process = start_archiver(store.command(directory, SECRET, &[]), &cluster, &["--to", BACKUPS]);
    let archived = |store: &ObjectStore, revision| {
        until(format!("revision {revision} is archived"), || {
            let listed = store.command(directory, SECRET, &["snapshot", "list", BACKUPS]).output().unwrap();
            newest_range(&listed.stdout).filter(|(_, end)| *end >= revision)
        })
    };
    let warned = |part: &str| {
        let has_part = || fs::read_to_string(directory.join("archiver.log")).unwrap().contains(part);
        until(format!("the archiver logs {part:?}"), || has_part().then_some(()));
    };
    archived(&store, 1);
    node.put("a", "v").unwrap();
    archived(&store, 2);
    store.serve("2");
    node.put("b", noise(0, 5_000)).unwrap();
    warned("cannot write to s3://backups/nightly");
    store.process.kill();
    node.put("c", "v").unwrap();
    warned("refused");
    store.serve("unlimited");
    archived(&store, 4);
    node.put("d", "v").unwrap();
    archived(&store, 5);
    drop(process);

    let restore = ["snapshot", "restore", BACKUPS, "--name=1", "--data-dir=restored"];
    let objects = objects(&store.folder.path().join("backups/nightly"));
    let holds_b = |object: &&PathBuf| fs::metadata(object).unwrap().len() > 5_000;
    let object = objects.iter().find(holds_b).unwrap();
    let (whole, name) = (fs::read(object).unwrap(), object.file_name().unwrap().to_str().unwrap());
    let mut altered = whole.clone();
    altered[2_000] ^= 1;
    for (bytes, part) in
        [(&whole[..3_000], "in the middle"), (&[], "it ends at entry"), (&altered, "checksum")]
    {
        fs::write(object, bytes).unwrap();
        let told = store.fail(directory, SECRET, &restore);
        assert!(told.contains(part) && told.contains(name), "{told}");
    }
    fs::remove_file(object).unwrap();
    let told = store.fail(directory, SECRET, &restore);
    assert!(
        told.contains("has a gap")
            && told.contains("--to-revision 2")
            && !directory.join("restored").exists(),
        "{told}"
    );
    fs::write(object, whole).unwrap();
    assert_eq!(store.succeed(directory, &restore)["revision"], 5);
}
