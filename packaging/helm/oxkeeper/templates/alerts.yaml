{{- if .Values.monitoring }}
{{- /* Each release watches only its own members. Otherwise every alert would fire once for each release. */}}
{{- $job := "job=\"zookeeper\"" }}
{{- $own := printf "%s, ensemble=%q" $job (include "oxkeeper.ensemble" .) }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "oxkeeper.name" . | toYaml }}
  {{- include "oxkeeper.prometheusMetadata" . | nindent 2 }}
spec:
  {{- .Files.Get "files/zookeeper.rules.yml" | replace $job $own | nindent 2 }}
{{- end }}
