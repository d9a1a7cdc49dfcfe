---
# Source: oxkeeper/templates/servicemonitor.yaml
# For the Prometheus operator.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: oxkeeper
  labels:
    app.kubernetes.io/instance: oxkeeper
    app.kubernetes.io/name: oxkeeper
    release: kube-prometheus-stack
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: oxkeeper
      app.kubernetes.io/instance: oxkeeper
  endpoints:
    - port: metrics
      relabelings:
        # The alerts and the dashboard look for these labels.
        - { targetLabel: job, replacement: zookeeper }
        # NAMESPACE/NAME, with the namespace in which this file is applied.
        - sourceLabels: [__meta_kubernetes_namespace]
          targetLabel: ensemble
          replacement: $1/oxkeeper

