//! Writes `crates/*/generated` from the definitions in `proto`. Its test fails if those files are stale.
//!
//! The output is committed, so that a build of kuberaft does not have to compile a protobuf compiler first.

use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};

type Outcome = Result<(), Box<dyn Error>>;
/// Writes the files of one crate into a folder.
type Generator = fn(&Path) -> Outcome;

const GENERATORS: [(&str, Generator); 3] =
    [("backup", etcd_storage), ("node", etcd_api), ("runtime", peer_protocol)];

/// Messages that hold a password or a token. `etcd.rs` gives them a `Debug` that shows neither.
const SECRET: [&str; 4] = [
    ".etcdserverpb.AuthenticateRequest",
    ".etcdserverpb.AuthenticateResponse",
    ".etcdserverpb.AuthUserAddRequest",
    ".etcdserverpb.AuthUserChangePasswordRequest",
];

fn main() -> Outcome {
    for (name, generate) in GENERATORS {
        // A mistake in a definition must leave the previous code in place.
        let fresh = tempfile::tempdir()?;
        generate(fresh.path())?;
        let folder = output_of(name);
        fs::remove_dir_all(&folder)?;
        fs::create_dir(&folder)?;
        for file in fs::read_dir(fresh.path())? {
            let file = file?;
            fs::copy(file.path(), folder.join(file.file_name()))?;
        }
    }
    Ok(())
}

fn in_repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

fn output_of(name: &str) -> PathBuf {
    in_repository(&format!("crates/{name}/generated"))
}

fn builder(out: &Path) -> tonic_prost_build::Builder {
    tonic_prost_build::configure().out_dir(out).bytes(".")
}

fn peer_protocol(out: &Path) -> Outcome {
    let files = protox::compile(["raft.proto"], [in_repository("proto")])?;
    Ok(builder(out).codec_path("crate::transport::codec::ExactCodec").compile_fds(files)?)
}

fn etcd_storage(out: &Path) -> Outcome {
    let files = protox::compile(["kv.proto", "auth.proto"], [in_repository("proto/etcd")])?;
    Ok(builder(out).compile_fds(files)?)
}

fn etcd_api(out: &Path) -> Outcome {
    let mut etcd = protox::Compiler::new([in_repository("proto/etcd")])?;
    etcd.include_imports(true).open_files(["rpc.proto", "lock.proto", "election.proto"])?;
    fs::write(out.join("etcd.bin"), etcd.encode_file_descriptor_set())?;
    Ok(builder(out)
        // `api/grpc` routes the calls itself.
        .build_server(false)
        // etcd's database holds these messages too, so `kuberaft-backup` has them.
        .extern_path(".mvccpb", "crate::etcd::mvccpb")
        .extern_path(".authpb", "crate::etcd::authpb")
        .skip_debug(SECRET)
        .compile_fds(etcd.file_descriptor_set())?)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn the_committed_code_is_fresh() {
        let contents = |folder: &Path| -> BTreeMap<_, _> {
            let files = fs::read_dir(folder).unwrap().map(Result::unwrap);
            files.map(|file| (file.file_name(), fs::read(file.path()).unwrap())).collect()
        };
        for (name, generate) in GENERATORS {
            let fresh = tempfile::tempdir().unwrap();
            generate(fresh.path()).unwrap();
            let is_fresh = contents(fresh.path()) == contents(&output_of(name));
            assert!(is_fresh, "crates/{name}/generated is stale: run `cargo run -p kuberaft-protogen`");
        }
    }
}
