{{- if .Values.podMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "nsqmesh.metadata" . | nindent 2 }}
    {{- with .Values.podMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels:
      {{- include "nsqmesh.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - path: /metrics
      {{- if .Values.tls.required }}
      port: nsqd-https
      scheme: https
      tlsConfig:
        serverName: {{ include "nsqmesh.name" . }}.{{ .Release.Namespace }}.svc
        ca:
          secret: {name: {{ quote .Values.tls.existingSecret }}, key: ca.crt}
      {{- else }}
      port: nsqd-http
      {{- end }}
      {{- if .Values.login.clients }}
      authorization:
        credentials: {name: {{ .Values.existingSecret | default (include "nsqmesh.name" .) | quote }}, key: token-prometheus}
      {{- end }}
      # A pod keeps its name over a restart, but not its address.
      relabelings:
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
{{- end }}
{{- if .Values.prometheusRule.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "nsqmesh.metadata" . | nindent 2 }}
    {{- with .Values.prometheusRule.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  {{- .Files.Get "files/nsqmesh.rules.yml" | nindent 2 }}
{{- end }}
{{- if .Values.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "nsqmesh.name" . }}-dashboard
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "nsqmesh.labels" . | nindent 4 }}
    {{- with .Values.dashboard.labels }}{{ toYaml . | nindent 4 }}{{ end }}
data:
  nsqmesh.json: {{ .Files.Get "files/nsqmesh.json" | toJson }}
{{- end }}
