# A pod that ends reads the size of its StatefulSet, to tell a scale-down from a restart. It may do nothing else.
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "nsqmesh.metadata" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "nsqmesh.metadata" . | nindent 2 }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets/scale]
    resourceNames: [{{ include "nsqmesh.name" . }}]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "nsqmesh.metadata" . | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ include "nsqmesh.name" . }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "nsqmesh.name" . }}, namespace: {{ .Release.Namespace | quote }}}
