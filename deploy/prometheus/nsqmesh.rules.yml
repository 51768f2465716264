# Alerts for nodes. Nodes with the same labels job and namespace count as one mesh. The thresholds suit most meshes; adapt them to yours.
# Each alert has a section in docs/runbook.md and a test in nsqmesh.rules_test.yml or nsqmesh.rules_days_test.yml.
groups:
  - name: nsqmesh-nodes
    rules:
      # Not for a node that has left empty since its last start.
      - alert: NsqmeshNodeDown
        expr: >-
          up == 0 and on (job, instance) last_over_time(nsqmesh_ready[1d])
          unless on (job, instance) (
            label_replace(last_over_time(nsqmesh_node_info[1d]), "member", "$1", "node", "(.*)")
            * on (job, instance) group_left () max by (job, instance) (last_over_time(process_start_time_seconds[1d]))
            < on (job, namespace, member) group_left ()
            max by (job, namespace, member) (last_over_time(nsqmesh_mesh_left_empty_timestamp_seconds[1d]))
          )
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "Other nodes deliver its replicated messages. Those on its disk wait until it is back."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#a-node-is-down
      # Where Prometheus discovers its targets, as in Kubernetes, a node that is gone has no "up" any more. The others miss it.
      - alert: NsqmeshMemberDead
        expr: max by (job, namespace) (nsqmesh_mesh_members{status="dead"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} members of the mesh are dead"
          description: "nsqmesh mesh info names them. If one is gone for good: nsqmesh mesh forget NODE."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#a-node-is-down
      # An evicted pod leaves the mesh in order, so it is never dead.
      - alert: NsqmeshMemberStopped
        expr: max by (job, namespace, member) (nsqmesh_mesh_stopped_member) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} was stopped with messages, replicas or a vote, and has not returned"
          description: "Start it again. To remove it for good, drain it."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#a-node-is-down
      # No node is left to miss the others. It ends a day after the last scrape.
      - alert: NsqmeshAllNodesGone
        expr: |
          count by (job, namespace) (last_over_time(nsqmesh_ready[1d]))
          unless count by (job, namespace) (nsqmesh_ready)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No node of the mesh reports metrics"
          description: "All are down, or Prometheus does not find them."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#all-nodes-are-gone
      - alert: NsqmeshNodeNotReady
        expr: nsqmesh_ready == 0 and nsqmesh_draining == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          description: "nsqmesh node health says why."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#a-node-is-not-ready
      - alert: NsqmeshIsolated
        expr: nsqmesh_mesh_isolated == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} receives nothing from other nodes"
          description: "It is cut off, or all others are down."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#the-mesh-is-split
      - alert: NsqmeshWeakerNode
        expr: max by (job, namespace, option) (nsqmesh_weak_nodes{kind=~"differs|plain"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Nodes differ in --{{ $labels.option }}, or lack it"
          description: "The weakest node reaches the messages of all."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#a-node-is-guarded-less
      - alert: NsqmeshGossipKeyNotRequired
        expr: max by (job, namespace) (nsqmesh_weak_nodes{kind="unfinished"}) > 0
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "Nodes have had --gossip-key-step for a day"
          description: "The gossip key keeps nobody out until all nodes run without that option."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#the-mesh-is-still-open
      - alert: NsqmeshSecretUnreadable
        expr: max by (job, namespace, option) (nsqmesh_weak_nodes{kind="unreadable"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Nodes failed to reload --{{ $labels.option }}"
          description: "The old contents are still in force, and a restart may fail."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#a-node-is-guarded-less
      - alert: NsqmeshCertificateExpires
        expr: max by (job, namespace, option) (nsqmesh_weak_nodes{kind="expires"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A certificate of --{{ $labels.option }} expires soon, or has expired"
          description: "New connections fail from then on."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#a-node-is-guarded-less
      - alert: NsqmeshClocksDiffer
        expr: max by (job, namespace) (nsqmesh_mesh_clock_difference_seconds) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The clocks of nodes differ by {{ $value | humanizeDuration }}"
          description: "Messages expire by the one that is behind."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#clocks-differ
      - alert: NsqmeshRestoreUnfinished
        expr: max by (job, namespace, topic) (nsqmesh_topic_restoring) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.topic }} is still being restored"
          description: "It refuses publishers and consumers."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#a-restore-has-not-finished
      - alert: NsqmeshMembersDisagree
        expr: max by (job, namespace) (nsqmesh_mesh_members{status="alive"}) != min by (job, namespace) (nsqmesh_mesh_members{status="alive"})
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Nodes disagree on how many members are alive"
          description: "Look for a partition, or a firewall that closes 4155 (UDP and TCP) or 4156 in one direction."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#the-mesh-is-split
      - alert: NsqmeshNotInSync
        expr: nsqmesh_mesh_in_sync == 0 and nsqmesh_mesh_links > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is missing changes of other nodes"
          description: "Its lookups may miss producers. Its log says what it cannot fetch."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#the-mesh-is-split
      - alert: NsqmeshMetricsLeftOut
        expr: nsqmesh_metrics_left_out{kind="channel"} > 0
        for: 1h
        labels: {severity: info}
        annotations:
          summary: "{{ $value }} channels of {{ $labels.instance }} have no metrics"
          description: "Alerts do not see them."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#channels-have-no-metrics
  - name: nsqmesh-storage
    rules:
      - alert: NsqmeshJournalWithoutQuorum
        expr: max by (job, namespace) (nsqmesh_replicated_journals_stuck) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Replicated journals have no quorum"
          description: "Their messages are not delivered. Bring nodes back."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#a-journal-has-no-quorum
      - alert: NsqmeshJournalAtRisk
        expr: sum by (job, namespace) (nsqmesh_replicated_journals_at_risk) > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "One more failure would stop {{ $value }} replicated journals"
          description: "Stop no node until nsqmesh journal status succeeds."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#replicas-are-missing-or-behind
      - alert: NsqmeshReplicasMissing
        expr: sum by (job, namespace) (nsqmesh_replicated_copies_missing) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} replicas are missing, behind or unable to write"
          description: "nsqmesh journal status names them."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#replicas-are-missing-or-behind
      - alert: NsqmeshReplicaBehind
        expr: nsqmesh_replicated_lag_seconds > 30
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A replica of a journal that {{ $labels.instance }} leads is {{ $value | humanizeDuration }} behind"
          description: "Its disk or its network is slower than the publishers."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#replicas-are-missing-or-behind
      # Damage that a node finds while it starts is counted before the first scrape, so the counter is never seen to rise.
      - alert: NsqmeshJournalDamaged
        expr: |
          increase(nsqmesh_journal_damaged_total[1h]) > 0
          or nsqmesh_journal_damaged_total > 0 and on (job, instance) time() - process_start_time_seconds < 3600
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} found damage in its {{ $labels.durability }} journal"
          description: "Its log names the files, or the entry that has stopped a replica. Messages may be lost unless the journal is replicated."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#a-journal-is-damaged
      - alert: NsqmeshJournalWriteFailed
        expr: increase(nsqmesh_journal_failures_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} failed to write its {{ $labels.durability }} journal"
          description: "Its log names the file and the error."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#writes-fail
      - alert: NsqmeshDiskWriteFailed
        expr: nsqmesh_healthy == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write to its disk"
          description: "Its log names the file and the error."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#writes-fail
      - alert: NsqmeshStoreUnreadable
        expr: nsqmesh_uncounted_stores{cause=~"unreadable|closed"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot read some messages, and no depth shows them"
          description: "nsqmesh status names the queue or replica, and the error."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#a-store-cannot-be-read
      - alert: NsqmeshConnectionsRefused
        expr: increase(nsqmesh_connections_refused_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} turns clients away, because it is short of file descriptors"
          description: "Find the program that leaks connections, or raise ulimit -n."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#a-node-turns-clients-away
      - alert: NsqmeshDiskSlow
        expr: nsqmesh_disk_slow == 1
        for: 3m # longer than a single stall is remembered
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is slow or hangs"
          description: "Unless most disks are slow, run nsqmesh node drain --stay for that node."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#a-disk-is-slow
      - alert: NsqmeshDiskAlmostFull
        expr: nsqmesh_disk_free_bytes / nsqmesh_disk_size_bytes < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its disk left"
          description: "Look for a channel that nobody consumes."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#a-disk-is-filling-up
      - alert: NsqmeshDiskRefusesPublishes
        expr: increase(nsqmesh_disk_refused_publishes_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses its largest topics"
          description: "A disk is nearly full. The log names the topics."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#a-disk-is-filling-up
      - alert: NsqmeshNoRoomToStop
        expr: nsqmesh_unsaved_bytes > nsqmesh_disk_free_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A stop of {{ $labels.instance }} would lose messages"
          description: "Its disk has no room for those of its memory topics. Consume them, free the disk or drain the node first."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#a-disk-is-filling-up
      - alert: NsqmeshMemoryHoldsBack
        expr: nsqmesh_memory_holds_back == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} lacks memory, so messages are {{ $labels.effect }}"
          description: "Look for large backlogs, and for consumers that hang or requeue everything."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#memory-runs-short
      - alert: NsqmeshBackupOld
        expr: min by (job, namespace) (nsqmesh_backup_age_seconds) > 26 * 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The last good backup is {{ $value | humanizeDuration }} old"
          description: "The daily backup fails, or does not run."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#the-last-backup-is-old
      - alert: NsqmeshPolicyReloadFails
        expr: nsqmesh_policy_reload_failing == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot read its config file"
          description: "It keeps its old policies, and may not start again. The log names the mistake."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#policies-are-not-reloaded
      - alert: NsqmeshHistoryRemovedEarly
        expr: increase(nsqmesh_disk_removed_messages_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has removed retained messages to make room"
          description: "nsqmesh mesh events names the topics."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#a-disk-is-filling-up
      - alert: NsqmeshPatternAlmostFull
        expr: nsqmesh_pattern_used_bytes / nsqmesh_pattern_limit_bytes > 0.9
        labels: {severity: warning}
        annotations:
          summary: "The topics of {{ $labels.pattern }} are near their max-bytes on {{ $labels.instance }}"
          description: "At the limit their publishes are refused."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#a-disk-is-filling-up
      - alert: NsqmeshDiskFullInFourHours
        expr: predict_linear(nsqmesh_disk_free_bytes[1h], 4 * 3600) < 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within four hours"
          description: "That is the pace of the last hour. Look for a channel that nobody consumes."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#a-disk-is-filling-up
  - name: nsqmesh-messages
    rules:
      - alert: NsqmeshTopicRefusesPublishes
        expr: max by (job, namespace, topic, reason) (nsqmesh_topic_refusing{reason!="restoring"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.topic }} refuses every publish: {{ $labels.reason }}"
          description: "nsqmesh status says where and why."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#publishes-are-refused
      # Not for a single burst, as during an election. Missing fields have an alert of their own.
      - alert: NsqmeshPublishesRefused
        expr: sum by (job, namespace, reason) (increase(nsqmesh_refused_publishes_total{reason!~"exiting|missing-field"}[5m])) > 0
        for: 6m
        labels: {severity: warning}
        annotations:
          summary: "Publishes keep being refused: {{ $labels.reason }}"
          description: "nsqmesh status names the topics."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#publishes-are-refused
      # A topic of results needs no channel. Its messages have ids, and none of them counts as waiting.
      - alert: NsqmeshTopicWithoutChannel
        expr: |
          sum by (job, namespace, topic) (
            nsqmesh_topic_depth_messages and nsqmesh_topic_channels == 0
            unless nsqmesh_dead_letter_topic
            unless (nsqmesh_topic_job_ids > 0 and nsqmesh_topic_oldest_message_age_seconds == 0)
          ) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} messages wait in {{ $labels.topic }}, which has no channel"
          description: "Start a consumer, or correct the name in the publisher."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#messages-wait-for-a-channel-or-an-unpause
      - alert: NsqmeshPausedWithBacklog
        expr: |
          sum by (job, namespace, topic, channel) (
            nsqmesh_topic_depth_messages and nsqmesh_topic_paused == 1
            or nsqmesh_channel_depth_messages and nsqmesh_channel_paused == 1
          ) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.topic }}{{ with $labels.channel }}/{{ . }}{{ end }} is paused with {{ $value | humanize }} messages waiting"
          description: "Unpause it, unless the pause is still needed."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#messages-wait-for-a-channel-or-an-unpause
      - alert: NsqmeshOldMessage
        expr: |
          max by (job, namespace, topic, channel) (nsqmesh_channel_oldest_message_age_seconds) > 900
          unless max by (job, namespace, topic, channel) (nsqmesh_channel_throttled{limit="key-rate"}) == 1
          unless max by (job, namespace, topic, channel) (nsqmesh_channel_paused) == 1
          unless on (job, namespace, topic) nsqmesh_dead_letter_topic
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The oldest message of {{ $labels.topic }}/{{ $labels.channel }} is {{ $value | humanizeDuration }} old"
          description: "nsqmesh channel lag says why the channel is behind."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#a-channel-is-behind
      - alert: NsqmeshChannelWithoutConsumers
        expr: |
          sum by (job, namespace, topic, channel) (nsqmesh_channel_depth_messages) > 0
          and sum by (job, namespace, topic, channel) (nsqmesh_channel_consumers) == 0
          unless max by (job, namespace, topic, channel) (nsqmesh_channel_paused) == 1
          unless on (job, namespace, topic) nsqmesh_dead_letter_topic
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Nobody consumes {{ $labels.topic }}/{{ $labels.channel }}, and messages wait"
          description: "Start its consumers, or restart them if their handlers are stuck. If nobody needs its messages, delete the channel."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#a-channel-is-behind
      - alert: NsqmeshChannelGrows
        expr: |
          sum by (job, namespace, topic, channel) (delta(nsqmesh_channel_depth_messages[30m])) > 1000
          unless max by (job, namespace, topic, channel) (nsqmesh_channel_throttled{limit="key-rate"}) == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.topic }}/{{ $labels.channel }} grew by {{ $value | humanize }} messages in half an hour"
          description: "Messages come faster than they leave. nsqmesh channel lag says whether the consumers or a limit are the reason."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#a-channel-is-behind
      - alert: NsqmeshManyTimeouts
        expr: |
          sum by (job, namespace, topic, channel) (rate(nsqmesh_channel_timeouts_total[10m])) > 0.1
          > 0.05 * sum by (job, namespace, topic, channel) (rate(nsqmesh_channel_messages_total[10m]))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Consumers of {{ $labels.topic }}/{{ $labels.channel }} do not finish in time"
          description: "These messages are redelivered."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#messages-time-out
      - alert: NsqmeshTickLate
        expr: max by (job, namespace, topic) (nsqmesh_topic_tick_late_seconds) > 60
        labels: {severity: warning}
        annotations:
          summary: "A tick of {{ $labels.topic }} could not be published for {{ $value | humanizeDuration }}"
          description: "Its job does not run meanwhile. Of several missed ticks, only the latest will come."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#a-tick-is-late
      # These counters may be absent while they are 0, so a first value counts as an increase too.
      - alert: NsqmeshSameIDOtherBody
        expr: |
          sum by (job, namespace, topic) (
            increase(nsqmesh_topic_other_body_duplicates_total[10m]) > 0
            or nsqmesh_topic_other_body_duplicates_total > 0
              unless last_over_time(nsqmesh_topic_other_body_duplicates_total[5m] offset 10m)
          )
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.topic }} left out {{ $value | humanize }} messages with the id of a different one"
          description: "If the field of dedupe is not unique, these messages are lost."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#different-messages-share-an-id
      - alert: NsqmeshDedupeWindowShort
        expr: |
          sum by (job, namespace, topic) (
            increase(nsqmesh_topic_forgotten_ids_total[10m]) > 0
            or nsqmesh_topic_forgotten_ids_total > 0
              unless last_over_time(nsqmesh_topic_forgotten_ids_total[5m] offset 10m)
          )
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.topic }} forgot {{ $value | humanize }} ids before the end of their window"
          description: "The topic is at dedupe-max-ids, so a late repeat is stored twice."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#the-dedupe-window-is-cut-short
      - alert: NsqmeshMissingFields
        expr: |
          sum by (job, namespace, topic) (
            increase(nsqmesh_topic_missing_field_publishes_total[10m]) > 0
            or nsqmesh_topic_missing_field_publishes_total > 0
              unless last_over_time(nsqmesh_topic_missing_field_publishes_total[5m] offset 10m)
          )
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.topic }} refused {{ $value | humanize }} publishes without their key or id"
          description: "The policy has require-fields."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#publishes-lack-a-field
  # These fire within a minute, if the nodes are scraped every 15 s.
  - name: nsqmesh-jobs
    interval: 15s
    rules:
      # At least ten deliveries fail, and a quarter of all. The short range soon forgets a busy time before the failures, and
      # the long one bridges the delays between retries.
      - alert: NsqmeshJobsFail
        expr: |
          sum by (job, namespace, topic, channel) (increase(nsqmesh_channel_requeues_total[45s]) + increase(nsqmesh_channel_timeouts_total[45s])) >= 10
          >= sum by (job, namespace, topic, channel) (increase(nsqmesh_channel_finished_messages_total[45s])) / 3
          or sum by (job, namespace, topic, channel) (increase(nsqmesh_channel_requeues_total[5m]) + increase(nsqmesh_channel_timeouts_total[5m])) >= 10
          >= sum by (job, namespace, topic, channel) (increase(nsqmesh_channel_finished_messages_total[5m])) / 3
          or sum by (job, namespace, topic, channel) (increase(nsqmesh_channel_requeues_total[2m]) + increase(nsqmesh_channel_timeouts_total[2m])) >= 3
          and sum by (job, namespace, topic, channel) (increase(nsqmesh_channel_requeues_total[2m] offset 30s) + increase(nsqmesh_channel_timeouts_total[2m] offset 30s)) > 0
          and sum by (job, namespace, topic, channel) (increase(nsqmesh_channel_finished_messages_total[2m])) == 0
        labels: {severity: warning}
        annotations:
          summary: "Many jobs of {{ $labels.topic }}/{{ $labels.channel }} fail"
          description: "Consumers requeue them or let them time out. nsqmesh channel lag and the consumers' logs say why."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#jobs-fail
      # The counter is absent while it is 0, so its first value counts as an increase too.
      - alert: NsqmeshMessagesLost
        expr: |
          sum by (job, namespace, topic, channel, reason) (
            increase(nsqmesh_channel_lost_messages_total{reason=~"expired|overflowed|discarded"}[10m]) > 0
            or nsqmesh_channel_lost_messages_total{reason=~"expired|overflowed|discarded"}
              unless last_over_time(nsqmesh_channel_lost_messages_total[5m] offset 10m)
          )
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.topic }}/{{ $labels.channel }} dropped {{ $value | humanize }} messages: {{ $labels.reason }}"
          description: "They were too old, the queue was full, or they were given up under dead-letter-topic=off."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#messages-are-dropped
      # Letters wait in the topic itself or in its channels. Each channel has all of them, so only the deepest counts.
      - alert: NsqmeshDeadLetters
        expr: |
          sum by (job, namespace, topic) (
            (nsqmesh_topic_depth_messages or topk by (job, instance, topic) (1, nsqmesh_channel_depth_messages))
            and on (job, instance, topic) nsqmesh_dead_letter_topic
          ) > 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} dead letters wait in {{ $labels.topic }}"
          description: "Consumers failed on them max-attempts times. Fix the cause and send them back."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#dead-letters-wait
  - name: nsqmesh-catalog
    rules:
      - alert: NsqmeshRaftNoLeader
        expr: nsqmesh_raft_authority == 1 and nsqmesh_raft_has_leader == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} knows no leader of the catalog group"
          description: "Creates, deletes, pauses and policies are refused with NO_QUORUM. Messages still flow."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#the-catalog-group-is-in-trouble
      - alert: NsqmeshRaftNoQuorum
        expr: |
          nsqmesh_raft_voters{alive="yes"} <= ignoring (alive) nsqmesh_raft_voters{alive="no"}
          and ignoring (alive) nsqmesh_raft_authority == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} sees only {{ $value }} voters alive, which is no quorum"
          description: "Bring voters back. If they are lost for good, stop a survivor and run nsqmesh raft recover --data-path=DIR there."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#the-catalog-group-is-in-trouble
      - alert: NsqmeshRaftVoterAway
        expr: nsqmesh_raft_voters{alive="no"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} misses {{ $value }} voters of the catalog group"
          description: "No spare has replaced them."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#the-catalog-group-is-in-trouble
      - alert: NsqmeshRaftTwoGroups
        expr: count by (job, namespace) (count by (job, namespace, cluster_id) (nsqmesh_raft_info{cluster_id!=""})) > 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Nodes know {{ $value }} catalog groups, which refuse each other"
          description: "Choose one and remove the others."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#the-catalog-group-is-in-trouble
      - alert: NsqmeshRaftBehind
        expr: max by (job, namespace) (nsqmesh_raft_applied_index) - on (job, namespace) group_right nsqmesh_raft_applied_index > 1000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is {{ $value }} entries behind the catalog group"
          description: "It applies creates, deletes, pauses and policies late. Its log says why."
          runbook_url: https://github.com/nsqmesh/nsqmesh/blob/main/docs/runbook.md#the-catalog-group-is-in-trouble
