//! An executor drops a handler that has lost its lease, and still reports what became of its e-mail.

use fakes::smtp;
use fakes::switches::{Mode, Switch};

use crate::gifts::send;
use crate::world::*;

/// Waits for the report on a gift's first turn, and returns whether it has sent the e-mail.
async fn is_reported_as_sent(world: &World, id: &str) -> bool {
    until("the report arrives", || !world.cluster.gift(id).mail_reports.is_empty()).await;
    let gift = world.cluster.gift(id);
    assert_eq!(gift.mail_reports[0].nonce, gift.nonces[0]);
    gift.mail_reports[0].sent
}

#[tokio::test]
async fn a_mail_that_the_relay_has_received_is_reported_unless_its_response_is_lost() {
    let world = World::with_gift_for(correspondent()).await;
    world.cluster.add("lost", correspondent());
    world.switch(Switch::new(smtp::NAME, Mode::ResetAfterAccept)).await;
    world.send("lost", 1, 1).await;

    world.switch(Switch::new(smtp::NAME, Mode::Slow { ms: 300 })).await;
    let handler = working(&send(&world.services), delivery("gift.send", &send_work("g", 1), 1));
    world.until_received(EMAIL, 2).await;
    handler.abort();
    assert!(is_reported_as_sent(&world, "g").await);
    assert_eq!(world.cluster.gift("lost").mail_reports, []);
}

#[tokio::test]
async fn a_turn_that_has_not_reached_the_relay_is_returned() {
    let world = World::with_gift_for(correspondent()).await;
    let hold = world.cluster.hold_next_response();
    let handler = working(&send(&world.services), delivery("gift.send", &send_work("g", 1), 1));
    until("the turn is granted", || world.cluster.gift("g").turns == 1).await;
    die(handler).await;
    drop(hold);
    // Skip the wait for the unanswered request.
    tokio::time::pause();
    tokio::time::sleep(std::time::Duration::from_secs(14)).await;
    tokio::time::resume();
    assert!(!is_reported_as_sent(&world, "g").await);
    assert!(world.inbox(EMAIL).is_empty());
}
