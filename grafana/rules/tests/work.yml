# Unit tests of the alerts on executors and load. Run them with `promtool test rules`.
# Each alert has a case in which it fires, and one in which it does not.
rule_files: [../recording.yml, ../alerts.yml]
# Recording rules must run before the alerts. The default order is random.
group_eval_order:
  [bosingak-recorded-punctuality, bosingak-recorded-cluster, bosingak-targets, bosingak-raft, bosingak-punctuality, bosingak-work]
evaluation_interval: 1m
tests:
  - name: 'the worker of mail has stopped; that of video is busy with a job of another partition, and does not poll'
    interval: 1m
    input_series:
      - {series: 'bosingak_topic_no_executor_triggers{cluster="c", node="1", partition="0", namespace="shop", topic="mail"}', values: '3x5'}
      - {series: 'bosingak_topic_no_executor_triggers{cluster="c", node="2", partition="1", namespace="shop", topic="mail"}', values: '4x5'}
      - {series: 'bosingak_topic_no_executor_triggers{cluster="c", node="1", partition="0", namespace="shop", topic="video"}', values: '9x5'}
      - {series: 'bosingak_topic_in_flight_triggers{cluster="c", node="2", partition="1", namespace="shop", topic="video"}', values: '1x5'}
      - {series: 'bosingak_waiting_triggers{cluster="c", node="1", partition="0", cause="no_executor"}', values: '12x5'}
      - {series: 'bosingak_waiting_triggers{cluster="c", node="2", partition="1", cause="no_executor"}', values: '4x5'}
    alert_rule_test:
      - eval_time: 0m
        alertname: BosingakNoExecutor
        exp_alerts: []
      - eval_time: 2m
        alertname: BosingakNoExecutor
        exp_alerts:
          - exp_labels: {cluster: 'c', namespace: 'shop', topic: 'mail', severity: 'critical'}
            exp_annotations:
              summary: 'shop/mail has due work and no executor in cluster c'
              description: '7 triggers are waiting until an executor connects.'
              runbook_url: 'docs/runbooks/BosingakNoExecutor.md'
  - name: 'the rate of sms stays too low while the leader of partition 0 moves; mail is paused for five minutes'
    interval: 1m
    input_series:
      - series: 'bosingak_verdict_problems{cluster="c", node="1", namespace="shop", topic="sms", kind="rate_limit"}'
        values: '900x7 stale'
      - series: 'bosingak_verdict_problems{cluster="c", node="2", namespace="shop", topic="sms", kind="rate_limit"}'
        values: '_x9 900x20'
      - series: 'bosingak_verdict_problems{cluster="c", node="1", namespace="shop", topic="mail", kind="paused"}'
        values: '40x5 stale'
    alert_rule_test:
      - eval_time: 14m
        alertname: BosingakNotReady
        exp_alerts: []
      - eval_time: 16m
        alertname: BosingakNotReady
        exp_alerts:
          - exp_labels: {cluster: 'c', namespace: 'shop', topic: 'sms', kind: 'rate_limit', severity: 'warning'}
            exp_annotations:
              summary: 'shop/sms is not ready in cluster c'
              description: 'The verdict on the next 24 hours has a problem of the kind rate_limit. `bosingak cluster status` describes it.'
              runbook_url: 'docs/runbooks/BosingakNotReady.md'
  - name: 'mail has no executor for half an hour, while a leader moves; that of sms is deployed in five minutes'
    interval: 1m
    input_series:
      - series: 'bosingak_unserved_triggers{cluster="c", node="1", partition="0", namespace="shop", topic="mail"}'
        values: '120x12 stale'
      - series: 'bosingak_unserved_triggers{cluster="c", node="2", partition="0", namespace="shop", topic="mail"}'
        values: '_x12 120x18 stale'
      - series: 'bosingak_unserved_triggers{cluster="c", node="2", partition="1", namespace="shop", topic="mail"}'
        values: '80x30 stale'
      - series: 'bosingak_unserved_triggers{cluster="c", node="1", partition="0", namespace="shop", topic="sms"}'
        values: '_x7 9x5 stale'
    alert_rule_test:
      - eval_time: 9m
        alertname: BosingakExecutorMissing
        exp_alerts: []
      - eval_time: 12m
        alertname: BosingakExecutorMissing
        exp_alerts:
          - exp_labels: {cluster: 'c', namespace: 'shop', topic: 'mail', severity: 'critical'}
            exp_annotations:
              summary: 'shop/mail has no executor in cluster c'
              description: '200 triggers are due within the hour, and will wait until an executor connects.'
              runbook_url: 'docs/runbooks/BosingakExecutorMissing.md'
      - eval_time: 37m
        alertname: BosingakExecutorMissing
        exp_alerts: []
  - name: 'one lease in ten expires'
    interval: 1m
    input_series:
      - {series: 'bosingak_lease_expired_total{cluster="c", node="1"}', values: '0+10x30'}
      - {series: 'bosingak_deliveries_total{cluster="c", node="1"}', values: '0+100x30'}
    alert_rule_test:
      - eval_time: 5m
        alertname: BosingakLeaseExpiryStorm
        exp_alerts: []
      - eval_time: 20m
        alertname: BosingakLeaseExpiryStorm
        exp_alerts:
          - exp_labels: {cluster: 'c', severity: 'warning'}
            exp_annotations:
              summary: 'Executors of cluster c do not renew their leases in time'
              description: '0.17 leases expire per second, which is more than 5 % of deliveries. These triggers are delivered again, so work may be done twice. After the last attempt they become dead letters.'
              runbook_url: 'docs/runbooks/BosingakLeaseExpiryStorm.md'
  - name: 'an executor crashed: its leases expire once, among many deliveries'
    interval: 1m
    input_series:
      - {series: 'bosingak_lease_expired_total{cluster="c", node="1"}', values: '0x10 200x20'}
      - {series: 'bosingak_deliveries_total{cluster="c", node="1"}', values: '0+100000x30'}
    alert_rule_test:
      - eval_time: 12m
        alertname: BosingakLeaseExpiryStorm
        exp_alerts: []
      - eval_time: 20m
        alertname: BosingakLeaseExpiryStorm
        exp_alerts: []
  - name: 'the only executor stopped: its leases expire within two minutes'
    interval: 1m
    input_series:
      - {series: 'bosingak_lease_expired_total{cluster="c", node="1"}', values: '0 0 50 100 150x10'}
      - {series: 'bosingak_deliveries_total{cluster="c", node="1"}', values: '150x14'}
    alert_rule_test:
      - eval_time: 7m
        alertname: BosingakLeaseExpiryStorm
        exp_alerts: []
  - name: 'a few leases expire among few deliveries: no storm'
    interval: 1m
    input_series:
      - {series: 'bosingak_lease_expired_total{cluster="c", node="1"}', values: '0+1x30'}
      - {series: 'bosingak_deliveries_total{cluster="c", node="1"}', values: '0+2x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: BosingakLeaseExpiryStorm
        exp_alerts: []
  - name: 'dead letters grow'
    interval: 1m
    input_series:
      - {series: 'bosingak_dead_letters{cluster="c", node="1"}', values: '10x40 10+1x60'}
      - {series: 'bosingak_dead_letters{cluster="c", node="2"}', values: '2x100'}
    alert_rule_test:
      - eval_time: 40m
        alertname: BosingakDeadLettersGrowing
        exp_alerts: []
      - eval_time: 60m
        alertname: BosingakDeadLettersGrowing
        exp_alerts:
          - exp_labels: {cluster: 'c', severity: 'warning'}
            exp_annotations:
              summary: 'Dead letters are growing in cluster c'
              description: 'There are 19 more dead letters than half an hour ago. Their work is not done until they are requeued.'
              runbook_url: 'docs/runbooks/BosingakDeadLettersGrowing.md'
  - name: 'ten old dead letters move with the leadership from node 1 to node 2'
    interval: 1m
    input_series:
      - {series: 'bosingak_dead_letters{cluster="c", node="1"}', values: '10x40 0x60'}
      - {series: 'bosingak_dead_letters{cluster="c", node="2"}', values: '2x40 12x60'}
    alert_rule_test:
      - eval_time: 35m
        alertname: BosingakDeadLettersGrowing
        exp_alerts: []
      - eval_time: 60m
        alertname: BosingakDeadLettersGrowing
        exp_alerts: []
  - name: 'node 1 is overloaded all the time, node 2 only briefly'
    interval: 1m
    input_series:
      - {series: 'bosingak_overloaded_total{cluster="c", node="1"}', values: '0x5 0+50x30'}
      - {series: 'bosingak_overloaded_total{cluster="c", node="2"}', values: '0x5 40x30'}
    alert_rule_test:
      - eval_time: 5m
        alertname: BosingakOverloaded
        exp_alerts: []
      - eval_time: 15m
        alertname: BosingakOverloaded
        exp_alerts:
          - exp_labels: {cluster: 'c', node: '1', severity: 'warning'}
            exp_annotations:
              summary: 'Node 1 of cluster c is overloaded'
              description: '0.83 commands per second are rejected with OVERLOADED, because the queue for the log is full. Clients retry later.'
              runbook_url: 'docs/runbooks/BosingakOverloaded.md'
  - name: 'cluster c lacks processor time for long, cluster d only during a burst'
    interval: 30s
    input_series:
      - {series: 'bosingak_cpu_overloaded{cluster="c", node="1"}', values: '0x3 1x20'}
      - {series: 'bosingak_cpu_overloaded{cluster="c", node="2"}', values: '0x3 1x20'}
      - {series: 'bosingak_cpu_overloaded{cluster="d", node="1"}', values: '0x13 1x6 0x3'}
    alert_rule_test:
      - eval_time: 10m
        alertname: BosingakOverloaded
        exp_alerts:
          - exp_labels: {cluster: 'c', severity: 'warning'}
            exp_annotations:
              summary: 'Most nodes of cluster c lack processor time'
              description: 'Calls have been waiting for a processor for five minutes, so they are slow and jobs may be late.'
              runbook_url: 'docs/runbooks/BosingakOverloaded.md'
  - name: 'two series of shop keep skipping while their leader changes; one of blog recovers after two minutes'
    interval: 1m
    input_series:
      - {series: 'bosingak_series_skipping{cluster="c", node="1", namespace="shop", partition="0"}', values: '0x4 1x5 stale'}
      - {series: 'bosingak_series_skipping{cluster="c", node="2", namespace="shop", partition="0"}', values: '_x11 1x9 0x10'}
      - {series: 'bosingak_series_skipping{cluster="c", node="1", namespace="shop", partition="1"}', values: '0x4 1x15 0x10'}
      - {series: 'bosingak_series_skipping{cluster="c", node="1", namespace="blog", partition="0"}', values: '0x6 1 1 0x22'}
    alert_rule_test:
      - eval_time: 9m
        alertname: BosingakSeriesSkipping
        exp_alerts: []
      - eval_time: 11m
        alertname: BosingakSeriesSkipping
        exp_alerts:
          - exp_labels: {cluster: 'c', namespace: 'shop', severity: 'warning'}
            exp_annotations:
              summary: 'A series of namespace shop keeps skipping in cluster c'
              description: '2 series missed three or more occurrences in a row, because their jobs hang, wait or fail.'
              runbook_url: 'docs/runbooks/BosingakSeriesSkipping.md'
      - eval_time: 25m
        alertname: BosingakSeriesSkipping
        exp_alerts: []
