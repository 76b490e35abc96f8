changed:
  ConfigMap *-restore:
    data.pod.json.spec.securityContext.fsGroup:
      was: 65532
    data.pod.json.spec.securityContext.runAsGroup:
      was: 65532
    data.pod.json.spec.securityContext.runAsUser:
      was: 65532
  Deployment *-archive:
    spec.template.spec.securityContext.fsGroup:
      was: 65532
    spec.template.spec.securityContext.runAsGroup:
      was: 65532
    spec.template.spec.securityContext.runAsUser:
      was: 65532
  Pod *-test:
    spec.securityContext.fsGroup:
      was: 65532
    spec.securityContext.runAsGroup:
      was: 65532
    spec.securityContext.runAsUser:
      was: 65532
  StatefulSet *:
    spec.template.spec.securityContext.fsGroup:
      was: 65532
    spec.template.spec.securityContext.runAsGroup:
      was: 65532
    spec.template.spec.securityContext.runAsUser:
      was: 65532
