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
      - --cluster=00000000000000ab
      - --to-revision=17982845350001
