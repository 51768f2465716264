# A pod that ends reads the size of its StatefulSet, to tell a scale-down from a restart. It may do nothing else.
apiVersion: v1
kind: ServiceAccount
metadata: {name: nsqmesh}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: nsqmesh}
rules:
  - {apiGroups: [apps], resources: [statefulsets/scale], resourceNames: [nsqmesh], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: nsqmesh}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: nsqmesh}
subjects:
  - {kind: ServiceAccount, name: nsqmesh}
