# Scales the consumers of one channel by its backlog: the Deployment "billing", which consumes orders/billing.
# It needs KEDA, and a Prometheus that scrapes the nodes. Scale consumers this way, not the nodes.
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: billing
spec:
  scaleTargetRef: {name: billing}
  # 0 works too once the channel exists: nsqmesh channel create orders billing.
  minReplicaCount: 1
  maxReplicaCount: 20
  triggers:
    - type: prometheus
      metadata:
        serverAddress: http://prometheus-operated.monitoring.svc:9090
        # Messages in flight count, so that busy consumers are not removed when the last waiting message has been handed out.
        query: >-
          sum(nsqmesh_channel_depth_messages{topic="orders",channel="billing"})
          + sum(nsqmesh_channel_in_flight_messages{topic="orders",channel="billing"})
        threshold: "500" # messages per consumer
