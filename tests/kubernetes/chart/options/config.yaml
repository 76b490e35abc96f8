config: { KUBERAFT_ELECTION_TIMEOUT: 2s, KUBERAFT_LOG_LEVEL: debug }
extraEnv: [{ name: RUST_BACKTRACE, value: "1" }]
