# Turns on every part of the chart, for the tests. It is no recommendation.
image: {repository: registry.example.com/nsqmesh, tag: "1", pullSecrets: [{name: registry}]}
nodes: 5
policies:
  "*": {max-depth: 1000000, relay: true}
  "orders.*": {replicas: 3, retain: 24h, retry-delay: 15m..2h, max-attempts: 5, dead-letter-topic: orders_dead}
config: {max_msg_size: 4194304, snappy: false, e2e_processing_latency_percentiles: [0.5, 0.99]}
login:
  clients: true
  users:
    anna.b: {role: viewer, password: "a long password"}
  tokens:
    ci: {role: operator}
    billing: {grants: ["publish=invoices*", "consume=orders*:billing"]}
tls: {existingSecret: nsqmesh-tls, required: true}
service: {externalAddresses: ["nsq.example.com:4150"]}
storage: {size: 100Gi, className: fast}
placement:
  zoneSpread: DoNotSchedule
  nodeSelector: {pool: queues}
  tolerations: [{key: pool, operator: Exists}]
  priorityClassName: high
networkPolicy:
  clients: [{namespaceSelector: {matchLabels: {nsqmesh-client: "true"}}}]
ingress: {host: nsqmesh.example.com, className: nginx, tlsSecret: pages-tls, annotations: {owner: shop}}
podMonitor: {enabled: true, labels: {release: prometheus}}
prometheusRule: {enabled: true, labels: {release: prometheus}}
dashboard: {enabled: true}
podAnnotations: {owner: shop}
podLabels: {team: shop}
extraEnv: [{name: GOMAXPROCS, value: "4"}]
extraVolumes: [{name: extra, secret: {secretName: extra}}]
extraVolumeMounts: [{name: extra, mountPath: /etc/extra}]
backup: {schedules: {daily: "0 3 * * *", weekly: "0 5 * * 0"}, existingClaim: backups}
