{{- $name := include "oxkeeper.name" . }}
{{- $options := include "oxkeeper.options" . | fromJson }}
{{- $secrets := include "oxkeeper.secrets" . | fromJson }}
{{- $hasSizeSignal := include "oxkeeper.hasSizeSignal" . }}
{{- $claims := list (dict "name" "data" "size" .Values.storage.size "className" .Values.storage.className) }}
{{- $log := .Values.storage.log | default dict }}
{{- if $log.enabled }}
{{- $className := $log.className | default .Values.storage.className }}
{{- $claims = append $claims (dict "name" "data-log" "size" ($log.size | default "8Gi") "className" $className) }}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ toYaml $name }}
  {{- include "oxkeeper.metadata" (dict "root" .) | nindent 2 }}
spec:
  serviceName: {{ $name }}-members
  replicas: {{ int .Values.members }}
  {{- with int .Values.minReadySeconds }}
  minReadySeconds: {{ . }}
  {{- end }}
  # No pod is ready without a quorum, so the pods must start in parallel.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "oxkeeper.selector" . | nindent 6 }}
  template:
    metadata:
      {{- include "oxkeeper.metadata" (dict "root" . "labels" .Values.podLabels "annotations" .Values.podAnnotations) | nindent 6 }}
    spec:
      {{- $pod := include "oxkeeper.pod" . | fromYaml }}
      {{- if (.Values.restore).snapshot }}
      {{- $_ := set $pod "initContainers" (append ($pod.initContainers | default list) (include "oxkeeper.restore" . | fromYaml)) }}
      {{- end }}
      {{- toYaml $pod | nindent 6 }}
      containers:
        - name: oxkeeper
          image: "{{ .Values.image.repository }}:{{ include "oxkeeper.tag" . }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          {{- with .Values.extraEnvFrom }}
          envFrom:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          env:
            {{- /* These come first, so that an option can have $(NAME) in its value. */}}
            {{- range .Values.extraEnvVars }}
            {{- $variable := omit . "value" }}
            {{- if not (kindIs "invalid" .value) }}
            {{- $_ := set $variable "value" (include "oxkeeper.text" (list .name .value)) }}
            {{- end }}
            {{- toYaml (list $variable) | nindent 12 }}
            {{- end }}
            - name: ZOO_SERVERS
              value: >-
                {{- include "oxkeeper.servers" . | trim | nindent 16 }}
            {{- range $variable, $value := include "oxkeeper.variables" . | fromJson }}
            - name: {{ $variable }}
              value: {{ quote $value }}
            {{- end }}
            - name: ZOO_CFG_EXTRA
              value: >-
                {{- include "oxkeeper.optionLines" . | trim | nindent 16 }}
          ports:
            {{- range $port, $number := include "oxkeeper.clientPorts" . | fromJson }}
            - { name: {{ $port }}, containerPort: {{ $number }} }
            {{- end }}
            - { name: quorum, containerPort: 2888 }
            - { name: election, containerPort: 3888 }
            - { name: admin, containerPort: {{ get $options "admin.serverPort" | default 8080 }} }
            - { name: metrics, containerPort: {{ get $options "metricsProvider.httpPort" }} }
          {{- $probe := include "oxkeeper.probe" . }}
          # Allows ten minutes to load a large tree.
          startupProbe:
            httpGet: { path: /livez, {{ $probe }} }
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: { path: /livez, {{ $probe }} }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, {{ $probe }} }
            periodSeconds: 5
            timeoutSeconds: 5
          {{- /* Without the size signal, Helm may not have talked to a cluster, and guesses its version. */}}
          {{- if and $hasSizeSignal (gt (int .Values.members) 1) (semverCompare ">=1.30-0" .Capabilities.KubeVersion.Version) }}
          # The Service must drop this pod before its clients reconnect. A connection attempt that is
          # routed to a deleted pod hangs for most of the session timeout.
          lifecycle:
            preStop:
              sleep: { seconds: 3 }
          {{- end }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            {{- include "oxkeeper.dataMounts" . | nindent 12 }}
            - { name: conf, mountPath: /conf }
            {{- if $hasSizeSignal }}
            - { name: ensemble-size, mountPath: /ensemble, readOnly: true }
            {{- end }}
            {{- /* The kubelet renews the files of a Secret only if it is mounted as a whole. */}}
            {{- range $volume, $_ := $secrets }}
            - { name: {{ $volume }}, mountPath: /secrets/{{ $volume }}, readOnly: true }
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- with (.Values.pod).containers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        # zoo.cfg is regenerated for each pod, so that changed variables take effect.
        - { name: conf, emptyDir: {} }
        {{- range $volume, $secret := $secrets }}
        - { name: {{ $volume }}, secret: { secretName: {{ quote $secret }} } }
        {{- end }}
        {{- $taken := concat (list "conf" "data") (keys $secrets) (ternary (list "data-log") list (not (not $log.enabled))) }}
        {{- if $hasSizeSignal }}
        {{- $taken = append $taken "ensemble-size" }}
        - { name: ensemble-size, configMap: { name: {{ $name }}-size, optional: true } }
        {{- end }}
        {{- if (.Values.restore).snapshot }}
        {{- $taken = append $taken "restore" }}
        {{- $claim := .Values.restore.existingClaim | default (.Values.backup).existingClaim }}
        - name: restore
          persistentVolumeClaim:
            claimName: {{ required "restore.snapshot needs restore.existingClaim or backup.existingClaim" $claim | quote }}
            readOnly: true
        {{- end }}
        {{- range concat (.Values.extraVolumes | default list) ((.Values.pod).volumes | default list) }}
        {{- if has .name $taken }}{{ fail (printf "volume %s already exists; rename yours" .name) }}{{ end }}
        {{- $taken = append $taken .name }}
        {{- toYaml (list .) | nindent 8 }}
        {{- end }}
  {{- /* Kubernetes does not let an upgrade change these, so they get no labels or annotations. */}}
  volumeClaimTemplates:
    {{- range $claims }}
    - metadata:
        name: {{ .name }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .className }}
        storageClassName: {{ toYaml . }}
        {{- end }}
        resources:
          requests:
            storage: {{ include "oxkeeper.text" (list "storage.size" .size) }}
    {{- end }}
