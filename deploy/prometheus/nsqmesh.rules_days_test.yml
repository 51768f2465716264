# promtool test rules nsqmesh.rules_days_test.yml
# Like nsqmesh.rules_test.yml, but a value is an hour, because a day of minutes takes promtool long.
rule_files: [nsqmesh.rules.yml]
evaluation_interval: 1h
tests:
  - name: a step of the gossip key stays for a day, while its nodes restart
    interval: 1h
    input_series:
      - {series: 'nsqmesh_weak_nodes{job="mq",instance="a",kind="unfinished",option="gossip-key-step"}', values: 2x9 stale 2x13 stale}
      - {series: 'nsqmesh_weak_nodes{job="mq",instance="b",kind="unfinished",option="gossip-key-step"}', values: 2x11 stale 2x11 stale}
    promql_expr_test:
      - {expr: &firing 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 23h, exp_samples: []}
      - {expr: *firing, eval_time: 24h, exp_samples: [{labels: '{alertname="NsqmeshGossipKeyNotRequired"}', value: 1}]}
      - {expr: *firing, eval_time: 25h, exp_samples: []}
