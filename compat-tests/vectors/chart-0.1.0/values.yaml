# Servers of the ensemble: 1, 3 or 5. Change it by one at a time, and wait until all are ready.
members: 3

image:
  repository: oxkeeper
  # The chart's appVersion if empty.
  tag: ""
  pullPolicy: IfNotPresent

# Each member's volume, which cannot be changed later by this value. The cluster's default class if `className` is empty.
storage:
  size: 8Gi
  className: ""

# Options of zoo.cfg, such as `maxClientCnxns: 200`. Their values must not contain blanks.
options: {}

# The whole tree is in memory: a limit that is too low ends the server.
resources:
  requests:
    cpu: 100m
    memory: 256Mi

# ServiceMonitor and alerts for the Prometheus operator, and the dashboard as a ConfigMap for Grafana's sidecar.
monitoring: false

# Further fields of the pods, such as `nodeSelector`, `tolerations`, `affinity` and `imagePullSecrets`.
pod: {}
