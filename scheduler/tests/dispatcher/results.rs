//! Outputs, progress, and the late policy of triggers that were blocked.

use std::sync::Arc;

use bytes::Bytes;
use scheduler::command::CommandKind;
use scheduler::dispatcher::{Delivery, ExecutorLeaseRef, Hello, OutcomeVerdict, WorkProgress, WorkResult};
use scheduler::lane::Class;
use scheduler::time::Delay;

use super::world::{World, held, ids, of, retry, success, with_topic};

fn with_progress(delivery: &Delivery, done: u64) -> ExecutorLeaseRef {
    ExecutorLeaseRef {
        progress: Some(Arc::new(WorkProgress { done, total: 0, message: String::new() })),
        ..held(delivery)
    }
}

fn progress(w: &World, delivery: &Delivery) -> Option<u64> {
    w.d.progress(delivery.lane, delivery.row.position).map(|progress| progress.done)
}

/// Fails if a success with an output joins a run, which stores no output.
#[test]
fn only_successes_without_an_output_are_merged() {
    let (mut w, topic) = with_topic();
    let session = w.open("a", "shop", &["send"], 10);
    for id in ["x", "y", "z"] {
        w.schedule(topic, Class::Normal, 2_000, id, "");
    }
    w.advance(2_000);
    let delivered = of(&w.poll(), session);
    w.report(
        session,
        &delivered[..1],
        WorkResult::Success { business_command: Bytes::new(), output: "42".into(), is_command_mergeable: false },
    );
    w.report(session, &delivered[1..], success());
    w.poll();
    let [(_, CommandKind::Complete(single)), (_, CommandKind::CompleteRun(run))] = &w.proposals[..] else {
        panic!("{:?}", w.proposals)
    };
    assert_eq!((&single.output[..], run.due_deltas.len()), (&b"42"[..], 2));
    w.settle();
    assert_eq!(w.results.iter().filter(|(_, result)| result.verdict == OutcomeVerdict::Accepted).count(), 3);
}

#[test]
fn progress_lasts_as_long_as_its_attempt() {
    let (mut w, topic) = with_topic();
    let session = w.open("a", "shop", &["send"], 10);
    w.schedule(topic, Class::Normal, 2_000, "x", "");
    w.advance(2_000);
    let first = of(&w.poll(), session).remove(0);
    w.d.extend_leases(w.now(), vec![with_progress(&first, 1), with_progress(&first, 2), held(&first)]);
    w.poll();
    assert_eq!((progress(&w, &first), w.proposals.len()), (Some(2), 0));

    w.open_with(Hello { held_leases: vec![held(&first)], ..w.hello("a", "shop", &["send"], 10) });
    assert_eq!(progress(&w, &first), Some(2), "a new stream keeps it");
    w.new_term();
    assert_eq!(progress(&w, &first), None);
    let hello = Hello { held_leases: vec![with_progress(&first, 3)], ..w.hello("a", "shop", &["send"], 10) };
    let session = w.open_with(hello).session;
    assert_eq!(progress(&w, &first), Some(3), "a new leader learns it");

    w.report(session, std::slice::from_ref(&first), retry());
    w.settle();
    assert_eq!(progress(&w, &first), None);
    w.advance(20_000);
    let second = of(&w.poll(), session).remove(0);
    assert_eq!(w.d.extend_leases(w.now(), vec![with_progress(&first, 4)]).lost.len(), 1);
    assert_eq!(progress(&w, &second), None, "a stale token cannot set it");
}

#[test]
fn the_late_policy_counts_blocked_time() {
    for (overdue_ms, delivered) in [(0, &["0", "999", "1000"][..]), (1, &["0", "999"]), (1_000, &["0"])] {
        let (mut w, topic) = with_topic();
        w.open("a", "shop", &["send"], 10);
        for blocked_ms in ["0", "999", "1000", "1001"] {
            w.schedule_with(topic, Class::Normal, 2_000, blocked_ms, "", Delay::from_secs(1), 100);
        }
        for live in w.store.rows.values_mut() {
            live.blocked = Delay::from_millis(live.id.parse().unwrap());
        }
        w.advance(2_000 + overdue_ms);
        assert_eq!(ids(&w.poll()), delivered);
        let skipped = w.proposals.iter().filter(|(_, command)| matches!(command, CommandKind::SkipLate(_)));
        assert_eq!(skipped.count(), 4 - delivered.len());
        assert!(w.d.take_lateness_events().is_none_or(|noted| noted.late.is_empty()), "blocked time is no lateness");
    }
}
