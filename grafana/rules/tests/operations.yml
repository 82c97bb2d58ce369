# Midnights, pauses, failing work, certificates and backups. These series are synthetic.
rule_files: [../recording.yml, ../alerts.yml]
# Recording rules must run before the alerts. The default order is random.
group_eval_order:
  [bosingak-recorded-punctuality, bosingak-recorded-cluster, bosingak-targets, bosingak-raft, bosingak-punctuality, bosingak-work]
evaluation_interval: 1m
tests:
  - name: '150,000 gifts are dispatched within 34 s, and take 1.5 GB of the last 6 GB: no alert'
    interval: 30s
    input_series:
      - {series: 'bosingak_target_triggers_total{cluster="c", node="1", result="met"}', values: '0x120 132000 150000x160'}
      - {series: 'bosingak_target_triggers_total{cluster="c", node="1", result="missed"}', values: '0x282'}
      - {series: 'bosingak_topic_past_target_seconds{cluster="c", node="1", partition="0", namespace="shop", topic="gift.send"}', values: '0x282'}
      - {series: 'bosingak_oldest_waiting_seconds{cluster="c", node="1", partition="0"}', values: '0x120 30 0x160'}
      - {series: 'bosingak_topic_triggers{cluster="c", node="1", partition="0", namespace="shop", topic="gift.send", state="retrying"}', values: '0x120 300x4 0x156'}
      - {series: 'bosingak_topic_completed_total{cluster="c", node="1", partition="0", namespace="shop", topic="gift.send"}', values: '0x120 131000 149700x3 150000x156'}
      - {series: 'bosingak_disk_free_bytes{cluster="c", node="1"}', values: '6e9x120 5e9 4.5e9x160'}
    promql_expr_test:
      - expr: group by (alertname) (last_over_time(ALERTS{alertstate="firing", alertname!="BosingakTargetMissing"}[1d]))
        eval_time: 140m
        exp_samples: []
  - name: '150,000 gifts are dispatched within 150 s: 90,000 miss the target'
    interval: 30s
    input_series:
      - {series: 'bosingak_target_triggers_total{cluster="c", node="1", result="met"}', values: '0x120 30000 60000x60'}
      - {series: 'bosingak_target_triggers_total{cluster="c", node="1", result="missed"}', values: '0x122 30000 60000 90000x57'}
      - {series: 'bosingak_topic_past_target_seconds{cluster="c", node="1", partition="0", namespace="shop", topic="gift.send"}', values: '0x122 30 60 90 0x56'}
    promql_expr_test:
      - expr: group by (alertname) (last_over_time(ALERTS{alertstate="firing", alertname!="BosingakTargetMissing"}[1d]))
        eval_time: 90m
        exp_samples: [{labels: '{alertname="BosingakLatenessBurn"}', value: 1}]
  - name: 'a midnight is paused for 20 minutes and resumed: no alert'
    interval: 1m
    input_series:
      - {series: 'bosingak_paused_seconds{cluster="c", node="1", namespace="shop", topic="gift.send"}', values: '_x10 0+60x20 stale'}
      - {series: 'bosingak_target_triggers_total{cluster="c", node="1", result="met"}', values: '0x9 5000x20 150000x20'}
      - {series: 'bosingak_target_triggers_total{cluster="c", node="1", result="missed"}', values: '0x51'}
      - {series: 'bosingak_topic_triggers{cluster="c", node="1", partition="0", namespace="shop", topic="gift.send", state="fired"}', values: '0x9 145000x20 0x20'}
      - {series: 'bosingak_waiting_triggers{cluster="c", node="1", partition="0", cause="paused"}', values: '0x9 4000x20 0x20'}
      - {series: 'bosingak_oldest_overdue_seconds{cluster="c", node="1", partition="0"}', values: '0x9 0+60x20 0x20'}
      - {series: 'bosingak_topic_past_target_seconds{cluster="c", node="1", partition="0", namespace="shop", topic="gift.send"}', values: '0x51'}
    promql_expr_test:
      - expr: group by (alertname) (last_over_time(ALERTS{alertstate="firing", alertname!="BosingakTargetMissing"}[1d]))
        eval_time: 50m
        exp_samples: []
  - name: 'a midnight is paused, skipped and resumed: only the warning about dead letters'
    interval: 1m
    input_series:
      - {series: 'bosingak_paused_seconds{cluster="c", node="1", namespace="shop", topic="gift.send"}', values: '_x30 0+60x10 stale'}
      - {series: 'bosingak_topic_triggers{cluster="c", node="1", partition="0", namespace="shop", topic="gift.send", state="dead_lettered"}', values: '0x39 145000x20'}
      - {series: 'bosingak_dead_letters{cluster="c", node="1", partition="0"}', values: '0x39 145000x20'}
      - {series: 'bosingak_topic_completed_total{cluster="c", node="1", partition="0", namespace="shop", topic="gift.send"}', values: '0x29 5000x30'}
    promql_expr_test:
      - expr: group by (alertname) (last_over_time(ALERTS{alertstate="firing", alertname!="BosingakTargetMissing"}[1d]))
        eval_time: 60m
        exp_samples: [{labels: '{alertname="BosingakDeadLettersGrowing"}', value: 1}]
  - name: 'three topics are paused: one has work due in three hours, one has retries, one has nothing'
    interval: 1m
    input_series:
      - {series: 'bosingak_paused_seconds{cluster="c", node="1", namespace="shop", topic="gift.send"}', values: '0+60x70'}
      - {series: 'bosingak_topic_due_triggers{cluster="c", node="1", partition="0", namespace="shop", topic="gift.send"}', values: '150000x70'}
      - {series: 'bosingak_paused_seconds{cluster="c", node="1", namespace="shop", topic="mail"}', values: '0+60x70'}
      - {series: 'bosingak_topic_triggers{cluster="c", node="1", partition="0", namespace="shop", topic="mail", state="retrying"}', values: '3x70'}
      - {series: 'bosingak_paused_seconds{cluster="c", node="1", namespace="shop", topic="idle"}', values: '0+60x70'}
      - {series: 'bosingak_topic_due_triggers{cluster="c", node="1", partition="0", namespace="shop", topic="idle"}', values: '0x70'}
    alert_rule_test:
      - eval_time: 59m
        alertname: BosingakPauseForgotten
        exp_alerts: []
      - eval_time: 61m
        alertname: BosingakPauseForgotten
        exp_alerts:
          - exp_labels: {cluster: 'c', namespace: 'shop', topic: 'gift.send', severity: 'warning'}
            exp_annotations:
              summary: 'shop/gift.send is still paused in cluster c'
              description: 'It has been paused for 1h 1m 0s, and work is waiting or is due within 12 hours.'
              runbook_url: 'docs/runbooks/BosingakPauseForgotten.md'
          - exp_labels: {cluster: 'c', namespace: 'shop', topic: 'mail', severity: 'warning'}
            exp_annotations:
              summary: 'shop/mail is still paused in cluster c'
              description: 'It has been paused for 1h 1m 0s, and work is waiting or is due within 12 hours.'
              runbook_url: 'docs/runbooks/BosingakPauseForgotten.md'
  - name: 'a trigger stays blocked for a day; a busy key moves on; a restarted replica is briefly behind'
    interval: 1m
    input_series:
      - {series: 'bosingak_topic_blocked_seconds{cluster="c", node="1", partition="0", namespace="shop", topic="ship"}', values: '86100+60x20'}
      - {series: 'bosingak_topic_blocked_seconds{cluster="c", node="2", partition="0", namespace="shop", topic="ship"}', values: '86100+60x20'}
      - {series: 'bosingak_topic_blocked_seconds{cluster="c", node="1", partition="1", namespace="shop", topic="ship"}', values: '0x20'}
      - {series: 'bosingak_topic_blocked_seconds{cluster="c", node="1", partition="0", namespace="shop", topic="sync"}', values: '80000x20'}
      - {series: 'bosingak_topic_blocked_seconds{cluster="c", node="2", partition="0", namespace="shop", topic="sync"}', values: '_x7 200000x2 80000x10'}
    alert_rule_test:
      - eval_time: 9m
        alertname: BosingakBlockedTooLong
        exp_alerts: []
      - eval_time: 11m
        alertname: BosingakBlockedTooLong
        exp_alerts:
          - exp_labels: {cluster: 'c', namespace: 'shop', topic: 'ship', severity: 'warning'}
            exp_annotations:
              summary: 'shop/ship has a trigger that stays blocked in cluster c'
              description: 'It is 1d 0h 6m 0s past its due time, and still waits for a dependency, its children or its concurrency key.'
              runbook_url: 'docs/runbooks/BosingakBlockedTooLong.md'
  - name: 'an old and a new topic fail; one also completes; the few failures of another are reported by two replicas'
    interval: 1m
    input_series:
      - {series: 'bosingak_target_triggers_total{cluster="c", node="1", result="met"}', values: '0x20'}
      - {series: 'bosingak_target_triggers_total{cluster="c", node="1", result="missed"}', values: '0x20'}
      - {series: 'bosingak_topic_triggers{cluster="c", node="1", partition="0", namespace="shop", topic="old", state="retrying"}', values: '0x9 12x10'}
      - {series: 'bosingak_topic_triggers{cluster="c", node="1", partition="1", namespace="shop", topic="old", state="dead_lettered"}', values: '50x9 58x10'}
      - {series: 'bosingak_topic_completed_total{cluster="c", node="1", partition="0", namespace="shop", topic="old"}', values: '700x20'}
      - {series: 'bosingak_topic_triggers{cluster="c", node="1", partition="0", namespace="shop", topic="new", state="retrying"}', values: '_x10 30x10'}
      - {series: 'bosingak_topic_triggers{cluster="c", node="1", partition="0", namespace="shop", topic="mixed", state="retrying"}', values: '0x9 30x10'}
      - {series: 'bosingak_topic_completed_total{cluster="c", node="1", partition="0", namespace="shop", topic="mixed"}', values: '0+1x20'}
      - {series: 'bosingak_topic_triggers{cluster="c", node="1", partition="0", namespace="shop", topic="few", state="retrying"}', values: '0x9 19x10'}
      - {series: 'bosingak_topic_triggers{cluster="c", node="2", partition="0", namespace="shop", topic="few", state="retrying"}', values: '0x9 19x10'}
    alert_rule_test:
      - eval_time: 3m
        alertname: BosingakWorkFails
        exp_alerts: []
      - eval_time: 13m
        alertname: BosingakWorkFails
        exp_alerts:
          - exp_labels: {cluster: 'c', namespace: 'shop', topic: 'old', severity: 'critical'}
            exp_annotations:
              summary: 'All work of shop/old fails in cluster c'
              description: 'There are 20 more retries and dead letters than five minutes ago, and no trigger was completed.'
              runbook_url: 'docs/runbooks/BosingakWorkFails.md'
          - exp_labels: {cluster: 'c', namespace: 'shop', topic: 'new', severity: 'critical'}
            exp_annotations:
              summary: 'All work of shop/new fails in cluster c'
              description: 'There are 30 more retries and dead letters than five minutes ago, and no trigger was completed.'
              runbook_url: 'docs/runbooks/BosingakWorkFails.md'
  - name: 'the database of a nightly batch is away for a minute, and its jobs succeed at their eighth attempt'
    interval: 30s
    input_series:
      - {series: 'bosingak_target_triggers_total{cluster="c", node="1", result="met"}', values: '0x40'}
      - {series: 'bosingak_target_triggers_total{cluster="c", node="1", result="missed"}', values: '0x40'}
      - {series: 'bosingak_topic_triggers{cluster="c", node="1", partition="0", namespace="shop", topic="batch", state="retrying"}', values: '0x19 500x4 0x15'}
      - {series: 'bosingak_topic_completed_total{cluster="c", node="1", partition="0", namespace="shop", topic="batch"}', values: '0x24 500x15'}
    alert_rule_test:
      - eval_time: 12m
        alertname: BosingakWorkFails
        exp_alerts: []
      - eval_time: 13m
        alertname: BosingakWorkFails
        exp_alerts: []
  - name: 'two jobs keep failing for ten minutes; two replicas report one of them'
    interval: 1m
    input_series:
      - {series: 'bosingak_topic_failing_triggers{cluster="c", node="1", partition="0", namespace="shop", topic="mail"}', values: '1x9 stale'}
      - {series: 'bosingak_topic_failing_triggers{cluster="c", node="2", partition="0", namespace="shop", topic="mail"}', values: '1x9 stale'}
      - {series: 'bosingak_topic_failing_triggers{cluster="c", node="2", partition="1", namespace="shop", topic="mail"}', values: '1x9 stale'}
    alert_rule_test:
      - eval_time: 1m
        alertname: BosingakKeepsFailing
        exp_alerts:
          - exp_labels: {cluster: 'c', namespace: 'shop', topic: 'mail', severity: 'warning'}
            exp_annotations:
              summary: 'shop/mail has jobs that keep failing in cluster c'
              description: '2 jobs have failed eight times or more, and are still being retried.'
              runbook_url: 'docs/runbooks/BosingakKeepsFailing.md'
      - eval_time: 16m
        alertname: BosingakKeepsFailing
        exp_alerts: []
  - name: 'a certificate has 61, 59 and 6 days left, and is renewed'
    interval: 1m
    input_series:
      - {series: 'bosingak_certificate_remaining_seconds{cluster="c", node="1", file="tls.certificate_file"}', values: '5270400x9 5097600x9 518400x9 315360000x9'}
    alert_rule_test:
      - eval_time: 9m
        alertname: BosingakCertificateEnds
        exp_alerts: []
      - eval_time: 19m
        alertname: BosingakCertificateEnds
        exp_alerts:
          - exp_labels: {cluster: 'c', node: '1', file: 'tls.certificate_file', severity: 'warning'}
            exp_annotations:
              summary: 'A certificate of node 1 of cluster c has less than 60 days left'
              description: 'Renew tls.certificate_file. No restart is needed.'
              runbook_url: 'docs/runbooks/BosingakCertificateEnds.md'
      - eval_time: 29m
        alertname: BosingakCertificateEnds
        exp_alerts:
          - exp_labels: {cluster: 'c', node: '1', file: 'tls.certificate_file', severity: 'warning'}
            exp_annotations:
              summary: 'A certificate of node 1 of cluster c has less than 60 days left'
              description: 'Renew tls.certificate_file. No restart is needed.'
              runbook_url: 'docs/runbooks/BosingakCertificateEnds.md'
          - exp_labels: {cluster: 'c', node: '1', file: 'tls.certificate_file', severity: 'critical'}
            exp_annotations:
              summary: 'A certificate of node 1 of cluster c has less than 7 days left'
              description: 'Renew tls.certificate_file. Once it has expired, new connections fail.'
              runbook_url: 'docs/runbooks/BosingakCertificateEnds.md'
      - eval_time: 30m
        alertname: BosingakCertificateEnds
        exp_alerts: []
  - name: 'node 1 rejects a file for ten minutes, and node 2 only while it is being copied'
    interval: 1m
    input_series:
      - {series: 'bosingak_rejected_files{cluster="c", node="1"}', values: '1x9 0x9'}
      - {series: 'bosingak_rejected_files{cluster="c", node="2"}', values: '0x7 1 1 0x9'}
    alert_rule_test:
      - eval_time: 9m
        alertname: BosingakFileRejected
        exp_alerts:
          - exp_labels: {cluster: 'c', node: '1', severity: 'warning'}
            exp_annotations:
              summary: 'Node 1 of cluster c has rejected a changed file'
              description: 'The change is not in effect, and the node may not start again. The cluster status names the file.'
              runbook_url: 'docs/runbooks/BosingakFileRejected.md'
      - eval_time: 10m
        alertname: BosingakFileRejected
        exp_alerts: []
  - name: 'the backup is three days old; then node 1 knows of a new one, and node 2 lags'
    interval: 1m
    input_series:
      - {series: 'bosingak_backup_age_seconds{cluster="c", node="1"}', values: '259200x9 0+60x9'}
      - {series: 'bosingak_backup_age_seconds{cluster="c", node="2"}', values: '259200x19'}
    alert_rule_test:
      - eval_time: 9m
        alertname: BosingakBackupOld
        exp_alerts:
          - exp_labels: {cluster: 'c', severity: 'warning'}
            exp_annotations:
              summary: 'Cluster c has had no complete backup for two days'
              description: 'If all nodes were lost now, the writes of the last 3d 0h 0m 0s would be lost too.'
              runbook_url: 'docs/runbooks/BosingakBackupOld.md'
      - eval_time: 19m
        alertname: BosingakBackupOld
        exp_alerts: []
  - name: 'node 1 stays overdue with erased data, and node 2 catches up in ten minutes'
    interval: 1m
    input_series:
      - {series: 'bosingak_erased_data_overdue_seconds{cluster="c", node="1"}', values: '0+60x20'}
      - {series: 'bosingak_erased_data_overdue_seconds{cluster="c", node="2"}', values: '7200x9 0x10'}
    alert_rule_test:
      - eval_time: 9m
        alertname: BosingakErasedDataOverdue
        exp_alerts: []
      - eval_time: 20m
        alertname: BosingakErasedDataOverdue
        exp_alerts:
          - exp_labels: {cluster: 'c', node: '1', severity: 'warning'}
            exp_annotations:
              summary: 'Node 1 of cluster c still has erased data on disk'
              description: 'It should have been removed 20m 0s ago. New backups may contain it.'
              runbook_url: 'docs/runbooks/BosingakErasedDataOverdue.md'
