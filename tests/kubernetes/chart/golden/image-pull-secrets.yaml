changed:
  ConfigMap *-restore:
    data.pod.json.spec.imagePullSecrets:
      was: []
      is:
      - name: registry
  CronJob *-backup:
    spec.jobTemplate.spec.template.spec.imagePullSecrets:
      is:
      - name: registry
  Deployment *-archive:
    spec.template.spec.imagePullSecrets:
      is:
      - name: registry
  Job *-bind-hash:
    spec.template.spec.imagePullSecrets:
      is:
      - name: registry
  Job *-wait:
    spec.template.spec.imagePullSecrets:
      is:
      - name: registry
  Pod *-test:
    spec.imagePullSecrets:
      is:
      - name: registry
  StatefulSet *:
    spec.template.spec.imagePullSecrets:
      is:
      - name: registry
