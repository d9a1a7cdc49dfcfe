{{- define "oxkeeper.backupPod" -}}
{{- $backup := .Values.backup }}
{{- $options := include "oxkeeper.options" . | fromJson }}
{{- $on := dict }}
{{- range $option, $text := $options }}{{ $_ := set $on $option (eq (lower $text) "true") }}{{ end }}
{{- if not $backup.existingSecret }}
{{- fail (printf "backup.enabled needs the superuser's credentials. Create them with `kubectl create secret generic zk-backup -n %s --from-literal=backup-credentials=\"backup:$(openssl rand -hex 16)\"`, and set backup.existingSecret=zk-backup" .Release.Namespace) }}
{{- end }}
{{- if eq (get $options "admin.snapshot.enabled" | lower) "false" }}
{{- fail "backup.enabled needs the snapshot command; remove options.admin.snapshot.enabled" }}
{{- end }}
{{- $isHttps := or (get $on "admin.forceHttps") (get $on "admin.portUnification") }}
{{- $mountsTls := and $isHttps ((.Values.tls).quorum).enabled }}
{{- $portAndPath := print (get $options "admin.serverPort" | default 8080) (get $options "admin.commandURL") }}
containers:
  - name: backup
    {{- include "oxkeeper.tool" . | nindent 4 }}
    args:
      - backup
      {{- range until (int .Values.members) }}
      - --server=http{{ if $isHttps }}s{{ end }}://{{ include "oxkeeper.name" $ }}-{{ . }}.{{ include "oxkeeper.domain" $ }}:{{ $portAndPath }}
      {{- end }}
      - --to=/backup
      - --retain={{ $backup.retain | default 24 | int }}
      - --retain-days={{ ternary 7 $backup.retainDays (kindIs "invalid" $backup.retainDays) | int }}
      {{- with $backup.acknowledge }}
      - {{ print "--acknowledge=" (base .) | quote }}
      {{- end }}
      - --timeout={{ $backup.timeoutSeconds | default 600 | int }}s
      - --auth-file=/secrets/auth-backup/backup-credentials
      {{- if $mountsTls }}
      - -Dzookeeper.ssl.trustStore.location=/secrets/tls-quorum/ca.crt
      {{- if get $on "admin.needClientAuth" }}
      - -Dzookeeper.ssl.keyStore.location=/secrets/tls-quorum/tls.crt
      - -Dzookeeper.ssl.keyStore.keyLocation=/secrets/tls-quorum/tls.key
      {{- end }}
      {{- end }}
      {{- range $backup.extraArgs }}
      - {{ quote . }}
      {{- end }}
    resources: {{ $backup.resources | default .Values.resources | toJson }}
    volumeMounts:
      - { name: backup, mountPath: /backup }
      - { name: auth-backup, mountPath: /secrets/auth-backup, readOnly: true }
      {{- if $mountsTls }}
      - { name: tls-quorum, mountPath: /secrets/tls-quorum, readOnly: true }
      {{- end }}
      {{- range $backup.extraVolumeMounts }}
      - {{ toJson . }}
      {{- end }}
volumes:
  - name: backup
    persistentVolumeClaim:
      claimName: {{ required "backup.enabled needs the name of a PersistentVolumeClaim in backup.existingClaim" $backup.existingClaim | quote }}
  - name: auth-backup
    secret:
      secretName: {{ quote $backup.existingSecret }}
      items: [{ key: backup-credentials, path: backup-credentials }]
  {{- if $mountsTls }}
  - name: tls-quorum
    secret:
      secretName: {{ quote .Values.tls.quorum.existingSecret }}
      {{- if not (get $on "admin.needClientAuth") }}
      items: [{ key: ca.crt, path: ca.crt }]
      {{- end }}
  {{- end }}
{{- end }}

{{- if (.Values.backup).enabled }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "oxkeeper.backupName" . }}
  {{- include "oxkeeper.metadata" (dict "root" . "job" "backup") | nindent 2 }}
spec:
  schedule: {{ .Values.backup.schedule | default "0 * * * *" | quote }}
  {{- /* During a restore the server has mounted the claim, and a trial must not rotate out any snapshot. */}}
  {{- if (.Values.restore).snapshot }}
  suspend: true
  {{- end }}
  concurrencyPolicy: Forbid
  jobTemplate:
    metadata:
      {{- include "oxkeeper.metadata" (dict "root" . "job" "backup") | nindent 6 }}
    spec:
      {{- /* Exit code 3 needs an operator. After a fallen zxid, a retry would succeed and hide it. */}}
      {{- $restart := ((.Values.jobs).pod).restartPolicy | default "Never" }}
      {{- if and (semverCompare ">=1.26-0" .Capabilities.KubeVersion.Version) (eq $restart "Never") }}
      backoffLimit: 2
      podFailurePolicy:
        rules:
          - action: FailJob
            onExitCodes: { containerName: backup, operator: In, values: [3] }
      {{- else }}
      backoffLimit: 0
      {{- end }}
      {{- /* A stuck Job would block all later ones. */}}
      activeDeadlineSeconds: {{ mul (.Values.backup.timeoutSeconds | default 600) (int .Values.members) | add 300 }}
      template:
        {{- include "oxkeeper.jobPod" (dict "root" . "job" "backup" "spec" (include "oxkeeper.backupPod" . | fromYaml)) | nindent 8 }}
{{- end }}
