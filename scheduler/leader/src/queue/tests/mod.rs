//! Tests of batching, of waking the proposer, and of joining rounds.

mod turns;

use scheduler::command::{Business, Cancel, CommandKind};
use scheduler::lane::Generation;

use super::*;

const TEAM: TurnOwner<'static> = TurnOwner::Namespace("team");

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

fn queue(entry_bytes_max: usize) -> Queue<usize> {
    Queue::new(Limits { entry_bytes_max, entries_in_flight_max: 3, queue_bytes_max: 64 << 20 })
}

/// Adds `count` commands, and returns the numbers (from 1) of those that woke the proposer.
fn push(queue: &mut Queue<usize>, count: usize) -> Vec<usize> {
    let cancel =
        || EncodedCommands::from_command(CommandKind::Cancel(Cancel { id: "abcdef".into(), ..Default::default() }));
    (1..=count).filter(|number| queue.push(ms(0), TEAM, cancel(), *number)).collect()
}

/// Returns the next entry on a node whose rounds begin at once.
fn entry(queue: &mut Queue<usize>, in_flight: usize) -> Option<Vec<QueuedCommands<usize>>> {
    queue.take_batch_if_ready(ms(0), in_flight).or_else(|| {
        queue.try_join_round();
        queue.admit_to_round();
        queue.take_batch_if_ready(ms(0), in_flight)
    })
}

fn next(queue: &mut Queue<usize>, in_flight: usize) -> Option<usize> {
    entry(queue, in_flight).map(|batch| batch.len())
}

#[test]
fn commands_are_batched_while_entries_are_in_flight() {
    // Columns: waiting commands, entries in flight, commands in the next entry.
    for (waiting, in_flight, expected) in
        [(0, 0, None), (1, 0, Some(1)), (127, 1, None), (128, 1, Some(128)), (128, 2, Some(128)), (500, 3, None)]
    {
        let mut queue = queue(1 << 20);
        push(&mut queue, waiting);
        assert_eq!(next(&mut queue, in_flight), expected, "{waiting} wait, {in_flight} under way");
    }
}

#[test]
fn entries_are_bounded_by_bytes_and_keep_the_order() {
    let mut queue = queue(1_024);
    push(&mut queue, 200);
    let entries: Vec<_> = std::iter::from_fn(|| entry(&mut queue, 0)).collect();
    let bytes =
        |entry: &Vec<QueuedCommands<usize>>| entry.iter().map(|waiting| waiting.commands.encoded_len()).sum::<usize>();
    assert_eq!(entries.iter().map(bytes).collect::<Vec<_>>(), [1_020, 1_020, 360]);
    assert!(entries.iter().flatten().map(|waiting| waiting.reply_to).eq(1..=200));
    assert_eq!(queue.bytes(), 0);
}

/// Fails if no generation numbers are reserved for the triggers that business commands schedule. The last commands of a
/// full entry would be rejected.
#[test]
fn an_entry_has_room_for_the_triggers_of_its_commands() {
    let mut queue = queue(1 << 20);
    for number in 0..Generation::GENERATIONS_PER_ENTRY_MAX {
        queue.push(ms(0), TEAM, EncodedCommands::from_command(CommandKind::Business(Business::default())), number);
    }
    assert_eq!(next(&mut queue, 0), Some(Generation::GENERATIONS_PER_ENTRY_MAX / 8));
}

/// Fails if a full batch does not wake the proposer, or if every command wakes it.
#[test]
fn the_proposer_is_woken_once_when_a_batch_is_full() {
    let mut queue = queue(1 << 20);
    assert_eq!((next(&mut queue, 1), push(&mut queue, 132)), (None, vec![128]));
    assert_eq!((next(&mut queue, 1), push(&mut queue, 200)), (Some(132), vec![]));
}

#[test]
fn a_partition_joins_a_round_once_and_only_without_an_entry_in_flight() {
    let mut queue = queue(1 << 20);
    assert!(queue.take_batch_if_ready(ms(0), 0).is_none() && !queue.try_join_round());
    push(&mut queue, 2);
    assert!(queue.try_join_round() && queue.take_batch_if_ready(ms(0), 0).is_none() && !queue.try_join_round());
    assert_eq!((queue.admit_to_round(), queue.take_batch_if_ready(ms(0), 0).map(|batch| batch.len())), (2, Some(2)));
    push(&mut queue, 1);
    assert!(queue.take_batch_if_ready(ms(1), 1).is_none() && !queue.try_join_round());
    assert!(queue.take_batch_if_ready(ms(2), 0).is_none() && queue.try_join_round());
}

#[test]
fn a_full_batch_and_a_due_trigger_do_not_wait_for_the_round() {
    for (waiting, is_due) in [(128, false), (1, true)] {
        let mut queue = queue(1 << 20);
        push(&mut queue, 1);
        assert!(queue.take_batch_if_ready(ms(0), 0).is_none() && queue.try_join_round());
        push(&mut queue, waiting - 1);
        let batch = if is_due { queue.take_batch(ms(111)) } else { queue.take_batch_if_ready(ms(111), 0).unwrap() };
        push(&mut queue, 1);
        assert_eq!((batch.len(), queue.admit_to_round(), queue.earliest_empty_entry_at()), (waiting, 0, ms(113)));
    }
}

/// Fails if a partition stays out of all later rounds, because its caller left before its round began.
#[test]
fn a_partition_joins_again_after_a_round_without_commands() {
    let mut queue = queue(1 << 20);
    push(&mut queue, 1);
    assert!(queue.take_batch_if_ready(ms(0), 0).is_none() && queue.try_join_round());
    assert_eq!((queue.drop_abandoned(|_| true), queue.admit_to_round()), (1, 0));
    assert!(queue.take_batch_if_ready(ms(1), 0).is_none());
    push(&mut queue, 1);
    assert!(queue.try_join_round());
}
