{{- /*
Names, labels and annotations.

`helm upgrade --reuse-values` renders this chart with the defaults of the installed one. So a template
reads a value that an earlier chart lacked as `(.Values.group).name`, and works if it is missing.
*/ -}}

{{- define "oxkeeper.name" -}}
{{ .Values.fullnameOverride | default .Release.Name }}
{{- end }}

{{- /* The value of the label `ensemble` in Prometheus. */ -}}
{{- define "oxkeeper.ensemble" -}}
{{ .Release.Namespace }}/{{ include "oxkeeper.name" . }}
{{- end }}

{{- /* Kubernetes does not let an upgrade change the selector of a StatefulSet. */ -}}
{{- define "oxkeeper.selector" -}}
app.kubernetes.io/name: oxkeeper
app.kubernetes.io/instance: {{ include "oxkeeper.name" . | toYaml }}
{{- end }}

{{- define "oxkeeper.tag" -}}
{{ include "oxkeeper.text" (list "image.tag" (.Values.image.tag | default .Chart.AppVersion)) }}
{{- end }}

{{- /* The DNS name of the headless Service. */ -}}
{{- define "oxkeeper.domain" -}}
{{ include "oxkeeper.name" . }}-members{{ with .Values.clusterDomain }}.{{ $.Release.Namespace }}.svc.{{ . }}{{ end }}
{{- end }}

{{- /* A string, number or boolean as text. Takes its name for messages, and the value. */ -}}
{{- define "oxkeeper.text" -}}
{{- $value := last . -}}
{{- if kindIs "float64" $value -}}
  {{- /* Helm reads the numbers of a values file as floats, and would print 5000000 as 5e+06. */ -}}
  {{- if or (ge $value 9007199254740992.0) (le $value -9007199254740992.0) -}}
    {{- fail (printf "%s: Helm rounds a number of this size; put it in quotes" (first .)) -}}
  {{- end -}}
  {{- toJson $value -}}
{{- else -}}
  {{- toString $value -}}
{{- end -}}
{{- end }}

{{- /* Merges a list of maps into one of strings. The last value of a key wins. */ -}}
{{- define "oxkeeper.strings" -}}
{{- $strings := dict -}}
{{- range . -}}
  {{- range $key, $value := . -}}
    {{- if not (kindIs "invalid" $value) -}}
      {{- $_ := set $strings $key (include "oxkeeper.text" (list $key $value)) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- toYaml $strings -}}
{{- end }}

{{- /* The fields `labels` and `annotations`. Takes `root`, the object's own `labels` and `annotations`, and `job` for a Job's objects. */ -}}
{{- define "oxkeeper.metadata" -}}
{{- $labels := include "oxkeeper.strings" (list .root.Values.commonLabels .labels) | fromYaml -}}
{{- range $key, $value := include "oxkeeper.selector" .root | fromYaml -}}
  {{- if and (hasKey $labels $key) (ne (get $labels $key) $value) -}}
    {{- fail (printf "the label %s is part of the pod selector and cannot be changed; remove it from the values" $key) -}}
  {{- end -}}
  {{- $_ := set $labels $key $value -}}
{{- end -}}
{{- /* Pods of Jobs must not match the selectors of the Services and the PodDisruptionBudget. */ -}}
{{- with .job }}{{ $_ := set $labels "app.kubernetes.io/name" (print "oxkeeper-" .) }}{{ end -}}
labels:
  {{- toYaml $labels | nindent 2 }}
{{- with include "oxkeeper.strings" (list .root.Values.commonAnnotations .annotations) | fromYaml }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- /* The same for an object that the Prometheus operator is to find. */ -}}
{{- define "oxkeeper.prometheusMetadata" -}}
{{- $all := list (dict "release" "kube-prometheus-stack") .Values.commonLabels (.Values.prometheus).labels -}}
{{- include "oxkeeper.metadata" (dict "root" . "labels" (include "oxkeeper.strings" $all | fromYaml)) -}}
{{- end }}
