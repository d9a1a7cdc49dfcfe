# Drains of nodes stop one member at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "oxkeeper.name" . | toYaml }}
  {{- include "oxkeeper.metadata" (dict "root" .) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "oxkeeper.selector" . | nindent 6 }}
{{- if ne (toString (.Values.networkPolicy).enabled) "false" }}
{{- $members := dict "podSelector" (dict "matchLabels" (include "oxkeeper.selector" . | fromYaml)) }}
---
# Whoever reaches the ports 2888 and 3888 can join as a server. Probes and `kubectl port-forward` reach 8080 all the same.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "oxkeeper.name" . | toYaml }}
  {{- include "oxkeeper.metadata" (dict "root" .) | nindent 2 }}
spec:
  {{- toYaml $members | nindent 2 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        {{- range $port, $_ := include "oxkeeper.clientPorts" . | fromJson }}
        - port: {{ $port }}
        {{- end }}
      {{- with (.Values.networkPolicy).clients }}
      from:
        {{- toYaml (append . $members) | nindent 8 }}
      {{- end }}
    - ports:
        - port: metrics
      {{- with (.Values.networkPolicy).metrics }}
      from:
        {{- toYaml . | nindent 8 }}
        {{- if include "oxkeeper.hasSizeSignal" $ }}
        {{- include "oxkeeper.jobPeer" (dict "root" $ "job" "resize") | nindent 8 }}
        {{- end }}
      {{- end }}
    - ports:
        - port: quorum
        - port: election
      from:
        {{- toYaml (list $members) | nindent 8 }}
    {{- if (.Values.backup).enabled }}
    - ports:
        - port: admin
      from:
        {{- include "oxkeeper.jobPeer" (dict "root" . "job" "backup") | nindent 8 }}
    {{- end }}
{{- end }}
