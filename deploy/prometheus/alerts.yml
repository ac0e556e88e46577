# Alert rules for Primacy. deploy/manual/alerts.md has the runbooks.
#
# Each cluster is one scrape job whose name begins with "primacy". Every node exports the gauges, so the rules
# aggregate by job: one problem is one alert.
groups:
  - name: primacy-nodes
    interval: 15s
    rules:
      - alert: PrimacyClusterDown
        expr: max by (job) (up{job=~"primacy.*"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node answers Prometheus."
          runbook_url: deploy/manual/alerts.md#primacyclusterdown

      - alert: PrimacyNoLeader
        expr: max by (job) (primacy_node_ready * (1 - primacy_node_leaderless) or primacy_node_ready) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "No node knows a leader, so no failover can happen."
          runbook_url: deploy/manual/alerts.md#primacynoleader

      - alert: PrimacyNodeDown
        expr: up{job=~"primacy.*"} == 0 and on (job) max by (job) (up) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} does not answer Prometheus."
          runbook_url: deploy/manual/alerts.md#primacynodedown

      - alert: PrimacyNodeNotReady
        expr: primacy_node_ready == 0 and on (job) max by (job) (primacy_node_ready) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} knows no leader, or has not caught up."
          runbook_url: deploy/manual/alerts.md#primacynodenotready

  - name: primacy-groups
    interval: 15s
    rules:
      # A node that is cut off keeps its last state. Its own view counts only while no node has a leader.
      - record: primacy:node_counts
        expr: (primacy_node_ready == 1 unless primacy_node_leaderless == 1) or on (job) primacy_node_leaderless == 1

      - alert: PrimacyGroupBlocked
        expr: max by (job) (primacy_groups{state="blocked"} and on (job, instance) primacy:node_counts) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Groups that wait for an operator: {{ $value }}."
          runbook_url: deploy/manual/alerts.md#primacygroupblocked

      - alert: PrimacyGroupDown
        expr: |
          max by (job, group) (primacy_group_outage{state!="blocked"} and on (job, instance) primacy:node_counts) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Clients of {{ $labels.group }} cannot write."
          runbook_url: deploy/manual/alerts.md#primacygroupdown

      - alert: PrimacyGroupUnassigned
        expr: max by (job) (primacy_groups{state="unassigned"} and on (job, instance) primacy:node_counts) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Groups without a primary: {{ $value }}."
          runbook_url: deploy/manual/alerts.md#primacygroupunassigned

      - alert: PrimacyGroupLeftPaused
        expr: max by (job) (primacy_groups{state="paused"} and on (job, instance) primacy:node_counts) > 0
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "A group has been paused for a day, and has no automatic failover."
          runbook_url: deploy/manual/alerts.md#primacygroupleftpaused

      # These two take every finding that has no alert of its own, also those of later versions.
      - alert: PrimacyAtRisk
        expr: |
          max by (job, group, code) (
            primacy_finding{
              severity="risk",
              code!~"no_majority|no_leader|node_down|writes_unknown|no_primary|blocked|paused|hook_fails",
              code!~"refuses_writes|refuses_nodes|would_block|would_miss|kafka_problem|not_copied"
            } and on (job, instance) primacy:node_counts
            unless (primacy_finding{code="degraded"} and on (job, group) primacy_kafka_degraded == 1)
          ) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.group "The cluster" }} is at risk: {{ $labels.code }}.'
          runbook_url: deploy/manual/alerts.md#primacyatrisk

      - alert: PrimacyWarning
        expr: |
          max by (job, group, code) (
            primacy_finding{
              severity="warning",
              code!~"drill_overdue|drill_waits|open_cluster|certificate_ends|token_ends|emergency|webhook_fails"
            } and on (job, instance) primacy:node_counts
          ) > 0
        for: 15m
        labels: {severity: info}
        annotations:
          summary: '{{ or $labels.group "The cluster" }} has a warning: {{ $labels.code }}.'
          runbook_url: deploy/manual/alerts.md#primacywarning

      - alert: PrimacyMemberRefusesWrites
        expr: max by (job, group, member) (primacy_member_refuses_writes) == 1
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "Member {{ $labels.member }} of {{ $labels.group }} refuses writes, or would as the primary."
          runbook_url: deploy/manual/alerts.md#primacymemberrefuseswrites

      - alert: PrimacyMemberRefusesNodes
        expr: max by (job, group, member) (primacy_member_refuses_nodes) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Member {{ $labels.member }} of {{ $labels.group }} does not let nodes in."
          runbook_url: deploy/manual/alerts.md#primacymemberrefusesnodes

      # A former witness exports 0.
      - alert: PrimacyWitnessMissing
        expr: max by (job, group) (primacy_witness_attached) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The primary of {{ $labels.group }} has no witness."
          runbook_url: deploy/manual/alerts.md#primacywitnessmissing

      - alert: PrimacyGateRefusesClients
        expr: sum by (job, group) (rate(primacy_gate_refused_total[2m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Gates of {{ $labels.group }} refuse connections."
          runbook_url: deploy/manual/alerts.md#primacygaterefusesclients

  - name: primacy-transitions
    interval: 15s
    rules:
      # These counters appear with their first event, which increase() misses. So a counter also counts as grown if a
      # scrape of the last ten minutes had primacy_build_info and lacked the counter.
      - alert: PrimacyFailoverHappened
        expr: |
          group by (job, group, cause) (
            increase(primacy_transitions_total{outcome="settled", cause=~"death|silence|demotion|refusal"}[10m]) > 0
            or primacy_transitions_total{outcome="settled", cause=~"death|silence|demotion|refusal"} > 0
              and count_over_time(primacy_transitions_total[10m])
                < on (job, instance) group_left sum by (job, instance) (count_over_time(primacy_build_info[10m]))
          )
        labels: {severity: warning}
        annotations:
          summary: "Primacy replaced the primary of {{ $labels.group }}; the cause is {{ $labels.cause }}."
          runbook_url: deploy/manual/alerts.md#primacyfailoverhappened

      - alert: PrimacyTransitionRolledBack
        expr: |
          group by (job, group) (
            increase(primacy_transitions_total{outcome="rolled_back"}[10m]) > 0
            or primacy_transitions_total{outcome="rolled_back"} > 0
              and count_over_time(primacy_transitions_total[10m])
                < on (job, instance) group_left sum by (job, instance) (count_over_time(primacy_build_info[10m]))
          )
        labels: {severity: info}
        annotations:
          summary: "A change of the primary of {{ $labels.group }} was rolled back."
          runbook_url: deploy/manual/alerts.md#primacytransitionrolledback

      # The lost bytes are an estimate, which is above 0 for an idle group too.
      - alert: PrimacyDataLost
        expr: |
          group by (job, group) (
            increase(primacy_losses_total[10m]) > 0
            or primacy_losses_total > 0
              and count_over_time(primacy_losses_total[10m])
                < on (job, instance) group_left sum by (job, instance) (count_over_time(primacy_build_info[10m]))
          )
        labels: {severity: critical}
        annotations:
          summary: "A failover of {{ $labels.group }} may have lost writes."
          runbook_url: deploy/manual/alerts.md#primacydatalost

  - name: primacy-kafka-mirrors
    interval: 15s
    rules:
      # After a switchover all gauges of the former mirror stay at 0. A present mirror has one mode at 1.
      - alert: PrimacyMirrorStopped
        expr: |
          max by (job, group, member) (primacy_mirror_running) == 0
          and max by (job, group, member) (primacy_mirror_mode) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The mirror to {{ $labels.member }} of {{ $labels.group }} has stopped."
          runbook_url: deploy/manual/alerts.md#primacymirrorstopped

      # The gauges of a mirror disappear with its node.
      - alert: PrimacyMirrorMissing
        expr: |
          max by (job, group) (max_over_time(primacy_mirror_running[1d])) == 1
          unless max by (job, group) (primacy_mirror_mode) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No node mirrors {{ $labels.group }}."
          runbook_url: deploy/manual/alerts.md#primacymirrormissing

      - alert: PrimacyMirrorLagging
        expr: max by (job, group, member) (primacy_mirror_lag_seconds) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Standby {{ $labels.member }} of {{ $labels.group }} is {{ $value | humanizeDuration }} behind."
          runbook_url: deploy/manual/alerts.md#primacymirrorlagging

      - alert: PrimacyMirrorDisconnected
        expr: |
          max by (job, group, member) (
            primacy_mirror_source_unreachable_seconds > 60 or primacy_mirror_target_unreachable_seconds > 60
          )
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The mirror to {{ $labels.member }} of {{ $labels.group }} has not reached a cluster for {{ $value | humanizeDuration }}."
          runbook_url: deploy/manual/alerts.md#primacymirrordisconnected

      - alert: PrimacyMirrorUnaligned
        expr: max by (job, group, member) (primacy_mirror_unaligned_topics) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Topics of {{ $labels.group }} that are not copied to {{ $labels.member }}: {{ $value }}."
          runbook_url: deploy/manual/alerts.md#primacymirrorunaligned

  - name: primacy-recovery
    interval: 15s
    rules:
      - alert: PrimacyFailoverWouldBlock
        expr: max by (job, group) (primacy_failover_would_block) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} would not fail over by itself if the host of its primary died now."
          runbook_url: deploy/manual/alerts.md#primacyfailoverwouldblock

      - alert: PrimacyKafkaDegraded
        expr: max by (job, group) (primacy_kafka_degraded) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The gates of group {{ $labels.group }} acknowledge records that only one site has."
          runbook_url: deploy/manual/alerts.md#primacykafkadegraded

      - alert: PrimacyPartitionsNotCopied
        expr: max by (job, group, member) (primacy_mirror_troubled_partitions) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Partitions of group {{ $labels.group }} cannot be copied to {{ $labels.member }}, so gates may refuse their producers."
          runbook_url: deploy/manual/alerts.md#primacypartitionsnotcopied

      - alert: PrimacyKafkaProblem
        expr: max by (job, group) (primacy_kafka_problem) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Some partitions of group {{ $labels.group }} take no writes, or differences refuse its switchover."
          runbook_url: deploy/manual/alerts.md#primacykafkaproblem

      - alert: PrimacyObjectiveAtRisk
        expr: max by (job, group) (primacy_objective_at_risk) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} cannot keep its rto or rpo."
          runbook_url: deploy/manual/alerts.md#primacyobjectiveatrisk

      - alert: PrimacyDrillOverdue
        expr: max by (job, group) (primacy_drill_overdue) == 1
        for: 1h
        labels: {severity: info}
        annotations:
          summary: "The drill of {{ $labels.group }} is overdue."
          runbook_url: deploy/manual/alerts.md#primacydrilloverdue

      - alert: PrimacyWebhookFailing
        expr: |
          sum by (job, webhook) (increase(primacy_webhook_failures_total[15m])) > 0
          and max by (job, webhook) (primacy_webhook_pending > 0 or primacy_webhook_failing > 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Webhook {{ $labels.webhook }} does not accept alerts."
          runbook_url: deploy/manual/alerts.md#primacywebhookfailing

      - alert: PrimacyWebhookDroppedAlerts
        expr: sum by (job, webhook) (increase(primacy_webhook_dropped_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Webhook {{ $labels.webhook }} refused an alert for good."
          runbook_url: deploy/manual/alerts.md#primacywebhookdroppedalerts

      - alert: PrimacyHookFailing
        expr: primacy_hook_failing > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Hook {{ $labels.hook }} fails on {{ $labels.instance }}."
          runbook_url: deploy/manual/alerts.md#primacyhookfailing

  - name: primacy-security
    interval: 15s
    rules:
      # One alert for the cluster, because all nodes share the authority.
      - alert: PrimacyCertificateEndsSoon
        expr: min by (job) (primacy_certificate_left_seconds) < 30 * 86400 >= 7 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A certificate ends in {{ $value | humanizeDuration }}."
          runbook_url: deploy/manual/alerts.md#primacycertificateendssoon

      - alert: PrimacyCertificateEnds
        expr: min by (job) (primacy_certificate_left_seconds) < 7 * 86400
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A certificate ends in {{ $value | humanizeDuration }}, and TLS then fails."
          runbook_url: deploy/manual/alerts.md#primacycertificateends

      - alert: PrimacyTokenEndsSoon
        expr: max by (job) (primacy_tokens_ending) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A token ends within 14 days."
          runbook_url: deploy/manual/alerts.md#primacytokenendssoon

      - alert: PrimacyClusterOpen
        expr: max by (job) (primacy_cluster_open) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "A node accepts requests without TLS."
          runbook_url: deploy/manual/alerts.md#primacyclusteropen

      - alert: PrimacyEmergencyOverride
        expr: |
          group by (job) (
            increase(primacy_emergencies_total[10m]) > 0
            or primacy_emergencies_total > 0
              and count_over_time(primacy_emergencies_total[10m])
                < on (job, instance) group_left sum by (job, instance) (count_over_time(primacy_build_info[10m]))
          )
        labels: {severity: critical}
        annotations:
          summary: "An operator used the emergency override."
          runbook_url: deploy/manual/alerts.md#primacyemergencyoverride

      - alert: PrimacyRequestsRefused
        expr: sum by (job, reason) (rate(primacy_requests_refused_total[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Nodes refuse many requests; the reason is {{ $labels.reason }}."
          runbook_url: deploy/manual/alerts.md#primacyrequestsrefused

      - alert: PrimacyHandshakesFailing
        expr: sum by (job, port) (rate(primacy_handshakes_failed_total[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Many TLS handshakes fail on port {{ $labels.port }}."
          runbook_url: deploy/manual/alerts.md#primacyhandshakesfailing

      - alert: PrimacyConnectionsRefused
        expr: sum by (job, instance, port) (rate(primacy_connections_refused_total[2m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Port {{ $labels.port }} of node {{ $labels.instance }} has too many connections."
          runbook_url: deploy/manual/alerts.md#primacyconnectionsrefused
