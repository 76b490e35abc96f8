config: { KUBERAFT_SHUTDOWN_DELAY: 7s }
extraEnv: [{ name: KUBERAFT_LOG_FORMAT, value: text }]
