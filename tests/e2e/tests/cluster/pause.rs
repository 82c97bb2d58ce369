//! Paused topics, and topics without executors.

use checkers::Options as Allowed;
use e2e::{Scene, in_ms};
use harness::worker::Act;
use harness::{caller, record};
use proto::v1;

async fn pause(scene: &Scene, topic: &str) -> v1::Topic {
    let request = v1::PauseTopicRequest { namespace: "default".into(), name: topic.into() };
    let answer = scene
        .caller
        .call(|channel| {
            let request = request.clone();
            async move { caller::topics(channel).pause_topic(request).await }
        })
        .await
        .unwrap();
    answer.topic.unwrap()
}

async fn resume(scene: &Scene, topic: &str) -> v1::Topic {
    let request = v1::ResumeTopicRequest { namespace: "default".into(), name: topic.into() };
    let answer = scene
        .caller
        .call(|channel| {
            let request = request.clone();
            async move { caller::topics(channel).resume_topic(request).await }
        })
        .await
        .unwrap();
    answer.topic.unwrap()
}

/// In a paused topic, a due trigger stays SCHEDULED and can be cancelled. The others fire when the topic is resumed.
///
/// Fails if cancellation or the dispatcher ignores `released`, and treats `due <= watermark` alone as fired.
#[tokio::test]
async fn paused_topic_due_triggers_can_still_be_cancelled() {
    let scene = Scene::three().await.unwrap();
    let _worker = scene.worker("e1", "held", |_| Act::Succeed).await.unwrap();
    let _other = scene.worker("e2", "free", |_| Act::Succeed).await.unwrap();
    // The first trigger creates the topic.
    scene.schedule("held", 20, in_ms(3_600_000)).await;
    assert!(pause(&scene, "held").await.paused);
    let due_ms = in_ms(200);
    for number in 0..20 {
        scene.session(1).reschedule("default", &format!("held-{number}"), due_ms, 0).await.unwrap();
    }
    // These are due later in the same partitions. Without the pause, the held triggers would complete before them.
    scene.schedule("free", 20, in_ms(400)).await;
    scene
        .until("completion of the other topic", e2e::PATIENCE, |history| {
            history.completions.iter().filter(|one| one.trigger.id.starts_with("free-")).count() == 20
        })
        .await
        .unwrap();
    assert_eq!(
        scene.recorder.look(|history| history
            .deliveries
            .iter()
            .filter(|one| one.trigger.id.starts_with("held-"))
            .count()),
        0
    );
    for number in 0..10 {
        let id = format!("held-{number}");
        assert_eq!(scene.session(1).get("default", &id).await.unwrap().state(), v1::TriggerState::Scheduled);
        scene.session(1).cancel("default", &id).await.unwrap();
    }
    assert!(!resume(&scene, "held").await.paused);
    scene
        .until("completion of the rest", e2e::PATIENCE, |history| {
            history.completions.iter().filter(|one| one.trigger.id.starts_with("held-")).count() == 10
        })
        .await
        .unwrap();
    scene.verdict(&Allowed::default()).await;
}

/// Fails if the dispatcher takes lanes in due order without checking for credit.
#[tokio::test]
async fn a_topic_without_executors_delays_no_other() {
    let scene = Scene::three().await.unwrap();
    let _worker = scene.worker("e1", "served", |_| Act::Succeed).await.unwrap();
    scene.schedule("nobody", 200, in_ms(300)).await;
    scene.schedule("served", 50, in_ms(400)).await;
    scene
        .until("completion of the served topic", e2e::PATIENCE, |history| history.completions.len() == 50)
        .await
        .unwrap();
    let waiting = record::get(&scene.caller, "default", "nobody-0").await.unwrap();
    assert_eq!((waiting.state(), waiting.delivered), (v1::TriggerState::Fired, false));
    // The topic is served as soon as an executor connects.
    let _late = scene.worker("e2", "nobody", |_| Act::Succeed).await.unwrap();
    scene.finished().await.unwrap();
    scene.verdict(&Allowed::default()).await;
}
