quotaBytes: 512MiB
memoryQuotaBytes: 128MiB
valueMemory: 64MiB
