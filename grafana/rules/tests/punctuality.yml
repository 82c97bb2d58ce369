# Unit tests of the alerts on punctuality and time. Run them with `promtool test rules`.
# Each alert has a case in which it fires, and one in which it does not.
rule_files: [../recording.yml, ../alerts.yml]
# Recording rules must run before the alerts. The default order is random.
group_eval_order:
  [bosingak-recorded-punctuality, bosingak-recorded-cluster, bosingak-targets, bosingak-raft, bosingak-punctuality, bosingak-work]
evaluation_interval: 1m
tests:
  - name: '2 % of triggers are late: 20 times the error budget'
    interval: 1m
    input_series:
      - {series: 'bosingak_target_triggers_total{cluster="c", node="1", result="met"}', values: '0+980x100'}
      - {series: 'bosingak_target_triggers_total{cluster="c", node="1", result="missed"}', values: '0+20x100'}
    alert_rule_test:
      - eval_time: 90m
        alertname: BosingakLatenessBurn
        exp_alerts:
          - exp_labels: {cluster: 'c', severity: 'critical'}
            exp_annotations:
              summary: 'Many triggers of cluster c are late'
              description: '2% of triggers were dispatched later than the target of their topic. At this rate, the monthly error budget of 0.1 % lasts five days or less.'
              runbook_url: 'docs/runbooks/BosingakLatenessBurn.md'
          - exp_labels: {cluster: 'c', severity: 'warning'}
            exp_annotations:
              summary: 'More triggers of cluster c are late than allowed'
              description: '2% of triggers were dispatched later than the target of their topic. At this rate, the monthly error budget of 0.1 % lasts less than a month.'
              runbook_url: 'docs/runbooks/BosingakLatenessBurn.md'
  - name: 'an overdue topic explains late triggers only once it runs'
    interval: 1m
    input_series:
      - {series: 'bosingak_target_triggers_total{cluster="c", node="1", result="met"}', values: '0+980x15'}
      - {series: 'bosingak_target_triggers_total{cluster="c", node="1", result="missed"}', values: '0+20x15'}
      - {series: 'bosingak_topic_past_target_seconds{cluster="c", namespace="shop", topic="mail"}', values: '600x15'}
      - {series: 'bosingak_topic_completed_total{cluster="c", namespace="shop", topic="mail"}', values: '0x10 20+20x4'}
      - {series: 'bosingak_topic_completed_total{cluster="c", namespace="shop", topic="push"}', values: '0+980x15'}
    alert_rule_test:
      - eval_time: 10m
        alertname: BosingakLatenessBurn
        exp_alerts:
          - exp_labels: {cluster: 'c', severity: 'critical'}
            exp_annotations:
              summary: 'Many triggers of cluster c are late'
              description: '2% of triggers were dispatched later than the target of their topic. At this rate, the monthly error budget of 0.1 % lasts five days or less.'
              runbook_url: 'docs/runbooks/BosingakLatenessBurn.md'
      - eval_time: 15m
        alertname: BosingakLatenessBurn
        exp_alerts: []
  - name: '0.4 % of triggers are late: only a warning'
    interval: 1m
    input_series:
      - {series: 'bosingak_target_triggers_total{cluster="c", node="1", result="met"}', values: '0+3984x100'}
      - {series: 'bosingak_target_triggers_total{cluster="c", node="1", result="missed"}', values: '0+16x100'}
    alert_rule_test:
      - eval_time: 90m
        alertname: BosingakLatenessBurn
        exp_alerts:
          - exp_labels: {cluster: 'c', severity: 'warning'}
            exp_annotations:
              summary: 'More triggers of cluster c are late than allowed'
              description: '0.4% of triggers were dispatched later than the target of their topic. At this rate, the monthly error budget of 0.1 % lasts less than a month.'
              runbook_url: 'docs/runbooks/BosingakLatenessBurn.md'
  - name: 'one late trigger in ten thousand is within the error budget'
    interval: 1m
    input_series:
      - {series: 'bosingak_target_triggers_total{cluster="c", node="1", result="met"}', values: '0+9999x100'}
      - {series: 'bosingak_target_triggers_total{cluster="c", node="1", result="missed"}', values: '0+1x100'}
    alert_rule_test:
      - eval_time: 90m
        alertname: BosingakLatenessBurn
        exp_alerts: []
  - name: 'five bad minutes after a day of much work: critical while they last, and over soon after'
    interval: 1m
    input_series:
      - {series: 'bosingak_target_triggers_total{cluster="c", node="1", result="met"}', values: '0+200000x60 12001000+1000x268 12269000x4 12270000+1000x65'}
      - {series: 'bosingak_target_triggers_total{cluster="c", node="1", result="missed"}', values: '0x329 1000+1000x4 5000x65'}
    alert_rule_test:
      - eval_time: 329m
        alertname: BosingakLatenessBurn
        exp_alerts: []
      - eval_time: 335m
        alertname: BosingakLatenessBurn
        exp_alerts:
          - exp_labels: {cluster: 'c', severity: 'critical'}
            exp_annotations:
              summary: 'Many triggers of cluster c are late'
              description: '8.333% of triggers were dispatched later than the target of their topic. At this rate, the monthly error budget of 0.1 % lasts five days or less.'
              runbook_url: 'docs/runbooks/BosingakLatenessBurn.md'
      - eval_time: 350m
        alertname: BosingakLatenessBurn
        exp_alerts: []
      - eval_time: 399m
        alertname: BosingakLatenessBurn
        exp_alerts: []
  - name: 'a failover makes many triggers late at once: no critical alert'
    interval: 1m
    input_series:
      - {series: 'bosingak_target_triggers_total{cluster="c", node="1", result="met"}', values: '0+100x20'}
      - {series: 'bosingak_target_triggers_total{cluster="c", node="1", result="missed"}', values: '0x4 500x15'}
    alert_rule_test:
      - eval_time: 8m
        alertname: BosingakLatenessBurn
        exp_alerts: []
      - eval_time: 15m
        alertname: BosingakLatenessBurn
        exp_alerts: []
  - name: 'one of only two triggers in an hour is late: no alert'
    interval: 1m
    input_series:
      - {series: 'bosingak_target_triggers_total{cluster="c", node="1", result="met"}', values: '5x60 6x70'}
      - {series: 'bosingak_target_triggers_total{cluster="c", node="1", result="missed"}', values: '0x60 1x70'}
    alert_rule_test:
      - eval_time: 64m
        alertname: BosingakLatenessBurn
        exp_alerts: []
      - eval_time: 125m
        alertname: BosingakLatenessBurn
        exp_alerts: []
  - name: 'an idle cluster has no share of late triggers'
    interval: 1m
    input_series:
      - {series: 'bosingak_target_triggers_total{cluster="c", node="1", result="met"}', values: '5x120'}
      - {series: 'bosingak_target_triggers_total{cluster="c", node="1", result="missed"}', values: '0x120'}
    alert_rule_test:
      - eval_time: 100m
        alertname: BosingakLatenessBurn
        exp_alerts: []
  - name: 'mail has a backlog in two partitions; partition 1 has a long job; partition 2 is held back by its rate'
    interval: 1m
    input_series:
      - {series: 'bosingak_past_target_seconds{cluster="c", node="1", partition="0"}', values: '0 60+60x60'}
      - {series: 'bosingak_topic_past_target_seconds{cluster="c", node="1", partition="0", namespace="shop", topic="mail"}', values: '_ 60+60x60'}
      - {series: 'bosingak_topic_past_target_seconds{cluster="c", node="2", partition="3", namespace="shop", topic="mail"}', values: '_ 30+60x60'}
      - {series: 'bosingak_past_target_seconds{cluster="c", node="2", partition="0"}', values: '0x60'}
      - {series: 'bosingak_oldest_overdue_seconds{cluster="c", node="1", partition="1"}', values: '0+60x60'}
      - {series: 'bosingak_past_target_seconds{cluster="c", node="1", partition="1"}', values: '0x60'}
      - {series: 'bosingak_oldest_overdue_seconds{cluster="c", node="1", partition="2"}', values: '0+60x60'}
      - {series: 'bosingak_past_target_seconds{cluster="c", node="1", partition="2"}', values: '0x60'}
    alert_rule_test:
      - eval_time: 1m
        alertname: BosingakOldestOverdue
        exp_alerts: []
      - eval_time: 10m
        alertname: BosingakOldestOverdue
        exp_alerts:
          - exp_labels: {cluster: 'c', namespace: 'shop', topic: 'mail', severity: 'critical'}
            exp_annotations:
              summary: 'shop/mail has overdue triggers in cluster c'
              description: 'The oldest trigger that is waiting for dispatch is 10m 0s past its target.'
              runbook_url: 'docs/runbooks/BosingakOldestOverdue.md'
  - name: 'canaries of partition 0 stop; partition 1 moved to node 2, and the stale value of node 1 is ignored'
    interval: 1m
    input_series:
      - {series: 'bosingak_raft_is_leader{cluster="c", node="1", partition="0"}', values: '1x30'}
      - {series: 'bosingak_canary_age_seconds{cluster="c", node="1", partition="0"}', values: '8x5 60+60x30'}
      - {series: 'bosingak_raft_is_leader{cluster="c", node="1", partition="1"}', values: '0x30'}
      - {series: 'bosingak_raft_is_leader{cluster="c", node="2", partition="1"}', values: '1x30'}
      - {series: 'bosingak_canary_age_seconds{cluster="c", node="1", partition="1"}', values: '999x30'}
      - {series: 'bosingak_canary_age_seconds{cluster="c", node="2", partition="1"}', values: '9x30'}
      - {series: 'bosingak_canary_age_max_seconds{cluster="c", node="1", partition="0"}', values: '35x30'}
      - {series: 'bosingak_canary_age_max_seconds{cluster="c", node="1", partition="1"}', values: '35x30'}
      - {series: 'bosingak_canary_age_max_seconds{cluster="c", node="2", partition="1"}', values: '35x30'}
    alert_rule_test:
      - eval_time: 5m
        alertname: BosingakCanaryStale
        exp_alerts: []
      - eval_time: 12m
        alertname: BosingakCanaryStale
        exp_alerts:
          - exp_labels: {cluster: 'c', node: '1', severity: 'critical'}
            exp_annotations:
              summary: 'Canaries on node 1 of cluster c do not complete'
              description: 'The newest completed canary (an end-to-end test trigger) was due 7m 0s ago, which is more than three intervals. Real triggers are probably late too.'
              runbook_url: 'docs/runbooks/BosingakCanaryStale.md'
  - name: 'the clock of partition 0 is held; a brief hold in partition 1 raises no alert'
    interval: 1m
    input_series:
      - {series: 'bosingak_clock_held{cluster="c", node="1", partition="0"}', values: '0x5 1x30'}
      - {series: 'bosingak_clock_held{cluster="c", node="2", partition="0"}', values: '0x30'}
      - {series: 'bosingak_clock_held{cluster="c", node="1", partition="1"}', values: '0x5 1 0x30'}
    alert_rule_test:
      - eval_time: 5m
        alertname: BosingakClockHeld
        exp_alerts: []
      - eval_time: 10m
        alertname: BosingakClockHeld
        exp_alerts:
          - exp_labels: {cluster: 'c', node: '1', severity: 'critical'}
            exp_annotations:
              summary: 'The clock is held on node 1 of cluster c'
              description: 'The clock of the leader jumped, and no majority confirms the new time. The partition ignores the jump, and rejects requests that have a delay with CLOCK_HELD.'
              runbook_url: 'docs/runbooks/BosingakClockHeld.md'
  - name: 'the clock of node 2 is 0.3 s behind; node 3 was too, but is down; node 4 is within bounds'
    interval: 1m
    input_series:
      - {series: 'bosingak_clock_offset_seconds{cluster="c", node="1", peer="2"}', values: '-0.3x30'}
      - {series: 'bosingak_raft_peer_rtt_seconds_count{cluster="c", node="1", peer="2"}', values: '0+75x30'}
      - {series: 'bosingak_clock_offset_seconds{cluster="c", node="1", peer="3"}', values: '0.4x30'}
      - {series: 'bosingak_raft_peer_rtt_seconds_count{cluster="c", node="1", peer="3"}', values: '75x30'}
      - {series: 'bosingak_clock_offset_seconds{cluster="c", node="1", peer="4"}', values: '0.01x30'}
      - {series: 'bosingak_raft_peer_rtt_seconds_count{cluster="c", node="1", peer="4"}', values: '0+75x30'}
    alert_rule_test:
      - eval_time: 4m
        alertname: BosingakClockSkew
        exp_alerts: []
      - eval_time: 20m
        alertname: BosingakClockSkew
        exp_alerts:
          - exp_labels: {cluster: 'c', node: '1', peer: '2', severity: 'warning'}
            exp_annotations:
              summary: 'The clocks of nodes 1 and 2 of cluster c differ'
              description: 'The offset is 300ms. At 500 ms, these nodes can no longer confirm a jump of the clock for each other.'
              runbook_url: 'docs/runbooks/BosingakClockSkew.md'
  - name: 'one recount differed'
    interval: 1m
    input_series:
      - {series: 'bosingak_wheel_drift_total{cluster="c", node="1"}', values: '0x5 1x100'}
      - {series: 'bosingak_wheel_drift_total{cluster="c", node="2"}', values: '0x100'}
    alert_rule_test:
      - eval_time: 5m
        alertname: BosingakWheelDrift
        exp_alerts: []
      - eval_time: 10m
        alertname: BosingakWheelDrift
        exp_alerts:
          - exp_labels: {cluster: 'c', node: '1', severity: 'warning'}
            exp_annotations:
              summary: 'The timing wheel of node 1 of cluster c had a wrong count'
              description: 'A recount of the triggers in a time slot differed from the count in the wheel, and corrected it. No trigger is lost, but please report this as a bug.'
              runbook_url: 'docs/runbooks/BosingakWheelDrift.md'
      - eval_time: 90m
        alertname: BosingakWheelDrift
        exp_alerts: []
