changed:
  ConfigMap *-restore:
    data.pod.json.spec.containers[restore].args:
      was:
      - snapshot
      - restore
      - /restored
      - --data-dir=/var/lib/kuberaft/data
      - --name=kv-kuberaft-0
      - --output=json
      is:
      - snapshot
      - restore
      - /restored
      - --data-dir=/var/lib/kuberaft/data
      - --name=kv-kuberaft-0
      - --output=json
      - --encryption-key-file=/etc/kuberaft/encryption/key
    data.pod.json.spec.containers[restore].volumeMounts[encryption-key]:
      is:
        mountPath: /etc/kuberaft/encryption
        name: encryption-key
        readOnly: true
    data.pod.json.spec.volumes[encryption-key]:
      is:
        name: encryption-key
        secret:
          defaultMode: 288
          items:
          - key: keys.txt
            path: key
          secretName: backup-key
  CronJob *-backup:
    spec.jobTemplate.spec.template.spec.containers[backup].args:
      was:
      - snapshot
      - save
      - --to=s3://backups/kv
      - --keep=7
      - --keep-for=720h
      - --endpoints=https://kv-kuberaft:7001
      - --timeout=30s
      is:
      - snapshot
      - save
      - --to=s3://backups/kv
      - --keep=7
      - --keep-for=720h
      - --endpoints=https://kv-kuberaft:7001
      - --timeout=30s
      - --encryption-key-file=/etc/kuberaft/encryption/key
    spec.jobTemplate.spec.template.spec.containers[backup].volumeMounts[encryption-key]:
      is:
        name: encryption-key
        mountPath: /etc/kuberaft/encryption
        readOnly: true
    spec.jobTemplate.spec.template.spec.volumes[encryption-key]:
      is:
        name: encryption-key
        secret:
          secretName: backup-key
          items:
          - key: keys.txt
            path: key
          defaultMode: 288
  CronJob *-backup-check:
    spec.jobTemplate.spec.template.spec.containers[backup].args:
      was:
      - snapshot
      - inspect
      - s3://backups/kv
      is:
      - snapshot
      - inspect
      - s3://backups/kv
      - --encryption-key-file=/etc/kuberaft/encryption/key
    spec.jobTemplate.spec.template.spec.containers[backup].volumeMounts:
      is:
      - name: encryption-key
        mountPath: /etc/kuberaft/encryption
        readOnly: true
    spec.jobTemplate.spec.template.spec.volumes:
      is:
      - name: encryption-key
        secret:
          secretName: backup-key
          items:
          - key: keys.txt
            path: key
          defaultMode: 288
  Deployment *-archive:
    spec.template.spec.containers[archive].args:
      was:
      - archive
      - --to=/archive
      - --interval=5s
      - --base-interval=24h
      - --keep-for=168h
      - --max-bytes=9437184KiB
      - --metrics-addr=[::]:7002
      - --endpoints=https://kv-kuberaft:7001
      is:
      - archive
      - --to=/archive
      - --interval=5s
      - --base-interval=24h
      - --keep-for=168h
      - --max-bytes=9437184KiB
      - --metrics-addr=[::]:7002
      - --endpoints=https://kv-kuberaft:7001
      - --encryption-key-file=/etc/kuberaft/encryption/key
    spec.template.spec.containers[archive].volumeMounts[encryption-key]:
      is:
        mountPath: /etc/kuberaft/encryption
        name: encryption-key
        readOnly: true
    spec.template.spec.volumes[encryption-key]:
      is:
        name: encryption-key
        secret:
          defaultMode: 288
          items:
          - key: keys.txt
            path: key
          secretName: backup-key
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
      - --encryption-key-file=/etc/kuberaft/encryption/key
    spec.template.spec.initContainers[restore].volumeMounts[encryption-key]:
      is:
        name: encryption-key
        mountPath: /etc/kuberaft/encryption
        readOnly: true
    spec.template.spec.volumes:
      is:
      - name: encryption-key
        secret:
          secretName: backup-key
          items:
          - key: keys.txt
            path: key
          defaultMode: 288
          optional: true
