# Each alert has a page in docs/runbooks, named like the alert, which runbook_url gives as a path in this repository.
# severity: critical = somebody is to look now, at any hour; warning = today.
groups:
  - name: bosingak-targets
    rules:
      - alert: BosingakTargetMissing
        expr: >-
          absent(up{job="bosingak"})
          or
          count by (cluster) (count by (cluster, peer) (increase(bosingak_raft_peer_rtt_seconds_count[10m]) > 0))
          > count by (cluster) (up{job="bosingak"})
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Prometheus does not scrape every node of a cluster
          description: >-
            {{ with $labels.cluster }}Cluster {{ . }} has {{ $value }} nodes that answer each other, and fewer targets.
            {{- else }}The job bosingak has no target at all.{{ end }} What happens on nodes that are not scraped is not seen, and
            no alert tells of it.
          runbook_url: docs/runbooks/BosingakTargetMissing.md

      - alert: BosingakMembersDown
        expr: count by (cluster) (up{job="bosingak"} == 0) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Nodes of cluster {{ $labels.cluster }} do not answer: {{ $value }}"
          description: >-
            {{ $value }} have not answered a scrape for ten minutes. With a majority left, triggers go on; one more failure may stop
            some of them.
          runbook_url: docs/runbooks/BosingakMembersDown.md

      - alert: BosingakMembersDown
        # Of a cluster without an answer no other alert has anything to look at.
        expr: count by (cluster) (up{job="bosingak"} == 0) * 2 >= count by (cluster) (up{job="bosingak"})
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Half of cluster {{ $labels.cluster }} or more does not answer
          description: >-
            So many nodes have not answered a scrape for a minute that no majority may be left. Then triggers neither fire nor can be
            scheduled. Nothing is lost; they fire when a majority is there.
          runbook_url: docs/runbooks/BosingakMembersDown.md

      - alert: BosingakCertificateEnds
        expr: min by (cluster, node, file) (bosingak_certificate_remaining_seconds) < 60 * 86400
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A certificate of node {{ $labels.node }} of cluster {{ $labels.cluster }} has less than 60 days left
          description: Renew {{ $labels.file }}. No restart is needed.
          runbook_url: docs/runbooks/BosingakCertificateEnds.md

      - alert: BosingakCertificateEnds
        expr: min by (cluster, node, file) (bosingak_certificate_remaining_seconds) < 7 * 86400
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: A certificate of node {{ $labels.node }} of cluster {{ $labels.cluster }} has less than 7 days left
          description: Renew {{ $labels.file }}. Once it has expired, new connections fail.
          runbook_url: docs/runbooks/BosingakCertificateEnds.md

      - alert: BosingakBackupOld
        expr: min by (cluster) (bosingak_backup_age_seconds) > 2 * 86400
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Cluster {{ $labels.cluster }} has had no complete backup for two days
          description: If all nodes were lost now, the writes of the last {{ $value | humanizeDuration }} would be lost too.
          runbook_url: docs/runbooks/BosingakBackupOld.md

  - name: bosingak-raft
    rules:
      - alert: BosingakNoLeader
        # A leader whose node is up and not scraped shows in what the others apply: canaries, if nothing else.
        expr: >-
          max by (cluster, partition) (bosingak_raft_is_leader) == 0
          unless on (cluster, partition)
          (bosingak_raft_applied_entries_total > bosingak_raft_applied_entries_total offset 30s)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Partition {{ $labels.partition }} of cluster {{ $labels.cluster }} has no leader
          description: >-
            No node has led partition {{ $labels.partition }} of cluster {{ $labels.cluster }} for a minute. Its triggers neither
            fire nor can be scheduled, cancelled or completed. Nothing is lost; they fire when a leader is there.
          runbook_url: docs/runbooks/BosingakNoLeader.md

      - alert: BosingakLeaderChanges
        expr: >-
          max_over_time(cluster_partition:bosingak_raft_term:max[15m])
          - min_over_time(cluster_partition:bosingak_raft_term:max[15m]) >= 4
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Partition {{ $labels.partition }} of cluster {{ $labels.cluster }} changes its leader often
          description: >-
            {{ $value }} elections within 15 minutes. Each costs about a second of lateness. Usual reasons are a slow disk, a
            starved processor or a bad network.
          runbook_url: docs/runbooks/BosingakLeaderChanges.md

      - alert: BosingakProposalsFailing
        expr: >-
          sum by (cluster, node) (increase(bosingak_raft_proposals_total{outcome=~"refused|unknown"}[15m])) > 5
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Proposals fail on node {{ $labels.node }} of cluster {{ $labels.cluster }}
          description: >-
            {{ printf "%.0f" $value }} proposals of the last 15 minutes were refused or have an unknown outcome. Clients see UNAVAILABLE and
            try again.
          runbook_url: docs/runbooks/BosingakProposalsFailing.md

      - alert: BosingakSyncSlow
        expr: histogram_quantile(0.99, sum by (cluster, node, le) (rate(bosingak_log_sync_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The disk of node {{ $labels.node }} of cluster {{ $labels.cluster }} is slow
          description: >-
            One in a hundred syncs of the log takes {{ $value | humanizeDuration }} or more. Every acknowledgement waits for a
            majority of disks.
          runbook_url: docs/runbooks/BosingakSyncSlow.md

      - alert: BosingakSyncSlow
        expr: histogram_quantile(0.99, sum by (cluster, node, le) (rate(bosingak_log_sync_seconds_bucket[5m]))) > 1
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: The disk of node {{ $labels.node }} of cluster {{ $labels.cluster }} is very slow
          description: >-
            One in a hundred syncs of the log takes {{ $value | humanizeDuration }} or more: longer than a follower waits before it
            stands for election.
          runbook_url: docs/runbooks/BosingakSyncSlow.md

      - alert: BosingakPeerSlow
        # Answers that take more than 400 ms are given up and not counted, hence the second part: too few answers, over five
        # whole minutes, of a node that Prometheus reaches. One is asked for every 0.8 s.
        expr: >-
          histogram_quantile(0.99, sum by (cluster, node, peer, le) (rate(bosingak_raft_peer_rtt_seconds_bucket[5m]))) > 0.15
          or
          sum by (cluster, node, peer) (rate(bosingak_raft_peer_rtt_seconds_count[5m])) < 0.6
          and on (cluster, node, peer) bosingak_raft_peer_rtt_seconds_count offset 5m
          and on (cluster, peer) label_replace(min_over_time(up{job="bosingak"}[10m]) == 1, "peer", "$1", "node", "(.+)")
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.peer }} answers node {{ $labels.node }} of cluster {{ $labels.cluster }} slowly
          description: >-
            Either the 99th percentile of the round trip is above 150 ms, or more than half of the questions are not answered
            within 400 ms.
          runbook_url: docs/runbooks/BosingakPeerSlow.md

      - alert: BosingakFollowerLagging
        expr: >-
          bosingak_raft_follower_lag_entries > 1000
          and on (cluster, node, partition) bosingak_raft_is_leader == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.peer }} lags in partition {{ $labels.partition }} of cluster {{ $labels.cluster }}
          description: >-
            It lacks {{ $value }} entries of its leader, node {{ $labels.node }}. Until it has caught up, it counts for no majority
            that acknowledges new work.
          runbook_url: docs/runbooks/BosingakFollowerLagging.md

      - alert: BosingakGroupHalted
        expr: bosingak_raft_halted == 1
        labels:
          severity: critical
        annotations:
          summary: Partition {{ $labels.partition }} is halted on node {{ $labels.node }} of cluster {{ $labels.cluster }}
          description: >-
            The replica met an entry or a row that it does not understand, and stopped instead of skipping it. It counts for no
            majority until it is repaired; the others go on.
          runbook_url: docs/runbooks/BosingakGroupHalted.md

      - alert: BosingakDiskFillsIn4h
        # 512 MiB is the default of storage.free_space_min, below which writes are refused. A pace needs half an hour to be
        # one: a minute's, carried on for four hours, fills every disk.
        # The last ten minutes must show that it goes on: a midnight takes its room once.
        expr: >-
          predict_linear(bosingak_disk_free_bytes[1h], 4 * 3600) < 512 * 1024 * 1024
          and predict_linear(bosingak_disk_free_bytes[10m], 8 * 3600) < 512 * 1024 * 1024
          and bosingak_disk_free_bytes offset 30m
          or bosingak_disk_free_bytes < 512 * 1024 * 1024
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: The disk of node {{ $labels.node }} of cluster {{ $labels.cluster }} fills up
          description: >-
            At the pace of the last hour it has less than 512 MiB left within four hours. Then the node refuses writes of the
            partitions it leads with DISK_LOW.
          runbook_url: docs/runbooks/BosingakDiskFillsIn4h.md

  - name: bosingak-punctuality
    rules:
      # Multi-window, multi-burn-rate: the long window says that it matters, the short one that it goes on.
      - alert: BosingakLatenessBurn
        expr: >-
          (
            (cluster:bosingak_late:ratio_rate1h > 14.4 * 0.001 and cluster:bosingak_late:ratio_rate5m > 14.4 * 0.001)
            or
            (cluster:bosingak_late:ratio_rate6h > 6 * 0.001 and cluster:bosingak_late:ratio_rate30m > 6 * 0.001)
          )
          and on (cluster) sum by (cluster) (increase(bosingak_target_triggers_total{result="missed"}[1h])) > 10
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: Many triggers of cluster {{ $labels.cluster }} are late
          description: >-
            {{ $value | humanizePercentage }} of triggers were handed out later than the target of their topic. At this pace a
            month's allowance of 0.1 % is gone in five days or sooner.
          runbook_url: docs/runbooks/BosingakLatenessBurn.md

      - alert: BosingakLatenessBurn
        expr: >-
          (cluster:bosingak_late:ratio_rate1d > 3 * 0.001 and cluster:bosingak_late:ratio_rate2h > 3 * 0.001)
          or
          (cluster:bosingak_late:ratio_rate3d > 0.001 and cluster:bosingak_late:ratio_rate6h > 0.001)
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: More triggers of cluster {{ $labels.cluster }} are late than allowed
          description: >-
            {{ $value | humanizePercentage }} of triggers were handed out later than the target of their topic. At this pace a
            month's allowance of 0.1 % does not last the month.
          runbook_url: docs/runbooks/BosingakLatenessBurn.md

      - alert: BosingakOldestOverdue
        # What an executor works on, and what its topic holds back on purpose, does not wait.
        expr: max by (cluster, partition) (bosingak_past_target_seconds) > 60
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Triggers wait in partition {{ $labels.partition }} of cluster {{ $labels.cluster }}
          description: The oldest trigger that waits to be handed out is {{ $value | humanizeDuration }} past its target.
          runbook_url: docs/runbooks/BosingakOldestOverdue.md

      - alert: BosingakCanaryStale
        expr: >-
          bosingak_canary_age_seconds > on (cluster, node, partition) bosingak_canary_age_max_seconds
          and on (cluster, node, partition) bosingak_raft_is_leader == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Canaries of partition {{ $labels.partition }} of cluster {{ $labels.cluster }} do not complete
          description: >-
            The newest canary that completed was due {{ $value | humanizeDuration }} ago, longer than three of its intervals. What
            happens to canaries happens to triggers.
          runbook_url: docs/runbooks/BosingakCanaryStale.md

      - alert: BosingakClockHeld
        expr: max by (cluster, partition) (bosingak_clock_held) == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Time is held in partition {{ $labels.partition }} of cluster {{ $labels.cluster }}
          description: >-
            The leader's clock jumped and no majority of clocks confirms it. Replicated time goes on at the pace of the monotonic
            clock; what was asked for as a delay is refused with CLOCK_HELD.
          runbook_url: docs/runbooks/BosingakClockHeld.md

      - alert: BosingakClockSkew
        # Clocks agree within 500 ms or time is held. A node that no longer answers keeps its last figure, hence the second part.
        expr: >-
          abs(bosingak_clock_offset_seconds) > 0.25
          and on (cluster, node, peer) rate(bosingak_raft_peer_rtt_seconds_count[2m]) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The clocks of nodes {{ $labels.node }} and {{ $labels.peer }} of cluster {{ $labels.cluster }} differ
          description: >-
            By {{ $value | humanizeDuration }}. At 500 ms they no longer count as agreeing, and a jump of the leader's clock cannot be
            confirmed.
          runbook_url: docs/runbooks/BosingakClockSkew.md

      - alert: BosingakWheelDrift
        expr: increase(bosingak_wheel_drift_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: The wheel of node {{ $labels.node }} of cluster {{ $labels.cluster }} counted wrong
          description: >-
            A recount found another number of triggers in a slot than the wheel had, and corrected it. Nothing is lost: rows, not
            counts, decide what fires. It is a bug all the same.
          runbook_url: docs/runbooks/BosingakWheelDrift.md

  - name: bosingak-work
    rules:
      - alert: BosingakNoExecutor
        expr: sum by (cluster, partition) (bosingak_waiting_triggers{cause="no_executor"}) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Work is due in cluster {{ $labels.cluster }} and nobody is connected to do it
          description: >-
            In partition {{ $labels.partition }} at least {{ $value }} triggers fired whose topic no executor asks for.
          runbook_url: docs/runbooks/BosingakNoExecutor.md

      - alert: BosingakExecutorMissing
        # Nodes leave out paused topics, their own topics, and topics that a worker polled in the last ten minutes.
        # The wait outlasts a deployment, and lets a new leader see each polling worker.
        expr: >-
          sum by (cluster, namespace, topic) (
            max by (cluster, namespace, topic, partition) (bosingak_unserved_triggers)
          ) > 0
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.topic }} has no executor in cluster {{ $labels.cluster }}"
          description: "{{ $value }} triggers are due within the hour, and will wait until an executor connects."
          runbook_url: docs/runbooks/BosingakExecutorMissing.md

      - alert: BosingakLeaseExpiryStorm
        expr: >-
          sum by (cluster) (rate(bosingak_lease_expired_total[5m]))
          > 0.05 * sum by (cluster) (rate(bosingak_deliveries_total[5m]))
          and on (cluster) sum by (cluster) (increase(bosingak_lease_expired_total[5m])) > 10
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Executors of cluster {{ $labels.cluster }} do not finish within their leases
          description: >-
            {{ printf "%.2f" $value }} leases a second run out, more than one delivery in twenty. Each of these triggers is delivered
            again, so the work is done twice, and in the end becomes a dead letter.
          runbook_url: docs/runbooks/BosingakLeaseExpiryStorm.md

      - alert: BosingakDeadLettersGrowing
        expr: cluster:bosingak_dead_letters:sum - cluster:bosingak_dead_letters:sum offset 30m > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Triggers of cluster {{ $labels.cluster }} are given up
          description: "{{ $value }} more dead letters than half an hour ago. Nobody works on them until they are requeued."
          runbook_url: docs/runbooks/BosingakDeadLettersGrowing.md

      - alert: BosingakWorkFails
        # A new topic starts from 0, unless the whole cluster is new to Prometheus. `bulk skip` makes dead letters on purpose, and
        # a paused topic completes nothing, so a recent pause excuses the topic.
        expr: >-
          cluster_topic:bosingak_failed_triggers:sum - (
            cluster_topic:bosingak_failed_triggers:sum offset 5m
            or 0 * cluster_topic:bosingak_failed_triggers:sum and on (cluster) bosingak_target_triggers_total offset 5m
          ) >= 20
          unless cluster_topic:bosingak_completed_triggers:sum > (
            cluster_topic:bosingak_completed_triggers:sum offset 5m or 0 * cluster_topic:bosingak_completed_triggers:sum
          )
          unless on (cluster, namespace, topic) last_over_time(bosingak_paused_seconds[5m])
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: All work of {{ $labels.namespace }}/{{ $labels.topic }} fails in cluster {{ $labels.cluster }}
          description: "{{ $value }} more triggers are retried or given up than five minutes ago, and none was completed."
          runbook_url: docs/runbooks/BosingakWorkFails.md

      - alert: BosingakPauseForgotten
        expr: >-
          max by (cluster, namespace, topic) (bosingak_paused_seconds) > 3600
          and on (cluster, namespace, topic) (bosingak_topic_due_triggers > 0 or bosingak_topic_triggers{state=~"fired|retrying"} > 0)
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.topic }} is still paused in cluster {{ $labels.cluster }}"
          description: It has been paused for {{ $value | humanizeDuration }}, and work waits or is due within 12 hours.
          runbook_url: docs/runbooks/BosingakPauseForgotten.md

      - alert: BosingakSeriesSkipping
        # Only the leader of a partition reports the gauge. The window keeps the alert through a change of leaders.
        expr: sum by (cluster, namespace) (max by (cluster, namespace, partition) (max_over_time(bosingak_series_skipping[2m]))) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A series of namespace {{ $labels.namespace }} keeps skipping in cluster {{ $labels.cluster }}
          description: "{{ $value }} series skipped three or more occurrences in a row, because earlier work has not ended."
          runbook_url: docs/runbooks/BosingakSeriesSkipping.md

      - alert: BosingakOverloaded
        expr: sum by (cluster, node) (rate(bosingak_overloaded_total[5m])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.node }} of cluster {{ $labels.cluster }} refuses work
          description: >-
            {{ printf "%.2f" $value }} commands a second are refused with OVERLOADED because the queue of the proposer is full.
            Clients try again later.
          runbook_url: docs/runbooks/BosingakOverloaded.md

      - alert: BosingakOrdersNeedAttention
        expr: sum by (cluster, namespace) (bosingak_orders_attention) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: Orders of {{ $labels.namespace }} wait for a human in cluster {{ $labels.cluster }}
          description: >-
            {{ printf "%.0f" $value }} orders have a payment or a refund that no program can settle.
          runbook_url: docs/runbooks/BosingakOrdersNeedAttention.md

      # Executors of gifts tell the following. All their counters are there from the start, at 0, so that the first burst counts.
      - alert: BosingakChannelRefuses
        expr: >-
          sum by (cluster, channel) (increase(bosingak_gift_sends_total{result="begun"}[5m])) >= 20
          unless on (cluster, channel)
          sum by (cluster, channel) (increase(bosingak_gift_sends_total{result="accepted"}[5m])) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Nothing goes out by {{ $labels.channel }} in cluster {{ $labels.cluster }}
          description: >-
            {{ printf "%.0f" $value }} messages were begun within five minutes, and the provider took none: no balance, a wrong key, a sender that
            is not registered, or it is down. Gifts wait for a day; then they fail, and their money goes back.
          runbook_url: docs/runbooks/BosingakChannelRefuses.md

      - alert: BosingakPaymentsStuck
        expr: >-
          sum by (cluster, provider) (increase(bosingak_payment_confirms_total{result="begun"}[5m])) >= 5
          unless on (cluster, provider)
          sum by (cluster, provider) (increase(bosingak_payment_confirms_total{result="decided"}[5m])) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: No payment is decided by {{ $labels.provider }} in cluster {{ $labels.cluster }}
          description: >-
            {{ printf "%.0f" $value }} payments were to be captured within five minutes, and the provider neither took nor declined one: a wrong
            key, a contract that ended, or it is down. A payment that is not captured within ten minutes is lost.
          runbook_url: docs/runbooks/BosingakPaymentsStuck.md

      - alert: BosingakSaleNotReady
        expr: >-
          max by (cluster, namespace, sale) (bosingak_sale_has_leader) == 0
          or max by (cluster, namespace, sale) (bosingak_sale_payment_executors) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Sale {{ $labels.sale }} cannot sell in cluster {{ $labels.cluster }}
          description: It is open or opens within ten minutes, and its partition has no leader, or no executor confirms its payments.
          runbook_url: docs/runbooks/BosingakSaleNotReady.md

      - alert: BosingakLineStuck
        expr: >-
          max by (cluster, namespace, sale) (bosingak_line_places{state="waiting"}) > 0
          and max by (cluster, namespace, sale) (bosingak_line_places{state="active"}) < max by (cluster, namespace, sale) (bosingak_line_active_max)
          and sum by (cluster, namespace, sale) (increase(bosingak_line_entered_total[1m])) == 0
          and max by (cluster, namespace, sale) (bosingak_sale_countdown_seconds{event="opens"}) < -60
          and max by (cluster, namespace, sale) (bosingak_sale_countdown_seconds{event="closes"}) > 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: Nobody gets into sale {{ $labels.sale }} in cluster {{ $labels.cluster }}
          description: The sale is open, users wait and there is room, but nobody has entered for a minute.
          runbook_url: docs/runbooks/BosingakLineStuck.md

      - alert: BosingakPaymentUnknown
        expr: >-
          max by (cluster) (bosingak_payment_unknown_age_seconds) > 600
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: A payment has had no result for ten minutes in cluster {{ $labels.cluster }}
          description: The provider does not say whether it took the money for an order. The order keeps its units.
          runbook_url: docs/runbooks/BosingakPaymentUnknown.md

      - alert: BosingakPaymentsDeclined
        expr: >-
          sum by (cluster, provider) (increase(bosingak_payments_total{outcome="declined"}[5m]))
          / (sum by (cluster, provider) (increase(bosingak_payments_total{outcome=~"captured|declined"}[5m])) >= 50) > 0.1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: Many payments are declined by {{ $labels.provider }} in cluster {{ $labels.cluster }}
          description: Of at least 50 payments of orders in five minutes, more than a tenth was declined.
          runbook_url: docs/runbooks/BosingakPaymentsDeclined.md
