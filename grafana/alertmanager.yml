# Turns the alerts of one cause into one notification. Give each receiver an integration, such as pagerduty_configs or
# slack_configs: without one, it discards its notifications. Check the result with `amtool check-config`.
receivers:
  - name: on-call
  - name: same-day

route:
  receiver: same-day
  # One notification lists all nodes, or all topics of a namespace, that have the same alert.
  group_by: [cluster, namespace, alertname]
  # An effect may fire shortly before its cause.
  group_wait: 45s
  repeat_interval: 12h
  routes:
    - matchers: ['severity = "critical"']
      receiver: on-call
      repeat_interval: 1h

# Each source is a cause, and its targets are its effects. A warning never inhibits a critical alert.
inhibit_rules:
  - source_matchers: ['severity = "critical"']
    target_matchers: ['severity = "warning"']
    equal: [cluster, alertname, node, file]

  # Nodes
  - source_matchers: ['alertname = "BosingakMembersDown"', 'severity = "critical"']
    target_matchers: ['alertname =~ "Bosingak(NoLeader|NodeUnfit)"']
    equal: [cluster]
  - source_matchers: ['alertname = "BosingakMembersDown"', 'severity = "critical"']
    target_matchers: ['alertname = "BosingakMembersDown"', 'severity = "warning"']
    equal: [cluster]
  - source_matchers: ['alertname =~ "Bosingak(MembersDown|NoLeader)"', 'severity = "critical"']
    target_matchers: ['alertname =~ "Bosingak(CanaryStale|LatenessBurn|OldestOverdue|SaleNotReady|LineStuck)"']
    equal: [cluster]
  - source_matchers: ['alertname =~ "Bosingak(MembersDown|NoLeader|NodeUnfit|SyncSlow)"']
    target_matchers:
      - alertname =~ "Bosingak(LeaderChanges|ProposalsFailing|LatenessBurn)"
      - severity = "warning"
    equal: [cluster]
  - source_matchers: ['alertname =~ "Bosingak(MembersDown|NodeUnfit|GroupHalted)"']
    target_matchers:
      - alertname =~ "Bosingak(FollowerLagging|SyncSlow|Overloaded|ErasedDataOverdue)"
      - severity = "warning"
    equal: [cluster, node]
  - source_matchers: ['alertname = "BosingakNodeUnfit"', 'cause =~ "network|link"']
    target_matchers: ['alertname = "BosingakPeerSlow"']
    equal: [cluster]
  - source_matchers: ['alertname =~ "Bosingak(NodeUnfit|ClockHeld)"', 'cause !~ "disk|network|link"']
    target_matchers: ['alertname = "BosingakClockSkew"']
    equal: [cluster]

  # Namespaces. These effects name a node that is merely busy.
  - source_matchers: ['alertname = "BosingakNamespaceOverloads"']
    target_matchers: ['alertname =~ "Bosingak(Overloaded|PeerSlow|FollowerLagging)"']
    equal: [cluster]

  # Topics
  - source_matchers: ['alertname = "BosingakNoExecutor"']
    target_matchers: ['alertname =~ "Bosingak(ExecutorMissing|OldestOverdue|WorkFails)"']
    equal: [cluster, namespace, topic]
  - source_matchers: ['alertname =~ "Bosingak(NoExecutor|ExecutorMissing|OldestOverdue|WorkFails)"']
    target_matchers: ['alertname = "BosingakNotReady"']
    equal: [cluster, namespace, topic]
  - source_matchers: ['alertname = "BosingakWorkFails"']
    target_matchers: ['alertname = "BosingakKeepsFailing"']
    equal: [cluster, namespace, topic]
  - source_matchers: ['alertname = "BosingakKeepsFailing"']
    target_matchers: ['alertname = "BosingakNotReady"', 'kind =~ "failing|keeps_failing"']
    equal: [cluster, namespace, topic]
  - source_matchers: ['alertname =~ "Bosingak(NoExecutor|OldestOverdue)"']
    target_matchers: ['alertname = "BosingakSeriesSkipping"']
    equal: [cluster, namespace]

  # Providers and sales
  - source_matchers: ['alertname = "BosingakChannelRefuses"', 'channel =~ "kakao|sms"']
    target_matchers: ['alertname = "BosingakWorkFails"', 'topic =~ "gift[.]send|notify[.](kakao|sms)"']
    equal: [cluster]
  - source_matchers: ['alertname = "BosingakChannelRefuses"', 'channel = "email"']
    target_matchers: ['alertname = "BosingakWorkFails"', 'topic = "notify.email"']
    equal: [cluster]
  - source_matchers: ['alertname = "BosingakChannelRefuses"', 'channel = "push"']
    target_matchers: ['alertname = "BosingakWorkFails"', 'topic = "notify.push"']
    equal: [cluster]
  - source_matchers: ['alertname = "BosingakChannelRefuses"', 'channel = "operator"']
    target_matchers: ['alertname = "BosingakWorkFails"', 'topic = "notify.operator"']
    equal: [cluster]
  - source_matchers: ['alertname = "BosingakPaymentsStuck"']
    target_matchers: ['alertname = "BosingakWorkFails"', 'topic =~ "payment[.].+"']
    equal: [cluster]
  - source_matchers: ['alertname = "BosingakSaleNotReady"']
    target_matchers: ['alertname = "BosingakNoExecutor"', 'topic = "payment.confirm"']
    equal: [cluster, namespace]
