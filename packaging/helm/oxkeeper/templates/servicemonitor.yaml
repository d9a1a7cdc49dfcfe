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
        - { targetLabel: ensemble, replacement: {{ include "oxkeeper.ensemble" . }} }
{{- end }}
