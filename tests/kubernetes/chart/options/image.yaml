image: { repository: example.org/kuberaft, tag: "1", pullPolicy: Always }
