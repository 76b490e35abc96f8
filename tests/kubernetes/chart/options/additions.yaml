extraEnvFrom: [{ secretRef: { name: more } }]
extraVolumes: [{ name: scratch, emptyDir: {} }]
extraVolumeMounts: [{ name: scratch, mountPath: /scratch }]
extraContainers: [{ name: side, image: "example.org/side:1", securityContext: &restricted { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: [ALL] } } }]
initContainers: [{ name: first, image: "example.org/first:1", securityContext: *restricted }]
extraObjects:
  - apiVersion: v1
    kind: ConfigMap
    metadata: { name: '{{ include "kuberaft.fullname" . }}-extra' }
    data: { release: "{{ .Release.Name }}" }
commonLabels: { team: storage }
statefulSetAnnotations: { a: b }
