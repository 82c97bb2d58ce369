//! The progress, output and dependencies of a handler.

use proto::v1::{Dependency, ExtendResults, work_response};

use super::*;
use crate::DataError;

#[tokio::test(start_paused = true)]
async fn a_flood_of_progress_takes_few_messages_and_its_last_value_arrives() {
    let mut net = Net::with_one_leader();
    let handler = |delivery: Delivery| async move {
        for done in 1..=10_000 {
            delivery.progress(done, 10_000, "copying");
            if done % 10 == 0 {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        }
        tokio::time::sleep(Duration::from_secs(2)).await;
        delivery.set_output("42")
    };
    let running = run(Executor::builder(net.client(&["a:1"])).handler("t", handler));
    let mut session = net.session().await;
    session.welcome();
    session.deliver("t", "x", 1);
    let mut seen = Vec::new();
    let outcomes = loop {
        match session.receive().await.expect("the executor is there") {
            work_request::Message::Extend(extend) => {
                seen.push(extend.leases[0].progress.as_ref().map(|progress| progress.done));
                session.send(work_response::Message::Extended(ExtendResults { extended: extend.leases, lost: vec![] }));
            }
            work_request::Message::Outcomes(report) => break report.outcomes,
            _ => {}
        }
    };
    assert!((4..=12).contains(&seen.len()) && seen.is_sorted() && seen.last() == Some(&Some(10_000)), "{seen:?}");
    assert!(matches!(&outcomes[0].outcome, Some(delivery_outcome::Outcome::Success(it)) if it.output == "42"));
    session.accept(&outcomes);
    assert_eq!(running.stop().await.accepted, 1);
}

#[test]
fn outputs_that_are_too_large_omitted_or_unknown_are_errors() {
    let dependencies = vec![
        Dependency { id: "a".into(), output: "A".into(), ..Default::default() },
        Dependency { id: "b".into(), output_omitted: true, ..Default::default() },
    ];
    let delivery = Delivery::from_proto(proto::v1::Delivery { dependencies, ..Default::default() });
    assert_eq!(delivery.dependency_output("a"), Ok(&"A".into()));
    assert_eq!(delivery.dependency_output("b"), Err(DataError::OutputOmitted("b".into())));
    assert_eq!(delivery.dependency_output("c"), Err(DataError::UnknownDependency("c".into())));
    assert_eq!(delivery.set_output(vec![1; 65_536]), Ok(()));
    assert_eq!(delivery.set_output(vec![2; 65_537]), Err(DataError::OutputTooLarge));
    let delivery_outcome::Outcome::Success(success) = delivery.report(Outcome::Success) else { panic!("a success") };
    assert!(success.output == vec![1; 65_536]);
}
