//! SOLAPI's text messages and KakaoTalk notifications.

use super::*;

/// Fails if simultaneous messages go one by one, if one rejection fails the others, or if a recipient gets only one of
/// two messages.
#[tokio::test]
async fn simultaneous_messages_share_one_call() {
    let outside = Outside::start().await;
    let sms = &outside.cases(LONG_TIMEOUT)[1];
    outside.switch(sms, Mode::Ok, Reach::All).await;
    let calls = || outside.calls(fakes::solapi::NAME);
    // 1061: the recipient has opted out.
    outside.fakes.solapi().end_with("010-1111-0003", "", "1061", true).expect("a result");
    let to = |number: usize| Address::phone(&format!("010-1111-{:04}", number / 2)).expect("a number");
    let messages: Vec<_> =
        (0..60).map(|number| Message { to: to(number), ..sms.message(&format!("of-{number}")) }).collect();
    let send = || futures::future::join_all(messages.iter().map(|message| sms.adapter.send(message)));
    for (number, outcome) in send().await.into_iter().enumerate() {
        match outcome {
            SendOutcome::Rejected { code, .. } => assert_eq!((code.as_str(), number / 2), ("1061", 3)),
            outcome => assert!(matches!(outcome, SendOutcome::Accepted { .. }) && number / 2 != 3, "{outcome:?}"),
        }
    }
    assert!(calls() < 6, "{} calls for 60 messages", calls());
    assert_eq!(outside.fakes.inbox().at("010-1111-0004").len(), 2);

    // The rejection of a whole call is not blamed on its messages.
    outside.switch(sms, Mode::Fail(Failure::new(400, "ValidationError")), Reach::Next(1)).await;
    let accepted = send().await.into_iter().filter(|outcome| matches!(outcome, SendOutcome::Accepted { .. })).count();
    assert_eq!(accepted, 58);
    assert_eq!(outside.fakes.inbox().at("010-1111-0004").len(), 4);
}

#[tokio::test]
async fn one_invalid_message_does_not_fail_its_batch() {
    let outside = Outside::start().await;
    let sms = &outside.cases(LONG_TIMEOUT)[1];
    // The batch, its first half, its first quarter, and its first message.
    outside.switch(sms, Mode::Fail(Failure::new(400, "ValidationError")), Reach::Next(4)).await;
    let messages: Vec<_> = (0..8).map(|number| sms.message(&format!("of-{number}"))).collect();
    let outcomes = futures::future::join_all(messages.iter().map(|message| sms.adapter.send(message))).await;
    assert!(matches!(outcomes[0], SendOutcome::Rejected { .. }), "{outcomes:?}");
    assert_eq!(outside.fakes.inbox().at(&sms.inbox).len(), 7);
}

#[tokio::test]
async fn the_default_pace_stays_within_the_limits_of_solapi() {
    let outside = Outside::start().await;
    let limits = fakes::solapi::Limits { send_calls: Some(100), read_calls: Some(20), ..Default::default() };
    outside.fakes.solapi().limit(limits);
    let sms =
        solapi::Solapi::new(outside.solapi_config(LONG_TIMEOUT, fakes::solapi::API_SECRET)).expect("an account").sms();
    let message = outside.cases(LONG_TIMEOUT)[1].message("paced");
    let sends = async {
        for _ in 0..102 {
            assert!(matches!(sms.send(&message).await, SendOutcome::Accepted { .. }));
        }
    };
    let reads = async {
        for _ in 0..11 {
            sms.query("other", &Address::phone("010-9999-0000").expect("a number"), SystemTime::now()).await;
            sms.result("M-missing").await;
        }
    };
    tokio::join!(sends, reads);
    assert_eq!(outside.fakes.solapi().throttled(), 0);
}

#[tokio::test]
async fn calls_over_the_limit_of_solapi_are_repeated_after_the_wait() {
    let outside = Outside::start().await;
    post(&outside, "/fake/solapi/limits", r#"{"sendCalls":1,"readCalls":1}"#).await;
    let sms = &outside.cases(LONG_TIMEOUT)[1];
    let (first, second, since) = (sms.message("first"), sms.message("second"), SystemTime::now());
    sms.adapter.send(&first).await;
    sms.check_query(&first, since, true).await;
    let (outcome, ()) = tokio::join!(sms.adapter.send(&second), sms.check_query(&first, since, true));
    assert!(matches!(outcome, SendOutcome::Accepted { .. }), "{outcome:?}");
    assert!(outside.fakes.solapi().throttled() <= 2, "no call is repeated before its wait is over");
}

/// Fails if an accepted KakaoTalk message has no fallback, or if a query does not find the text message that replaces
/// it.
#[tokio::test]
async fn a_kakao_message_that_fails_later_is_replaced_by_a_text() {
    let outside = Outside::start().await;
    let kakao = &outside.cases(LONG_TIMEOUT)[0];
    let end = |kind: &str, code: &str| outside.fakes.solapi().end_with("010-1234-5678", kind, code, false);
    // 3104: not a KakaoTalk user.
    end("ATA", "3104").expect("a result");
    let since = SystemTime::now();
    let message = kakao.message("replaced");
    kakao.send_accepted(&message).await;
    let received = outside.fakes.inbox().at(&kakao.inbox);
    assert_eq!((received.len(), received[0].channel), (1, "sms"));
    assert!(received[0].body.starts_with(&message.body), "{}", received[0].body);
    assert!(received[0].body.ends_with(&message.link.as_ref().expect("a link").url), "{}", received[0].body);
    kakao.check_query(&message, since, true).await;

    // 3043: the phone is off, so the text message fails too.
    end("LMS", "3043").expect("a result");
    end("SMS", "3043").expect("a result");
    let message = kakao.message("neither");
    kakao.send_accepted(&message).await;
    let found = kakao.find(&message, since).await;
    assert!(matches!(found, FindOutcome::Found { delivered: Some(false), .. }), "{found:?}");
    assert_eq!(outside.fakes.inbox().at(&kakao.inbox).len(), 1);
}

/// Fails if the recipient's number reaches logs and records through an error text that repeats the query.
#[tokio::test]
async fn a_failed_search_for_a_replacement_does_not_reveal_the_number() {
    let outside = Outside::start().await;
    let kakao = &outside.cases(LONG_TIMEOUT)[0];
    // 3104: not a KakaoTalk user.
    outside.fakes.solapi().end_with("010-1234-5678", "ATA", "3104", false).expect("a result");
    let SendOutcome::Accepted { provider_id } = kakao.adapter.send(&kakao.message("replaced")).await else {
        panic!("the message was not accepted");
    };
    // Every second read fails: the lookup by id succeeds, and the search by number does not.
    let failure = Failure { message: "cannot list to=01012345678".into(), ..Failure::new(400, "ValidationError") };
    let switch = Switch::new(kakao.fake, Mode::Fail(failure)).call("list").reach(Reach::Millionths(500_000));
    outside.fakes.switches().set(switch).await.expect("a switch");
    let outcome = kakao.adapter.result(&provider_id).await;
    let FindOutcome::CannotTell { reason } = outcome else { panic!("{outcome:?}") };
    assert!(reason.message.contains("cannot list to=(address)") && !reason.message.contains("12345678"), "{reason}");
}

/// Fails if an unsupported character makes SOLAPI reject a text: an emoji in a name would get the gift refunded.
#[tokio::test]
async fn unsupported_characters_are_transliterated() {
    let outside = Outside::start().await;
    // 3104: not a KakaoTalk user.
    outside.fakes.solapi().end_with("010-1234-5678", "ATA", "3104", false).expect("a result");
    for case in &outside.cases(LONG_TIMEOUT)[..2] {
        let body = "[보신각] 민지💕님의 선물 Häagen-Dazs.";
        let long = format!("{body} {}", "가".repeat(60));
        for (key, body, title) in [("short", body, "🎁"), ("long", &long, "🎁 선물"), ("untitled", &long, "🎁")]
        {
            let message = Message { title: title.into(), body: body.into(), ..case.message(key) };
            case.send_accepted(&message).await;
            let received = outside.fakes.inbox().at(&case.inbox);
            let text = &received.last().expect("a text").body;
            assert!(text.starts_with("[보신각] 민지님의 선물 Haagen-Dazs."), "{text}");
        }
    }
}

/// Fails if a text message to another country is rejected, goes to a Korean number, or is not found by a query.
#[tokio::test]
async fn text_messages_leave_the_country_and_kakao_messages_do_not() {
    let outside = Outside::start().await;
    let cases = outside.cases(LONG_TIMEOUT);
    let to = Address::phone("+1 415 555 0100").expect("a number");
    let abroad = |case: &Case| Message { to: to.clone(), ..case.message("abroad") };
    let since = SystemTime::now();
    let refused = cases[0].adapter.send(&abroad(&cases[0])).await;
    assert!(matches!(&refused, SendOutcome::Rejected { code, .. } if code == "invalid_message"), "{refused:?}");
    let sms = abroad(&cases[1]);
    cases[1].send_accepted(&sms).await;
    assert_eq!(outside.fakes.inbox().at("+1 415 555 0100").len(), 1);
    cases[1].check_query(&sms, since, true).await;
}

#[tokio::test]
async fn a_message_is_found_behind_many_others() {
    let outside = Outside::start().await;
    let sms = &outside.cases(LONG_TIMEOUT)[1];
    let since = SystemTime::now();
    let wanted = sms.message("wanted");
    sms.send_accepted(&wanted).await;
    let others: Vec<_> = (0..150).map(|number| sms.message(&format!("other-{number}"))).collect();
    futures::future::join_all(others.iter().map(|message| sms.adapter.send(message))).await;
    sms.check_query(&wanted, since, true).await;
    // Messages from long before `not_before` are not searched.
    let found = sms.find(&wanted, since + Duration::from_secs(3_600)).await;
    assert_eq!(found, FindOutcome::NotFound);
}

#[tokio::test]
async fn repeated_reports_have_the_same_content() {
    let outside = Outside::start().await;
    let (sender, mut bodies) = tokio::sync::mpsc::channel::<Vec<u8>>(16);
    let take = move |body: bytes::Bytes| async move { sender.send(body.to_vec()).await.unwrap_or_default() };
    let app = axum::Router::new().fallback(take);
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("http://{}/reports", listener.local_addr().expect("an address"));
    let server = tokio::spawn(async move { axum::serve(listener, app).await.unwrap_or(()) });
    post(&outside, "/fake/solapi/reports", &format!(r#"{{"url":"{url}","copies":2}}"#)).await;
    let sms = &outside.cases(LONG_TIMEOUT)[1];
    let message = sms.message("reported");
    let SendOutcome::Accepted { provider_id } = sms.adapter.send(&message).await else { panic!("accepted") };
    let mut reports = BTreeMap::new();
    for copy in 0..2 {
        let body = bodies.recv().await.expect("a report");
        for report in solapi::parse_reports(&body).expect("readable") {
            let facts = (report.tag, report.delivered);
            let before = reports.insert(report.provider_id, facts.clone());
            assert!(copy == 0 || before == Some(facts));
        }
    }
    assert_eq!(reports, BTreeMap::from([(provider_id, (Some(tag(&message.idempotency_key)), Some(true)))]));
    server.abort();
}
