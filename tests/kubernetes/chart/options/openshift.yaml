openshift: true
