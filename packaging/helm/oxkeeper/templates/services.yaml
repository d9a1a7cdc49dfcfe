{{- $ports := include "oxkeeper.clientPorts" . | fromJson -}}
# DNS names of the members, which must resolve before the pods are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "oxkeeper.name" . }}-members
  {{- include "oxkeeper.metadata" (dict "root" .) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "oxkeeper.selector" . | nindent 4 }}
  ports:
    {{- range $port, $number := $ports }}
    - { name: {{ $port }}, port: {{ $number }} }
    {{- end }}
    - { name: quorum, port: 2888 }
    - { name: election, port: 3888 }
    - { name: metrics, port: 7000, targetPort: metrics }
---
# Routes clients to the ready members.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "oxkeeper.name" . | toYaml }}
  {{- include "oxkeeper.metadata" (dict "root" . "annotations" (.Values.service).annotations) | nindent 2 }}
spec:
  {{- /* Without the field, an upgrade keeps a type that was set with kubectl. */}}
  {{- $type := (.Values.service).type | default "ClusterIP" }}
  {{- if ne $type "ClusterIP" }}
  type: {{ $type }}
  {{- end }}
  selector:
    {{- include "oxkeeper.selector" . | nindent 4 }}
  ports:
    {{- range $port, $number := $ports }}
    - { name: {{ $port }}, port: {{ $number }}, targetPort: {{ $port }} }
    {{- end }}
