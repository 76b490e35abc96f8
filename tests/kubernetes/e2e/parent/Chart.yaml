apiVersion: v2
name: parent
description: An application with two stores, for the row parent_chart
version: 1.0.0
dependencies:
  - { name: kuberaft, version: "*", alias: etcd, condition: etcd.enabled }
  - { name: kuberaft, version: "*", alias: eventStore, condition: eventStore.enabled }
