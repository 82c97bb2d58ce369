# Unit tests of the alerts on scrape targets. Run them with `promtool test rules`.
# Each alert has a case in which it fires, and one in which it does not.
rule_files: [../recording.yml, ../alerts.yml]
# Recording rules must run before the alerts. The default order is random.
group_eval_order:
  [bosingak-recorded-punctuality, bosingak-recorded-cluster, bosingak-targets, bosingak-raft, bosingak-punctuality, bosingak-work]
evaluation_interval: 1m
tests:
  - name: 'no target at all'
    interval: 1m
    input_series:
      - {series: 'up{job="other", instance="x"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 5m
        alertname: BosingakTargetMissing
        exp_alerts: []
      - eval_time: 20m
        alertname: BosingakTargetMissing
        exp_alerts:
          - exp_labels: {job: 'bosingak', severity: 'warning'}
            exp_annotations:
              summary: 'Prometheus does not scrape every node of a cluster'
              description: 'The job bosingak has no target. Problems on a node that is not scraped raise no alert.'
              runbook_url: 'docs/runbooks/BosingakTargetMissing.md'
  - name: 'three nodes are running, two are scraped'
    interval: 1m
    input_series:
      - {series: 'up{cluster="c", job="bosingak", node="1"}', values: '1x60'}
      - {series: 'up{cluster="c", job="bosingak", node="2"}', values: '1x60'}
      - {series: 'bosingak_raft_peer_rtt_seconds_count{cluster="c", node="1", peer="2"}', values: '0+75x60'}
      - {series: 'bosingak_raft_peer_rtt_seconds_count{cluster="c", node="1", peer="3"}', values: '0+75x60'}
      - {series: 'bosingak_raft_peer_rtt_seconds_count{cluster="c", node="2", peer="1"}', values: '0+75x60'}
      - {series: 'bosingak_raft_peer_rtt_seconds_count{cluster="c", node="2", peer="3"}', values: '0+75x60'}
    alert_rule_test:
      - eval_time: 5m
        alertname: BosingakTargetMissing
        exp_alerts: []
      - eval_time: 30m
        alertname: BosingakTargetMissing
        exp_alerts:
          - exp_labels: {cluster: 'c', severity: 'warning'}
            exp_annotations:
              summary: 'Prometheus does not scrape every node of a cluster'
              description: 'Cluster c has 3 running nodes, but fewer scrape targets. Problems on a node that is not scraped raise no alert.'
              runbook_url: 'docs/runbooks/BosingakTargetMissing.md'
  - name: 'all three are scraped; one of them is down, which is another alert'
    interval: 1m
    input_series:
      - {series: 'up{cluster="c", job="bosingak", node="1"}', values: '1x60'}
      - {series: 'up{cluster="c", job="bosingak", node="2"}', values: '1x60'}
      - {series: 'up{cluster="c", job="bosingak", node="3"}', values: '1x20 0x40'}
      - {series: 'bosingak_raft_peer_rtt_seconds_count{cluster="c", node="1", peer="2"}', values: '0+75x60'}
      - {series: 'bosingak_raft_peer_rtt_seconds_count{cluster="c", node="1", peer="3"}', values: '0+75x20 1500x40'}
      - {series: 'bosingak_raft_peer_rtt_seconds_count{cluster="c", node="2", peer="1"}', values: '0+75x60'}
      - {series: 'bosingak_raft_peer_rtt_seconds_count{cluster="c", node="2", peer="3"}', values: '0+75x20 1500x40'}
    alert_rule_test:
      - eval_time: 60m
        alertname: BosingakTargetMissing
        exp_alerts: []
      - eval_time: 20m
        alertname: BosingakMembersDown
        exp_alerts: []
      - eval_time: 28m
        alertname: BosingakMembersDown
        exp_alerts: []
      - eval_time: 35m
        alertname: BosingakMembersDown
        exp_alerts:
          - exp_labels: {cluster: 'c', node: '3', severity: 'warning'}
            exp_annotations:
              summary: 'Node 3 of cluster c does not respond'
              description: 'It could not be scraped for ten minutes. A partition keeps firing while a majority of its replicas is up, so one more failure may stop some.'
              runbook_url: 'docs/runbooks/BosingakMembersDown.md'
  - name: 'a restart raises no alert'
    interval: 1m
    input_series:
      - {series: 'up{cluster="c", job="bosingak", node="1"}', values: '1x60'}
      - {series: 'up{cluster="c", job="bosingak", node="2"}', values: '1x20 0x3 1x40'}
      - {series: 'up{cluster="c", job="bosingak", node="3"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 22m
        alertname: BosingakMembersDown
        exp_alerts: []
      - eval_time: 30m
        alertname: BosingakMembersDown
        exp_alerts: []
  - name: 'no node responds, so the other alerts have no data'
    interval: 1m
    input_series:
      - {series: 'up{cluster="c", job="bosingak", node="1"}', values: '1x10 0x10'}
      - {series: 'up{cluster="c", job="bosingak", node="2"}', values: '1x10 0x10'}
      - {series: 'up{cluster="c", job="bosingak", node="3"}', values: '1x10 0x10'}
    alert_rule_test:
      - eval_time: 10m
        alertname: BosingakMembersDown
        exp_alerts: []
      - eval_time: 13m
        alertname: BosingakMembersDown
        exp_alerts:
          - exp_labels: {cluster: 'c', severity: 'critical'}
            exp_annotations:
              summary: 'At least half of the nodes of cluster c do not respond'
              description: 'These nodes could not be scraped for a minute, so partitions may have lost the majority of their replicas. Their triggers do not fire and cannot be scheduled. Nothing is lost, and they fire when a majority is back.'
              runbook_url: 'docs/runbooks/BosingakMembersDown.md'
