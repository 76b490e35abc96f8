apiVersion: v1
kind: Secret
metadata: { name: etcd-root }
stringData: { etcd-root-password: open-sesame }
---
# It tries only once, so the store must be ready before the parent's hooks run.
apiVersion: v1
kind: Pod
metadata:
  name: app-writer
  annotations: { helm.sh/hook: post-install }
spec:
  restartPolicy: Never
  containers:
    - name: etcdctl
      image: {{ .Values.etcdctlImage }}
      args: [put, greeting, hello, --user=root, --dial-timeout=1m, --command-timeout=1m]
      env:
        - name: ETCDCTL_ENDPOINTS
          value: {{ include "kuberaft.fullname" .Subcharts.etcd }}:2379
        - name: ETCDCTL_PASSWORD
          valueFrom:
            secretKeyRef: { name: etcd-root, key: etcd-root-password }
