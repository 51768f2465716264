# promtool test rules nsqmesh.rules_test.yml
# A value is a minute. Each check lists all alerts that fire at its time, so an alert that fires where it should not fails it too.
rule_files: [nsqmesh.rules.yml]
evaluation_interval: 1m
tests:
  - name: a node stops answering, beside another program that is down
    interval: 1m
    input_series:
      - {series: 'up{job="mq",instance="a"}', values: 1 1 0x20}
      - {series: 'nsqmesh_ready{job="mq",instance="a"}', values: 1 1 stale}
      - {series: 'nsqmesh_ready{job="mq",instance="b"}', values: 1x45}
      - {series: 'up{job="mq",instance="web"}', values: 0x20}
      - {series: 'nsqmesh_mesh_members{job="mq",instance="b",status="dead"}', values: 0 0 1x20}
    promql_expr_test:
      - {expr: &firing 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 2m, exp_samples: []}
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="NsqmeshNodeDown"}', value: 1}
          - {labels: '{alertname="NsqmeshMemberDead"}', value: 1}
  - name: a node leaves empty and is forgotten, then returns and stops answering
    interval: 1m
    input_series:
      - {series: 'up{job="mq",instance="a"}', values: 1 1 0x29 1 1 0x10}
      - {series: 'nsqmesh_ready{job="mq",instance="a"}', values: 1 1 stale _x29 1 1 stale}
      - {series: 'nsqmesh_node_info{job="mq",instance="a",node="sidecar"}', values: 1 1 stale _x29 1 1 stale}
      - {series: 'process_start_time_seconds{job="mq",instance="a"}', values: 0 0 stale _x29 1900 1900 stale}
      - {series: 'nsqmesh_ready{job="mq",instance="b"}', values: 1x45}
      - {series: 'nsqmesh_mesh_left_empty_timestamp_seconds{job="mq",instance="b",member="sidecar"}', values: _ _ 90x10 stale}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}
      - {expr: *firing, eval_time: 30m, exp_samples: []}
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="NsqmeshNodeDown"}', value: 1}
  - name: a node is not ready, and another one drains
    interval: 1m
    input_series:
      - {series: 'nsqmesh_ready{job="mq",instance="a"}', values: 0x20}
      - {series: 'nsqmesh_draining{job="mq",instance="a"}', values: 0x20}
      - {series: 'nsqmesh_ready{job="mq",instance="b"}', values: 0x20}
      - {series: 'nsqmesh_draining{job="mq",instance="b"}', values: 1x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 4m, exp_samples: []}
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="NsqmeshNodeNotReady"}', value: 1}
  - name: a node is cut off
    interval: 1m
    input_series:
      - {series: 'nsqmesh_mesh_isolated{job="mq",instance="a"}', values: 0x5 1x10}
      - {series: 'nsqmesh_mesh_members{job="mq",instance="a",status="alive"}', values: 3x5 1x10}
      - {series: 'nsqmesh_mesh_members{job="mq",instance="b",status="alive"}', values: 3x5 2x10}
      - {series: 'nsqmesh_mesh_in_sync{job="mq",instance="b"}', values: 1x5 0x10}
      - {series: 'nsqmesh_mesh_links{job="mq",instance="b"}', values: 1x16}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="NsqmeshIsolated"}', value: 1}
          - {labels: '{alertname="NsqmeshMembersDisagree"}', value: 1}
          - {labels: '{alertname="NsqmeshNotInSync"}', value: 1}
  - name: two healthy meshes differ in size and catalog
    interval: 1m
    input_series:
      - {series: 'nsqmesh_mesh_members{job="mq",instance="a",namespace="a",status="alive"}', values: 3x10}
      - {series: 'nsqmesh_raft_info{job="mq",instance="a",namespace="a",cluster_id="a"}', values: 1x10}
      - {series: 'nsqmesh_raft_applied_index{job="mq",instance="a",namespace="a"}', values: 10x10}
      - {series: 'nsqmesh_mesh_members{job="mq",instance="b",namespace="b",status="alive"}', values: 5x10}
      - {series: 'nsqmesh_raft_info{job="mq",instance="b",namespace="b",cluster_id="b"}', values: 1x10}
      - {series: 'nsqmesh_raft_applied_index{job="mq",instance="b",namespace="b"}', values: 9000x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: []}
  - name: channels are left out of the metrics
    interval: 1m
    input_series:
      - {series: 'nsqmesh_metrics_left_out{job="mq",instance="a",kind="channel"}', values: 7x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 30m, exp_samples: []}
      - expr: *firing
        eval_time: 65m
        exp_samples:
          - {labels: '{alertname="NsqmeshMetricsLeftOut"}', value: 1}
  - name: a takeover is no loss of the quorum, two dead nodes are
    interval: 1m
    input_series:
      - {series: 'nsqmesh_replicated_journals_stuck{job="mq",instance="a"}', values: 0 1 0 0 0 3x5}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m, exp_samples: []}
      - {expr: *firing, eval_time: 3m, exp_samples: []}
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="NsqmeshJournalWithoutQuorum"}', value: 1}
  - name: a node restarts, and later stays away
    interval: 1m
    input_series:
      - {series: 'nsqmesh_replicated_copies_missing{job="mq",instance="a"}', values: 2x5 0x5 2x20}
      - {series: 'nsqmesh_replicated_journals_at_risk{job="mq",instance="a"}', values: 2x5 0x5 2x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}
      - {expr: *firing, eval_time: 20m, exp_samples: []}
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="NsqmeshReplicasMissing"}', value: 1}
          - {labels: '{alertname="NsqmeshJournalAtRisk"}', value: 1}
  - name: a replica falls behind
    interval: 1m
    input_series:
      - {series: 'nsqmesh_replicated_lag_seconds{job="mq",instance="a"}', values: 1x10 40+10x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: []}
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NsqmeshReplicaBehind"}', value: 1}
  - name: a running node finds damage
    interval: 1m
    input_series:
      - {series: 'nsqmesh_journal_damaged_total{job="mq",instance="a",durability="fsync"}', values: 0x70 1x80}
      - {series: 'process_start_time_seconds{job="mq",instance="a"}', values: 0x151}
    promql_expr_test:
      - {expr: *firing, eval_time: 70m, exp_samples: []}
      - expr: *firing
        eval_time: 72m
        exp_samples:
          - {labels: '{alertname="NsqmeshJournalDamaged"}', value: 1}
      - {expr: *firing, eval_time: 140m, exp_samples: []}
  - name: a node finds damage while it starts
    interval: 1m
    input_series:
      - {series: 'nsqmesh_journal_damaged_total{job="mq",instance="a",durability="fsync"}', values: 1x70}
      - {series: 'process_start_time_seconds{job="mq",instance="a"}', values: 0x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="NsqmeshJournalDamaged"}', value: 1}
      - {expr: *firing, eval_time: 65m, exp_samples: []}
  - name: writes fail for a while
    interval: 1m
    input_series:
      - {series: 'nsqmesh_journal_failures_total{job="mq",instance="a",durability="replicated"}', values: 0x5 1+1x4 5x20}
      - {series: 'nsqmesh_healthy{job="mq",instance="a"}', values: 1x5 0x4 1x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}
      - expr: *firing
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="NsqmeshJournalWriteFailed"}', value: 1}
          - {labels: '{alertname="NsqmeshDiskWriteFailed"}', value: 1}
      - {expr: *firing, eval_time: 25m, exp_samples: []}
  - name: room is short
    interval: 1m
    input_series:
      - {series: 'nsqmesh_disk_refused_publishes_total{job="mq",instance="a"}', values: 0x5 3x25}
      - {series: 'nsqmesh_disk_removed_messages_total{job="mq",instance="a"}', values: 0x5 9x25}
      - {series: 'nsqmesh_pattern_used_bytes{job="mq",instance="a",pattern="logs*"}', values: 0x5 95x5 50x20}
      - {series: 'nsqmesh_pattern_limit_bytes{job="mq",instance="a",pattern="logs*"}', values: 100x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="NsqmeshDiskRefusesPublishes"}', value: 1}
          - {labels: '{alertname="NsqmeshHistoryRemovedEarly"}', value: 1}
          - {labels: '{alertname="NsqmeshPatternAlmostFull"}', value: 1}
      - {expr: *firing, eval_time: 25m, exp_samples: []}
  - name: memory outgrows the free space
    interval: 1m
    input_series:
      - {series: 'nsqmesh_unsaved_bytes{job="mq",instance="a"}', values: 400x10 600x20}
      - {series: 'nsqmesh_disk_free_bytes{job="mq",instance="a"}', values: 500x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: []}
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NsqmeshNoRoomToStop"}', value: 1}
  - name: a disk fills up
    interval: 1m
    input_series:
      - {series: 'nsqmesh_disk_free_bytes{job="mq",instance="a"}', values: 1000x60 1000-10x99}
      - {series: 'nsqmesh_disk_size_bytes{job="mq",instance="a"}', values: 1000x160}
    promql_expr_test:
      - {expr: *firing, eval_time: 60m, exp_samples: []}
      - expr: *firing
        eval_time: 120m
        exp_samples:
          - {labels: '{alertname="NsqmeshDiskFullInFourHours"}', value: 1}
      - expr: *firing
        eval_time: 159m
        exp_samples:
          - {labels: '{alertname="NsqmeshDiskFullInFourHours"}', value: 1}
          - {labels: '{alertname="NsqmeshDiskAlmostFull"}', value: 1}
  - name: messages wait without a consumer, also in a paused channel
    interval: 1m
    input_series:
      - {series: 'nsqmesh_channel_depth_messages{job="mq",instance="a",topic="orders",channel="billing"}', values: 5x30}
      - {series: 'nsqmesh_channel_consumers{job="mq",instance="a",topic="orders",channel="billing"}', values: 0x30}
      - {series: 'nsqmesh_channel_paused{job="mq",instance="a",topic="orders",channel="billing"}', values: 0x30}
      - {series: 'nsqmesh_channel_oldest_message_age_seconds{job="mq",instance="a",topic="orders",channel="billing"}', values: 0+60x30}
      - {series: 'nsqmesh_channel_depth_messages{job="mq",instance="a",topic="orders",channel="held"}', values: 5x30}
      - {series: 'nsqmesh_channel_consumers{job="mq",instance="a",topic="orders",channel="held"}', values: 0x30}
      - {series: 'nsqmesh_channel_paused{job="mq",instance="a",topic="orders",channel="held"}', values: 1x30}
      - {series: 'nsqmesh_channel_oldest_message_age_seconds{job="mq",instance="a",topic="orders",channel="held"}', values: 0+60x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="NsqmeshChannelWithoutConsumers"}', value: 1}
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="NsqmeshChannelWithoutConsumers"}', value: 1}
          - {labels: '{alertname="NsqmeshOldMessage"}', value: 1}
  - name: a key waits for its rate
    interval: 1m
    input_series:
      - {series: 'nsqmesh_channel_depth_messages{job="mq",instance="a",topic="jobs",channel="run"}', values: 0+100x70}
      - {series: 'nsqmesh_channel_oldest_message_age_seconds{job="mq",instance="a",topic="jobs",channel="run"}', values: 0+50x70}
      - {series: 'nsqmesh_channel_consumers{job="mq",instance="a",topic="jobs",channel="run"}', values: 1x70}
      - {series: 'nsqmesh_channel_throttled{job="mq",instance="a",topic="jobs",channel="run",limit="key-rate"}', values: 1x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 70m, exp_samples: []}
  - name: a consumer on another node is a consumer
    interval: 1m
    input_series:
      - {series: 'nsqmesh_channel_depth_messages{job="mq",instance="a",topic="orders",channel="billing"}', values: 5x20}
      - {series: 'nsqmesh_channel_consumers{job="mq",instance="a",topic="orders",channel="billing"}', values: 0x20}
      - {series: 'nsqmesh_channel_consumers{job="mq",instance="b",topic="orders",channel="billing"}', values: 1x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 20m, exp_samples: []}
  - name: one deep channel grows, and one shrinks
    interval: 1m
    input_series:
      - {series: 'nsqmesh_channel_depth_messages{job="mq",instance="a",topic="orders",channel="billing"}', values: 0+100x60}
      - {series: 'nsqmesh_channel_depth_messages{job="mq",instance="a",topic="orders",channel="audit"}', values: 90000-100x60}
    promql_expr_test:
      - {expr: *firing, eval_time: 20m, exp_samples: []}
      - expr: *firing
        eval_time: 60m
        exp_samples:
          - {labels: '{alertname="NsqmeshChannelGrows"}', value: 1}
  - name: a fifth of the messages of one channel time out, and a thousandth of another
    interval: 1m
    input_series:
      - {series: 'nsqmesh_channel_timeouts_total{job="mq",instance="a",topic="orders",channel="billing"}', values: 0+60x30}
      - {series: 'nsqmesh_channel_messages_total{job="mq",instance="a",topic="orders",channel="billing"}', values: 0+300x30}
      - {series: 'nsqmesh_channel_timeouts_total{job="mq",instance="a",topic="orders",channel="audit"}', values: 0+60x30}
      - {series: 'nsqmesh_channel_messages_total{job="mq",instance="a",topic="orders",channel="audit"}', values: 0+60000x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="NsqmeshManyTimeouts"}', value: 1}
  - name: messages are dropped for the first time, and again later
    interval: 1m
    input_series:
      - {series: 'nsqmesh_channel_lost_messages_total{job="mq",instance="a",topic="orders",channel="billing",reason="expired"}', values: _x10 4x29 9x20}
      - {series: 'nsqmesh_channel_lost_messages_total{job="mq",instance="a",topic="orders",channel="billing",reason="emptied"}', values: 0+5x60}
    promql_expr_test:
      - {expr: *firing, eval_time: 9m, exp_samples: []}
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="NsqmeshMessagesLost"}', value: 1}
      - {expr: *firing, eval_time: 30m, exp_samples: []}
      - expr: *firing
        eval_time: 42m
        exp_samples:
          - {labels: '{alertname="NsqmeshMessagesLost"}', value: 1}
      - {expr: *firing, eval_time: 55m, exp_samples: []}
  - name: dead letters wait until they are sent back
    interval: 1m
    input_series:
      - {series: 'nsqmesh_dead_letter_topic{job="mq",instance="a",topic="orders_dead"}', values: 1x30}
      - {series: 'nsqmesh_topic_depth_messages{job="mq",instance="a",topic="orders_dead"}', values: 0x5 2x14 0x10}
      - {series: 'nsqmesh_topic_depth_messages{job="mq",instance="a",topic="new"}', values: 9x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NsqmeshDeadLetters"}', value: 1}
      - {expr: *firing, eval_time: 25m, exp_samples: []}
  - name: dead letters wait in two channels that nobody consumes
    interval: 1m
    input_series:
      - {series: 'nsqmesh_dead_letter_topic{job="mq",instance="a",topic="dead"}', values: 1x30}
      - {series: 'nsqmesh_topic_depth_messages{job="mq",instance="a",topic="dead"}', values: 0x30}
      - {series: 'nsqmesh_channel_depth_messages{job="mq",instance="a",topic="dead",channel="again"}', values: 38x30}
      - {series: 'nsqmesh_channel_depth_messages{job="mq",instance="a",topic="dead",channel="audit"}', values: 20x30}
      - {series: 'nsqmesh_channel_consumers{job="mq",instance="a",topic="dead",channel="again"}', values: 0x30}
      - {series: 'nsqmesh_channel_oldest_message_age_seconds{job="mq",instance="a",topic="dead",channel="again"}', values: 1000+60x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NsqmeshDeadLetters"}', value: 1}
    alert_rule_test:
      - alertname: NsqmeshDeadLetters
        eval_time: 1m
        exp_alerts:
          - exp_labels: {job: mq, topic: dead, severity: warning}
            exp_annotations:
              summary: 38 dead letters wait in dead
              description: Consumers failed on them max-attempts times. Fix the cause and send them back.
              runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#dead-letters-wait
  - name: all jobs of a busy channel fail from 5m15s to 7m, beside ordinary retries
    interval: 15s
    input_series:
      - {series: 'nsqmesh_channel_requeues_total{job="mq",instance="a",topic="orders",channel="billing"}', values: 0x21 30+30x6 210x40}
      - {series: 'nsqmesh_channel_timeouts_total{job="mq",instance="a",topic="orders",channel="billing"}', values: 0x60}
      - {series: 'nsqmesh_channel_finished_messages_total{job="mq",instance="a",topic="orders",channel="billing"}', values: 0+1000x21 21000x6 22000+1000x40}
      - {series: 'nsqmesh_channel_requeues_total{job="mq",instance="a",topic="orders",channel="tenth"}', values: 0+10x60}
      - {series: 'nsqmesh_channel_timeouts_total{job="mq",instance="a",topic="orders",channel="tenth"}', values: 0x60}
      - {series: 'nsqmesh_channel_finished_messages_total{job="mq",instance="a",topic="orders",channel="tenth"}', values: 0x60}
      - {series: 'nsqmesh_channel_requeues_total{job="mq",instance="b",topic="orders",channel="tenth"}', values: 0x60}
      - {series: 'nsqmesh_channel_timeouts_total{job="mq",instance="b",topic="orders",channel="tenth"}', values: 0x60}
      - {series: 'nsqmesh_channel_finished_messages_total{job="mq",instance="b",topic="orders",channel="tenth"}', values: 0+90x60}
      - {series: 'nsqmesh_channel_requeues_total{job="mq",instance="a",topic="orders",channel="few"}', values: 0x8 2x51}
      - {series: 'nsqmesh_channel_timeouts_total{job="mq",instance="a",topic="orders",channel="few"}', values: 0x60}
      - {series: 'nsqmesh_channel_finished_messages_total{job="mq",instance="a",topic="orders",channel="few"}', values: 0x60}
    promql_expr_test:
      - {expr: *firing, eval_time: 3m, exp_samples: []}
      - {expr: *firing, eval_time: 5m, exp_samples: []}
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="NsqmeshJobsFail"}', value: 1}
      - {expr: *firing, eval_time: 8m, exp_samples: []}
  - name: every job of a slow channel fails from 5m15s to 6m
    interval: 15s
    input_series:
      - {series: 'nsqmesh_channel_requeues_total{job="mq",instance="a",topic="orders",channel="slow"}', values: 0x20 1+1x3 4x20}
      - {series: 'nsqmesh_channel_timeouts_total{job="mq",instance="a",topic="orders",channel="slow"}', values: 0x45}
      - {series: 'nsqmesh_channel_finished_messages_total{job="mq",instance="a",topic="orders",channel="slow"}', values: 0x24 1+1x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="NsqmeshJobsFail"}', value: 1}
      - {expr: *firing, eval_time: 7m, exp_samples: []}
  - name: jobs fail once and wait for their retry, with a scrape every minute
    interval: 1m
    input_series:
      - {series: 'nsqmesh_channel_requeues_total{job="mq",instance="a",topic="orders",channel="billing"}', values: 0x5 200x54}
      - {series: 'nsqmesh_channel_timeouts_total{job="mq",instance="a",topic="orders",channel="billing"}', values: 0x60}
      - {series: 'nsqmesh_channel_finished_messages_total{job="mq",instance="a",topic="orders",channel="billing"}', values: 0x60}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}
      - expr: *firing
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="NsqmeshJobsFail"}', value: 1}
  - name: the catalog group loses one voter, and then another
    interval: 1m
    input_series:
      - {series: 'nsqmesh_raft_authority{job="mq",instance="a"}', values: 1x30}
      - {series: 'nsqmesh_raft_has_leader{job="mq",instance="a"}', values: 1x20 0x10}
      - {series: 'nsqmesh_raft_voters{job="mq",instance="a",alive="yes"}', values: 3x5 2x14 1x10}
      - {series: 'nsqmesh_raft_voters{job="mq",instance="a",alive="no"}', values: 0x5 1x14 2x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="NsqmeshRaftVoterAway"}', value: 1}
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="NsqmeshRaftVoterAway"}', value: 1}
          - {labels: '{alertname="NsqmeshRaftNoLeader"}', value: 1}
          - {labels: '{alertname="NsqmeshRaftNoQuorum"}', value: 1}
  - name: a node follows another catalog group
    interval: 1m
    input_series:
      - {series: 'nsqmesh_raft_info{job="mq",instance="a",cluster_id="one"}', values: 1x10}
      - {series: 'nsqmesh_raft_info{job="mq",instance="b",cluster_id="two"}', values: 1x10}
      - {series: 'nsqmesh_raft_applied_index{job="mq",instance="a"}', values: 5000x10}
      - {series: 'nsqmesh_raft_applied_index{job="mq",instance="b"}', values: 10x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m, exp_samples: []}
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="NsqmeshRaftTwoGroups"}', value: 1}
          - {labels: '{alertname="NsqmeshRaftBehind"}', value: 1}
  - name: a restore stops
    interval: 1m
    input_series:
      - {series: 'nsqmesh_topic_restoring{job="mq",instance="a",topic="orders"}', values: 1x40}
    promql_expr_test:
      - {expr: *firing, eval_time: 20m, exp_samples: []}
      - {expr: *firing, eval_time: 35m, exp_samples: [{labels: '{alertname="NsqmeshRestoreUnfinished"}', value: 1}]}
  - name: a clock is wrong
    interval: 1m
    input_series:
      - {series: 'nsqmesh_mesh_clock_difference_seconds{job="mq",instance="a"}', values: 0x5 3600x5}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}
      - {expr: *firing, eval_time: 10m, exp_samples: [{labels: '{alertname="NsqmeshClocksDiffer"}', value: 1}]}
  - name: guards differ for a moment, and later go wrong for long
    interval: 1m
    input_series:
      - {series: 'nsqmesh_weak_nodes{job="mq",instance="a",kind="differs",option="auth-file"}', values: 1x2 stale _x6 1x10}
      - {series: 'nsqmesh_weak_nodes{job="mq",instance="a",kind="unreadable",option="auth-file"}', values: _x10 1x10}
      - {series: 'nsqmesh_weak_nodes{job="mq",instance="a",kind="expires",option="tls-cert"}', values: _x10 3x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 2m, exp_samples: []}
      - expr: *firing
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="NsqmeshWeakerNode"}', value: 1}
          - {labels: '{alertname="NsqmeshSecretUnreadable"}', value: 1}
          - {labels: '{alertname="NsqmeshCertificateExpires"}', value: 1}
  - name: a failover holds a tick up, and then an outage
    interval: 1m
    input_series:
      - {series: 'nsqmesh_topic_tick_late_seconds{job="mq",instance="a",topic="nightly"}', values: 0 5 0 30 90 0}
      - {series: 'nsqmesh_topic_tick_late_seconds{job="mq",instance="b",topic="nightly"}', values: 0x5}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m, exp_samples: []}
      - {expr: *firing, eval_time: 4m, exp_samples: [{labels: '{alertname="NsqmeshTickLate"}', value: 1}]}
      - {expr: *firing, eval_time: 5m, exp_samples: []}
  - name: fields and ids go wrong once
    interval: 1m
    input_series:
      - {series: 'nsqmesh_topic_other_body_duplicates_total{job="mq",instance="a",topic="orders"}', values: 0x20 3x20}
      - {series: 'nsqmesh_topic_forgotten_ids_total{job="mq",instance="a",topic="orders"}', values: 0x20 3x20}
      - {series: 'nsqmesh_topic_missing_field_publishes_total{job="mq",instance="a",topic="orders"}', values: _x20 3x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="NsqmeshSameIDOtherBody"}', value: 1}
          - {labels: '{alertname="NsqmeshDedupeWindowShort"}', value: 1}
          - {labels: '{alertname="NsqmeshMissingFields"}', value: 1}
      - {expr: *firing, eval_time: 38m, exp_samples: []}
  - name: a config file with a mistake
    interval: 1m
    input_series:
      - {series: 'nsqmesh_policy_reload_failing{job="mq",instance="a"}', values: 0 0 1 1 1 1}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m, exp_samples: []}
      - {expr: *firing, eval_time: 4m, exp_samples: [{labels: '{alertname="NsqmeshPolicyReloadFails"}', value: 1}]}

  - name: a journal elects a leader, and later a queue cannot be read
    interval: 1m
    input_series:
      - {series: 'nsqmesh_uncounted_stores{job="mq",instance="a",cause="election"}', values: 1 1 1 0 0 0}
      - {series: 'nsqmesh_uncounted_stores{job="mq",instance="a",cause="unreadable"}', values: 0 0 0 1 1 1}
    promql_expr_test:
      - {expr: *firing, eval_time: 2m, exp_samples: []}
      - {expr: *firing, eval_time: 5m, exp_samples: [{labels: '{alertname="NsqmeshStoreUnreadable"}', value: 1}]}

  - name: a node turns clients away for two minutes
    interval: 1m
    input_series:
      - {series: 'nsqmesh_connections_refused_total{job="mq",instance="a"}', values: 0 0 0 40 90x8}
    promql_expr_test:
      - {expr: *firing, eval_time: 2m, exp_samples: []}
      - {expr: *firing, eval_time: 4m, exp_samples: [{labels: '{alertname="NsqmeshConnectionsRefused"}', value: 1}]}
      - {expr: *firing, eval_time: 11m, exp_samples: []}

  - name: a disk stalls once, and later stays slow
    interval: 1m
    input_series:
      - {series: 'nsqmesh_disk_slow{job="mq",instance="a"}', values: 0 1 1 1 0 1 1 1 1 1}
    promql_expr_test:
      - {expr: *firing, eval_time: 3m, exp_samples: []}
      - {expr: *firing, eval_time: 9m, exp_samples: [{labels: '{alertname="NsqmeshDiskSlow"}', value: 1}]}

  - name: memory slows a channel for a moment, and later for long
    interval: 1m
    input_series:
      - {series: 'nsqmesh_memory_holds_back{job="mq",instance="a",effect="slowed"}', values: 0 1 1 0 0 1x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 7m, exp_samples: []}
      - {expr: *firing, eval_time: 12m, exp_samples: [{labels: '{alertname="NsqmeshMemoryHoldsBack"}', value: 1}]}

  - name: one node has missed a backup, and then none is taken
    interval: 1m
    input_series:
      - {series: 'nsqmesh_backup_age_seconds{job="mq",instance="a"}', values: 92400+60x40}
      - {series: 'nsqmesh_backup_age_seconds{job="mq",instance="b"}', values: 178800+60x40}
    promql_expr_test:
      - {expr: *firing, eval_time: 20m, exp_samples: []}
      - {expr: *firing, eval_time: 35m, exp_samples: [{labels: '{alertname="NsqmeshBackupOld"}', value: 1}]}
  - name: one node restarts, and another one stays stopped
    interval: 1m
    input_series:
      - {series: 'nsqmesh_mesh_stopped_member{job="mq",instance="a",member="b"}', values: 1x3 stale}
      - {series: 'nsqmesh_mesh_stopped_member{job="mq",instance="a",member="c"}', values: 1x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 3m, exp_samples: []}
      - {expr: *firing, eval_time: 12m, exp_samples: [{labels: '{alertname="NsqmeshMemberStopped"}', value: 1}]}
  - name: the pods of one mesh go one after the other
    interval: 1m
    input_series:
      - {series: 'nsqmesh_ready{job="mq",instance="a",namespace="x"}', values: 1 1 stale}
      - {series: 'nsqmesh_ready{job="mq",instance="b",namespace="x"}', values: 1x10 stale}
      - {series: 'nsqmesh_ready{job="mq",instance="c",namespace="y"}', values: 1x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 9m, exp_samples: []}
      - {expr: *firing, eval_time: 25m, exp_samples: [{labels: '{alertname="NsqmeshAllNodesGone"}', value: 1}]}
  - name: a topic without publishers loses its home, and another one is restored
    interval: 1m
    input_series:
      - {series: 'nsqmesh_topic_refusing{job="mq",instance="a",topic="jobs",reason="home"}', values: 1x5 stale}
      - {series: 'nsqmesh_topic_refusing{job="mq",instance="a",topic="old",reason="restoring"}', values: 1x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m, exp_samples: []}
      - {expr: *firing, eval_time: 4m, exp_samples: [{labels: '{alertname="NsqmeshTopicRefusesPublishes"}', value: 1}]}
      - {expr: *firing, eval_time: 8m, exp_samples: []}
  - name: publishes are refused once, and later again and again
    interval: 1m
    input_series:
      - {series: 'nsqmesh_refused_publishes_total{job="mq",instance="a",reason="no-quorum"}', values: 0 0 50x30}
      - {series: 'nsqmesh_refused_publishes_total{job="mq",instance="a",reason="exiting"}', values: 0+5x30}
      - {series: 'nsqmesh_refused_publishes_total{job="mq",instance="a",reason="full"}', values: 0x15 9+9x15}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}
      - {expr: *firing, eval_time: 9m, exp_samples: []}
      - {expr: *firing, eval_time: 25m, exp_samples: [{labels: '{alertname="NsqmeshPublishesRefused"}', value: 1}]}
  - name: a topic has no channel, beside an empty one and one with results
    interval: 1m
    input_series:
      - {series: 'nsqmesh_topic_depth_messages{job="mq",instance="a",topic="results"}', values: 7x40}
      - {series: 'nsqmesh_topic_channels{job="mq",instance="a",topic="results"}', values: 0x40}
      - {series: 'nsqmesh_topic_job_ids{job="mq",instance="a",topic="results"}', values: 7x40}
      - {series: 'nsqmesh_topic_oldest_message_age_seconds{job="mq",instance="a",topic="results"}', values: 0x40}
      - {series: 'nsqmesh_topic_job_ids{job="mq",instance="a",topic="odrers"}', values: 7x40}
      - {series: 'nsqmesh_topic_oldest_message_age_seconds{job="mq",instance="a",topic="odrers"}', values: 1+60x40}
      - {series: 'nsqmesh_topic_depth_messages{job="mq",instance="a",topic="odrers"}', values: 7x40}
      - {series: 'nsqmesh_topic_channels{job="mq",instance="a",topic="odrers"}', values: 0x40}
      - {series: 'nsqmesh_topic_depth_messages{job="mq",instance="a",topic="new"}', values: 0x40}
      - {series: 'nsqmesh_topic_channels{job="mq",instance="a",topic="new"}', values: 0x40}
    promql_expr_test:
      - {expr: *firing, eval_time: 20m, exp_samples: []}
      - {expr: *firing, eval_time: 35m, exp_samples: [{labels: '{alertname="NsqmeshTopicWithoutChannel"}', value: 1}]}
  - name: a topic and a channel stay paused, beside an empty topic
    interval: 1m
    input_series:
      - {series: 'nsqmesh_topic_depth_messages{job="mq",instance="a",topic="a"}', values: 7x70}
      - {series: 'nsqmesh_topic_paused{job="mq",instance="a",topic="a"}', values: 1x70}
      - {series: 'nsqmesh_topic_depth_messages{job="mq",instance="a",topic="b"}', values: 0x70}
      - {series: 'nsqmesh_topic_paused{job="mq",instance="a",topic="b"}', values: 1x70}
      - {series: 'nsqmesh_channel_depth_messages{job="mq",instance="a",topic="c",channel="c"}', values: 7x70}
      - {series: 'nsqmesh_channel_paused{job="mq",instance="a",topic="c",channel="c"}', values: 1x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 50m, exp_samples: []}
      - {expr: *firing, eval_time: 65m, exp_samples: [{labels: '{alertname="NsqmeshPausedWithBacklog"}', value: 2}]}
