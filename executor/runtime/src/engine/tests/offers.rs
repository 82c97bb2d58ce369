//! Offers: last attempts, and jobs that run alone.

use super::*;

impl Script {
    fn offer(&mut self, id: &str, generation: u64, run_alone: bool) -> HeldLease {
        let token = self.deliver_with(1, id, generation, |delivery| {
            delivery.offer = true;
            delivery.run_alone = run_alone;
            delivery.lease = Some(prost_types::Duration { seconds: 3_600, nanos: 0 });
        });
        HeldLease { id: id.into(), generation, token: Some(token), ..HeldLease::default() }
    }

    fn grant_claim(&mut self, lease: HeldLease) {
        self.message(1, work_response::Message::Extended(ExtendResults { extended: vec![lease], lost: Vec::new() }));
    }
}

#[test]
fn an_offer_has_its_handler_from_its_claim_to_the_result_of_its_report() {
    let mut script = Script::connected(Settings { concurrency: 1, ..Settings::default() });
    let first = script.offer("x", 1, false);
    script.offer("y", 2, false);
    assert_eq!(script.logged(), ["send 1 extend x"]);
    script.grant_claim(first);
    script.finish(script.last_work, Outcome::Success);
    assert_eq!(script.logged(), ["start x attempt 1", "send 1 outcomes 1:x success token 1", "send 1 credit 1"]);
    script.result(1, 1, OutcomeVerdict::Accepted);
    assert_eq!(script.logged()[1..], ["send 1 extend y"]);
}

#[test]
fn the_end_of_a_stream_releases_its_offers() {
    let mut script = Script::connected(Settings::default());
    script.offer("claiming", 1, false);
    script.offer("suspect", 2, true);
    script.event(Event::Closed { stream: 1, leader: Some("b".into()) });
    let adopted = script.engine.build_hello(0).held;
    // An unlisted claim could use an attempt under the same leader, and a listed offer under a new one.
    assert_eq!(adopted.iter().map(|lease| lease.id.as_str()).collect::<Vec<_>>(), ["claiming"]);
    let welcome = Welcome { adopted, ..Welcome::default() };
    script.message(2, work_response::Message::Welcome(welcome));
    assert!(script.logged().contains(&"send 2 outcomes 1:claiming release token 1, 2:suspect release token 2".into()));
}
