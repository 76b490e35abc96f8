changed:
  ConfigMap *-restore:
    data.pod.json.spec.containers[restore].securityContext.privileged:
      is: false
    data.pod.json.spec.securityContext.fsGroup:
      was: 65532
      is: 1000
    data.pod.json.spec.securityContext.runAsGroup:
      was: 65532
      is: 1000
    data.pod.json.spec.securityContext.runAsUser:
      was: 65532
      is: 1000
  Deployment *-archive:
    spec.template.spec.securityContext.fsGroup:
      was: 65532
      is: 1000
    spec.template.spec.securityContext.runAsGroup:
      was: 65532
      is: 1000
    spec.template.spec.securityContext.runAsUser:
      was: 65532
      is: 1000
    spec.template.spec.containers[archive].securityContext.privileged:
      is: false
  Pod *-test:
    spec.securityContext.fsGroup:
      was: 65532
      is: 1000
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
    spec.initContainers[addresses].securityContext.privileged:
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
