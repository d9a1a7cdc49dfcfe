{{- if .Values.monitoring }}
{{- /*
Grafana's sidecar writes the dashboards of all namespaces into one directory, and Grafana stops updating
them if two have one uid or title. So each release has its own file, uid and title.
*/}}
{{- $ensemble := include "oxkeeper.ensemble" . }}
{{- $uid := print "oxkeeper-" (sha256sum $ensemble | trunc 12) }}
{{- $dashboard := .Files.Get "files/oxkeeper.json" | fromJson }}
{{- $_ := set $dashboard "uid" $uid }}
{{- $_ := set $dashboard "title" (print "Oxkeeper " $ensemble) }}
{{- range $dashboard.templating.list }}
{{- $variable := . }}
{{- with get (dict "job" "zookeeper" "ensemble" $ensemble) .name }}
{{- $_ := set $variable "current" (dict "text" . "value" .) }}
{{- end }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "oxkeeper.name" . }}-dashboard
  {{- include "oxkeeper.metadata" (dict "root" . "labels" (dict "grafana_dashboard" "1")) | nindent 2 }}
data:
  {{ $uid }}.json: |
    {{- toPrettyJson $dashboard | nindent 4 }}
{{- end }}
