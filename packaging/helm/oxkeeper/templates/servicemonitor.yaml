{{- if .Values.monitoring }}
# For the Prometheus operator.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "oxkeeper.name" . | toYaml }}
  {{- include "oxkeeper.prometheusMetadata" . | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "oxkeeper.selector" . | nindent 6 }}
  endpoints:
    - port: metrics
      {{- with (.Values.prometheus).interval }}
      interval: {{ . }}
      {{- end }}
      relabelings:
        # The alerts and the dashboard look for these labels.
        - { targetLabel: job, replacement: zookeeper }
        # NAMESPACE/NAME, with the namespace in which this file is applied.
        - sourceLabels: [__meta_kubernetes_namespace]
          targetLabel: ensemble
          replacement: $1/{{ include "oxkeeper.name" . }}
{{- end }}
