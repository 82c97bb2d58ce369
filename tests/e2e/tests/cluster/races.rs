//! Races between callers, and between a caller and the firing of a trigger.

use std::time::Duration;

use checkers::Options as Allowed;
use checkers::history::State;
use e2e::{Scene, in_ms};
use futures::future::join_all;
use harness::record;
use harness::worker::Act;

/// The number of triggers in a round.
const EACH: usize = 120;

/// Cancel, reschedule and get race with each other and with the due time. The responses must be linearizable for each
/// trigger, and no trigger may be both cancelled and delivered.
///
/// Fails if cancellation uses the node's clock instead of the watermark of its entry, or reads outside the overlay.
#[tokio::test]
async fn cancel_and_reschedule_race_with_the_due_time() {
    let scene = Scene::three().await.unwrap();
    let _worker = scene.worker("e1", "race", |_| Act::Succeed).await.unwrap();
    let scene = &scene;
    let one = |number: u64, scale: i64| async move {
        let id = format!("race-{number}");
        let due_ms = in_ms(500 * scale + i64::try_from(number % 7).unwrap());
        let session = scene.session(number * 4);
        session.schedule(record::request(&id, "race", due_ms)).await.unwrap();
        let rush = |client: u64| {
            let id = id.clone();
            async move {
                let session = scene.session(number * 4 + client);
                // Spread the calls before and after the due time, in every order.
                let offset_ms = (i64::try_from((number * 7 + client * 13) % 40).unwrap() - 25) * scale * scale;
                let left_ms = due_ms + offset_ms - in_ms(0);
                tokio::time::sleep(Duration::from_millis(u64::try_from(left_ms).unwrap_or(0))).await;
                match client {
                    1 => drop(session.cancel("default", &id).await),
                    2 => drop(session.reschedule("default", &id, due_ms + 20, 0).await),
                    _ => drop(session.get("default", &id).await),
                }
                drop(session.get("default", &id).await);
            }
        };
        join_all((1..4).map(rush)).await;
    };
    let count =
        |state| scene.recorder.look(|history| history.final_reads.values().filter(|read| read.state == state).count());
    // The test proves nothing if the same side wins every race. On a slow machine, later rounds spread the calls wider.
    for (round, scale) in (0..).zip([1, 2, 4, 8, 16]) {
        let raced = (round + 1) * EACH;
        join_all((raced - EACH..raced).map(|number| one(number as u64, scale))).await;
        scene.ended().await.unwrap();
        assert_eq!(scene.verdict(&Allowed::default()).await.checked.searched, raced);
        if count(State::Cancelled) > 0 && count(State::Completed) > 0 {
            return;
        }
    }
    panic!("all races went one way");
}
