txnOpsMax: 1024
keyBytesMax: 8KiB
longKeys: true
valueBytesMax: 8MiB
requestBytesMax: 9MiB
streamsMax: 4294967295
