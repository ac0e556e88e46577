# Run with: promtool test rules deploy/prometheus/alerts_test.yml
#
# In each test the cluster primacy-a has the problem, and the other clusters do not. A test lists all alerts that
# fire, so it also fails when a rule fires twice, for another cluster, or for the problem of another rule.
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: all nodes are down, which is one alert
    interval: 1m
    input_series:
      - series: 'up{job="primacy-a", instance="n1"}'
        values: 0x5
      - series: 'up{job="primacy-a", instance="n2"}'
        values: 0x5
      - series: 'up{job="primacy-b", instance="n1"}'
        values: 1x5
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyClusterDown", alertstate="firing", severity="critical", job="primacy-a"}'
            value: 1

  - name: no node is ready, which is one alert
    interval: 1m
    input_series:
      - series: 'primacy_node_ready{job="primacy-a", instance="n1"}'
        values: 0x5
      - series: 'primacy_node_ready{job="primacy-a", instance="n2"}'
        values: 0x5
      - series: 'primacy_node_ready{job="primacy-b", instance="n1"}'
        values: 1x5
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyNoLeader", alertstate="firing", severity="critical", job="primacy-a"}'
            value: 1

  - name: one node is down
    interval: 1m
    input_series:
      - series: 'up{job="primacy-a", instance="n1"}'
        values: 0x5
      - series: 'up{job="primacy-a", instance="n2"}'
        values: 1x5
      - series: 'up{job="primacy-b", instance="n1"}'
        values: 1x5
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyNodeDown", alertstate="firing", severity="warning", job="primacy-a", instance="n1"}'
            value: 1

  - name: one node is not ready
    interval: 1m
    input_series:
      - series: 'primacy_node_ready{job="primacy-a", instance="n1"}'
        values: 0x5
      - series: 'primacy_node_ready{job="primacy-a", instance="n2"}'
        values: 1x5
      - series: 'primacy_node_ready{job="primacy-b", instance="n1"}'
        values: 1x5
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyNodeNotReady", alertstate="firing", severity="warning", job="primacy-a", instance="n1"}'
            value: 1

  - name: a group is blocked; the old state of a node that is cut off does not count
    interval: 1m
    input_series:
      - series: 'primacy_groups{job="primacy-a", instance="n1", state="blocked"}'
        values: 1x5
      - series: 'primacy_groups{job="primacy-a", instance="n2", state="blocked"}'
        values: 1x5
      - series: 'primacy_groups{job="primacy-b", instance="n1", state="blocked"}'
        values: 0x5
      - series: 'primacy_node_ready{job="primacy-a", instance="n1"}'
        values: 1x5
      - series: 'primacy_node_ready{job="primacy-a", instance="n2"}'
        values: 1x5
      - series: 'primacy_node_ready{job="primacy-b", instance="n1"}'
        values: 1x5
      - series: 'primacy_groups{job="primacy-b", instance="n2", state="blocked"}'
        values: 1x5
      - series: 'primacy_node_ready{job="primacy-b", instance="n2"}'
        values: 0x5
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyGroupBlocked", alertstate="firing", severity="critical", job="primacy-a"}'
            value: 1
          - labels: 'ALERTS{alertname="PrimacyNodeNotReady", alertstate="firing", severity="warning", job="primacy-b", instance="n2"}'
            value: 1

  - name: the own view of the last node counts, although it is still ready; that of a node beside a leader does not
    interval: 1m
    input_series:
      - series: 'primacy_node_ready{job="primacy-a", instance="n1"}'
        values: 1x5
      - series: 'primacy_node_leaderless{job="primacy-a", instance="n1"}'
        values: 1x5
      - series: 'primacy_groups{job="primacy-a", instance="n1", state="blocked"}'
        values: 1x5
      - series: 'primacy_node_ready{job="primacy-b", instance="n1"}'
        values: 1x5
      - series: 'primacy_node_leaderless{job="primacy-b", instance="n1"}'
        values: 1x5
      - series: 'primacy_groups{job="primacy-b", instance="n1", state="blocked"}'
        values: 1x5
      - series: 'primacy_node_ready{job="primacy-b", instance="n2"}'
        values: 1x5
      - series: 'primacy_node_leaderless{job="primacy-b", instance="n2"}'
        values: 0x5
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyNoLeader", alertstate="firing", severity="critical", job="primacy-a"}'
            value: 1
          - labels: 'ALERTS{alertname="PrimacyGroupBlocked", alertstate="firing", severity="critical", job="primacy-a"}'
            value: 1

  - name: each finding is one alert; a note and a past finding are none
    interval: 1m
    input_series:
      - series: 'primacy_node_ready{job="primacy-a", instance="n1"}'
        values: 1x20
      - series: 'primacy_finding{job="primacy-a", instance="n1", group="features", code="standby_down", severity="risk"}'
        values: 2x20
      - series: 'primacy_finding{job="primacy-a", instance="n1", group="features", code="degraded", severity="risk"}'
        values: 1x20
      - series: 'primacy_finding{job="primacy-a", instance="n1", group="events", code="degraded", severity="risk"}'
        values: 1x20
      - series: 'primacy_kafka_degraded{job="primacy-a", instance="n1", group="events"}'
        values: 1x20
      - series: 'primacy_finding{job="primacy-a", instance="n1", code="majority_at_risk", severity="risk"}'
        values: 1x20
      - series: 'primacy_finding{job="primacy-a", instance="n1", code="file_not_in_force", severity="warning"}'
        values: 1x20
      - series: 'primacy_node_ready{job="primacy-b", instance="n1"}'
        values: 1x20
      - series: 'primacy_finding{job="primacy-b", instance="n1", group="features", code="paused", severity="risk"}'
        values: 1x20
      - series: 'primacy_finding{job="primacy-b", instance="n1", group="features", code="evacuated", severity="note"}'
        values: 1x20
      - series: 'primacy_finding{job="primacy-b", instance="n1", group="features", code="standby_down", severity="risk"}'
        values: 1x10 0x10
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyAtRisk", alertstate="firing", severity="warning", job="primacy-a", group="features", code="standby_down"}'
            value: 1
          - labels: 'ALERTS{alertname="PrimacyAtRisk", alertstate="firing", severity="warning", job="primacy-a", group="features", code="degraded"}'
            value: 1
          - labels: 'ALERTS{alertname="PrimacyKafkaDegraded", alertstate="firing", severity="warning", job="primacy-a", group="events"}'
            value: 1
          - labels: 'ALERTS{alertname="PrimacyAtRisk", alertstate="firing", severity="warning", job="primacy-a", code="majority_at_risk"}'
            value: 1
          - labels: 'ALERTS{alertname="PrimacyWarning", alertstate="firing", severity="info", job="primacy-a", code="file_not_in_force"}'
            value: 1

  - name: a group has no primary
    interval: 1m
    input_series:
      - series: 'primacy_groups{job="primacy-a", instance="n1", state="unassigned"}'
        values: 1x5
      - series: 'primacy_groups{job="primacy-a", instance="n2", state="unassigned"}'
        values: 1x5
      - series: 'primacy_groups{job="primacy-b", instance="n1", state="unassigned"}'
        values: 0x5
      - series: 'primacy_node_ready{job="primacy-a", instance="n1"}'
        values: 1x5
      - series: 'primacy_node_ready{job="primacy-a", instance="n2"}'
        values: 1x5
      - series: 'primacy_node_ready{job="primacy-b", instance="n1"}'
        values: 1x5
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyGroupUnassigned", alertstate="firing", severity="critical", job="primacy-a"}'
            value: 1

  - name: the primary of a paused group is dead; a past outage, a node that is cut off and a blocked group do not count
    interval: 1m
    input_series:
      - series: 'primacy_group_outage{job="primacy-a", instance="n1", group="features", state="paused"}'
        values: 1x5
      - series: 'primacy_group_outage{job="primacy-a", instance="n2", group="features", state="paused"}'
        values: 1x5
      - series: 'primacy_node_ready{job="primacy-a", instance="n1"}'
        values: 1x5
      - series: 'primacy_node_ready{job="primacy-a", instance="n2"}'
        values: 1x5
      - series: 'primacy_group_outage{job="primacy-b", instance="n1", group="features", state="paused"}'
        values: 1 1 0x3
      - series: 'primacy_node_ready{job="primacy-b", instance="n1"}'
        values: 1x5
      - series: 'primacy_group_outage{job="primacy-b", instance="n2", group="features", state="paused"}'
        values: 1x5
      - series: 'primacy_node_ready{job="primacy-b", instance="n2"}'
        values: 1x4 0
      - series: 'primacy_group_outage{job="primacy-c", instance="n1", group="features", state="blocked"}'
        values: 1x5
      - series: 'primacy_node_ready{job="primacy-c", instance="n1"}'
        values: 1x5
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyGroupDown", alertstate="firing", severity="critical", job="primacy-a", group="features"}'
            value: 1

  - name: a group stays paused; a short pause does not count
    interval: 1m
    input_series:
      - series: 'primacy_groups{job="primacy-a", instance="n1", state="paused"}'
        values: 1x1445
      - series: 'primacy_node_ready{job="primacy-a", instance="n1"}'
        values: 1x1445
      - series: 'primacy_groups{job="primacy-b", instance="n1", state="paused"}'
        values: 0x1300 1x145
      - series: 'primacy_node_ready{job="primacy-b", instance="n1"}'
        values: 1x1445
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1445m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyGroupLeftPaused", alertstate="firing", severity="warning", job="primacy-a"}'
            value: 1

  - name: a member refuses writes
    interval: 1m
    input_series:
      - series: 'primacy_member_refuses_writes{job="primacy-a", instance="n1", group="features", member="east-a"}'
        values: 1x5
      - series: 'primacy_member_refuses_writes{job="primacy-a", instance="n2", group="features", member="east-a"}'
        values: 1x5
      - series: 'primacy_member_refuses_writes{job="primacy-b", instance="n1", group="features", member="east-a"}'
        values: 0x5
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyMemberRefusesWrites", alertstate="firing", severity="warning", job="primacy-a", group="features", member="east-a"}'
            value: 1

  - name: a member refuses nodes
    interval: 1m
    input_series:
      - series: 'primacy_member_refuses_nodes{job="primacy-a", instance="n1", group="features", member="east-a"}'
        values: 2x5
      - series: 'primacy_member_refuses_nodes{job="primacy-a", instance="n2", group="features", member="east-a"}'
        values: 2x5
      - series: 'primacy_member_refuses_nodes{job="primacy-b", instance="n1", group="features", member="east-a"}'
        values: 0x5
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyMemberRefusesNodes", alertstate="firing", severity="warning", job="primacy-a", group="features", member="east-a"}'
            value: 1

  - name: no witness is attached; a former witness does not count
    interval: 1m
    input_series:
      - series: 'primacy_witness_attached{job="primacy-a", instance="n1", group="features"}'
        values: 0x5
      - series: 'primacy_witness_attached{job="primacy-a", instance="n2", group="features"}'
        values: 0x5
      - series: 'primacy_witness_attached{job="primacy-b", instance="n1", group="features"}'
        values: 0x5
      - series: 'primacy_witness_attached{job="primacy-b", instance="n2", group="features"}'
        values: 1x5
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyWitnessMissing", alertstate="firing", severity="warning", job="primacy-a", group="features"}'
            value: 1

  - name: gates keep refusing; the burst of one failover does not count
    interval: 1m
    input_series:
      - series: 'primacy_gate_refused_total{job="primacy-a", instance="n1", group="features"}'
        values: 0+60x10
      - series: 'primacy_gate_refused_total{job="primacy-a", instance="n2", group="features"}'
        values: 0+60x10
      - series: 'primacy_gate_refused_total{job="primacy-b", instance="n1", group="features"}'
        values: 0x3 500x6
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyGateRefusesClients", alertstate="firing", severity="warning", job="primacy-a", group="features"}'
            value: 1

  - name: the first failover; a switchover, and an old failover after failed scrapes, do not count
    interval: 1m
    input_series:
      - series: 'primacy_transitions_total{job="primacy-a", instance="n1", group="features", cause="death", outcome="settled"}'
        values: _x25 1x5
      - series: 'primacy_build_info{job="primacy-a", instance="n1"}'
        values: 1x30
      - series: 'primacy_transitions_total{job="primacy-b", instance="n1", group="features", cause="operator", outcome="settled"}'
        values: _x25 1x5
      - series: 'primacy_build_info{job="primacy-b", instance="n1"}'
        values: 1x30
      - series: 'primacy_transitions_total{job="primacy-c", instance="n1", group="features", cause="death", outcome="settled"}'
        values: 1x14 stale _x9 1x5
      - series: 'primacy_build_info{job="primacy-c", instance="n1"}'
        values: 1x14 stale _x9 1x5
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyFailoverHappened", alertstate="firing", severity="warning", job="primacy-a", group="features", cause="death"}'
            value: 1

  - name: a second rollback; an old one does not count
    interval: 1m
    input_series:
      - series: 'primacy_transitions_total{job="primacy-a", instance="n1", group="features", cause="death", outcome="rolled_back"}'
        values: 1x24 2x5
      - series: 'primacy_transitions_total{job="primacy-a", instance="n2", group="features", cause="death", outcome="rolled_back"}'
        values: 1x24 2x5
      - series: 'primacy_transitions_total{job="primacy-b", instance="n1", group="features", cause="death", outcome="rolled_back"}'
        values: 1x30
      - series: 'primacy_build_info{job="primacy-a", instance="n1"}'
        values: 1x30
      - series: 'primacy_build_info{job="primacy-b", instance="n1"}'
        values: 1x30
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyTransitionRolledBack", alertstate="firing", severity="info", job="primacy-a", group="features"}'
            value: 1

  - name: the first loss; the estimate of an idle group does not count
    interval: 1m
    input_series:
      - series: 'primacy_transition_lost_bytes_total{job="primacy-a", instance="n1", group="features"}'
        values: _x25 4096x5
      - series: 'primacy_losses_total{job="primacy-a", instance="n1", group="features"}'
        values: _x25 1x5
      - series: 'primacy_transition_lost_bytes_total{job="primacy-b", instance="n1", group="features"}'
        values: _x25 768x5
      - series: 'primacy_build_info{job="primacy-a", instance="n1"}'
        values: 1x30
      - series: 'primacy_build_info{job="primacy-b", instance="n1"}'
        values: 1x30
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyDataLost", alertstate="firing", severity="critical", job="primacy-a", group="features"}'
            value: 1

  - name: a mirror has stopped; the mirror to a former standby does not count
    interval: 1m
    input_series:
      - series: 'primacy_mirror_running{job="primacy-a", instance="n1", group="events", member="west"}'
        values: 0x5
      - series: 'primacy_mirror_mode{job="primacy-a", instance="n1", group="events", member="west", mode="live"}'
        values: 1x5
      - series: 'primacy_mirror_running{job="primacy-b", instance="n1", group="events", member="west"}'
        values: 0x5
      - series: 'primacy_mirror_mode{job="primacy-b", instance="n1", group="events", member="west", mode="live"}'
        values: 0x5
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyMirrorStopped", alertstate="firing", severity="warning", job="primacy-a", group="events", member="west"}'
            value: 1

  - name: the node of the only mirror is gone; a mirror that moved does not count
    interval: 1m
    input_series:
      - series: 'primacy_mirror_running{job="primacy-a", instance="n1", group="events", member="west"}'
        values: 1x3 stale
      - series: 'primacy_mirror_mode{job="primacy-a", instance="n1", group="events", member="west", mode="live"}'
        values: 1x3 stale
      - series: 'primacy_mirror_running{job="primacy-b", instance="n1", group="events", member="west"}'
        values: 1x3 stale
      - series: 'primacy_mirror_mode{job="primacy-b", instance="n1", group="events", member="west", mode="live"}'
        values: 1x3 stale
      - series: 'primacy_mirror_running{job="primacy-b", instance="n2", group="events", member="west"}'
        values: _x4 1x6
      - series: 'primacy_mirror_mode{job="primacy-b", instance="n2", group="events", member="west", mode="live"}'
        values: _x4 1x6
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyMirrorMissing", alertstate="firing", severity="critical", job="primacy-a", group="events"}'
            value: 1

  - name: a standby is behind
    interval: 1m
    input_series:
      - series: 'primacy_mirror_lag_seconds{job="primacy-a", instance="n1", group="events", member="west"}'
        values: 90x10
      - series: 'primacy_mirror_lag_seconds{job="primacy-a", instance="n2", group="events", member="west"}'
        values: 90x10
      - series: 'primacy_mirror_lag_seconds{job="primacy-b", instance="n1", group="events", member="west"}'
        values: 2x10
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyMirrorLagging", alertstate="firing", severity="warning", job="primacy-a", group="events", member="west"}'
            value: 1

  - name: a mirror does not reach the standby
    interval: 1m
    input_series:
      - series: 'primacy_mirror_source_unreachable_seconds{job="primacy-a", instance="n1", group="events", member="west"}'
        values: 0x5
      - series: 'primacy_mirror_target_unreachable_seconds{job="primacy-a", instance="n1", group="events", member="west"}'
        values: 120x5
      - series: 'primacy_mirror_source_unreachable_seconds{job="primacy-b", instance="n1", group="events", member="west"}'
        values: 5x5
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyMirrorDisconnected", alertstate="firing", severity="warning", job="primacy-a", group="events", member="west"}'
            value: 1

  - name: a topic is not copied
    interval: 1m
    input_series:
      - series: 'primacy_mirror_unaligned_topics{job="primacy-a", instance="n1", group="events", member="west"}'
        values: 1x10
      - series: 'primacy_mirror_unaligned_topics{job="primacy-a", instance="n2", group="events", member="west"}'
        values: 1x10
      - series: 'primacy_mirror_unaligned_topics{job="primacy-b", instance="n1", group="events", member="west"}'
        values: 0x10
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyMirrorUnaligned", alertstate="firing", severity="warning", job="primacy-a", group="events", member="west"}'
            value: 1

  - name: a lost host would block a group
    interval: 1m
    input_series:
      - series: 'primacy_failover_would_block{job="primacy-a", instance="n1", group="features"}'
        values: 1x10
      - series: 'primacy_failover_would_block{job="primacy-a", instance="n2", group="features"}'
        values: 0x10
      - series: 'primacy_failover_would_block{job="primacy-b", instance="n1", group="features"}'
        values: 0x7 1x3
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyFailoverWouldBlock", alertstate="firing", severity="warning", job="primacy-a", group="features"}'
            value: 1

  - name: Kafka gates go on without a standby
    interval: 1m
    input_series:
      - series: 'primacy_kafka_degraded{job="primacy-a", instance="n1", group="events"}'
        values: 1x10
      - series: 'primacy_kafka_degraded{job="primacy-b", instance="n1", group="events"}'
        values: 0x9 1
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyKafkaDegraded", alertstate="firing", severity="warning", job="primacy-a", group="events"}'
            value: 1

  - name: partitions cannot be copied
    interval: 1m
    input_series:
      - series: 'primacy_mirror_troubled_partitions{job="primacy-a", instance="n1", group="events", member="west"}'
        values: 1x10
      - series: 'primacy_mirror_troubled_partitions{job="primacy-b", instance="n1", group="events", member="west"}'
        values: 0x9 1
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyPartitionsNotCopied", alertstate="firing", severity="warning", job="primacy-a", group="events", member="west"}'
            value: 1

  - name: a Kafka group has a problem
    interval: 1m
    input_series:
      - series: 'primacy_kafka_problem{job="primacy-a", instance="n1", group="events"}'
        values: 1x10
      - series: 'primacy_kafka_problem{job="primacy-b", instance="n1", group="events"}'
        values: 0x9 1
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyKafkaProblem", alertstate="firing", severity="warning", job="primacy-a", group="events"}'
            value: 1

  - name: the leader reports an objective at risk
    interval: 1m
    input_series:
      - series: 'primacy_objective_at_risk{job="primacy-a", instance="n1", group="features"}'
        values: 1x10
      - series: 'primacy_objective_at_risk{job="primacy-a", instance="n2", group="features"}'
        values: 0x10
      - series: 'primacy_objective_at_risk{job="primacy-b", instance="n1", group="features"}'
        values: 0x10
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyObjectiveAtRisk", alertstate="firing", severity="warning", job="primacy-a", group="features"}'
            value: 1

  - name: a drill is overdue
    interval: 1m
    input_series:
      - series: 'primacy_drill_overdue{job="primacy-a", instance="n1", group="features"}'
        values: 1x65
      - series: 'primacy_drill_overdue{job="primacy-a", instance="n2", group="features"}'
        values: 1x65
      - series: 'primacy_drill_overdue{job="primacy-b", instance="n1", group="features"}'
        values: 0x65
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 65m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyDrillOverdue", alertstate="firing", severity="info", job="primacy-a", group="features"}'
            value: 1

  - name: deliveries keep failing; a retry that succeeded does not count
    interval: 1m
    input_series:
      - series: 'primacy_webhook_failures_total{job="primacy-a", instance="n1", webhook="pager"}'
        values: 1+2x10
      - series: 'primacy_webhook_pending{job="primacy-a", instance="n1", webhook="pager"}'
        values: 3x10
      - series: 'primacy_webhook_pending{job="primacy-a", instance="n2", webhook="pager"}'
        values: 3x10
      - series: 'primacy_webhook_failures_total{job="primacy-b", instance="n1", webhook="pager"}'
        values: 1 2x9
      - series: 'primacy_webhook_pending{job="primacy-b", instance="n1", webhook="pager"}'
        values: 1 1 0x8
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyWebhookFailing", alertstate="firing", severity="warning", job="primacy-a", webhook="pager"}'
            value: 1

  - name: the heartbeat keeps failing while no alert waits
    interval: 1m
    input_series:
      - series: 'primacy_webhook_failures_total{job="primacy-a", instance="n1", webhook="pager"}'
        values: 1+2x10
      - series: 'primacy_webhook_pending{job="primacy-a", instance="n1", webhook="pager"}'
        values: 0x10
      - series: 'primacy_webhook_failing{job="primacy-a", instance="n1", webhook="pager"}'
        values: 1x10
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyWebhookFailing", alertstate="firing", severity="warning", job="primacy-a", webhook="pager"}'
            value: 1

  - name: an alert was given up
    interval: 1m
    input_series:
      - series: 'primacy_webhook_dropped_total{job="primacy-a", instance="n1", webhook="pager"}'
        values: 0x5 1x5
      - series: 'primacy_webhook_dropped_total{job="primacy-b", instance="n1", webhook="pager"}'
        values: 0x10
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyWebhookDroppedAlerts", alertstate="firing", severity="warning", job="primacy-a", webhook="pager"}'
            value: 1

  - name: a hook keeps failing; one whose retry succeeded does not count
    interval: 1m
    input_series:
      - series: 'primacy_hook_failing{job="primacy-a", instance="n1", hook="address"}'
        values: 0 1 1 1
      - series: 'primacy_hook_failing{job="primacy-a", instance="n2", hook="address"}'
        values: 0 1 0 0
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 3m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyHookFailing", alertstate="firing", severity="warning", job="primacy-a", instance="n1", hook="address"}'
            value: 1

  - name: a certificate ends in 20 days, another in 90
    interval: 1m
    input_series:
      - series: 'primacy_certificate_left_seconds{job="primacy-a", instance="n1"}'
        values: 1728000x10
      - series: 'primacy_certificate_left_seconds{job="primacy-a", instance="n2"}'
        values: 1728000x10
      - series: 'primacy_certificate_left_seconds{job="primacy-b", instance="n1"}'
        values: 7776000x10
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyCertificateEndsSoon", alertstate="firing", severity="warning", job="primacy-a"}'
            value: 1

  - name: a certificate ends in one day, another in 90
    interval: 1m
    input_series:
      - series: 'primacy_certificate_left_seconds{job="primacy-a", instance="n1"}'
        values: 86400x10
      - series: 'primacy_certificate_left_seconds{job="primacy-a", instance="n2"}'
        values: 86400x10
      - series: 'primacy_certificate_left_seconds{job="primacy-b", instance="n1"}'
        values: 7776000x10
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyCertificateEnds", alertstate="firing", severity="critical", job="primacy-a"}'
            value: 1

  - name: a token of one cluster ends soon
    interval: 1m
    input_series:
      - series: 'primacy_tokens_ending{job="primacy-a", instance="n1"}'
        values: 1x10
      - series: 'primacy_tokens_ending{job="primacy-b", instance="n1"}'
        values: 0x10
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyTokenEndsSoon", alertstate="firing", severity="warning", job="primacy-a"}'
            value: 1

  - name: nodes do not require TLS
    interval: 1m
    input_series:
      - series: 'primacy_cluster_open{job="primacy-a", instance="n1"}'
        values: 1x65
      - series: 'primacy_cluster_open{job="primacy-a", instance="n2"}'
        values: 1x65
      - series: 'primacy_cluster_open{job="primacy-b", instance="n1"}'
        values: 0x65
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 65m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyClusterOpen", alertstate="firing", severity="warning", job="primacy-a"}'
            value: 1

  - name: an emergency override; an old one does not count
    interval: 1m
    input_series:
      - series: 'primacy_emergencies_total{job="primacy-a", instance="n1"}'
        values: 0x24 1x5
      - series: 'primacy_emergencies_total{job="primacy-a", instance="n2"}'
        values: 0x30
      - series: 'primacy_emergencies_total{job="primacy-b", instance="n1"}'
        values: 1x30
      - series: 'primacy_build_info{job="primacy-a", instance="n1"}'
        values: 1x30
      - series: 'primacy_build_info{job="primacy-b", instance="n1"}'
        values: 1x30
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyEmergencyOverride", alertstate="firing", severity="critical", job="primacy-a"}'
            value: 1

  - name: many requests are refused; a few do not count
    interval: 1m
    input_series:
      - series: 'primacy_requests_refused_total{job="primacy-a", instance="n1", reason="role"}'
        values: 0+30x15
      - series: 'primacy_requests_refused_total{job="primacy-a", instance="n2", reason="role"}'
        values: 0+30x15
      - series: 'primacy_requests_refused_total{job="primacy-b", instance="n1", reason="role"}'
        values: 0+1x15
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyRequestsRefused", alertstate="firing", severity="warning", job="primacy-a", reason="role"}'
            value: 1

  - name: many handshakes fail; a few do not count
    interval: 1m
    input_series:
      - series: 'primacy_handshakes_failed_total{job="primacy-a", instance="n1", port="grpc"}'
        values: 0+30x15
      - series: 'primacy_handshakes_failed_total{job="primacy-a", instance="n2", port="grpc"}'
        values: 0+30x15
      - series: 'primacy_handshakes_failed_total{job="primacy-b", instance="n1", port="grpc"}'
        values: 0+1x15
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyHandshakesFailing", alertstate="firing", severity="warning", job="primacy-a", port="grpc"}'
            value: 1

  - name: a port stays full; one burst does not count
    interval: 1m
    input_series:
      - series: 'primacy_connections_refused_total{job="primacy-a", instance="n1", port="grpc"}'
        values: 0+30x10
      - series: 'primacy_connections_refused_total{job="primacy-b", instance="n1", port="grpc"}'
        values: 1x3 50x6
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="PrimacyConnectionsRefused", alertstate="firing", severity="warning", job="primacy-a", instance="n1", port="grpc"}'
            value: 1
