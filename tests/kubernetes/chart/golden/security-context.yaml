changed:
  Pod *-test:
    spec.securityContext.runAsGroup:
      was: 65532
      is: 1000
    spec.securityContext.runAsUser:
      was: 65532
      is: 1000
    spec.initContainers[put].securityContext.privileged:
      is: false
    spec.initContainers[get].securityContext.privileged:
      is: false
    spec.containers[members].securityContext.privileged:
      is: false
  StatefulSet *:
    spec.template.spec.securityContext.fsGroup:
      was: 65532
      is: 1000
    spec.template.spec.securityContext.runAsGroup:
      was: 65532
      is: 1000
    spec.template.spec.securityContext.runAsUser:
      was: 65532
      is: 1000
    spec.template.spec.containers[kuberaft].securityContext.privileged:
      is: false
