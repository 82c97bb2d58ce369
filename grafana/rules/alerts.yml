# Each alert has a runbook of the same name in docs/runbooks. runbook_url is its path in this repository.
# severity: critical needs an operator immediately, at any hour; warning needs one on the same day.
#
# An alert is about a topic, a node or the cluster, never a partition. A cause inhibits its effects in
# ../alertmanager.yml, and has keep_firing_for so that it outlasts them.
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
            {{ with $labels.cluster }}Cluster {{ . }} has {{ $value }} running nodes, but fewer scrape targets.
            {{- else }}The job bosingak has no target.{{ end }} Problems on a node that is not scraped raise no alert.
          runbook_url: docs/runbooks/BosingakTargetMissing.md

      - alert: BosingakMembersDown
        expr: max by (cluster, node) (up{job="bosingak"}) == 0
        for: 10m
        keep_firing_for: 5m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.node }} of cluster {{ $labels.cluster }} does not respond
          description: >-
            It could not be scraped for ten minutes. A partition keeps firing while a majority of
            its replicas is up, so one more failure may stop some.
          runbook_url: docs/runbooks/BosingakMembersDown.md

      - alert: BosingakMembersDown
        # If no node responds, the other alerts have no data and cannot fire.
        expr: count by (cluster) (up{job="bosingak"} == 0) * 2 >= count by (cluster) (up{job="bosingak"})
        for: 1m
        keep_firing_for: 5m
        labels:
          severity: critical
        annotations:
          summary: At least half of the nodes of cluster {{ $labels.cluster }} do not respond
          description: >-
            These nodes could not be scraped for a minute, so partitions may have lost the majority of their replicas.
            Their triggers do not fire and cannot be scheduled. Nothing is lost, and they fire when a majority is back.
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

      - alert: BosingakFileRejected
        expr: max by (cluster, node) (bosingak_rejected_files) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.node }} of cluster {{ $labels.cluster }} has rejected a changed file
          description: The change is not in effect, and the node may not start again. The cluster status names the file.
          runbook_url: docs/runbooks/BosingakFileRejected.md

      - alert: BosingakBackupOld
        expr: min by (cluster) (bosingak_backup_age_seconds) > 2 * 86400
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Cluster {{ $labels.cluster }} has had no complete backup for two days
          description: If all nodes were lost now, the writes of the last {{ $value | humanizeDuration }} would be lost too.
          runbook_url: docs/runbooks/BosingakBackupOld.md

      - alert: BosingakErasedDataOverdue
        # A node that was down or has received a replica needs a moment to catch up.
        expr: max by (cluster, node) (bosingak_erased_data_overdue_seconds) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.node }} of cluster {{ $labels.cluster }} still has erased data on disk
          description: It should have been removed {{ $value | humanizeDuration }} ago. New backups may contain it.
          runbook_url: docs/runbooks/BosingakErasedDataOverdue.md

  - name: bosingak-raft
    rules:
      - alert: BosingakNoLeader
        # If the leader runs but is not scraped, its followers still apply entries, at least those of canaries.
        expr: >-
          count by (cluster) (
            max by (cluster, partition) (bosingak_raft_is_leader) == 0
            unless on (cluster, partition)
            (bosingak_raft_applied_entries_total > bosingak_raft_applied_entries_total offset 30s)
          )
        for: 1m
        keep_firing_for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Partitions of cluster {{ $labels.cluster }} have no leader: {{ $value }}"
          description: >-
            Their triggers do not fire, and cannot be scheduled, cancelled or completed. Nothing is lost, and they fire
            when there is a leader again.
          runbook_url: docs/runbooks/BosingakNoLeader.md

      - alert: BosingakLeaderChanges
        expr: >-
          max by (cluster) (
            max_over_time(cluster_partition:bosingak_raft_term:max[15m])
            - min_over_time(cluster_partition:bosingak_raft_term:max[15m])
          ) >= 4
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A partition of cluster {{ $labels.cluster }} changes its leader often
          description: >-
            {{ $value }} elections within 15 minutes. Each delays triggers by about a second. The usual causes are a
            slow disk, a lack of CPU and an unreliable network.
          runbook_url: docs/runbooks/BosingakLeaderChanges.md

      - alert: BosingakProposalsFailing
        expr: >-
          sum by (cluster, node) (increase(bosingak_raft_proposals_total{outcome=~"refused|unknown"}[15m])) > 5
          and sum by (cluster, node) (increase(bosingak_raft_proposals_total{outcome=~"refused|unknown"}[5m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Proposals fail on node {{ $labels.node }} of cluster {{ $labels.cluster }}
          description: >-
            {{ printf "%.0f" $value }} proposals in the last 15 minutes were rejected or have an unknown outcome.
            Clients get UNAVAILABLE and retry.
          runbook_url: docs/runbooks/BosingakProposalsFailing.md

      - alert: BosingakNodeUnfit
        # The average also finds a fault that comes and goes.
        expr: avg by (cluster, node, cause) (avg_over_time(bosingak_node_unfit[5m])) > 0.5
        for: 1m
        keep_firing_for: 5m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.node }} of cluster {{ $labels.cluster }} is unfit to serve because of its {{ $labels.cause }}
          description: It leaves its partitions to the other nodes. One more failure may stop some of them.
          runbook_url: docs/runbooks/BosingakNodeUnfit.md

      - alert: BosingakSyncSlow
        expr: histogram_quantile(0.99, sum by (cluster, node, le) (rate(bosingak_log_sync_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The disk of node {{ $labels.node }} of cluster {{ $labels.cluster }} is slow
          description: >-
            The 99th percentile of the log sync time is {{ $value | humanizeDuration }}. Every write waits for a sync on
            a majority of its partition's replicas.
          runbook_url: docs/runbooks/BosingakSyncSlow.md

      - alert: BosingakSyncSlow
        expr: histogram_quantile(0.99, sum by (cluster, node, le) (rate(bosingak_log_sync_seconds_bucket[5m]))) > 1
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: The disk of node {{ $labels.node }} of cluster {{ $labels.cluster }} is very slow
          description: >-
            The 99th percentile of the log sync time is {{ $value | humanizeDuration }}. That is longer than the
            election timeout, so the node may lose its leadership.
          runbook_url: docs/runbooks/BosingakSyncSlow.md

      - alert: BosingakPeerSlow
        # Probes are sent every 0.8 s. They time out after 400 ms and are then not counted, so the second part detects
        # too few responses, over five full minutes, from a node that Prometheus can scrape.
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
          summary: Node {{ $labels.peer }} responds slowly to node {{ $labels.node }} of cluster {{ $labels.cluster }}
          description: >-
            Either the 99th percentile of the round-trip time is above 150 ms, or more than half of the probes get no
            response within 400 ms.
          runbook_url: docs/runbooks/BosingakPeerSlow.md

      - alert: BosingakFollowerLagging
        # The label node is the follower. One that is down raises BosingakMembersDown instead.
        expr: >-
          max by (cluster, node) (label_replace(
            max by (cluster, peer) (
              bosingak_raft_follower_lag_entries and on (cluster, node, partition) bosingak_raft_is_leader == 1
            ), "node", "$1", "peer", "(.+)"
          )) > 1000
          unless on (cluster, node) up{job="bosingak"} == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.node }} of cluster {{ $labels.cluster }} lags behind its leaders
          description: >-
            It is up to {{ $value }} entries behind. Until it has caught up, it cannot help to commit new writes.
          runbook_url: docs/runbooks/BosingakFollowerLagging.md

      - alert: BosingakGroupHalted
        expr: count by (cluster, node) (bosingak_raft_halted == 1)
        labels:
          severity: critical
        annotations:
          summary: "Replicas have halted on node {{ $labels.node }} of cluster {{ $labels.cluster }}: {{ $value }}"
          description: >-
            A replica halted at a log entry or a row that it cannot process. It does not count towards a majority
            until it is repaired. Other replicas keep running.
          runbook_url: docs/runbooks/BosingakGroupHalted.md

      - alert: BosingakDiskFillsIn4h
        # 512 MiB is the default of storage.free_space_min, below which writes are rejected. The prediction needs half
        # an hour of data, because one busy minute, extrapolated to four hours, would fill any disk. The last ten
        # minutes must confirm the trend, because a midnight's burst uses space only once.
        expr: >-
          predict_linear(bosingak_disk_free_bytes[1h], 4 * 3600) < 512 * 1024 * 1024
          and predict_linear(bosingak_disk_free_bytes[10m], 8 * 3600) < 512 * 1024 * 1024
          and bosingak_disk_free_bytes offset 30m
          or bosingak_disk_free_bytes < 512 * 1024 * 1024
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: The disk of node {{ $labels.node }} of cluster {{ $labels.cluster }} is filling up
          description: >-
            At the rate of the last hour, it will have less than 512 MiB free within four hours. The node then rejects
            writes with DISK_LOW.
          runbook_url: docs/runbooks/BosingakDiskFillsIn4h.md

  - name: bosingak-punctuality
    rules:
      # Multi-window, multi-burn-rate: the long window shows that it is significant, the short one that it continues.
      # A failover makes many triggers late at once, and is over before anyone can act. So the third part requires
      # new misses in three of the last ten half-minutes. A topic that has its own alert explains the misses, but only
      # if it runs: an abandoned one must not hide them.
      - alert: BosingakLatenessBurn
        expr: >-
          (
            (cluster:bosingak_late:ratio_rate1h > 14.4 * 0.001 and cluster:bosingak_late:ratio_rate5m > 14.4 * 0.001)
            or
            (cluster:bosingak_late:ratio_rate6h > 6 * 0.001 and cluster:bosingak_late:ratio_rate30m > 6 * 0.001)
          )
          and on (cluster) sum by (cluster) (increase(bosingak_target_triggers_total{result="missed"}[1h])) > 10
          and on (cluster) count_over_time(group by (cluster) (
            bosingak_target_triggers_total{result="missed"} > bosingak_target_triggers_total{result="missed"} offset 30s
          )[5m:30s]) >= 3
          unless on (cluster) (
            ALERTS{alertname=~"BosingakNoExecutor|BosingakOldestOverdue", alertstate="firing"}
            and on (cluster, namespace, topic) changes(cluster_topic:bosingak_completed_triggers:sum[5m]) > 0
          )
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: Many triggers of cluster {{ $labels.cluster }} are late
          description: >-
            {{ $value | humanizePercentage }} of triggers were dispatched later than the target of their topic. At this
            rate, the monthly error budget of 0.1 % lasts five days or less.
          runbook_url: docs/runbooks/BosingakLatenessBurn.md

      - alert: BosingakLatenessBurn
        expr: >-
          (
            (cluster:bosingak_late:ratio_rate1d > 3 * 0.001 and cluster:bosingak_late:ratio_rate2h > 3 * 0.001)
            or
            (cluster:bosingak_late:ratio_rate3d > 0.001 and cluster:bosingak_late:ratio_rate6h > 0.001)
          )
          and on (cluster) sum by (cluster) (increase(bosingak_target_triggers_total{result="missed"}[1d])) > 10
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: More triggers of cluster {{ $labels.cluster }} are late than allowed
          description: >-
            {{ $value | humanizePercentage }} of triggers were dispatched later than the target of their topic. At this
            rate, the monthly error budget of 0.1 % lasts less than a month.
          runbook_url: docs/runbooks/BosingakLatenessBurn.md

      - alert: BosingakOldestOverdue
        # The gauge excludes jobs in flight, and triggers that their topic's settings delay on purpose.
        expr: max by (cluster, namespace, topic) (bosingak_topic_past_target_seconds) > 60
        for: 1m
        keep_firing_for: 5m
        labels:
          severity: critical
        annotations:
          summary: >-
            {{ $labels.namespace }}/{{ $labels.topic }} has overdue triggers in cluster {{ $labels.cluster }}
          description: >-
            The oldest trigger that is waiting for dispatch is {{ $value | humanizeDuration }} past its target.
          runbook_url: docs/runbooks/BosingakOldestOverdue.md

      - alert: BosingakCanaryStale
        expr: >-
          max by (cluster, node) (
            bosingak_canary_age_seconds > on (cluster, node, partition) bosingak_canary_age_max_seconds
            and on (cluster, node, partition) bosingak_raft_is_leader == 1
          )
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Canaries on node {{ $labels.node }} of cluster {{ $labels.cluster }} do not complete
          description: >-
            The newest completed canary (an end-to-end test trigger) was due {{ $value | humanizeDuration }} ago, which
            is more than three intervals. Real triggers are probably late too.
          runbook_url: docs/runbooks/BosingakCanaryStale.md

      - alert: BosingakClockHeld
        expr: max by (cluster, node) (bosingak_clock_held) == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The clock is held on node {{ $labels.node }} of cluster {{ $labels.cluster }}
          description: >-
            The clock of the leader jumped, and no majority confirms the new time. The partition ignores the jump, and
            rejects requests that have a delay with CLOCK_HELD.
          runbook_url: docs/runbooks/BosingakClockHeld.md

      - alert: BosingakClockSkew
        # Clocks count as agreeing within 500 ms. The second part excludes an unreachable peer's stale offset.
        expr: >-
          abs(bosingak_clock_offset_seconds) > 0.25
          and on (cluster, node, peer) rate(bosingak_raft_peer_rtt_seconds_count[2m]) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The clocks of nodes {{ $labels.node }} and {{ $labels.peer }} of cluster {{ $labels.cluster }} differ
          description: >-
            The offset is {{ $value | humanizeDuration }}. At 500 ms, these nodes can no longer confirm a jump of the
            clock for each other.
          runbook_url: docs/runbooks/BosingakClockSkew.md

      - alert: BosingakWheelDrift
        expr: increase(bosingak_wheel_drift_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: The timing wheel of node {{ $labels.node }} of cluster {{ $labels.cluster }} had a wrong count
          description: >-
            A recount of the triggers in a time slot differed from the count in the wheel, and corrected it. No trigger
            is lost, but please report this as a bug.
          runbook_url: docs/runbooks/BosingakWheelDrift.md

  - name: bosingak-work
    rules:
      - alert: BosingakNoExecutor
        # A busy worker does not poll, so only the partitions whose jobs it holds know of it.
        expr: >-
          sum by (cluster, namespace, topic) (bosingak_topic_no_executor_triggers) > 0
          unless on (cluster, namespace, topic) bosingak_topic_in_flight_triggers
        for: 1m
        # BosingakOldestOverdue keeps firing for five minutes after the backlog is gone.
        keep_firing_for: 10m
        labels:
          severity: critical
        annotations:
          summary: >-
            {{ $labels.namespace }}/{{ $labels.topic }} has due work and no executor in cluster {{ $labels.cluster }}
          description: "{{ $value }} triggers are waiting until an executor connects."
          runbook_url: docs/runbooks/BosingakNoExecutor.md

      - alert: BosingakExecutorMissing
        # Nodes leave out paused topics, their own topics, and topics that a worker polled in the last ten minutes.
        # The wait outlasts a deployment, and lets a new leader see each polling worker.
        expr: >-
          sum by (cluster, namespace, topic) (
            max by (cluster, namespace, topic, partition) (bosingak_unserved_triggers)
          ) > 0
        for: 10m
        keep_firing_for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.topic }} has no executor in cluster {{ $labels.cluster }}"
          description: "{{ $value }} triggers are due within the hour, and will wait until an executor connects."
          runbook_url: docs/runbooks/BosingakExecutorMissing.md

      - alert: BosingakNotReady
        # Only the leader of partition 0 reports the verdict. The range bridges a change of that leader, and the wait
        # outlasts a deployment.
        expr: max by (cluster, namespace, topic, kind) (last_over_time(bosingak_verdict_problems[2m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.topic }} is not ready in cluster {{ $labels.cluster }}"
          description: >-
            The verdict on the next 24 hours has a problem of the kind {{ $labels.kind }}. `bosingak cluster status`
            describes it.
          runbook_url: docs/runbooks/BosingakNotReady.md

      - alert: BosingakLeaseExpiryStorm
        expr: >-
          sum by (cluster) (rate(bosingak_lease_expired_total[5m]))
          > 0.05 * sum by (cluster) (rate(bosingak_deliveries_total[5m]))
          and on (cluster) sum by (cluster) (increase(bosingak_lease_expired_total[5m])) > 10
        # The leases of one stopped worker leave the range before this.
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Executors of cluster {{ $labels.cluster }} do not renew their leases in time
          description: >-
            {{ printf "%.2f" $value }} leases expire per second, which is more than 5 % of deliveries. These triggers
            are delivered again, so work may be done twice. After the last attempt they become dead letters.
          runbook_url: docs/runbooks/BosingakLeaseExpiryStorm.md

      - alert: BosingakDeadLettersGrowing
        expr: cluster:bosingak_dead_letters:sum - cluster:bosingak_dead_letters:sum offset 30m > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Dead letters are growing in cluster {{ $labels.cluster }}
          description: >-
            There are {{ $value }} more dead letters than half an hour ago. Their work is not done until they are
            requeued.
          runbook_url: docs/runbooks/BosingakDeadLettersGrowing.md

      - alert: BosingakWorkFails
        # A new topic starts from 0, unless the whole cluster is new to Prometheus. Recently paused topics are
        # excluded, because they complete nothing, and `bulk skip` creates dead letters in them on purpose.
        expr: >-
          cluster_topic:bosingak_failed_triggers:sum - (
            cluster_topic:bosingak_failed_triggers:sum offset 5m
            or 0 * cluster_topic:bosingak_failed_triggers:sum and on (cluster) bosingak_target_triggers_total offset 5m
          ) >= 20
          unless cluster_topic:bosingak_completed_triggers:sum > (
            cluster_topic:bosingak_completed_triggers:sum offset 5m or 0 * cluster_topic:bosingak_completed_triggers:sum
          )
          unless on (cluster, namespace, topic) last_over_time(bosingak_paused_seconds[5m])
        # After an outage of one minute, the default backoff delays the first success until 127 s after its start.
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: All work of {{ $labels.namespace }}/{{ $labels.topic }} fails in cluster {{ $labels.cluster }}
          description: >-
            There are {{ $value }} more retries and dead letters than five minutes ago, and no trigger was completed.
          runbook_url: docs/runbooks/BosingakWorkFails.md

      - alert: BosingakKeepsFailing
        # Every replica reports the gauge. The wait outlasts a replica that is catching up after a restart.
        expr: >-
          sum by (cluster, namespace, topic) (
            max by (cluster, namespace, topic, partition) (bosingak_topic_failing_triggers)
          ) > 0
        for: 1m
        # A restarted node needs a moment to find these triggers again.
        keep_firing_for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.topic }} has jobs that keep failing in cluster {{ $labels.cluster }}"
          description: "{{ $value }} jobs have failed eight times or more, and are still being retried."
          runbook_url: docs/runbooks/BosingakKeepsFailing.md

      - alert: BosingakPauseForgotten
        expr: >-
          max by (cluster, namespace, topic) (bosingak_paused_seconds) > 3600
          and on (cluster, namespace, topic) (bosingak_topic_due_triggers > 0 or bosingak_topic_triggers{state=~"fired|retrying"} > 0)
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.topic }} is still paused in cluster {{ $labels.cluster }}"
          description: >-
            It has been paused for {{ $value | humanizeDuration }}, and work is waiting or is due within 12 hours.
          runbook_url: docs/runbooks/BosingakPauseForgotten.md

      - alert: BosingakBlockedTooLong
        # Every replica reports the gauge. The wait outlasts a replica that is catching up after a restart.
        expr: max by (cluster, namespace, topic) (bosingak_topic_blocked_seconds) >= 86400
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.topic }} has a trigger that stays blocked in cluster {{ $labels.cluster }}"
          description: >-
            It is {{ $value | humanizeDuration }} past its due time, and still waits for a dependency, its children or
            its concurrency key.
          runbook_url: docs/runbooks/BosingakBlockedTooLong.md

      - alert: BosingakSeriesSkipping
        # Only the leader of a partition reports the gauge. The window keeps the alert through a change of leaders.
        expr: sum by (cluster, namespace) (max by (cluster, namespace, partition) (max_over_time(bosingak_series_skipping[2m]))) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A series of namespace {{ $labels.namespace }} keeps skipping in cluster {{ $labels.cluster }}
          description: "{{ $value }} series missed three or more occurrences in a row, because their jobs hang, wait or fail."
          runbook_url: docs/runbooks/BosingakSeriesSkipping.md

      - alert: BosingakOverloaded
        expr: sum by (cluster, node) (rate(bosingak_overloaded_total[5m])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.node }} of cluster {{ $labels.cluster }} is overloaded
          description: >-
            {{ printf "%.2f" $value }} commands per second are rejected with OVERLOADED, because the queue for the log
            is full. Clients retry later.
          runbook_url: docs/runbooks/BosingakOverloaded.md

      - alert: BosingakOverloaded
        expr: avg by (cluster) (avg_over_time(bosingak_cpu_overloaded[1m])) > 0.5
        for: 5m
        keep_firing_for: 5m
        labels:
          severity: warning
        annotations:
          summary: Most nodes of cluster {{ $labels.cluster }} lack processor time
          description: Calls have been waiting for a processor for five minutes, so they are slow and jobs may be late.
          runbook_url: docs/runbooks/BosingakOverloaded.md

      - alert: BosingakNamespaceOverloads
        # The cause is the largest namespace that is held back by its own use. If there is none, it is the largest user,
        # provided that some namespace waits or processors are short. A namespace that is nearly as large is named too,
        # because two equal floods would otherwise keep resetting each other's alert.
        expr: >-
          cluster_namespace:bosingak_held_back_load:rate2m
          > on (cluster) group_left () 0.8 * max by (cluster) (cluster_namespace:bosingak_held_back_load:rate2m)
          or on (cluster) (
            (cluster_namespace:bosingak_load:rate2m > 0.02)
            > on (cluster) group_left () 0.8 * max by (cluster) (cluster_namespace:bosingak_load:rate2m)
            and on (cluster) (
              max by (cluster) (bosingak_namespace_longest_turn_wait_seconds) > 1
              or avg by (cluster) (avg_over_time(bosingak_cpu_overloaded[1m])) > 0.5
            )
          )
        for: 5m
        keep_firing_for: 5m
        labels:
          severity: warning
        annotations:
          summary: Namespace {{ $labels.namespace }} overloads cluster {{ $labels.cluster }}
          description: >-
            For five minutes, requests have waited for turns or processors, or have been rejected for lack of room in a
            queue or on a disk. `bosingak cluster status` shows what this namespace uses, and how to stop it.
          runbook_url: docs/runbooks/BosingakNamespaceOverloads.md

      - alert: BosingakGiftsNeedAttention
        expr: sum by (cluster, namespace) (bosingak_gifts_attention) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: Gifts of {{ $labels.namespace }} need manual review in cluster {{ $labels.cluster }}
          description: >-
            {{ printf "%.0f" $value }} gifts have a problem that cannot be resolved automatically.
          runbook_url: docs/runbooks/BosingakGiftsNeedAttention.md

      - alert: BosingakOrdersNeedAttention
        expr: sum by (cluster, namespace) (bosingak_orders_attention) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: Orders of {{ $labels.namespace }} need manual review in cluster {{ $labels.cluster }}
          description: >-
            {{ printf "%.0f" $value }} orders have a payment or a refund that cannot be resolved automatically.
          runbook_url: docs/runbooks/BosingakOrdersNeedAttention.md

      - alert: BosingakProviderFails
        expr: max by (cluster, namespace, provider) (bosingak_provider_failing) > 0
        for: 1m
        # The retries can keep the nodes so busy that scrapes fail.
        keep_firing_for: 5m
        labels:
          severity: warning
        annotations:
          summary: Provider {{ $labels.provider }} fails for {{ $labels.namespace }} in cluster {{ $labels.cluster }}
          description: It rejects the account or holds up gifts. `bosingak cluster status` shows its error.
          runbook_url: docs/runbooks/BosingakProviderFails.md

      # Gift executors report the metrics of the next two alerts. The counters start at 0, so the first burst counts.
      - alert: BosingakChannelRefuses
        expr: >-
          sum by (cluster, channel) (increase(bosingak_gift_sends_total{result="begun"}[5m])) >= 20
          unless on (cluster, channel)
          sum by (cluster, channel) (increase(bosingak_gift_sends_total{result="accepted"}[5m])) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The provider accepts no messages on channel {{ $labels.channel }} in cluster {{ $labels.cluster }}
          description: >-
            Executors tried to send {{ printf "%.0f" $value }} messages within five minutes, and the provider accepted
            none. Check the balance, the key, the registered sender and the status of the provider. Gifts wait for a
            day, and then fail and are refunded.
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
          summary: Payments at {{ $labels.provider }} are stuck in cluster {{ $labels.cluster }}
          description: >-
            Executors tried to capture {{ printf "%.0f" $value }} payments within five minutes, and the provider neither
            captured nor declined any. Check the secret key, the contract and the status of the provider. A payment
            fails if it is not captured within ten minutes.
          runbook_url: docs/runbooks/BosingakPaymentsStuck.md

      - alert: BosingakSaleNotReady
        expr: >-
          max by (cluster, namespace, sale) (bosingak_sale_has_leader) == 0
          or max by (cluster, namespace, sale) (bosingak_sale_payment_executors) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Sale {{ $labels.sale }} is not ready in cluster {{ $labels.cluster }}
          description: >-
            The sale is open or opens within ten minutes, but its partition has no leader, or no executor is connected
            to confirm its payments.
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
          summary: The waiting line of sale {{ $labels.sale }} is stuck in cluster {{ $labels.cluster }}
          description: >-
            The sale is open, users are waiting and there is room for more, but no user has entered for a minute.
          runbook_url: docs/runbooks/BosingakLineStuck.md

      - alert: BosingakPaymentUnknown
        expr: >-
          max by (cluster) (bosingak_payment_unknown_age_seconds) > 600
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: A payment has had no result for ten minutes in cluster {{ $labels.cluster }}
          description: >-
            It is unknown whether the provider captured the payment for an order. The order keeps its units.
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
          description: >-
            The provider declined more than 10 % of at least 50 payments for orders in the last five minutes.
          runbook_url: docs/runbooks/BosingakPaymentsDeclined.md
