# Unit tests of the alerts on Raft and its storage. Run them with `promtool test rules`.
# Each alert has a case in which it fires, and one in which it does not.
rule_files: [../recording.yml, ../alerts.yml]
# Recording rules must run before the alerts. The default order is random.
group_eval_order:
  [bosingak-recorded-punctuality, bosingak-recorded-cluster, bosingak-targets, bosingak-raft, bosingak-punctuality, bosingak-work]
evaluation_interval: 1m
tests:
  - name: 'the leader of partition 0 runs but is not scraped; that of partition 1 is down'
    interval: 15s
    input_series:
      - {series: 'bosingak_raft_is_leader{cluster="c", node="1", partition="0"}', values: '1x10 stale'}
      - {series: 'bosingak_raft_is_leader{cluster="c", node="2", partition="0"}', values: '0x60'}
      - {series: 'bosingak_raft_applied_entries_total{cluster="c", node="2", partition="0"}', values: '0+2x60'}
      - {series: 'bosingak_raft_is_leader{cluster="c", node="1", partition="1"}', values: '1x10 stale'}
      - {series: 'bosingak_raft_is_leader{cluster="c", node="2", partition="1"}', values: '0x60'}
      - {series: 'bosingak_raft_applied_entries_total{cluster="c", node="2", partition="1"}', values: '0+2x10 20x50'}
    alert_rule_test:
      - eval_time: 12m
        alertname: BosingakNoLeader
        exp_alerts:
          - exp_labels: {cluster: 'c', severity: 'critical'}
            exp_annotations:
              summary: 'Partitions of cluster c have no leader: 1'
              description: 'Their triggers do not fire, and cannot be scheduled, cancelled or completed. Nothing is lost, and they fire when there is a leader again.'
              runbook_url: 'docs/runbooks/BosingakNoLeader.md'
  - name: 'partition 0 loses its leader permanently, partition 1 for one scrape'
    interval: 1m
    input_series:
      - {series: 'bosingak_raft_is_leader{cluster="c", node="1", partition="0"}', values: '1x10 0x30'}
      - {series: 'bosingak_raft_is_leader{cluster="c", node="2", partition="0"}', values: '0x40'}
      - {series: 'bosingak_raft_is_leader{cluster="c", node="1", partition="1"}', values: '1x10 0x0 0x0 1x30'}
      - {series: 'bosingak_raft_is_leader{cluster="c", node="2", partition="1"}', values: '0x11 1x30'}
    alert_rule_test:
      - eval_time: 9m
        alertname: BosingakNoLeader
        exp_alerts: []
      - eval_time: 14m
        alertname: BosingakNoLeader
        exp_alerts:
          - exp_labels: {cluster: 'c', severity: 'critical'}
            exp_annotations:
              summary: 'Partitions of cluster c have no leader: 1'
              description: 'Their triggers do not fire, and cannot be scheduled, cancelled or completed. Nothing is lost, and they fire when there is a leader again.'
              runbook_url: 'docs/runbooks/BosingakNoLeader.md'
  - name: 'terms of partition 0 go up every three minutes; partition 1 had one election; node 2 was restarted'
    interval: 1m
    input_series:
      - {series: 'bosingak_raft_term{cluster="c", node="1", partition="0"}', values: '1 1 1 2 2 2 3 3 3 4 4 4 5 5 5 6 6 6 7 7 7 8 8 8 9 9 9 10 10 10'}
      - {series: 'bosingak_raft_term{cluster="c", node="1", partition="1"}', values: '70x10 71x20'}
      - {series: 'bosingak_raft_term{cluster="c", node="2", partition="1"}', values: '70x10 0x0 71x20'}
    alert_rule_test:
      - eval_time: 5m
        alertname: BosingakLeaderChanges
        exp_alerts: []
      - eval_time: 25m
        alertname: BosingakLeaderChanges
        exp_alerts:
          - exp_labels: {cluster: 'c', severity: 'warning'}
            exp_annotations:
              summary: 'A partition of cluster c changes its leader often'
              description: '5 elections within 15 minutes. Each delays triggers by about a second. The usual causes are a slow disk, a lack of CPU and an unreliable network.'
              runbook_url: 'docs/runbooks/BosingakLeaderChanges.md'
  - name: 'node 1 fails one proposal a minute; node 2 failed three when leadership moved'
    interval: 1m
    input_series:
      - {series: 'bosingak_raft_proposals_total{cluster="c", node="1", partition="0", outcome="unknown"}', values: '0+1x60'}
      - {series: 'bosingak_raft_proposals_total{cluster="c", node="1", partition="0", outcome="applied"}', values: '0+100x60'}
      - {series: 'bosingak_raft_proposals_total{cluster="c", node="2", partition="0", outcome="refused"}', values: '0x10 3x50'}
      - {series: 'bosingak_raft_proposals_total{cluster="c", node="2", partition="0", outcome="applied"}', values: '0+100x60'}
    alert_rule_test:
      - eval_time: 10m
        alertname: BosingakProposalsFailing
        exp_alerts: []
      - eval_time: 40m
        alertname: BosingakProposalsFailing
        exp_alerts:
          - exp_labels: {cluster: 'c', node: '1', severity: 'warning'}
            exp_annotations:
              summary: 'Proposals fail on node 1 of cluster c'
              description: '15 proposals in the last 15 minutes were rejected or have an unknown outcome. Clients get UNAVAILABLE and retry.'
              runbook_url: 'docs/runbooks/BosingakProposalsFailing.md'
  - name: 'syncs of node 1 take more than half a second now and then, of node 2 more than one second, node 3 is quick'
    interval: 1m
    input_series:
      - {series: 'bosingak_log_sync_seconds_bucket{cluster="c", node="1", le="0.5"}', values: '0+90x60'}
      - {series: 'bosingak_log_sync_seconds_bucket{cluster="c", node="1", le="1"}', values: '0+100x60'}
      - {series: 'bosingak_log_sync_seconds_bucket{cluster="c", node="1", le="+Inf"}', values: '0+100x60'}
      - {series: 'bosingak_log_sync_seconds_bucket{cluster="c", node="2", le="0.5"}', values: '0+90x60'}
      - {series: 'bosingak_log_sync_seconds_bucket{cluster="c", node="2", le="1"}', values: '0+90x60'}
      - {series: 'bosingak_log_sync_seconds_bucket{cluster="c", node="2", le="2.5"}', values: '0+100x60'}
      - {series: 'bosingak_log_sync_seconds_bucket{cluster="c", node="2", le="+Inf"}', values: '0+100x60'}
      - {series: 'bosingak_log_sync_seconds_bucket{cluster="c", node="3", le="0.001"}', values: '0+100x60'}
      - {series: 'bosingak_log_sync_seconds_bucket{cluster="c", node="3", le="0.5"}', values: '0+100x60'}
      - {series: 'bosingak_log_sync_seconds_bucket{cluster="c", node="3", le="+Inf"}', values: '0+100x60'}
    alert_rule_test:
      - eval_time: 5m
        alertname: BosingakSyncSlow
        exp_alerts: []
      - eval_time: 30m
        alertname: BosingakSyncSlow
        exp_alerts:
          - exp_labels: {cluster: 'c', node: '1', severity: 'warning'}
            exp_annotations:
              summary: 'The disk of node 1 of cluster c is slow'
              description: 'The 99th percentile of the log sync time is 950ms. Every write waits for a sync on a majority of its partition''s replicas.'
              runbook_url: 'docs/runbooks/BosingakSyncSlow.md'
          - exp_labels: {cluster: 'c', node: '2', severity: 'warning'}
            exp_annotations:
              summary: 'The disk of node 2 of cluster c is slow'
              description: 'The 99th percentile of the log sync time is 2.35s. Every write waits for a sync on a majority of its partition''s replicas.'
              runbook_url: 'docs/runbooks/BosingakSyncSlow.md'
          - exp_labels: {cluster: 'c', node: '2', severity: 'critical'}
            exp_annotations:
              summary: 'The disk of node 2 of cluster c is very slow'
              description: 'The 99th percentile of the log sync time is 2.35s. That is longer than the election timeout, so the node may lose its leadership.'
              runbook_url: 'docs/runbooks/BosingakSyncSlow.md'
  - name: 'node 2 responds slowly to node 1; node 3 is down, not slow; node 4 responds to one probe in five'
    interval: 1m
    input_series:
      - {series: 'bosingak_raft_peer_rtt_seconds_bucket{cluster="c", node="1", peer="2", le="0.1"}', values: '0+10x60'}
      - {series: 'bosingak_raft_peer_rtt_seconds_bucket{cluster="c", node="1", peer="2", le="0.25"}', values: '0+75x60'}
      - {series: 'bosingak_raft_peer_rtt_seconds_bucket{cluster="c", node="1", peer="2", le="+Inf"}', values: '0+75x60'}
      - {series: 'bosingak_raft_peer_rtt_seconds_count{cluster="c", node="1", peer="2"}', values: '0+75x60'}
      - {series: 'bosingak_raft_peer_rtt_seconds_count{cluster="c", node="1", peer="3"}', values: '0+75x10 750x50'}
      - {series: 'bosingak_raft_peer_rtt_seconds_count{cluster="c", node="1", peer="4"}', values: '0+15x60'}
      - {series: 'bosingak_raft_peer_rtt_seconds_bucket{cluster="c", node="2", peer="1", le="0.001"}', values: '0+75x60'}
      - {series: 'bosingak_raft_peer_rtt_seconds_bucket{cluster="c", node="2", peer="1", le="0.25"}', values: '0+75x60'}
      - {series: 'bosingak_raft_peer_rtt_seconds_bucket{cluster="c", node="2", peer="1", le="+Inf"}', values: '0+75x60'}
      - {series: 'bosingak_raft_peer_rtt_seconds_count{cluster="c", node="2", peer="1"}', values: '0+75x60'}
      - {series: 'up{cluster="c", job="bosingak", node="1"}', values: '1x60'}
      - {series: 'up{cluster="c", job="bosingak", node="2"}', values: '1x60'}
      - {series: 'up{cluster="c", job="bosingak", node="3"}', values: '1x10 0x50'}
      - {series: 'up{cluster="c", job="bosingak", node="4"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 5m
        alertname: BosingakPeerSlow
        exp_alerts: []
      - eval_time: 45m
        alertname: BosingakPeerSlow
        exp_alerts:
          - exp_labels: {cluster: 'c', node: '1', peer: '2', severity: 'warning'}
            exp_annotations:
              summary: 'Node 2 responds slowly to node 1 of cluster c'
              description: 'Either the 99th percentile of the round-trip time is above 150 ms, or more than half of the probes get no response within 400 ms.'
              runbook_url: 'docs/runbooks/BosingakPeerSlow.md'
          - exp_labels: {cluster: 'c', node: '1', peer: '4', severity: 'warning'}
            exp_annotations:
              summary: 'Node 4 responds slowly to node 1 of cluster c'
              description: 'Either the 99th percentile of the round-trip time is above 150 ms, or more than half of the probes get no response within 400 ms.'
              runbook_url: 'docs/runbooks/BosingakPeerSlow.md'
  - name: 'node 3 lags behind node 1, which leads; node 4 is down; the stale value of the former leader, node 2, is ignored'
    interval: 1m
    input_series:
      - {series: 'bosingak_raft_is_leader{cluster="c", node="1", partition="0"}', values: '1x30'}
      - {series: 'bosingak_raft_is_leader{cluster="c", node="2", partition="0"}', values: '0x30'}
      - {series: 'bosingak_raft_follower_lag_entries{cluster="c", node="1", peer="3", partition="0"}', values: '0x5 5000x30'}
      - {series: 'bosingak_raft_follower_lag_entries{cluster="c", node="1", peer="2", partition="0"}', values: '3x30'}
      - {series: 'bosingak_raft_follower_lag_entries{cluster="c", node="2", peer="1", partition="0"}', values: '9000x30'}
      - {series: 'bosingak_raft_follower_lag_entries{cluster="c", node="1", peer="4", partition="0"}', values: '7000x30'}
      - {series: 'up{cluster="c", job="bosingak", node="4"}', values: '0x30'}
    alert_rule_test:
      - eval_time: 5m
        alertname: BosingakFollowerLagging
        exp_alerts: []
      - eval_time: 15m
        alertname: BosingakFollowerLagging
        exp_alerts:
          - exp_labels: {cluster: 'c', node: '3', severity: 'warning'}
            exp_annotations:
              summary: 'Node 3 of cluster c lags behind its leaders'
              description: 'It is up to 5000 entries behind. Until it has caught up, it cannot help to commit new writes.'
              runbook_url: 'docs/runbooks/BosingakFollowerLagging.md'
  - name: 'one replica is halted'
    interval: 1m
    input_series:
      - {series: 'bosingak_raft_halted{cluster="c", node="1", partition="2"}', values: '0x5 1x30'}
      - {series: 'bosingak_raft_halted{cluster="c", node="2", partition="2"}', values: '0x30'}
    alert_rule_test:
      - eval_time: 4m
        alertname: BosingakGroupHalted
        exp_alerts: []
      - eval_time: 6m
        alertname: BosingakGroupHalted
        exp_alerts:
          - exp_labels: {cluster: 'c', node: '1', severity: 'critical'}
            exp_annotations:
              summary: 'Replicas have halted on node 1 of cluster c: 1'
              description: 'A replica halted at a log entry or a row that it cannot process. It does not count towards a majority until it is repaired. Other replicas keep running.'
              runbook_url: 'docs/runbooks/BosingakGroupHalted.md'
  - name: 'a node loads 15 GB in the first quarter of an hour, and then no more'
    interval: 1m
    input_series:
      - {series: 'bosingak_disk_free_bytes{cluster="c", node="1"}', values: '50000000000-1000000000x14 35000000000x90'}
    alert_rule_test:
      - eval_time: 14m
        alertname: BosingakDiskFillsIn4h
        exp_alerts: []
      - eval_time: 29m
        alertname: BosingakDiskFillsIn4h
        exp_alerts: []
      - eval_time: 90m
        alertname: BosingakDiskFillsIn4h
        exp_alerts: []
  - name: 'node 1 loses 100 MB a minute of 20 GB; node 2 wrote 5 GB at once and then nothing; node 3 has always been short of space'
    interval: 1m
    input_series:
      - {series: 'bosingak_disk_free_bytes{cluster="c", node="1"}', values: '20000000000-100000000x120'}
      - {series: 'bosingak_disk_free_bytes{cluster="c", node="2"}', values: '50000000000x60 45000000000x60'}
      - {series: 'bosingak_disk_free_bytes{cluster="c", node="3"}', values: '400000000x120'}
    alert_rule_test:
      - eval_time: 5m
        alertname: BosingakDiskFillsIn4h
        exp_alerts: []
      - eval_time: 110m
        alertname: BosingakDiskFillsIn4h
        exp_alerts:
          - exp_labels: {cluster: 'c', node: '1', severity: 'critical'}
            exp_annotations:
              summary: 'The disk of node 1 of cluster c is filling up'
              description: 'At the rate of the last hour, it will have less than 512 MiB free within four hours. The node then rejects writes with DISK_LOW.'
              runbook_url: 'docs/runbooks/BosingakDiskFillsIn4h.md'
          - exp_labels: {cluster: 'c', node: '3', severity: 'critical'}
            exp_annotations:
              summary: 'The disk of node 3 of cluster c is filling up'
              description: 'At the rate of the last hour, it will have less than 512 MiB free within four hours. The node then rejects writes with DISK_LOW.'
              runbook_url: 'docs/runbooks/BosingakDiskFillsIn4h.md'
  - name: 'the disk of node 1 hangs, and node 2 is cut off for one scrape'
    interval: 1m
    input_series:
      - {series: 'bosingak_node_unfit{cluster="c", node="1", cause="disk"}', values: '0x10 1x10'}
      - {series: 'bosingak_node_unfit{cluster="c", node="2", cause="network"}', values: '0x12 1 0x10'}
    alert_rule_test:
      - eval_time: 12m
        alertname: BosingakNodeUnfit
        exp_alerts: []
      - eval_time: 16m
        alertname: BosingakNodeUnfit
        exp_alerts:
          - exp_labels: {cluster: 'c', node: '1', cause: 'disk', severity: 'warning'}
            exp_annotations:
              summary: 'Node 1 of cluster c is unfit to serve because of its disk'
              description: 'It leaves its partitions to the other nodes. One more failure may stop some of them.'
              runbook_url: 'docs/runbooks/BosingakNodeUnfit.md'
  - name: 'proposals fail when a disk hangs and when it returns, and then no more'
    interval: 1m
    input_series:
      - {series: 'bosingak_raft_proposals_total{cluster="c", node="2", partition="0", outcome="unknown"}', values: '0x19 19x4 25x30'}
    alert_rule_test:
      - eval_time: 37m
        alertname: BosingakProposalsFailing
        exp_alerts: []
