changed:
  Pod *-test:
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
