{{- /* The containers and pods that run a subcommand: resize, backup and restore. */ -}}

{{- /*
Non-empty if the size hooks are wanted. A stale size file is worse than none, so `auto` needs evidence that
hooks will run in order. Only when Helm talks to a cluster does `lookup` return a list, even an empty one.
*/ -}}
{{- define "oxkeeper.wantsSizeSignal" -}}
{{- $choice := toString (.Values.sizeSignal).enabled -}}
{{- $isVersion := regexMatch "^v?(0|[1-9][0-9]*)\\.[0-9]" (include "oxkeeper.tag" .) -}}
{{- if eq $choice "true" -}}
  true
{{- else if and (ne $choice "false") $isVersion -}}
  {{- if lookup "apps/v1" "StatefulSet" .Release.Namespace "" }}true{{ end -}}
{{- end -}}
{{- end }}

{{- /* Non-empty if the servers read the chart's size file. */ -}}
{{- define "oxkeeper.hasSizeSignal" -}}
{{- if eq (get (include "oxkeeper.options" . | fromJson) "oxkeeper.ensembleSizeFile") "/ensemble/size" }}true{{ end -}}
{{- end }}

{{- /* The name of a CronJob has at most 52 characters. */ -}}
{{- define "oxkeeper.backupName" -}}
{{- $name := include "oxkeeper.name" . -}}
{{- if gt (len $name) 45 }}{{ $name = print (trunc 37 $name) (sha256sum $name | trunc 8) }}{{ end -}}
{{ $name }}-backup
{{- end }}

{{- /* The fields that these containers share. */ -}}
{{- define "oxkeeper.tool" -}}
image: "{{ .Values.image.repository }}:{{ include "oxkeeper.tag" . }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
command: [oxkeeper]
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{- /* The pod template of a Job. Takes `root`, `job`, and `spec` with `containers` and `volumes`. */ -}}
{{- define "oxkeeper.jobPod" -}}
{{- $jobs := .root.Values.jobs | default dict -}}
{{- /* An injected sidecar that never exits would keep the Job from completing. */ -}}
{{- $labels := list (dict "sidecar.istio.io/inject" "false" "kuma.io/sidecar-injection" "disabled") $jobs.podLabels -}}
{{- $annotations := list (dict "linkerd.io/inject" "disabled" "consul.hashicorp.com/connect-inject" "false") $jobs.podAnnotations -}}
{{- $server := include "oxkeeper.pod" .root | fromYaml -}}
{{- $pod := pick $server "automountServiceAccountToken" "dnsConfig" "dnsPolicy" "enableServiceLinks" "hostUsers" "imagePullSecrets"
  "nodeSelector" "priorityClassName" "runtimeClassName" "securityContext" "serviceAccount" "serviceAccountName" "tolerations" -}}
{{- with ($server.affinity).nodeAffinity }}{{ $_ := set $pod "affinity" (dict "nodeAffinity" .) }}{{ end -}}
{{- $_ := set $pod "restartPolicy" "Never" -}}
{{- range $field, $value := $jobs.pod }}{{ $_ := set $pod $field $value }}{{ end -}}
{{- range $field, $own := .spec }}{{ $_ := set $pod $field (concat $own (get $pod $field | default list)) }}{{ end -}}
metadata:
  {{- include "oxkeeper.metadata" (dict "root" .root "job" .job
    "labels" (include "oxkeeper.strings" $labels | fromYaml)
    "annotations" (include "oxkeeper.strings" $annotations | fromYaml)) | nindent 2 }}
spec:
  {{- toYaml $pod | nindent 2 }}
{{- end }}

{{- /* Selects the pods of a Job in a NetworkPolicy. Takes `root` and `job`. */ -}}
{{- define "oxkeeper.jobPeer" -}}
- podSelector:
    matchLabels:
      app.kubernetes.io/name: oxkeeper-{{ .job }}
      app.kubernetes.io/instance: {{ include "oxkeeper.name" .root | toYaml }}
{{- end }}

{{- /*
The init container that restores a snapshot. It runs at every start of the pod, and skips a volume with data.
With several servers, a forgotten value could refill lost volumes with old data, which might then form a quorum.
*/ -}}
{{- define "oxkeeper.restore" -}}
{{- if ne (int .Values.members) 1 -}}
  {{- fail "restore.snapshot needs members=1. After the restore, set restore.snapshot=\"\" and raise members" -}}
{{- end -}}
{{- /* The server would start empty if it looked in other directories. */ -}}
{{- $overrides := keys (include "oxkeeper.options" . | fromJson) -}}
{{- range .Values.extraEnvVars }}{{ $overrides = append $overrides .name }}{{ end -}}
{{- range list "dataDir" "dataLogDir" "ZOO_DATA_DIR" "ZOO_DATA_LOG_DIR" -}}
  {{- if has . $overrides }}{{ fail (printf "restore.snapshot does not support %s; use storage.subPath or storage.log" .) }}{{ end -}}
{{- end -}}
{{- $snapshot := .Values.restore.snapshot -}}
name: restore
{{ include "oxkeeper.tool" . }}
args:
  - restore
  - {{ print "--from=/backup/" (ternary "" (trimPrefix "/backup/" $snapshot) (eq $snapshot "latest")) | quote }}
  - --to=/data
  {{- if (.Values.storage.log).enabled }}
  - --log-dir=/datalog
  {{- end }}
  - --if-empty
  - --expire-sessions
  {{- if .Values.restore.ignoreDigests }}
  - --ignore-digests
  {{- end }}
  {{- if not (kindIs "invalid" .Values.restore.bumpEpoch) }}
  - --bump-epoch={{ .Values.restore.bumpEpoch | int }}
  {{- end }}
resources: {{ toJson .Values.resources }}
volumeMounts:
  {{- include "oxkeeper.dataMounts" . | nindent 2 }}
  - { name: restore, mountPath: /backup, readOnly: true }
{{- end }}
