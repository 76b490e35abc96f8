//! Generates the messages that etcd stores in its database. Its API uses the same ones, so `kuberaft-node` takes them from here.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let stored = protox::compile(["kv.proto", "auth.proto"], ["proto/etcd"])?;
    tonic_prost_build::configure().bytes(".").compile_fds(stored)?;
    println!("cargo::rerun-if-changed=proto");
    Ok(())
}
