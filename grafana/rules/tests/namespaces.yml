# Unit tests of the alert that names the namespace behind an overload. Run them with `promtool test rules`.
rule_files: [../recording.yml, ../alerts.yml]
# Recording rules must run before the alerts. The default order is random.
group_eval_order:
  [bosingak-recorded-punctuality, bosingak-recorded-cluster, bosingak-targets, bosingak-raft, bosingak-punctuality, bosingak-work]
evaluation_interval: 1m
tests:
  - name: 'noisy waits for its turns; quiet waits even longer, and the cluster keeps up with the larger shop'
    interval: 1m
    input_series:
      - {series: 'bosingak_namespace_load_seconds_total{cluster="c", node="1", namespace="noisy"}', values: '0+20x12'}
      - {series: 'bosingak_namespace_load_seconds_total{cluster="c", node="1", namespace="quiet"}', values: '0+0.2x12'}
      - {series: 'bosingak_namespace_load_seconds_total{cluster="c", node="1", namespace="shop"}', values: '0+50x12'}
      - {series: 'bosingak_namespace_longest_turn_wait_seconds{cluster="c", node="1", namespace="noisy"}', values: '3x12'}
      - {series: 'bosingak_namespace_longest_turn_wait_seconds{cluster="c", node="1", namespace="quiet"}', values: '9x12'}
      - {series: 'bosingak_namespace_longest_turn_wait_seconds{cluster="c", node="1", namespace="shop"}', values: '0.1x12'}
    alert_rule_test:
      - eval_time: 4m
        alertname: BosingakNamespaceOverloads
        exp_alerts: []
      - eval_time: 10m
        alertname: BosingakNamespaceOverloads
        exp_alerts:
          - exp_labels: {cluster: 'c', namespace: 'noisy', severity: 'warning'}
            exp_annotations:
              summary: 'Namespace noisy overloads cluster c'
              description: 'For five minutes, requests have waited for turns or processors, or have been rejected for lack of room in a queue or on a disk. `bosingak cluster status` shows what this namespace uses, and how to stop it.'
              runbook_url: 'docs/runbooks/BosingakNamespaceOverloads.md'
  - name: 'twenty turns of noisy wait at once, each of them briefly, and two of the larger shop'
    interval: 1m
    input_series:
      - {series: 'bosingak_namespace_load_seconds_total{cluster="c", node="1", namespace="noisy"}', values: '0+20x12'}
      - {series: 'bosingak_namespace_load_seconds_total{cluster="c", node="1", namespace="shop"}', values: '0+50x12'}
      - {series: 'bosingak_namespace_turn_wait_seconds_total{cluster="c", node="1", namespace="noisy"}', values: '0+1200x12'}
      - {series: 'bosingak_namespace_turn_wait_seconds_total{cluster="c", node="1", namespace="shop"}', values: '0+120x12'}
    promql_expr_test:
      - expr: count by (namespace) (ALERTS{alertname="BosingakNamespaceOverloads", alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{namespace="noisy"}', value: 1}]
  - name: 'noisy has little load, but keeps asking for more than its share of a pool'
    interval: 1m
    input_series:
      - {series: 'bosingak_namespace_load_seconds_total{cluster="c", node="1", namespace="noisy"}', values: '0+0.1x12'}
      - {series: 'bosingak_namespace_load_seconds_total{cluster="c", node="1", namespace="shop"}', values: '0+50x12'}
      - {series: 'bosingak_namespace_rejections_total{cluster="c", node="1", namespace="noisy"}', values: '0+30x12'}
      - {series: 'bosingak_namespace_rejections_total{cluster="c", node="1", namespace="shop"}', values: '0x12'}
    alert_rule_test:
      - eval_time: 10m
        alertname: BosingakNamespaceOverloads
        exp_alerts:
          - exp_labels: {cluster: 'c', namespace: 'noisy', severity: 'warning'}
            exp_annotations:
              summary: 'Namespace noisy overloads cluster c'
              description: 'For five minutes, requests have waited for turns or processors, or have been rejected for lack of room in a queue or on a disk. `bosingak cluster status` shows what this namespace uses, and how to stop it.'
              runbook_url: 'docs/runbooks/BosingakNamespaceOverloads.md'
  - name: 'a retry storm takes all processors, and is the largest user only in the sum of the nodes'
    interval: 1m
    input_series:
      - {series: 'bosingak_namespace_load_seconds_total{cluster="c", node="1", namespace="noisy"}', values: '0+20x12'}
      - {series: 'bosingak_namespace_load_seconds_total{cluster="c", node="2", namespace="noisy"}', values: '0+20x12'}
      - {series: 'bosingak_namespace_load_seconds_total{cluster="c", node="1", namespace="shop"}', values: '0+30x12'}
      - {series: 'bosingak_cpu_overloaded{cluster="c", node="1"}', values: '1x12'}
    alert_rule_test:
      - eval_time: 10m
        alertname: BosingakNamespaceOverloads
        exp_alerts:
          - exp_labels: {cluster: 'c', namespace: 'noisy', severity: 'warning'}
            exp_annotations:
              summary: 'Namespace noisy overloads cluster c'
              description: 'For five minutes, requests have waited for turns or processors, or have been rejected for lack of room in a queue or on a disk. `bosingak cluster status` shows what this namespace uses, and how to stop it.'
              runbook_url: 'docs/runbooks/BosingakNamespaceOverloads.md'
  - name: 'only the victim of a flood waits'
    interval: 1m
    input_series:
      - {series: 'bosingak_namespace_load_seconds_total{cluster="c", node="1", namespace="noisy"}', values: '0+20x12'}
      - {series: 'bosingak_namespace_load_seconds_total{cluster="c", node="1", namespace="quiet"}', values: '0+0.2x12'}
      - {series: 'bosingak_namespace_longest_turn_wait_seconds{cluster="c", node="1", namespace="quiet"}', values: '2x12'}
    alert_rule_test:
      - eval_time: 10m
        alertname: BosingakNamespaceOverloads
        exp_alerts:
          - exp_labels: {cluster: 'c', namespace: 'noisy', severity: 'warning'}
            exp_annotations:
              summary: 'Namespace noisy overloads cluster c'
              description: 'For five minutes, requests have waited for turns or processors, or have been rejected for lack of room in a queue or on a disk. `bosingak cluster status` shows what this namespace uses, and how to stop it.'
              runbook_url: 'docs/runbooks/BosingakNamespaceOverloads.md'
  - name: 'a slow host makes a quiet team wait'
    interval: 1m
    input_series:
      - {series: 'bosingak_namespace_load_seconds_total{cluster="c", node="1", namespace="quiet"}', values: '0+0.2x12'}
      - {series: 'bosingak_namespace_longest_turn_wait_seconds{cluster="c", node="1", namespace="quiet"}', values: '9x12'}
      - {series: 'bosingak_cpu_overloaded{cluster="c", node="1"}', values: '1x12'}
    alert_rule_test:
      - eval_time: 10m
        alertname: BosingakNamespaceOverloads
        exp_alerts: []
  - name: 'a midnight takes all processors for three minutes, and the shop stays busy afterwards'
    interval: 1m
    input_series:
      - {series: 'bosingak_namespace_load_seconds_total{cluster="c", node="1", namespace="shop"}', values: '0+50x12'}
      - {series: 'bosingak_namespace_load_seconds_total{cluster="c", node="1", namespace="quiet"}', values: '0+0.2x12'}
      - {series: 'bosingak_namespace_longest_turn_wait_seconds{cluster="c", node="1", namespace="shop"}', values: '0 0 2 2 2 0.1x7'}
      - {series: 'bosingak_cpu_overloaded{cluster="c", node="1"}', values: '0 0 1 1 1 0x7'}
    alert_rule_test:
      - eval_time: 7m
        alertname: BosingakNamespaceOverloads
        exp_alerts: []
      - eval_time: 10m
        alertname: BosingakNamespaceOverloads
        exp_alerts: []
  - name: 'two equal floods take turns at being the largest'
    interval: 1m
    input_series:
      - {series: 'bosingak_namespace_load_seconds_total{cluster="c", node="1", namespace="a"}', values: '0+21x3 82+19x3 160+21x4'}
      - {series: 'bosingak_namespace_load_seconds_total{cluster="c", node="1", namespace="b"}', values: '0+20x12'}
      - {series: 'bosingak_cpu_overloaded{cluster="c", node="1"}', values: '1x12'}
    promql_expr_test:
      - expr: count(ALERTS{alertname="BosingakNamespaceOverloads", alertstate="firing"})
        eval_time: 10m
        exp_samples: [{value: 2}]
