changed:
  ConfigMap *-restore:
    data.pod.json.spec.affinity.nodeAffinity:
      is: {}
    data.pod.json.spec.nodeSelector.disk:
      is: ssd
    data.pod.json.spec.tolerations:
      was: []
      is:
      - key: a
        operator: Exists
  Deployment *-archive:
    spec.template.spec.nodeSelector:
      is:
        disk: ssd
    spec.template.spec.tolerations:
      is:
      - key: a
        operator: Exists
  Pod *-test:
    spec.nodeSelector:
      is:
        disk: ssd
    spec.tolerations:
      is:
      - key: a
        operator: Exists
  StatefulSet *:
    spec.template.spec.affinity.podAntiAffinity:
      was:
        preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm:
            topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels:
                app.kubernetes.io/name: kuberaft
                app.kubernetes.io/instance: kv
                app.kubernetes.io/component: member
    spec.template.spec.affinity.nodeAffinity:
      is: {}
    spec.template.spec.topologySpreadConstraints:
      was:
      - maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            app.kubernetes.io/name: kuberaft
            app.kubernetes.io/instance: kv
            app.kubernetes.io/component: member
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            app.kubernetes.io/name: kuberaft
            app.kubernetes.io/instance: kv
            app.kubernetes.io/component: member
      is:
      - labelSelector: {}
        maxSkew: 1
        topologyKey: rack
        whenUnsatisfiable: DoNotSchedule
    spec.template.spec.priorityClassName:
      is: high
    spec.template.spec.nodeSelector:
      is:
        disk: ssd
    spec.template.spec.tolerations:
      is:
      - key: a
        operator: Exists
