{{- /* The fields of a pod other than `containers` and `volumes`. */ -}}
{{- define "oxkeeper.pod" -}}
{{- $selector := dict "matchLabels" (include "oxkeeper.selector" . | fromYaml) -}}

{{- $security := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") -}}
{{- $choice := toString .Values.arbitraryUser -}}
{{- $isOpenShift := .Capabilities.APIVersions.Has "security.openshift.io/v1" -}}
{{- if or (eq $choice "false") (and (ne $choice "true") (not $isOpenShift)) -}}
  {{- $security = merge $security (dict "runAsUser" 1000 "runAsGroup" 1000 "fsGroup" 1000) -}}
{{- end -}}

{{- /* Variables of services named `zoo` would look like settings. */ -}}
{{- $pod := dict "enableServiceLinks" false "automountServiceAccountToken" false "securityContext" $security -}}

{{- $nodes := (.Values.spread).nodes | default "preferred" -}}
{{- $zones := (.Values.spread).zones | default "preferred" -}}
{{- $constraints := list -}}
{{- range $key, $wish := dict "kubernetes.io/hostname" $nodes "topology.kubernetes.io/zone" $zones -}}
  {{- with get (dict "preferred" "ScheduleAnyway" "required" "DoNotSchedule") $wish -}}
    {{- $constraints = append $constraints (dict "maxSkew" 1 "topologyKey" $key "whenUnsatisfiable" . "labelSelector" $selector) -}}
  {{- end -}}
{{- end -}}
{{- with $constraints }}{{ $_ := set $pod "topologySpreadConstraints" . }}{{ end -}}

{{- range $field, $value := omit (.Values.pod | default dict) "containers" "volumes" -}}
  {{- $_ := set $pod $field $value -}}
{{- end -}}

{{- /*
The scheduler ignores all preferred constraints on a node that lacks the label of one of them. In a cluster
without zones, it is this anti-affinity that keeps the members on different nodes.
*/ -}}
{{- if and (eq $nodes "preferred") (eq $zones "preferred") (not (($pod.affinity).podAntiAffinity)) -}}
  {{- $term := dict "weight" 100 "podAffinityTerm" (dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector) -}}
  {{- $apart := dict "preferredDuringSchedulingIgnoredDuringExecution" (list $term) -}}
  {{- $_ := set $pod "affinity" (set ($pod.affinity | default dict | deepCopy) "podAntiAffinity" $apart) -}}
{{- end -}}
{{- toYaml $pod -}}
{{- end }}

{{- define "oxkeeper.dataMounts" -}}
- { name: data, mountPath: /data{{ with .Values.storage.subPath }}, subPath: {{ quote . }}{{ end }} }
{{- if (.Values.storage.log).enabled }}
- { name: data-log, mountPath: /datalog }
{{- end }}
{{- end }}
