{{- /* This fails until the values have chosen. */}}
{{- $_ := include "nsqmesh.admits" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "nsqmesh.metadata" . | nindent 2 }}
data:
  nsqmesh.toml: |
    {{- print (include "nsqmesh.options" .) (include "nsqmesh.policies" .) | trim | nindent 4 }}
