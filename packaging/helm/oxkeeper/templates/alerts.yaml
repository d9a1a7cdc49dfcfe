{{- if .Values.monitoring }}
{{- /* Each release watches only its own members. Otherwise every alert would fire once for each release. */}}
{{- $job := "job=\"zookeeper\"" }}
{{- $own := printf "%s, ensemble=%q" $job (include "oxkeeper.ensemble" .) }}
{{- $backups := printf "kube_job_failed{namespace=%q, job_name=~\"%s-[0-9]+\", condition=\"true\"} == 1" .Release.Namespace (include "oxkeeper.backupName" .) }}
{{- $rules := .Files.Get "files/zookeeper.rules.yml" | replace $job $own }}
{{- /* The servers remember their last scheduled backup, but no backup is overdue without the CronJob. */}}
{{- if not (.Values.backup).enabled }}{{ $rules = replace "> 26 * 3600" "> +Inf" $rules }}{{ end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "oxkeeper.name" . | toYaml }}
  {{- include "oxkeeper.prometheusMetadata" . | nindent 2 }}
spec:
  {{- regexReplaceAllLiteral "kube_job_failed.*" $rules $backups | nindent 2 }}
    {{- /* Kubernetes removes the target of a pod without an address, so `up` disappears instead of becoming 0. */}}
    - name: zookeeper-pods
      rules:
        - alert: ZooKeeperMembersGone
          expr: {{ printf "absent(up{%s})" $own | quote }}
          for: 5m
          labels: { severity: critical }
          annotations: { summary: "No pod of the ensemble is running or scraped" }
{{- end }}
