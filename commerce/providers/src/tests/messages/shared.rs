//! The cases that every adapter must pass.

use super::*;

#[tokio::test]
async fn an_accepted_message_arrives_once_and_is_found() {
    let outside = Outside::start().await;
    for case in outside.cases(LONG_TIMEOUT) {
        let (name, since) = (case.adapter.name(), SystemTime::now());
        assert_eq!(case.adapter.idempotency(), Idempotency::None, "{name}");
        let message = case.message("accepted");
        case.check_query(&message, since, false).await;
        let outcome = case.adapter.send(&message).await;
        assert!(
            matches!(&outcome, SendOutcome::Accepted { provider_id } if !provider_id.is_empty()),
            "{name}: {outcome:?}"
        );
        assert_eq!(outside.arrived(&case, &message), 1, "{name}");
        case.check_query(&message, since, true).await;
        // A search for another key finds nothing.
        case.check_query(&case.message("other"), since, false).await;
    }
}

#[tokio::test]
async fn title_body_and_link_arrive() {
    let outside = Outside::start().await;
    let template =
        r##"{"templateId":"GIFT01","title":"선물 도착","content":"#{name}님이 선물을 보냈어요 & 기다려요"}"##;
    post(&outside, "/fake/solapi/templates", template).await;
    for case in outside.cases(LONG_TIMEOUT) {
        let name = case.adapter.name();
        let message = case.message("content");
        case.send_accepted(&message).await;
        let all = outside.fakes.inbox().at(&case.inbox);
        let arrived = all.iter().find(|arrived| arrived.channel == case.adapter.channel().as_str()).expect(name);
        let text = format!("{}\n{}", arrived.title.as_deref().unwrap_or_default(), arrived.body);
        assert!(text.contains(&message.body), "{name}: {text}");
        if case.adapter.channel() != Channel::Kakao && case.adapter.channel() != Channel::Sms {
            assert!(text.contains(&message.title), "{name}: {text}");
        }
        let url = &message.link.as_ref().expect("a link").url;
        let followed = arrived.body.contains(url) || arrived.links.iter().any(|link| link.url == *url);
        assert!(followed, "{name}: {arrived:?}");
    }
}

#[tokio::test]
async fn a_permanent_rejection_has_its_code() {
    let outside = Outside::start().await;
    for case in outside.cases(LONG_TIMEOUT) {
        let (failure, code) = case.never.clone();
        let failure = Failure { message: "no: 010-1234-5678 kim@example.com dQw4:APA91b-_x".into(), ..failure };
        outside.switch(&case, Mode::Fail(failure), Reach::Next(1)).await;
        let message = case.message("never");
        match case.adapter.send(&message).await {
            SendOutcome::Rejected { code: reported, message: text } => {
                assert_eq!(reported, code, "{}", case.adapter.name());
                // Only the recipient's own address is redacted.
                let hyphens = case.to.as_phone().is_some() && text.contains("010-1234-5678");
                assert!(!hyphens && !text.contains(&case.inbox), "{text}");
            }
            other => panic!("{}: {other:?}", case.adapter.name()),
        }
        assert_eq!(outside.arrived(&case, &message), 0);
        // The next one is not affected.
        case.send_accepted(&message).await;
    }
}

#[tokio::test]
async fn a_temporary_rejection_has_its_delay() {
    let outside = Outside::start().await;
    for case in outside.cases(LONG_TIMEOUT) {
        let (failure, wait) = case.not_now.clone();
        outside.switch(&case, Mode::Fail(failure), Reach::Next(1)).await;
        let message = case.message("later");
        let outcome = case.adapter.send(&message).await;
        assert!(
            matches!(&outcome, SendOutcome::Later { after, .. } if *after == wait),
            "{}: {outcome:?}",
            case.adapter.name()
        );
        case.send_accepted(&message).await;
        assert_eq!(outside.arrived(&case, &message), 1, "{}", case.adapter.name());
    }
}

#[tokio::test]
async fn addresses_that_are_gone_are_unregistered() {
    let outside = Outside::start().await;
    for case in outside.cases(LONG_TIMEOUT) {
        let Some(failure) = case.gone.clone() else { continue };
        outside.switch(&case, Mode::Fail(failure), Reach::Next(1)).await;
        let outcome = case.adapter.send(&case.message("gone")).await;
        assert_eq!(outcome, SendOutcome::Unregistered, "{}", case.adapter.name());
    }
    // The same, with addresses that the fakes have unregistered.
    post(&outside, "/fake/fcm/unregister", r#"{"token":"dQw4:APA91b-_x"}"#).await;
    post(&outside, "/fake/smtp/unregister", r#"{"address":"Kim@Example.com"}"#).await;
    for case in outside.cases(LONG_TIMEOUT).iter().filter(|case| case.gone.is_some()) {
        let outcome = case.adapter.send(&case.message("gone")).await;
        assert_eq!(outcome, SendOutcome::Unregistered, "{}", case.adapter.name());
    }
}

/// Each adapter has its own fakes, so that all can wait for their timeouts at the same time.
#[tokio::test]
async fn a_timeout_is_unknown_until_a_query() {
    let count = Outside::start().await.cases(SHORT_TIMEOUT).len();
    let mut cases = Vec::new();
    for index in 0..count {
        let outside = Outside::start().await;
        cases.push((outside.cases(SHORT_TIMEOUT).remove(index), outside));
    }
    let checks = cases.into_iter().map(async |(case, outside)| {
        let since = SystemTime::now();
        let accepted = case.message("slow");
        outside.switch(&case, Mode::Slow { ms: 3_600_000 }, Reach::Next(1)).await;
        let outcome = case.adapter.send(&accepted).await;
        assert!(matches!(outcome, SendOutcome::Unknown { .. }), "{}: {outcome:?}", case.adapter.name());
        outside.until_arrived(&case, &accepted, 1).await;
        case.check_with_long_timeout(&outside, &accepted, since, true).await;

        let lost = case.message("lost");
        outside.switch(&case, Mode::Timeout, Reach::Next(1)).await;
        let outcome = case.adapter.send(&lost).await;
        assert!(matches!(outcome, SendOutcome::Unknown { .. }), "{}: {outcome:?}", case.adapter.name());
        case.check_with_long_timeout(&outside, &lost, since, false).await;
    });
    futures::future::join_all(checks).await;
}

#[tokio::test]
async fn a_reset_after_acceptance_is_unknown_until_a_query() {
    let outside = Outside::start().await;
    for case in outside.cases(LONG_TIMEOUT) {
        let (message, since) = (case.message("reset"), SystemTime::now());
        outside.switch(&case, Mode::ResetAfterAccept, Reach::Next(1)).await;
        let outcome = case.adapter.send(&message).await;
        assert!(matches!(outcome, SendOutcome::Unknown { .. }), "{}: {outcome:?}", case.adapter.name());
        assert_eq!(outside.arrived(&case, &message), 1, "{}", case.adapter.name());
        case.check_query(&message, since, true).await;
    }
}

#[tokio::test]
async fn an_unreachable_provider_has_certainly_not_sent() {
    let outside = Outside::start().await;
    for case in outside.cases(LONG_TIMEOUT) {
        outside.switch(&case, Mode::Refuse, Reach::All).await;
        let message = case.message("refused");
        let outcome = case.adapter.send(&message).await;
        assert!(matches!(&outcome, SendOutcome::Later { .. }), "{}: {outcome:?}", case.adapter.name());
        let found = case.find(&message, SystemTime::now()).await;
        assert!(matches!(found, FindOutcome::CannotTell { .. }), "{}: {found:?}", case.adapter.name());
        outside.fakes.switches().reset(case.fake).await.expect("reset");
        case.send_accepted(&message).await;
        assert_eq!(outside.arrived(&case, &message), 1, "{}", case.adapter.name());
    }
}

#[tokio::test]
async fn many_at_a_time_all_arrive() {
    let outside = Outside::start().await;
    outside.fakes.rates().enforce(false);
    for case in outside.cases(LONG_TIMEOUT) {
        let before = outside.fakes.inbox().at(&case.inbox).len();
        let messages: Vec<_> = (0..60).map(|number| case.message(&format!("many-{number}"))).collect();
        let outcomes = futures::future::join_all(messages.iter().map(|message| case.adapter.send(message))).await;
        for outcome in outcomes {
            assert!(matches!(outcome, SendOutcome::Accepted { .. }), "{}: {outcome:?}", case.adapter.name());
        }
        assert_eq!(outside.fakes.inbox().at(&case.inbox).len() - before, 60, "{}", case.adapter.name());
    }
}

#[tokio::test]
async fn a_message_whose_deadline_has_passed_is_not_sent() {
    let outside = Outside::start().await;
    for case in outside.cases(LONG_TIMEOUT) {
        let (late, timely, now) = (case.message("late"), case.message("timely"), tokio::time::Instant::now());
        let outcomes = tokio::join!(
            case.adapter.send_before(&late, now - SHORT_TIMEOUT),
            case.adapter.send_before(&timely, now + LONG_TIMEOUT)
        );
        assert!(matches!(outcomes, (None, Some(SendOutcome::Accepted { .. }))), "{outcomes:?}");
        let arrived = outside.fakes.inbox().at(&case.inbox);
        assert_eq!(arrived.iter().filter(|one| one.channel == case.adapter.channel().as_str()).count(), 1);
    }
}

#[tokio::test]
async fn addresses_of_another_kind_are_refused_without_a_call() {
    let outside = Outside::start().await;
    let cases = outside.cases(LONG_TIMEOUT);
    for case in &cases {
        for other in cases.iter().filter(|other| other.to != case.to) {
            let message = Message { to: other.to.clone(), ..case.message("kind") };
            let outcome = case.adapter.send(&message).await;
            let refused = matches!(&outcome, SendOutcome::Rejected { code, .. } if code == "invalid_message");
            assert!(refused, "{}: {outcome:?}", case.adapter.name());
        }
    }
    let calls: u64 = outside.fakes.switches().list().iter().map(|status| status.seen).sum();
    assert_eq!(calls, 0);
}

#[tokio::test]
async fn wrong_credentials_are_rejections_of_the_account() {
    let outside = Outside::start().await;
    let cases = outside.cases(LONG_TIMEOUT);
    let rejected = |outcome: SendOutcome| match outcome {
        SendOutcome::Rejected { code, message } => {
            assert!(!message.contains("wrong-secret"), "{message}");
            code
        }
        other => panic!("{other:?}"),
    };
    let sms = outside.solapi(LONG_TIMEOUT, "wrong-secret").sms();
    assert_eq!(rejected(sms.send(&cases[1].message("key")).await), "SignatureDoesNotMatch");
    let smtp = outside.smtp(LONG_TIMEOUT, Some("wrong-secret"));
    assert_eq!(rejected(smtp.send(&cases[4].message("key")).await), "not_admitted");
    assert!(sms.is_about_account("SignatureDoesNotMatch") && smtp.is_about_account("not_admitted"));
    let switch = Switch::new(fakes::fcm::NAME, Mode::Fail(Failure::new(400, "invalid_grant"))).call("token");
    outside.fakes.switches().set(switch).await.expect("a switch");
    assert_eq!(rejected(cases[2].adapter.send(&cases[2].message("key")).await), "HTTP 400");
}
