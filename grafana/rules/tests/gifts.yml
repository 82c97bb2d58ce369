# Unit tests of the alerts on providers. Run them with `promtool test rules`.
# Each alert has a case in which it fires, and one in which it does not.
rule_files: [../recording.yml, ../alerts.yml]
# Recording rules must run before the alerts. The default order is random.
group_eval_order:
  [bosingak-recorded-punctuality, bosingak-recorded-cluster, bosingak-targets, bosingak-raft, bosingak-punctuality, bosingak-work]
evaluation_interval: 1m
tests:
  - name: 'the account has no balance at midnight: two executors try 100 gifts, e-mail works'
    interval: 1m
    input_series:
      - {series: 'bosingak_gift_sends_total{cluster="c", instance="e1", channel="sms", result="begun"}', values: '0x5 60+20x30'}
      - {series: 'bosingak_gift_sends_total{cluster="c", instance="e2", channel="sms", result="begun"}', values: '0x5 40+20x30'}
      - {series: 'bosingak_gift_sends_total{cluster="c", instance="e1", channel="sms", result="accepted"}', values: '0x40'}
      - {series: 'bosingak_gift_sends_total{cluster="c", instance="e2", channel="sms", result="accepted"}', values: '0x40'}
      - {series: 'bosingak_gift_sends_total{cluster="c", instance="e1", channel="email", result="begun"}', values: '0x5 60+20x30'}
      - {series: 'bosingak_gift_sends_total{cluster="c", instance="e1", channel="email", result="accepted"}', values: '0x5 1+1x30'}
    alert_rule_test:
      - eval_time: 5m
        alertname: BosingakChannelRefuses
        exp_alerts: []
      - eval_time: 20m
        alertname: BosingakChannelRefuses
        exp_alerts:
          - exp_labels: {cluster: 'c', channel: 'sms', severity: 'critical'}
            exp_annotations:
              summary: 'The provider accepts no messages on channel sms in cluster c'
              description: 'Executors tried to send 200 messages within five minutes, and the provider accepted none. Check the balance, the key, the registered sender and the status of the provider. Gifts wait for a day, and then fail and are refunded.'
              runbook_url: 'docs/runbooks/BosingakChannelRefuses.md'
  - name: 'a mailbox rejects a few e-mails'
    interval: 1m
    input_series:
      - {series: 'bosingak_gift_sends_total{cluster="c", instance="e1", channel="email", result="begun"}', values: '0+3x30'}
      - {series: 'bosingak_gift_sends_total{cluster="c", instance="e1", channel="email", result="accepted"}', values: '0x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: BosingakChannelRefuses
        exp_alerts: []
  - name: 'one provider has a wrong key; another declines cards'
    interval: 1m
    input_series:
      - {series: 'bosingak_payment_confirms_total{cluster="c", instance="e1", provider="toss", result="begun"}', values: '0+4x30'}
      - {series: 'bosingak_payment_confirms_total{cluster="c", instance="e1", provider="toss", result="decided"}', values: '0x30'}
      - {series: 'bosingak_payment_confirms_total{cluster="d", instance="e1", provider="toss", result="begun"}', values: '0+4x30'}
      - {series: 'bosingak_payment_confirms_total{cluster="d", instance="e1", provider="toss", result="decided"}', values: '0+1x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: BosingakPaymentsStuck
        exp_alerts:
          - exp_labels: {cluster: 'c', provider: 'toss', severity: 'critical'}
            exp_annotations:
              summary: 'Payments at toss are stuck in cluster c'
              description: 'Executors tried to capture 20 payments within five minutes, and the provider neither captured nor declined any. Check the secret key, the contract and the status of the provider. A payment fails if it is not captured within ten minutes.'
              runbook_url: 'docs/runbooks/BosingakPaymentsStuck.md'
      - eval_time: 2m
        alertname: BosingakPaymentsStuck
        exp_alerts: []
