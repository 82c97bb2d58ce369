//! Tests of the turns of namespaces, operators and barriers.

use proptest::prelude::*;

use super::*;

const NOISY: TurnOwner<'static> = TurnOwner::Namespace("noisy");
const QUIET: TurnOwner<'static> = TurnOwner::Namespace("quiet");
const KIB: usize = 1 << 10;

fn shared_queue<R>() -> Queue<R> {
    let mut queue =
        Queue::new(Limits { entry_bytes_max: 256 * KIB, entries_in_flight_max: 3, queue_bytes_max: 64 << 20 });
    queue.set_node_shared(true);
    queue
}

/// Returns a command that is a few bytes larger than `bytes`.
fn command(bytes: usize) -> EncodedCommands {
    EncodedCommands::from_command(CommandKind::Business(Business { body: vec![0; bytes].into(), ..Default::default() }))
}

type QueueOfOwners = Queue<TurnOwner<'static>>;

/// Adds commands, and returns whether one of them woke the proposer.
fn add(queue: &mut QueueOfOwners, now: Duration, owner: TurnOwner<'static>, count: usize, bytes: usize) -> bool {
    (0..count).filter(|_| queue.push(now, owner, command(bytes), owner)).count() > 0
}

/// Returns the turns of the next entry, each with its number of commands.
fn turns(queue: &mut QueueOfOwners, now: Duration) -> Vec<(TurnOwner<'static>, usize)> {
    let batch = queue.take_batch(now);
    batch.chunk_by(|one, next| one.reply_to == next.reply_to).map(|turn| (turn[0].reply_to, turn.len())).collect()
}

#[test]
fn another_namespace_is_in_the_next_entry_with_one_turn_of_a_flood() {
    for (bytes, turn) in [(64 * KIB, 1), (8 * KIB, 4), (10, 128)] {
        let mut queue = shared_queue();
        add(&mut queue, ms(0), NOISY, 1_000, bytes);
        add(&mut queue, ms(0), QUIET, 1, 10);
        add(&mut queue, ms(0), TurnOwner::Operators, 1, 10);
        assert_eq!(turns(&mut queue, ms(0)), [(TurnOwner::Operators, 1), (NOISY, turn), (QUIET, 1)]);
    }
}

#[test]
fn turns_are_capped_only_while_another_namespace_of_a_shared_node_has_queued_recently() {
    // Columns: the other owner, whether the node is shared, the time since its command, the flood's turn.
    for (other, is_shared, since_ms, turn) in [
        (QUIET, true, 9_999, 1),
        (QUIET, true, 10_000, 3),
        (QUIET, false, 0, 3),
        (TurnOwner::Alerts("quiet"), true, 0, 3),
        (TurnOwner::Operators, true, 0, 3),
        (TurnOwner::Barrier, true, 0, 3),
    ] {
        let mut queue = shared_queue();
        queue.set_node_shared(is_shared);
        add(&mut queue, ms(0), other, 1, 10);
        assert_eq!(turns(&mut queue, ms(0)), [(other, 1)]);
        add(&mut queue, ms(since_ms), NOISY, 10, 64 * KIB);
        assert_eq!(turns(&mut queue, ms(since_ms)), [(NOISY, turn)], "{other:?}, {is_shared}, {since_ms} ms");
    }
}

#[test]
fn the_next_entry_continues_the_rotation() {
    let mut queue = shared_queue();
    let [a, b, c] = ["a", "b", "c"].map(TurnOwner::Namespace);
    for owner in [a, b, c] {
        add(&mut queue, ms(0), owner, 2, 100 * KIB);
    }
    let entries = [(); 3].map(|()| turns(&mut queue, ms(0)));
    assert_eq!(entries, [[(a, 1), (b, 1)], [(c, 1), (a, 1)], [(b, 1), (c, 1)]]);
}

#[test]
fn operators_cannot_starve_a_command_that_needs_a_whole_entry() {
    let mut queue = shared_queue();
    add(&mut queue, ms(0), QUIET, 1, 256 * KIB);
    let entries = [(); 3].map(|()| {
        add(&mut queue, ms(0), TurnOwner::Operators, 1, 10);
        turns(&mut queue, ms(0))
    });
    assert_eq!(entries, [[(TurnOwner::Operators, 1)], [(QUIET, 1)], [(TurnOwner::Operators, 2)]]);
}

#[test]
fn a_flood_keeps_one_entry_in_flight_while_it_delays_another_namespace() {
    // Columns: whether another namespace has queued, the times of two entries, the flood's entries in flight.
    for (is_contended, took_ms, in_flight_max) in
        [(true, [2, 50], 1), (true, [2, 6], 3), (true, [100, 110], 3), (true, [50, 2], 3), (false, [2, 50], 3)]
    {
        let mut queue = shared_queue();
        add(&mut queue, ms(0), QUIET, usize::from(is_contended), 10);
        queue.take_batch(ms(0));
        took_ms.into_iter().for_each(|took| queue.record_entry_applied(ms(0), ms(took)));
        add(&mut queue, ms(0), NOISY, 100, 64 * KIB);
        let in_flight =
            (0..).take_while(|in_flight| queue.take_batch_if_ready(ms(1_000), *in_flight).is_some()).count();
        assert_eq!(in_flight, in_flight_max, "{is_contended}, {took_ms:?}");

        assert!(!add(&mut queue, ms(1_000), NOISY, 1, 64 * KIB));
        let has_free_entry = in_flight < 3;
        assert_eq!(add(&mut queue, ms(1_000), QUIET, 1, 10), has_free_entry);
        assert_eq!(queue.take_batch_if_ready(ms(1_000), in_flight).is_some(), has_free_entry);
    }
}

#[test]
fn only_backlogs_rest_after_a_slow_entry() {
    let resting = |took_ms| {
        let mut queue = shared_queue();
        add(&mut queue, ms(0), QUIET, 1, 10);
        queue.take_batch(ms(0));
        add(&mut queue, ms(0), NOISY, 100, 64 * KIB);
        [1, took_ms].into_iter().for_each(|took| queue.record_entry_applied(ms(100), ms(took)));
        queue
    };
    let ends = [1, 7, 9, 5_000].map(|took_ms| resting(took_ms).rest_ends_at(ms(100)));
    assert_eq!(ends, [None, Some(ms(112)), Some(ms(124)), Some(ms(200))]);

    let mut queue = resting(9);
    assert!(queue.take_batch_if_ready(ms(123), 0).is_none() && !queue.try_join_round());
    assert!(!add(&mut queue, ms(123), TEAM, 1, 64 * KIB));
    assert!(queue.take_batch_if_ready(ms(124), 0).is_some());

    for other in [QUIET, TurnOwner::Operators] {
        let mut queue = resting(9);
        assert!(queue.take_batch_if_ready(ms(100), 0).is_none());
        assert!(add(&mut queue, ms(100), other, 1, 10));
        assert!(queue.take_batch_if_ready(ms(100), 0).unwrap().iter().any(|group| group.reply_to == other));
    }
}

#[test]
fn abandoned_commands_are_dropped_from_every_queue() {
    let mut queue = shared_queue();
    for owner in [NOISY, QUIET, TEAM] {
        add(&mut queue, ms(0), owner, 2, 10);
    }
    assert_eq!(queue.drop_abandoned(|owner| *owner != NOISY), 4);
    assert_eq!((turns(&mut queue, ms(0)), queue.bytes()), (vec![(NOISY, 2)], 0));
}

/// Fails if an election or a lost majority, which stop all entries, would look like an overload.
#[test]
fn only_commands_that_an_entry_leaves_behind_wait_for_a_turn() {
    let mut queue = shared_queue();
    add(&mut queue, ms(100), NOISY, 2, 200 * KIB);
    assert_eq!([5_000, 5_001].map(|now| queue.take_batch(ms(now))[0].turn_wait), [ms(0), ms(4_900)]);
}

#[test]
fn the_operators_have_their_own_limit() {
    let mut queue = Queue::new(Limits { entry_bytes_max: KIB, entries_in_flight_max: 3, queue_bytes_max: KIB });
    add(&mut queue, ms(0), NOISY, 1, KIB);
    let lacks_room = |queue: &QueueOfOwners| {
        [QUIET, TurnOwner::Operators, TurnOwner::Barrier].map(|owner| queue.lacks_room_for(owner, &command(600)))
    };
    assert_eq!(lacks_room(&queue), [true, false, false]);
    add(&mut queue, ms(0), TurnOwner::Operators, 1, 600);
    assert_eq!(lacks_room(&queue), [true; 3]);
}

fn any_size() -> impl Strategy<Value = usize> {
    prop_oneof![4 => 0..100_usize, 2 => 0..40 * KIB, 1 => 0..300 * KIB]
}

proptest! {
    /// A step queues a command, and may then take an entry.
    #[test]
    fn each_queue_keeps_its_order_and_a_barrier_overtakes_nothing(
        steps in prop::collection::vec((0..6_usize, any_size(), prop::bool::weighted(0.2)), 0..60),
        is_shared: bool,
    ) {
        let owners = [NOISY, QUIET, TEAM, TurnOwner::Alerts("quiet"), TurnOwner::Operators, TurnOwner::Barrier];
        let mut queue = shared_queue();
        queue.set_node_shared(is_shared);
        let mut entries = Vec::new();
        for (number, (owner, bytes, takes_entry)) in steps.iter().copied().enumerate() {
            queue.push(ms(0), owners[owner], command(bytes), (number, owners[owner]));
            entries.extend(takes_entry.then(|| queue.take_batch(ms(0))));
        }
        entries.extend(std::iter::repeat_with(|| queue.take_batch(ms(0))).take_while(|entry| !entry.is_empty()));

        for entry in &entries {
            let bytes: usize = entry.iter().map(|group| group.commands.encoded_len()).sum();
            prop_assert!(entry.len() == 1 || bytes <= 256 * KIB);
        }
        let log: Vec<(usize, TurnOwner<'_>)> = entries.iter().flatten().map(|group| group.reply_to).collect();
        prop_assert_eq!((log.len(), queue.bytes()), (steps.len(), 0));
        for (index, &(number, owner)) in log.iter().enumerate() {
            for &(_, overtaken) in log[index..].iter().filter(|(later, _)| *later < number) {
                prop_assert_ne!(owner, TurnOwner::Barrier);
                prop_assert_ne!(owner, overtaken);
                prop_assert!(owner.namespace().is_none() || owner.namespace() != overtaken.namespace());
            }
        }
    }

    #[test]
    fn the_entries_of_one_namespace_are_as_full_as_possible(sizes in prop::collection::vec(any_size(), 0..60)) {
        let mut queue = shared_queue();
        let mut expected = Vec::<Vec<usize>>::new();
        for size in sizes {
            let command = command(size);
            let bytes = command.encoded_len();
            queue.push(ms(0), NOISY, command, bytes);
            match expected.last_mut().filter(|entry| entry.iter().sum::<usize>() + bytes <= 256 * KIB) {
                Some(entry) => entry.push(bytes),
                None => expected.push(vec![bytes]),
            }
        }
        for entry in expected {
            prop_assert_eq!(queue.take_batch(ms(0)).iter().map(|group| group.reply_to).collect::<Vec<_>>(), entry);
        }
    }
}
