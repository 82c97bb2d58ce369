# Unit tests of the alerts on sales. Run them with `promtool test rules`.
# Each alert has a case in which it fires, and one in which it does not.
rule_files: [../recording.yml, ../alerts.yml]
# Recording rules must run before the alerts. The default order is random.
group_eval_order:
  [bosingak-recorded-punctuality, bosingak-recorded-cluster, bosingak-targets, bosingak-raft, bosingak-punctuality, bosingak-work]
evaluation_interval: 1m
tests:
  - name: 'a provider rejects two refunds; the leader of one partition changes; another tenant had one that was settled'
    interval: 1m
    input_series:
      - {series: 'bosingak_orders_attention{cluster="c", node="1", namespace="shop"}', values: '0x4 1x4 _x10'}
      - {series: 'bosingak_orders_attention{cluster="c", node="2", namespace="shop"}', values: '0x4 1x4 2x10'}
      - {series: 'bosingak_orders_attention{cluster="c", node="2", namespace="cafe"}', values: '1x1 0x20'}
    alert_rule_test:
      - eval_time: 3m
        alertname: BosingakOrdersNeedAttention
        exp_alerts: []
      - eval_time: 15m
        alertname: BosingakOrdersNeedAttention
        exp_alerts:
          - exp_labels: {cluster: 'c', namespace: 'shop', severity: 'warning'}
            exp_annotations:
              summary: 'Orders of shop need manual review in cluster c'
              description: '2 orders have a payment or a refund that cannot be resolved automatically.'
              runbook_url: 'docs/runbooks/BosingakOrdersNeedAttention.md'
  - name: 'two nodes know of the limit on refunds, which is then raised'
    interval: 1m
    input_series:
      - {series: 'bosingak_provider_failing{cluster="c", node="1", namespace="shop", provider="toss"}', values: '1x6 stale'}
      - {series: 'bosingak_provider_failing{cluster="c", node="2", namespace="shop", provider="toss"}', values: '1x6 stale'}
    alert_rule_test:
      - eval_time: 2m
        alertname: BosingakProviderFails
        exp_alerts: &provider_fails
          - exp_labels: {cluster: 'c', namespace: 'shop', provider: 'toss', severity: 'warning'}
            exp_annotations:
              summary: 'Provider toss fails for shop in cluster c'
              description: 'It rejects the account or holds up gifts. `bosingak cluster status` shows its error.'
              runbook_url: 'docs/runbooks/BosingakProviderFails.md'
      - eval_time: 10m
        alertname: BosingakProviderFails
        exp_alerts: *provider_fails
      - eval_time: 14m
        alertname: BosingakProviderFails
        exp_alerts: []
  - name: 'gifts on two nodes need manual review'
    interval: 1m
    input_series:
      - {series: 'bosingak_gifts_attention{cluster="c", node="1", namespace="shop"}', values: '_x4 1x10'}
      - {series: 'bosingak_gifts_attention{cluster="c", node="2", namespace="shop"}', values: '_x4 2x10'}
    alert_rule_test:
      - eval_time: 3m
        alertname: BosingakGiftsNeedAttention
        exp_alerts: []
      - eval_time: 10m
        alertname: BosingakGiftsNeedAttention
        exp_alerts:
          - exp_labels: {cluster: 'c', namespace: 'shop', severity: 'warning'}
            exp_annotations:
              summary: 'Gifts of shop need manual review in cluster c'
              description: '3 gifts have a problem that cannot be resolved automatically.'
              runbook_url: 'docs/runbooks/BosingakGiftsNeedAttention.md'
  - name: 'a sale has no leader, or no executor of payments'
    interval: 1m
    input_series:
      - {series: 'bosingak_sale_has_leader{cluster="c", namespace="shop", sale="bell"}', values: '1x20'}
      - {series: 'bosingak_sale_payment_executors{cluster="c", namespace="shop", sale="bell"}', values: '2x5 0x15'}
    alert_rule_test:
      - eval_time: 5m
        alertname: BosingakSaleNotReady
        exp_alerts: []
      - eval_time: 15m
        alertname: BosingakSaleNotReady
        exp_alerts:
          - exp_labels: {cluster: 'c', namespace: 'shop', sale: 'bell', severity: 'critical'}
            exp_annotations:
              summary: 'Sale bell is not ready in cluster c'
              description: 'The sale is open or opens within ten minutes, but its partition has no leader, or no executor is connected to confirm its payments.'
              runbook_url: 'docs/runbooks/BosingakSaleNotReady.md'
  - name: 'users are waiting, and none enters'
    interval: 15s
    input_series:
      - {series: 'bosingak_line_places{cluster="c", namespace="shop", sale="bell", state="waiting"}', values: '900x80'}
      - {series: 'bosingak_line_places{cluster="c", namespace="shop", sale="bell", state="active"}', values: '5x80'}
      - {series: 'bosingak_line_active_max{cluster="c", namespace="shop", sale="bell"}', values: '20x80'}
      - {series: 'bosingak_line_entered_total{cluster="c", namespace="shop", sale="bell"}', values: '0+10x20 200x60'}
      - {series: 'bosingak_sale_countdown_seconds{cluster="c", namespace="shop", sale="bell", event="opens"}', values: '0-15x80'}
      - {series: 'bosingak_sale_countdown_seconds{cluster="c", namespace="shop", sale="bell", event="closes"}', values: '9000-15x80'}
    alert_rule_test:
      - eval_time: 5m
        alertname: BosingakLineStuck
        exp_alerts: []
      - eval_time: 15m
        alertname: BosingakLineStuck
        exp_alerts:
          - exp_labels: {cluster: 'c', namespace: 'shop', sale: 'bell', severity: 'critical'}
            exp_annotations:
              summary: 'The waiting line of sale bell is stuck in cluster c'
              description: 'The sale is open, users are waiting and there is room for more, but no user has entered for a minute.'
              runbook_url: 'docs/runbooks/BosingakLineStuck.md'
  - name: 'the payment of an order has had no result for ten minutes'
    interval: 1m
    input_series:
      - {series: 'bosingak_payment_unknown_age_seconds{cluster="c"}', values: '0+60x20'}
    alert_rule_test:
      - eval_time: 5m
        alertname: BosingakPaymentUnknown
        exp_alerts: []
      - eval_time: 15m
        alertname: BosingakPaymentUnknown
        exp_alerts:
          - exp_labels: {cluster: 'c', severity: 'warning'}
            exp_annotations:
              summary: 'A payment has had no result for ten minutes in cluster c'
              description: 'It is unknown whether the provider captured the payment for an order. The order keeps its units.'
              runbook_url: 'docs/runbooks/BosingakPaymentUnknown.md'
  - name: 'more than a tenth of the payments of orders is declined'
    interval: 1m
    input_series:
      - {series: 'bosingak_payments_total{cluster="c", provider="toss", outcome="captured"}', values: '0+100x20'}
      - {series: 'bosingak_payments_total{cluster="c", provider="toss", outcome="declined"}', values: '0+5x5 50+25x15'}
      - {series: 'bosingak_payments_total{cluster="c", provider="wallet", outcome="declined"}', values: '0+5x20'}
    alert_rule_test:
      - eval_time: 5m
        alertname: BosingakPaymentsDeclined
        exp_alerts: []
      - eval_time: 15m
        alertname: BosingakPaymentsDeclined
        exp_alerts:
          - exp_labels: {cluster: 'c', provider: 'toss', severity: 'warning'}
            exp_annotations:
              summary: 'Many payments are declined by toss in cluster c'
              description: 'The provider declined more than 10 % of at least 50 payments for orders in the last five minutes.'
              runbook_url: 'docs/runbooks/BosingakPaymentsDeclined.md'
