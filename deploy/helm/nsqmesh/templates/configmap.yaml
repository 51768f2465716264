apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "nsqmesh.metadata" . | nindent 2 }}
data:
  nsqmesh.toml: |
    {{- include "nsqmesh.config" . | trim | nindent 4 }}
