use super::super::fixture::{first_poll, lateness, partition, second_poll, status};
use super::*;

fn two() -> ClusterSnapshot {
    let first = first_poll();
    let before = first.to_snapshot(None);
    second_poll().to_snapshot(Some((first.since_start, &before)))
}

/// Fails if a follower's numbers are shown although the leader responded, in any order of responses.
#[test]
fn the_leader_of_a_partition_is_preferred() {
    for turn in 0..3 {
        let mut round = first_poll();
        round.responses.rotate_left(turn);
        let snapshot = round.to_snapshot(None);
        let seen: Vec<_> = snapshot
            .partitions
            .iter()
            .map(|one| (one.partition, one.leader_node_id, one.applied_index, one.in_flight))
            .collect();
        assert_eq!(seen, [(0, 1, 1_000, 40), (1, 1, 1_000, 40), (2, 2, 1_000, 40)]);
        assert_eq!(snapshot.sum(|one| one.unfired), 1_200_000);
        assert_eq!(snapshot.oldest_overdue_age(), Some(Duration::from_millis(2_250)));
        assert!(snapshot.partitions.iter().all(|one| one.health == PartitionHealth::Good), "{snapshot:?}");
        let leads: Vec<usize> = snapshot.nodes.iter().map(|node| node.led_partition_count).collect();
        assert_eq!(leads, [2, 1, 0]);
    }
}

/// Fails if the numbers or the executors of a deposed leader are used.
#[test]
fn a_leader_of_an_older_term_is_ignored() {
    for turn in 0..3 {
        let mut round = first_poll();
        // Node 3 leads partition 0 since term 5. Node 2 knows this, and node 1 does not.
        for at in [1, 2] {
            let status = round.responses[at].1.as_mut().unwrap();
            (status.partitions[0].leader, status.partitions[0].term) = (3, 5);
        }
        let new = partition(0, 3, 3);
        round.responses[2].1.as_mut().unwrap().partitions[0] = PartitionStatus { term: 5, applied_index: 900, ..new };
        round.responses.rotate_left(turn);
        let snapshot = round.to_snapshot(None);
        assert_eq!((snapshot.partitions[0].leader_node_id, snapshot.partitions[0].applied_index), (3, 900));
        let gifts = snapshot.executors.iter().find(|one| one.executor == "gift-worker").unwrap();
        // Only partitions 1 and 2 count, because node 1's view of partition 0 is stale.
        assert_eq!((gifts.partition_count, gifts.in_flight, gifts.credit), (2, 80, 1_920));
    }
}

/// Fails if rates do not cover the time between the rounds, or become negative.
#[test]
fn rates_are_of_the_interval() {
    let first = first_poll();
    let before = first.to_snapshot(None);
    assert_eq!((before.since_previous_poll, before.total_rate(|one| one.fired_per_s)), (None, None));
    let snapshot = two();
    assert_eq!(snapshot.since_previous_poll, Some(Duration::from_secs(2)));
    assert_eq!(snapshot.total_rate(|one| one.completed_per_s), Some(1_500.0));
    assert_eq!(snapshot.total_rate(|one| one.fired_per_s), Some(1_800.0));
    // Unchanged counters give a rate of zero, and so do counters that fall.
    let again = PollRound { since_start: Duration::from_secs(14), ..second_poll() };
    let still = again.to_snapshot(Some((Duration::from_secs(12), &snapshot)));
    assert_eq!(still.total_rate(|one| one.completed_per_s), Some(0.0));
    let back = PollRound { since_start: Duration::from_secs(16), ..first_poll() };
    assert_eq!(back.to_snapshot(Some((again.since_start, &still))).total_rate(|one| one.completed_per_s), Some(0.0));
}

/// Fails if lateness from before the interval counts, or if counts of another term are subtracted.
#[test]
fn lateness_is_of_the_interval() {
    let snapshot = two();
    assert_eq!(snapshot.lateness.count, 300);
    assert_eq!(snapshot.lateness.p50, Some(Duration::from_millis(5)));
    assert_eq!(snapshot.lateness.p99, Some(Duration::from_millis(100)));
    // A new leader counts from zero.
    let mut later = PollRound { since_start: Duration::from_secs(14), ..second_poll() };
    for (_, answer) in &mut later.responses {
        let partition = &mut answer.as_mut().unwrap().partitions[0];
        partition.term = 5;
        partition.lateness = partition.lateness.is_some().then(|| lateness([0, 0, 0, 3]));
    }
    let later = later.to_snapshot(Some((Duration::from_secs(12), &snapshot)));
    assert_eq!(later.lateness, Lateness { count: 3, p50: None, p99: None });
}

/// Fails if a follower that is cut off from its leader makes the partition look leaderless.
#[test]
fn a_follower_that_knows_the_leader_is_preferred() {
    for turn in 0..2 {
        let mut round = first_poll();
        round.responses[0].1 = Err("timed out".into());
        let cut_off = &mut round.responses[1].1.as_mut().unwrap().partitions[0];
        (cut_off.leader, cut_off.applied_index) = (0, 999);
        round.responses.rotate_left(turn);
        let snapshot = round.to_snapshot(None);
        assert_eq!(
            (snapshot.partitions[0].leader_node_id, &snapshot.partitions[0].health),
            (1, &PartitionHealth::LeaderSilent)
        );
    }
}

#[test]
fn a_node_with_two_addresses_counts_once() {
    let plain = first_poll().to_snapshot(None);
    let mut round = first_poll();
    round.responses.push(("http://seoul-1.internal:7300".into(), Ok(status(1))));
    let snapshot = round.to_snapshot(None);
    assert_eq!((snapshot.responding_node_count(), snapshot.nodes.len()), (3, 3));
    assert_eq!((&snapshot.executors, &snapshot.partitions), (&plain.executors, &plain.partitions));
    assert_eq!(snapshot.problem_notes(), Vec::<String>::new());
}

/// Fails if the leader's whole term counts as new after a round in which it did not respond.
#[test]
fn lateness_outlasts_a_round_without_the_leader() {
    let first = first_poll();
    let before = first.to_snapshot(None);
    let mut silent = PollRound { since_start: Duration::from_secs(11), ..first_poll() };
    silent.responses[0].1 = Err("timed out".into());
    let hearsay = silent.to_snapshot(Some((first.since_start, &before)));
    assert_eq!(hearsay.lateness, Lateness::default());
    let after = second_poll().to_snapshot(Some((silent.since_start, &hearsay)));
    assert_eq!(after.lateness, two().lateness);
}

/// Fails if an unresponsive node is not named, or if the other nodes' view of its partitions is not shown.
#[test]
fn an_unresponsive_node_is_named_and_the_others_are_used() {
    let mut round = first_poll();
    round.responses[0].1 = Err("connection refused".into());
    let snapshot = round.to_snapshot(None);
    assert_eq!((snapshot.responding_node_count(), snapshot.nodes.len()), (2, 3));
    assert_eq!(
        snapshot.problem_notes(),
        ["node 1 at 10.0.0.1:7300 does not answer: connection refused; the others were asked"]
    );
    let health: Vec<&PartitionHealth> = snapshot.partitions.iter().map(|one| &one.health).collect();
    assert_eq!(health, [&PartitionHealth::LeaderSilent, &PartitionHealth::LeaderSilent, &PartitionHealth::Good]);
    assert_eq!(snapshot.partitions[0].applied_index, 998);
    // An endpoint that belongs to no known node is reported too.
    round.responses.push(("http://10.0.0.9:7300".into(), Err("no route".into())));
    assert!(round.to_snapshot(None).problem_notes()[1].starts_with("http://10.0.0.9:7300 does not answer"));
}

/// Fails if a node that appears in a response is not queried, or is queried twice.
#[test]
fn discovered_nodes_are_polled() {
    let mut round = first_poll();
    round.responses.truncate(1);
    assert_eq!(round.polled_and_discovered_endpoints(), ["http://10.0.0.1:7300", "10.0.0.2:7300", "10.0.0.3:7300"]);
    let snapshot = round.to_snapshot(None);
    assert_eq!(snapshot.nodes[1].poll_error, "not asked yet");
    assert!(snapshot.problem_notes().iter().all(|note| !note.contains("not asked")));
}

#[test]
fn each_problem_has_its_own_health_state() {
    let ill = |change: fn(&mut PartitionStatus)| {
        let mut status = status(1);
        change(&mut status.partitions[0]);
        let round = PollRound { responses: vec![("http://10.0.0.1:7300".into(), Ok(status))], ..first_poll() };
        round.to_snapshot(None).partitions[0].health.clone()
    };
    assert_eq!(ill(|_| {}), PartitionHealth::Good);
    assert_eq!(ill(|one| one.leader = 0), PartitionHealth::Leaderless);
    assert_eq!(ill(|one| one.health = ReplicaHealth::Halted.into()), PartitionHealth::Halted);
    assert_eq!(ill(|one| one.health = ReplicaHealth::Rebuilding.into()), PartitionHealth::Down);
    assert_eq!(ill(|one| one.clock_hold = "no majority".into()), PartitionHealth::TimeStopped("no majority".into()));
    assert_eq!(ill(|one| one.leader = 2), PartitionHealth::LeaderSilent);
    assert_eq!(ill(|one| one.lag.extend([(3, 101)])), PartitionHealth::Lagging);
}

/// Fails if cells are shifted, or if overdue or distant triggers land in the wrong cell.
#[test]
fn the_forecast_begins_now() {
    let snapshot = first_poll().to_snapshot(None);
    assert_eq!((snapshot.next_hour_forecast.len(), snapshot.next_day_forecast.len()), (60, 96));
    assert_eq!(
        (
            snapshot.next_hour_forecast[0],
            snapshot.next_hour_forecast[1],
            snapshot.next_hour_forecast[30],
            snapshot.next_hour_forecast[59]
        ),
        (100, 100_000, 20_000, 500)
    );
    assert_eq!(snapshot.next_hour_forecast.iter().sum::<u64>(), 120_600);
    let late = PollRound { unix_time_s: first_poll().unix_time_s + 120, ..first_poll() };
    assert_eq!(late.to_snapshot(None).next_hour_forecast[0], 100_100);
    let unknown = PollRound { next_hour_forecast: None, ..first_poll() };
    assert!(unknown.to_snapshot(None).next_hour_forecast.is_empty());
}
