# At most one node is down at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: nsqmesh}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: nsqmesh}
---
# Nodes reach each other, and pods in namespaces labelled nsqmesh-client=true reach the ports for clients. Nothing else does,
# if the cluster enforces network policies. If it does not, every pod can read and delete all messages, and join as a node.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: nsqmesh}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: nsqmesh}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: nsqmesh}
    - from:
        - namespaceSelector:
            matchLabels: {nsqmesh-client: "true"}
      ports:
        - {port: 4150}
        - {port: 4151}
        - {port: 4160}
        - {port: 4161}
        - {port: 4171}
