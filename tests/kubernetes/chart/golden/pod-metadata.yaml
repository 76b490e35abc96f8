changed:
  StatefulSet *:
    spec.template.metadata.labels.a:
      is: b
    spec.template.metadata.annotations:
      is:
        a: b
