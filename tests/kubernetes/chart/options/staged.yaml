upgrade: { minReadySeconds: 90, partition: 2 }
