# Evictions take one node at a time, and none while another is not ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "nsqmesh.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "nsqmesh.selector" . | nindent 6 }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "nsqmesh.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "nsqmesh.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              {{- include "nsqmesh.selector" . | nindent 14 }}
    {{- if (.Values.backup).schedules }}
    - from:
        - podSelector:
            matchLabels:
              {{- include "nsqmesh.backupSelector" . | nindent 14 }}
      ports: [{port: 4151}, {port: 4152}, {port: 4161}]
    {{- end }}
    - ports:
        {{- range include "nsqmesh.clientPorts" . | fromYaml }}
        - {port: {{ . }}}
        {{- end }}
      {{- with .Values.networkPolicy.clients }}
      from: {{ toJson . }}
      {{- end }}
{{- end }}
