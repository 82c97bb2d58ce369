//! Fallback addresses and cluster epochs.

use super::*;

impl Script {
    /// Fails a stream, names the leader, and returns the next dial.
    fn redial(&mut self, stream: StreamId, leader: &str, term: u64) -> String {
        self.event(Event::Closed { stream, leader: None });
        self.event(Event::Leaders(vec![(0, leader.into(), term)]));
        // The longest backoff. A longer wait would make the next failure look like a timeout.
        self.advance(S * 2 / 5);
        self.logged().pop().expect("a dial")
    }

    fn with_fallback(mut self) -> Self {
        self.engine = self.engine.with_fallback_addresses(vec!["lb1".into(), "lb2".into()]);
        self
    }
}

#[test]
fn the_fallback_addresses_are_tried_in_turn_and_then_preferred() {
    let mut script = Script::new(Settings::default()).with_fallback();
    script.event(Event::Leaders(vec![(0, "a".into(), 1)]));
    assert_eq!(script.logged(), ["dial 1 a held []"]);
    assert_eq!(script.redial(1, "a", 1), "dial 2 lb1 held [] forwarded");
    assert_eq!(script.redial(2, "a", 1), "dial 3 a held []");
    assert_eq!(script.redial(3, "a", 1), "dial 4 lb2 held [] forwarded");
    script.message(4, work_response::Message::Welcome(Welcome::default()));
    assert_eq!(script.redial(4, "b", 2), "dial 5 lb2 held [] forwarded");
}

#[test]
fn an_election_is_no_reason_to_fall_back_but_a_lasting_failure_is() {
    let mut script = Script::connected(Settings::default()).with_fallback();
    let first = (1..20).find(|stream| script.redial(*stream, "a", 1).ends_with("forwarded"));
    assert_eq!(first, Some(10));
}

#[test]
fn a_lower_epoch_is_rejected_in_leaders_welcomes_and_tokens() {
    let mut script = Script::new(Settings::default());
    assert!(script.engine.accept_leaders_epoch(script.now, 2, &mut Vec::new()));
    assert!(!script.engine.accept_leaders_epoch(script.now, 1, &mut Vec::new()));
    script.event(Event::Leaders(vec![(0, "old".into(), 9)]));
    script.message(1, work_response::Message::Welcome(Welcome { epoch: Some(1), ..Welcome::default() }));
    assert_eq!(script.logged(), ["dial 1 old held []", "hang up 1"]);
    assert_eq!(script.redial(1, "old", 9), "dial 2 old held []");
    script.message(2, work_response::Message::Welcome(Welcome::default()));
    script.engine.take_rejected_epoch();
    script.deliver(2, "x", 1, 1);
    assert_eq!(script.logged(), ["hang up 2"]);
    assert_eq!(script.engine.take_rejected_epoch(), Some((1, 2)));
    assert_eq!(script.redial(2, "restored", 1), "dial 3 restored held []");
}

#[test]
fn a_higher_epoch_wins_over_a_higher_term() {
    let mut script = Script::connected(Settings::default());
    script.event(Event::Leaders(vec![(0, "a".into(), 9)]));
    script.deliver(1, "x", 1, 1);
    script.logged();
    let mut actions = Vec::new();
    assert!(script.engine.accept_leaders_epoch(script.now, 2, &mut actions));
    script.note(actions);
    script.event(Event::Leaders(vec![(0, "restored".into(), 1)]));
    assert_eq!(script.logged(), ["hang up 1", "dial 2 restored held [x]"]);
}

/// Fails if "the gift is over" from a lost cluster completes the trigger in the restored one.
#[test]
fn a_restore_retracts_the_plain_successes_of_built_in_handlers() {
    let mut script = Script::connected(Settings::default());
    script.engine = script.engine.with_run_alone_exempt_topics(["gifts".to_owned()].into());
    for (id, generation, topic) in [("x", 1, "gifts"), ("y", 2, "t")] {
        script.deliver_with(1, id, generation, |delivery| delivery.topic = topic.into());
        script.finish(script.last_work, Outcome::Success);
    }
    script.redial(1, "restored", 9);
    let welcome = Welcome { epoch: Some(2), ..Welcome::default() };
    script.message(2, work_response::Message::Welcome(welcome));
    let logged = script.logged().join("; ");
    assert!(logged.contains("x snooze") && logged.contains("y success"), "{logged}");
}
