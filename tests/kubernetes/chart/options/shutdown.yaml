shutdownDelay: 10s
terminationGracePeriodSeconds: 60
