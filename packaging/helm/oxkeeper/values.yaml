# docs/reference/chart.md has the Secrets, and docs/operate/kubernetes.md the limits of scaling.
# values.schema.json rejects all other values, except `global` and `enabled`, which a subchart gets.

# The number of servers: 3 survive the loss of one, and 5 the loss of two.
members: 3

# A server that is told to stop cannot tell a restart from a scale-down. Helm hooks therefore publish
# `members` in the ConfigMap NAME-size. Before a scale-down or a rollback, the hook Job NAME-resize waits
# until the surplus servers no longer vote.
#
# With auto, the hooks are used if Helm itself applies the release and image.tag is empty or a version. Helm
# must then be allowed to list StatefulSets, and `helm diff` always reports a change; true avoids both.
# Set true for Argo CD or a custom tag, and false if you use --no-hooks or `kubectl apply`.
#
# Without the hooks, the fourth and later servers leave the voters whenever they stop. That takes up to
# 15 s, so keep terminationGracePeriodSeconds at 20 or more.
sizeSignal:
  enabled: auto
  # How long an upgrade waits for the ensemble to shrink. Keep it below Helm's --timeout.
  timeoutSeconds: 240

# How long a pod must be ready before a rollout continues. Kubernetes 1.33.4 ignores it for this
# StatefulSet, and 1.34.3 honours it.
minReadySeconds: 0

# The name of the StatefulSet and of the client Service. The release's name if empty.
fullnameOverride: ""

# With a domain such as cluster.local, the members have fully qualified names. Curator needs them in other
# namespaces.
clusterDomain: ""

image:
  repository: oxkeeper
  # The chart's appVersion if empty.
  tag: ""
  pullPolicy: IfNotPresent

# Each member's volumes. Kubernetes does not let an installed release change their number, size or class.
storage:
  size: 8Gi
  # The cluster's default class if empty.
  className: ""
  # The directory on the volume that holds the data: `data` on a volume of Bitnami's chart.
  subPath: ""
  # A second volume for the transaction log, so that snapshots do not delay writes.
  log:
    enabled: false
    size: 8Gi
    # That of the first volume if empty.
    className: ""

# Options of zoo.cfg, such as `maxClientCnxns: 200` or `audit.enable: true`. They replace those of the chart.
# Lists are joined with commas, and $(VARIABLE) is expanded.
options: {}

# Each Secret has tls.crt, tls.key and ca.crt, as cert-manager writes them. Renewals need no restart.
tls:
  # The secure client port, 3181.
  client:
    enabled: false
    existingSecret: ""
    # Whether clients must present a certificate: need, want or none. With none, ca.crt may be missing.
    auth: need
    # Closes the plaintext client port.
    only: false
  # TLS between the members.
  quorum:
    enabled: false
    existingSecret: ""

# SASL authentication (DIGEST-MD5). Users and passwords are comma-separated lists in the same order.
auth:
  client:
    enabled: false
    # It has the key server-password, and client-password if there is a clientUser.
    existingSecret: ""
    serverUsers: ""
    # The user of zkCli.sh and `oxkeeper cli` inside the pods.
    clientUser: ""
    # With false, unauthenticated clients are served too, as far as ACLs allow.
    required: true
  quorum:
    enabled: false
    # It has the keys quorum-server-password and quorum-learner-password.
    existingSecret: ""
    # The users that a member accepts. The learnerUser if empty.
    serverUsers: ""
    # The user as which a member authenticates to its peers.
    learnerUser: member

# The whole tree is in memory: with too low a limit, the server is OOM-killed.
resources:
  requests:
    cpu: 100m
    memory: 256Mi

# Whether the members are spread evenly: preferred, required or none. With required, pods stay pending if
# the nodes lack the label.
spread:
  nodes: preferred
  zones: preferred

# With true, the cluster chooses user and groups, as OpenShift demands. With false they are 1000.
# auto is true on OpenShift, except in `helm template`.
arbitraryUser: auto

# The client Service.
service:
  type: ClusterIP
  annotations: {}

# Restricts the quorum and election ports to the members, and the admin port to the backup pods. The lists
# restrict the client and metrics ports, in the form of a NetworkPolicy's `from`. An empty list allows all.
networkPolicy:
  enabled: true
  clients: []
  metrics: []

# A CronJob that downloads and verifies a snapshot.
backup:
  enabled: false
  # The PersistentVolumeClaim for the snapshots. Use one claim per release.
  existingClaim: ""
  # Required: a Secret whose key backup-credentials is USER:PASSWORD.
  # The servers make this user their superuser.
  existingSecret: ""
  schedule: "0 * * * *"
  # The number of newest snapshots to keep, at least 3.
  retain: 24
  # Also keep the first snapshot of each of this many days.
  retainDays: 7
  # Acknowledges a loss of data: the snapshot that the failed Job names. A later loss fails the Job again.
  acknowledge: ""
  # The time limit for each download.
  timeoutSeconds: 600
  # Defaults to the servers' resources, because verification loads the whole tree.
  resources: {}
  extraArgs: []
  extraVolumeMounts: []

# Restores a snapshot to an empty data volume, with members=1. A volume with data is never changed.
# Backups are suspended meanwhile.
restore:
  # A file name on the claim, or `latest`.
  snapshot: ""
  # Defaults to backup.existingClaim.
  existingClaim: ""
  # Added to the snapshot's epoch. If it is unset, the server chooses an epoch at which clients that
  # have seen later zxids can connect.
  bumpEpoch: null
  # Passes --ignore-digests, which restores a snapshot that may lack changes.
  ignoreDigests: false

# Settings for the backup and hook pods. They inherit security, DNS and node selection fields from `pod`.
#
# They opt out of Istio, Linkerd, Kuma and Consul sidecar injection, because a sidecar that never exits
# blocks a Job. If your mesh enforces mTLS, exempt the admin and metrics ports, or enable a native sidecar
# here. If the resize hook cannot reach the metrics port, each scale-down and rollback waits two minutes,
# and continues without confirmation.
jobs:
  podLabels: {}
  podAnnotations: {}
  pod: {}

# ServiceMonitor and alerts for the Prometheus operator, and the dashboard as a ConfigMap for Grafana's sidecar.
monitoring: false
prometheus:
  # Labels of the ServiceMonitor and the alerts. kube-prometheus-stack takes those whose label `release`
  # is the name of its own release. Unless it is set here or in commonLabels, it is kube-prometheus-stack.
  labels: {}
  # Prometheus' own interval if empty. The dashboard's rates need 30s or less.
  interval: ""

# Labels and annotations of all objects and of the pods, and of the pods alone.
commonLabels: {}
commonAnnotations: {}
podLabels: {}
podAnnotations: {}

# Additions to the server's container, in Kubernetes' own form. A variable replaces the chart's of that name.
extraEnvVars: []
extraEnvFrom: []
extraVolumes: []
extraVolumeMounts: []

# Further fields of the pods, such as `nodeSelector`, `tolerations`, `affinity` and `imagePullSecrets`.
# `containers` and `volumes` are added to those of the chart, and the others replace the chart's.
pod: {}
