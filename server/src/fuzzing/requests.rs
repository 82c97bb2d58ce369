//! Fuzzes requests. The state machine must accept what validation accepts, and every rejection must be a valid client
//! error.
//!
//! The first byte of an input selects the type of the request. A `bool` result tells the fuzzer whether the input was
//! accepted. Arguments such as `"items[3]."` and `""` are prefixes for the field names in errors.

use std::sync::LazyLock;

use bytes::Bytes;
use node::cluster::protocol::{ClockReport, WireFormat};
use node::error::Error;
use node::replica::routing;
use node::validate::Violations;
use node::wire::{self, DurationBoundsMs};
use prost::Message;
use proto::admin::v1 as admin;
use proto::v1;
use scheduler::command::{Command, CommandKind, Entry, SetTopic};
use scheduler::domain::NoDomain;
use scheduler::machine::{FEATURE_LEVEL, Machine};
use scheduler::memory::MemoryStore;
use scheduler::overlay::Overlay;
use scheduler::read::{self, Cursor, ListQuery};
use scheduler::record;
use scheduler::reply::{Refusal, Reply};
use scheduler::time::{Delay, Timestamp};
use scheduler::wheel::forecast::ForecastGrid;
use services::convert;
use services::executors::service::parse_hello;
use services::triggers::dead_letters::{decode_position, encode_position};
use services::triggers::list::{PageToken, filter_to_query};
use services::triggers::watch::{encode_cursor, parse_cursor};

use super::ZONES;

/// The timestamp of the entry that contains a command.
const NOW_MS: u64 = 1_800_000_000_000;

const PARTITIONS: u32 = 4;

/// Decodes a message, and checks that it survives a round trip.
fn decode_checked<M: Message + Default + PartialEq + std::fmt::Debug>(bytes: &[u8]) -> Option<M> {
    let message = M::decode(bytes).ok()?;
    let round_trip = M::decode(&message.encode_to_vec()[..]).expect("what was written is read");
    assert!(round_trip == message, "{message:?} was read again as {round_trip:?}");
    Some(message)
}

/// Returns the accepted value. For a rejection, checks that the client would get a usable error.
fn accepted_value<T>(result: Result<T, Error>) -> Option<T> {
    match result {
        Ok(accepted) => Some(accepted),
        Err(error) => {
            if let Error::Invalid(violations) = &error {
                assert!(
                    !violations.is_empty() && violations.iter().all(|violation| !violation.field.is_empty()),
                    "a field each"
                );
                assert!(violations.iter().all(|violation| violation.description.len() < 4_096), "in a few words");
            }
            let status = tonic::Status::from(error);
            assert!(
                !matches!(status.code(), tonic::Code::Ok | tonic::Code::Internal | tonic::Code::Unknown),
                "{status}"
            );
            None
        }
    }
}

/// Applies a validated command, and checks that the state machine does not reject it as invalid. Always returns true,
/// which tells the fuzzer that the input was accepted.
fn assert_applies(kind: CommandKind) -> bool {
    let store = MemoryStore::default();
    let mut machine = Machine::new(NoDomain);
    let entry = Entry { time: NOW_MS, commands: vec![Command { kind: Some(kind) }], feature_level: FEATURE_LEVEL };
    let mut overlay = Overlay::new(&store);
    let applied =
        machine.apply(1, Bytes::from(entry.encode_to_vec()), &mut overlay).expect("a command that was accepted");
    let is_rejected = matches!(&applied.replies[..], [Reply::Refused(Refusal::Invalid { .. })]);
    assert!(!is_rejected, "accepted here and refused there: {:?}", applied.replies);
    true
}

pub(super) fn fuzz_writes(input: &[u8]) -> bool {
    let Some((request_type, bytes)) = input.split_first() else { return false };
    let accepted = match request_type % 12 {
        0 => decode_checked::<v1::ScheduleRequest>(bytes).and_then(|request| {
            assert!(routing::partition_of(&request.namespace, &request.id, PARTITIONS) < PARTITIONS);
            accepted_value(convert::validate_schedule(request, &ZONES, "items[3]."))
                .map(|scheduled| CommandKind::Schedule(scheduled.command))
        }),
        1 => decode_checked(bytes)
            .and_then(|request| accepted_value(convert::cancel_command(request, "")).map(CommandKind::Cancel)),
        2 => decode_checked(bytes).and_then(|request| {
            accepted_value(convert::reschedule_command(request, &ZONES)).map(CommandKind::Reschedule)
        }),
        3 => decode_checked(bytes)
            .and_then(|request| accepted_value(convert::run_now_command(request)).map(CommandKind::RunNow)),
        4 => decode_checked(bytes).and_then(|request| {
            accepted_value(convert::requeue_command(&commerce::CommerceExtension, request)).map(CommandKind::Requeue)
        }),
        5 => decode_checked(bytes).and_then(|request| {
            accepted_value(convert::drop_dead_letter_command(&commerce::CommerceExtension, request))
                .map(CommandKind::Drop)
        }),
        6 => decode_checked::<v1::UpdateTopicRequest>(bytes).and_then(fuzz_update_topic),
        7 => return decode_checked::<v1::CompleteRequest>(bytes).is_some_and(fuzz_complete),
        8 => {
            return decode_checked::<v1::Hello>(bytes)
                .is_some_and(|hello| accepted_value(parse_hello(hello)).is_some());
        }
        9 => {
            return decode_checked::<v1::HeldLease>(bytes).is_some_and(|lease| {
                let Some(held) = accepted_value(convert::parse_lease(lease, "held[0]")) else { return false };
                let round_trip = convert::parse_lease(convert::lease_to_proto_without_progress(held.clone()), "")
                    .expect("what was accepted");
                // A lease in a response does not carry the job's progress.
                assert_eq!(round_trip, scheduler::dispatcher::ExecutorLeaseRef { progress: None, ..held });
                true
            });
        }
        10 => {
            let Some(batch) = decode_checked::<v1::BatchScheduleRequest>(bytes) else { return false };
            let mut violations = Violations::new();
            violations.check_batch_size("items", batch.items.len());
            let accepted = accepted_value(violations.into_result(())).is_some();
            for (index, item) in batch.items.into_iter().take(8).enumerate() {
                if let Some(scheduled) =
                    accepted_value(convert::validate_schedule(item, &ZONES, &format!("items[{index}].")))
                {
                    assert_applies(CommandKind::Schedule(scheduled.command));
                }
            }
            return accepted;
        }
        _ => return decode_checked::<v1::WorkRequest>(bytes).is_some_and(|request| request.message.is_some()),
    };
    accepted.is_some_and(assert_applies)
}

fn fuzz_update_topic(request: v1::UpdateTopicRequest) -> Option<CommandKind> {
    let mut violations = Violations::new();
    let namespace = violations.check_namespace_or_default("namespace", request.namespace);
    violations.check_topic("name", &request.name);
    accepted_value(violations.into_result(()))?;
    let defaults = record::default_topic_settings();
    let settings = accepted_value(convert::updated_topic_settings(&defaults, &request.limits.unwrap_or_default()))?;
    for partition in 0..PARTITIONS {
        let share = node::cluster::shares::settings_with_even_share(&settings, partition, PARTITIONS);
        let command =
            SetTopic { namespace: namespace.clone(), topic: request.name.clone(), version: 1, settings: Some(share) };
        assert_applies(CommandKind::SetTopic(command));
    }
    let settings = Some(node::cluster::shares::settings_with_even_share(&settings, 0, PARTITIONS));
    Some(CommandKind::SetTopic(SetTopic { namespace, topic: request.name, version: 1, settings }))
}

fn fuzz_complete(request: v1::CompleteRequest) -> bool {
    let mut accepted = false;
    for (index, outcome) in request.outcomes.into_iter().take(16).enumerate() {
        // The index serves as the outcome's sequence number.
        let parsed = convert::parse_outcome(&commerce::CommerceExtension, outcome, index as u64, FEATURE_LEVEL);
        accepted |= accepted_value(parsed).is_some();
    }
    accepted
}

/// Rows with a few triggers in them.
static SAMPLE_STORE: LazyLock<MemoryStore> = LazyLock::new(|| {
    let mut store = MemoryStore::default();
    let mut machine = Machine::new(NoDomain);
    let schedule = |number: u64| {
        let when = v1::when::When::At(prost_types::Timestamp { seconds: (NOW_MS / 1_000 + number) as i64, nanos: 0 });
        let request = v1::ScheduleRequest {
            id: format!("order-{number}"),
            topic: format!("topic-{}", number % 3),
            when: Some(v1::When { when: Some(when) }),
            labels: [("kind".to_owned(), format!("{}", number % 2))].into(),
            ..Default::default()
        };
        let command = convert::validate_schedule(request, &ZONES, "").expect("allowed").command;
        Command { kind: Some(CommandKind::Schedule(command)) }
    };
    for (index, time) in [(1, NOW_MS), (2, NOW_MS + 5_000)] {
        let commands = if index == 1 { (0..20).map(schedule).collect() } else { Vec::new() };
        let entry = Entry { time, commands, feature_level: FEATURE_LEVEL };
        store.apply(&mut machine, index, Bytes::from(entry.encode_to_vec())).expect("allowed");
    }
    store
});

pub(super) fn fuzz_reads(input: &[u8]) -> bool {
    let Some((request_type, bytes)) = input.split_first() else { return false };
    match request_type % 6 {
        0 => decode_checked::<v1::ListRequest>(bytes).is_some_and(fuzz_list),
        1 => decode_checked::<v1::ListDeadLettersRequest>(bytes).is_some_and(fuzz_list_dead_letters),
        2 => decode_checked::<v1::WatchRequest>(bytes).is_some_and(fuzz_watch),
        3 => decode_checked::<v1::ForecastRequest>(bytes).is_some_and(fuzz_forecast),
        4 => decode_checked::<admin::AdvanceClockRequest>(bytes).is_some(),
        _ => {
            // The eight zero bytes are the report's wall time.
            let Ok(report) = ClockReport::from_bytes(&[&[0; 8][..], bytes].concat()) else { return false };
            assert!(report.canary_ages.iter().all(|(_, age)| age.as_millis() <= u32::MAX.into()));
            // The rest has eight bytes for each partition: its number, and the age of its last canary.
            report.canary_ages.len() == bytes.len() / 8
        }
    }
}

/// Parses a page token, and checks that it survives a round trip.
fn parse_page_token<C: Copy + PartialEq + std::fmt::Debug>(
    violations: &mut Violations,
    text: &str,
    decode_page_cursor: impl Fn(&[u8]) -> Option<C>,
    encode_page_cursor: impl FnOnce(C) -> Vec<u8>,
) -> PageToken<C> {
    let token = PageToken::parse(violations, "page_token", text, PARTITIONS as usize, &decode_page_cursor);
    assert!(token.partition < PARTITIONS);
    let round_trip = PageToken::parse(
        &mut Violations::new(),
        "page_token",
        &token.encode(encode_page_cursor),
        PARTITIONS as usize,
        &decode_page_cursor,
    );
    assert_eq!(round_trip, token);
    token
}

fn fuzz_list(request: v1::ListRequest) -> bool {
    let mut violations = Violations::new();
    let namespace = violations.check_namespace_or_default("namespace", request.namespace);
    let limit = violations.check_page_size("page_size", request.page_size);
    let query = filter_to_query(&mut violations, namespace, request.filter.unwrap_or_default());
    let token =
        parse_page_token(&mut violations, &request.page_token, Cursor::from_bytes, |cursor| cursor.to_bytes().to_vec());
    if accepted_value(violations.into_result(())).is_none() {
        return false;
    }
    let query = ListQuery { limit, ..query };
    let mut after = token.after;
    for _ in 0..100 {
        let page = read::list(&*SAMPLE_STORE, &query, after).expect("rows can be read");
        assert!(
            page.items.len() <= limit && page.items.iter().all(|view| query.matches_except_namespace_and_topic(view))
        );
        assert!(page.next_cursor.is_none_or(|next| Some(next) != after), "a page that goes nowhere");
        after = page.next_cursor;
        if after.is_none() {
            return true;
        }
    }
    panic!("20 triggers on more than 100 pages");
}

fn fuzz_list_dead_letters(request: v1::ListDeadLettersRequest) -> bool {
    let mut violations = Violations::new();
    let namespace = violations.check_namespace_or_default("namespace", request.namespace);
    if !request.topic.is_empty() {
        violations.check_topic("topic", &request.topic);
    }
    let limit = violations.check_page_size("page_size", request.page_size);
    let token = parse_page_token(&mut violations, &request.page_token, decode_position, encode_position);
    if accepted_value(violations.into_result(())).is_none() {
        return false;
    }
    let topic = Some(request.topic).filter(|topic| !topic.is_empty());
    let query = ListQuery { topic, limit, ..ListQuery::of_dead_letters(&namespace) };
    // The page ends after about 1,000 scanned rows.
    let page = read::list_by_time(&*SAMPLE_STORE, &query, token.after, 1_000).expect("rows can be read");
    assert!(page.items.is_empty() && page.next.is_none());
    true
}

fn fuzz_watch(request: v1::WatchRequest) -> bool {
    let mut violations = Violations::new();
    let namespace = violations.check_namespace_or_default("namespace", request.namespace);
    let query = filter_to_query(&mut violations, namespace, request.filter.unwrap_or_default());
    let positions = parse_cursor(&request.cursor);
    violations.require(positions.is_some(), "cursor", || "expected the cursor of an earlier event".into());
    if let Some(positions) = &positions {
        assert_eq!(parse_cursor(&encode_cursor(positions)).as_ref(), Some(positions));
    }
    if accepted_value(violations.into_result(())).is_none() {
        return false;
    }
    let page = read::list(&*SAMPLE_STORE, &query, None).expect("rows can be read");
    assert!(page.items.iter().all(|view| query.matches_except_namespace_and_topic(view)));
    true
}

fn fuzz_forecast(request: v1::ForecastRequest) -> bool {
    let mut violations = Violations::new();
    let any_duration = DurationBoundsMs(1, u64::MAX);
    let step = request.step.map(|step| wire::delay_from_proto(&mut violations, "step", &step, any_duration));
    let step = step.unwrap_or(Delay::from_millis(60_000));
    let span = request.span.map(|span| wire::delay_from_proto(&mut violations, "span", &span, any_duration));
    let span = span.unwrap_or(Delay::from_millis(step.as_millis().saturating_mul(60)));
    if accepted_value(violations.into_result(())).is_none() {
        return false;
    }
    let Ok(grid) = ForecastGrid::new(Timestamp::from_millis(NOW_MS), step, span) else { return false };
    assert!(grid.start() <= Timestamp::from_millis(NOW_MS) && grid.end() > grid.start(), "{grid:?}");
    true
}
