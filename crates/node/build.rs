//! Generates the messages and services of `proto/`, without a `protoc` on the machine.

use std::path::PathBuf;

const ETCD: [&str; 3] = ["rpc.proto", "lock.proto", "election.proto"];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let peers = protox::compile(["proto/raft.proto"], ["proto"])?;
    tonic_prost_build::configure()
        .bytes(".")
        .codec_path("crate::transport::codec::ExactCodec")
        .compile_fds(peers)?;
    let mut etcd = protox::Compiler::new(["proto/etcd"])?;
    etcd.include_imports(true).open_files(ETCD)?;
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(out.join("etcd.bin"), etcd.encode_file_descriptor_set())?;
    tonic_prost_build::configure().bytes(".").compile_fds(etcd.file_descriptor_set())?;
    println!("cargo::rerun-if-changed=proto");
    Ok(())
}
