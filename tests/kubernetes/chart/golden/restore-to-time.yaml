changed:
  StatefulSet *:
    spec.template.spec.initContainers[restore].args:
      was:
      - snapshot
      - restore
      - s3://backups/kv
      - --if-new
      - --data-dir=/var/lib/kuberaft/data
      - --name=$(POD)
      is:
      - snapshot
      - restore
      - s3://backups/kv
      - --if-new
      - --data-dir=/var/lib/kuberaft/data
      - --name=$(POD)
      - --to-time=2026-01-31T13:00:00+01:00
