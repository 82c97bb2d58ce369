//! The calls to SOLAPI during a burst, and during the delivery checks after it.

use futures::future::join_all;

use super::*;

/// The most messages in one call with the default limit of send calls.
const LARGEST_CALL: usize = 1_375;

/// Returns an account with the default limit of send calls, whose reads do not wait.
fn account(outside: &Outside) -> solapi::Solapi {
    let config = outside.solapi_config(LONG_TIMEOUT, fakes::solapi::API_SECRET);
    solapi::Solapi::with_limits(config, solapi::Limits::new(100, 1_000_000)).expect("an account")
}

fn phone(number: usize) -> String {
    format!("010-1111-{number:04}")
}

fn messages(outside: &Outside, count: usize) -> Vec<Message> {
    let case = &outside.cases(LONG_TIMEOUT)[1];
    let to = |number| Address::phone(&phone(number)).expect("a number");
    (0..count).map(|number| Message { to: to(number), ..case.message(&format!("of-{number}")) }).collect()
}

/// Sends messages at once, and returns their ids.
async fn send_all(provider: &impl MessageProvider, messages: &[Message]) -> Vec<String> {
    let outcomes = tokio::task::unconstrained(join_all(messages.iter().map(|message| provider.send(message)))).await;
    let id = |outcome| match outcome {
        SendOutcome::Accepted { provider_id } => provider_id,
        other => panic!("{other:?}"),
    };
    outcomes.into_iter().map(id).collect()
}

async fn count_reads(outside: &Outside) {
    let switch = Switch::new(fakes::solapi::NAME, Mode::Ok).call("list");
    outside.fakes.switches().set(switch).await.expect("a switch");
}

#[tokio::test]
async fn all_messages_of_the_largest_call_are_found_after_its_response_was_lost() {
    let outside = Outside::start().await;
    let sms = account(&outside).sms();
    let messages = messages(&outside, LARGEST_CALL + 1);
    let began = SystemTime::now();
    outside.switch(&outside.cases(LONG_TIMEOUT)[1], Mode::ResetAfterAccept, Reach::Next(1)).await;
    let outcomes = tokio::task::unconstrained(join_all(messages.iter().map(|message| sms.send(message)))).await;
    let in_doubt = outcomes.iter().filter(|outcome| matches!(outcome, SendOutcome::Unknown { .. })).count();
    assert_eq!(in_doubt, LARGEST_CALL);

    count_reads(&outside).await;
    let searches = messages.iter().map(|message| sms.query(&message.idempotency_key, &message.to, began));
    assert!(join_all(searches).await.iter().all(|found| matches!(found, FindOutcome::Found { .. })));
    assert!(outside.calls(fakes::solapi::NAME) <= 40, "{} reads", outside.calls(fakes::solapi::NAME));
    assert_eq!(outside.fakes.inbox().count_at((0..messages.len()).map(phone)), messages.len());
}

#[tokio::test]
async fn a_backlog_of_checks_reads_whole_groups_and_misses_no_failure() {
    let outside = Outside::start().await;
    let kakao = account(&outside).kakao(fakes::solapi::PF_ID).expect("a channel");
    let end_with =
        |number, kind, code| outside.fakes.solapi().end_with(&phone(number), kind, code, false).expect("set");
    // Text messages replace all three, but one fails too, and one is pending.
    end_with(900, "ATA", "3105");
    end_with(1_000, "", "3047");
    end_with(1_100, "ATA", "3104");
    end_with(1_100, "LMS", "3000");
    end_with(1_100, "SMS", "3000");
    let ids = send_all(&kakao, &messages(&outside, 4 * LARGEST_CALL)).await;

    count_reads(&outside).await;
    let mut outcomes = Vec::new();
    // With so few checks at a time, only one lookup is in flight, as it is under the default limit of reads.
    for part in ids.chunks(100) {
        outcomes.extend(tokio::task::unconstrained(join_all(part.iter().map(|id| kakao.result(id)))).await);
    }
    for (number, outcome) in outcomes.into_iter().enumerate() {
        let delivered = match number {
            1_000 => Some(false),
            1_100 => None,
            _ => Some(true),
        };
        assert_eq!(outcome, FindOutcome::Found { provider_id: ids[number].clone(), delivered }, "{number}");
    }
    // Lookups alone would need 55 reads.
    assert!(outside.calls(fakes::solapi::NAME) <= 35, "{} reads", outside.calls(fakes::solapi::NAME));
}

#[tokio::test]
async fn small_groups_are_rarely_read() {
    let outside = Outside::start().await;
    let sms = account(&outside).sms();
    let mut ids = Vec::new();
    for part in messages(&outside, 2_000).chunks(100) {
        ids.extend(send_all(&outside.solapi(LONG_TIMEOUT, fakes::solapi::API_SECRET).sms(), part).await);
    }
    count_reads(&outside).await;
    for part in ids.chunks(100) {
        tokio::task::unconstrained(join_all(part.iter().map(|id| sms.result(id)))).await;
    }
    // Each of the 20 lookups concerns a group that has nothing more to show.
    assert!(outside.calls(fakes::solapi::NAME) <= 23, "{} reads", outside.calls(fakes::solapi::NAME));
}
