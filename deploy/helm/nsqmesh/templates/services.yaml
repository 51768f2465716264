# Leads to any ready node: for publishers, consumers, lookups and the admin pages.
apiVersion: v1
kind: Service
metadata:
  {{- include "nsqmesh.metadata" . | nindent 2 }}
  {{- with (.Values.service).annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ (.Values.service).type | default "ClusterIP" }}
  selector:
    {{- include "nsqmesh.selector" . | nindent 4 }}
  ports:
    {{- range $name, $port := include "nsqmesh.clientPorts" . | fromYaml }}
    - {name: {{ $name }}, port: {{ $port }}}
    {{- end }}
---
# Names each pod, ready or not: nodes find each other by it, and lookups send clients to a certain node.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "nsqmesh.name" . }}-nodes
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "nsqmesh.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "nsqmesh.selector" . | nindent 4 }}
  ports:
    - {name: nsqd-tcp, port: 4150}
    - {name: nsqd-http, port: 4151}
    - {name: gossip, port: 4155}
    - {name: gossip-udp, port: 4155, protocol: UDP}
    - {name: cluster, port: 4156}
