//! The cases that apply to only one of SMTP, FCM and Slack.

use super::*;

#[tokio::test]
async fn a_relay_can_reject_the_account_at_any_stage() {
    let outside = Outside::start().await;
    let mail = &outside.cases(LONG_TIMEOUT)[4];
    for stage in ["recipient", "data", "content"] {
        post(&outside, "/fake/smtp/suspend", &format!(r#"{{"stage":"{stage}"}}"#)).await;
        let outcome = mail.adapter.send(&mail.message(stage)).await;
        let is_account = matches!(&outcome, SendOutcome::Rejected { code, .. } if mail.adapter.is_about_account(code));
        assert!(is_account, "{stage}: {outcome:?}");
    }
    assert!(outside.fakes.inbox().at(&mail.inbox).is_empty());
}

/// Fails if the adapter stops waiting for a slow relay: the message would be sent, but need manual review.
#[tokio::test]
async fn a_relay_has_ten_minutes_for_the_content() {
    let outside = Outside::start().await;
    let case = &outside.cases(LONG_TIMEOUT)[4];
    outside.switch(case, Mode::Slow { ms: 1_200 }, Reach::Next(1)).await;
    let relay = smtp::Smtp::new(outside.smtp_config(SHORT_TIMEOUT, None)).expect("a relay");
    let outcome = relay.send(&case.message("slow")).await;
    assert!(matches!(outcome, SendOutcome::Accepted { .. }), "{outcome:?}");
}

#[tokio::test]
async fn a_token_is_fetched_once_and_again_when_it_is_refused() {
    let outside = Outside::start().await;
    let fcm = &outside.cases(LONG_TIMEOUT)[2];
    let switch = Switch::new(fakes::fcm::NAME, Mode::Ok).call("token");
    outside.fakes.switches().set(switch).await.expect("a switch");
    let tokens = || outside.calls(fakes::fcm::NAME);
    let messages: Vec<_> = (0..20).map(|number| fcm.message(&format!("token-{number}"))).collect();
    for outcome in futures::future::join_all(messages.iter().map(|message| fcm.adapter.send(message))).await {
        assert!(matches!(outcome, SendOutcome::Accepted { .. }), "{outcome:?}");
    }
    assert_eq!(tokens(), 1, "twenty messages, one token");
    post(&outside, "/fake/fcm/revoke", "").await;
    let outcome = fcm.adapter.send(&messages[0]).await;
    assert!(matches!(outcome, SendOutcome::Later { .. }), "refused with its token: {outcome:?}");
    fcm.send_accepted(&messages[0]).await;
    assert_eq!(tokens(), 2);
}

/// Fails if each message waits for the timeouts of all messages before it.
#[tokio::test]
async fn messages_that_wait_for_a_token_share_its_failure() {
    let outside = Outside::start().await;
    let fcm = &outside.cases(LONG_TIMEOUT)[2];
    let switch = Switch::new(fakes::fcm::NAME, Mode::Fail(Failure::new(503, "UNAVAILABLE"))).call("token");
    outside.fakes.switches().set(switch.reach(Reach::Next(1))).await.expect("a switch");
    let message = fcm.message("token");
    for outcome in futures::future::join_all((0..5).map(|_| fcm.adapter.send(&message))).await {
        assert!(matches!(outcome, SendOutcome::Later { .. }), "{outcome:?}");
    }
    fcm.send_accepted(&message).await;
}

#[tokio::test]
async fn a_burst_to_slack_is_throttled_and_holds_back_the_next_message() {
    let outside = Outside::start().await;
    let slack = &outside.cases(LONG_TIMEOUT)[3];
    let message = slack.message("burst");
    while !slack.adapter.send(&message).await.is_throttled() {
        assert!(outside.arrived(slack, &message) < 100, "the fake has no rate limit");
    }
    slack.send_accepted(&message).await;
}
