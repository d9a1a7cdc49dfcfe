{{- define "oxkeeper.resizePod" -}}
containers:
  - name: resize
    {{- include "oxkeeper.tool" . | nindent 4 }}
    args:
      - wait-voters
      - --max={{ int .Values.members }}
      - --timeout={{ (.Values.sizeSignal).timeoutSeconds | default 240 | int }}s
      - {{ include "oxkeeper.domain" . }}:{{ get (include "oxkeeper.options" . | fromJson) "metricsProvider.httpPort" }}
    resources:
      requests: { cpu: 100m, memory: 64Mi }
      limits: { cpu: 100m, memory: 64Mi }
{{- end }}

{{- if include "oxkeeper.hasSizeSignal" . }}
{{- $name := include "oxkeeper.name" . }}
# The kubelet delivers a changed ConfigMap up to 90 s late, and never to a terminating pod. So the size is
# published by a hook, before the StatefulSet changes.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-size
  {{- include "oxkeeper.metadata" (dict "root" . "annotations" (dict
    "helm.sh/hook" "pre-install,pre-upgrade,pre-rollback"
    "helm.sh/hook-weight" "-1"
    "helm.sh/hook-delete-policy" "before-hook-creation")) | nindent 2 }}
data:
  size: {{ int .Values.members | quote }}
{{- /* An upgrade that removes no pod needs no Job. A rollback reuses this rendering, from an unknown size. */}}
{{- $events := "pre-upgrade,pre-rollback" }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if le (int .spec.replicas) (int $.Values.members) }}{{ $events = "pre-rollback" }}{{ end }}
{{- end }}
---
# Delays the change of the StatefulSet until the surplus servers no longer vote.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-resize
  {{- include "oxkeeper.metadata" (dict "root" . "job" "resize" "annotations" (dict
    "helm.sh/hook" $events
    "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded")) | nindent 2 }}
spec:
  backoffLimit: 0
  {{- /* For a pod that never starts. The deadline deletes the pod and its log, so the command times out first. */}}
  activeDeadlineSeconds: {{ add ((.Values.sizeSignal).timeoutSeconds | default 240) 300 }}
  template:
    {{- include "oxkeeper.jobPod" (dict "root" . "job" "resize" "spec" (include "oxkeeper.resizePod" . | fromYaml)) | nindent 4 }}
{{- end }}
