changed:
  StatefulSet *:
    spec.template.spec.containers[kuberaft].startupProbe.failureThreshold:
      was: 150
      is: 100
    spec.template.spec.containers[kuberaft].startupProbe.periodSeconds:
      was: 2
      is: 5
    spec.template.spec.containers[kuberaft].livenessProbe.failureThreshold:
      was: 6
      is: 3
    spec.template.spec.containers[kuberaft].livenessProbe.periodSeconds:
      was: 10
      is: 20
    spec.template.spec.containers[kuberaft].livenessProbe.timeoutSeconds:
      was: 5
      is: 10
    spec.template.spec.containers[kuberaft].readinessProbe.failureThreshold:
      was: 5
      is: 2
    spec.template.spec.containers[kuberaft].readinessProbe.periodSeconds:
      was: 2
      is: 5
    spec.template.spec.containers[kuberaft].readinessProbe.timeoutSeconds:
      was: 2
      is: 4
