//! Answers the queries of a script from the stored rows.

use scheduler::command::Label;
use scheduler::lane::Position;
use scheduler::machine::Machine;
use scheduler::read::{self, ListQuery};
use scheduler::reply::TriggerStatus;
use scheduler::store::Read;
use scheduler::time::Timestamp;

use super::{Words, show_position, show_receipt};
use crate::machine::harness::NAMESPACE;
use crate::machine::stock::Stock;

pub(super) fn answer(line: usize, text: &str, store: &dyn Read, machine: &Machine<Stock>) -> String {
    let words = Words::of(line, text);
    match words.bare[0] {
        "get" => match read::get_trigger(store, NAMESPACE, &words.id()).unwrap() {
            None => "none".to_owned(),
            Some(view) => format!(
                "{} topic={} class={:?} failed={} created={} requested={} retry-at={} error={} content={}",
                show_receipt(&view.receipt),
                view.topic,
                view.first_attempt_class,
                view.failed_attempts,
                view.first_scheduled_at.as_millis(),
                view.requested_due.map_or("-".to_owned(), |due| due.as_millis().to_string()),
                view.retry_at.map_or("-".to_owned(), |due| due.as_millis().to_string()),
                if view.last_error.is_empty() { "-".to_owned() } else { view.last_error.replace(' ', "-") },
                if view.content.is_some() { "yes" } else { "no" },
            ),
        },
        "list" => list(&words, store),
        "delivery" => {
            let view = read::get_trigger(store, NAMESPACE, &words.id()).unwrap().unwrap();
            let content = view.content.unwrap();
            let key = content.idempotency_key("ns", &view.id, view.generation);
            let no_effect = content.attempt_history.as_ref().is_some_and(|progress| progress.no_effect);
            let expired = content.attempt_history.as_ref().map_or(0, |progress| progress.expired_leases);
            format!("key={key} expired={expired} no-effect={no_effect}")
        }
        "max-run" => machine.topics().find(NAMESPACE, &words.id()).unwrap().settings.max_run_ms.to_string(),
        "dead" => {
            let mut ids = Vec::new();
            let mut after = None;
            loop {
                let limit = words.number("limit", 100) as usize;
                let topic = words.named.get("topic").map(|topic| (*topic).to_owned());
                let query = ListQuery { topic, limit, ..ListQuery::of_dead_letters(NAMESPACE) };
                let page = read::list_by_time(store, &query, after, usize::MAX).unwrap();
                assert!(page.items.len() <= limit);
                ids.extend(page.items.into_iter().map(|view| view.id));
                after = page.next;
                if after.is_none() {
                    return ids.join(" ");
                }
            }
        }
        "due" => {
            let after = words.named.get("after").map_or(Position::MIN, |value| words.position(value));
            let up_to = Position::last_possible_at(Timestamp::MAX);
            let rows = read::fired_unfinished_rows(
                store,
                words.lane(machine),
                after,
                up_to,
                words.number("limit", 100) as usize,
                1 << 20,
            )
            .unwrap();
            let mut shown: Vec<_> = rows.rows.iter().map(|row| format!("{}/{}", row.id, row.failed_attempts)).collect();
            if let Some(next) = rows.next_after {
                shown.push(format!("next={}", show_position(next)));
            }
            shown.join(" ")
        }
        "held" => {
            let positions = read::positions_in_range(
                store,
                words.lane(machine),
                Position::MIN,
                Position::last_possible_at(machine.watermark()),
                100,
            );
            positions.unwrap().into_iter().map(show_position).collect::<Vec<_>>().join(" ")
        }
        "ended" => {
            let positions = read::positions_completed_in_runs(store, words.lane(machine), Position::MIN, 100);
            positions.unwrap().into_iter().map(show_position).collect::<Vec<_>>().join(" ")
        }
        "lane" => {
            let lane = read::lane_marks(store, words.lane(machine)).unwrap();
            assert_eq!(lane, machine.topics().lane_marks(words.lane(machine)), "line {line}: the mirror differs");
            let released = lane.released.map_or("all".to_owned(), show_position);
            format!(
                "floor={} forgotten={} released={released}",
                show_position(lane.floor),
                show_position(lane.retention_floor)
            )
        }
        "counts" => {
            let topic = read::topic_by_name(store, NAMESPACE, &words.id()).unwrap().unwrap();
            let counts = read::topic_counts(store, topic.id).unwrap();
            format!(
                "scheduled={} fired={} retrying={} dead={} completed={}",
                counts.scheduled, counts.fired, counts.retrying, counts.dead_lettered, counts.completed_total
            )
        }
        "minutes" => {
            let counts = read::minute_counts(store).unwrap();
            let shown: Vec<_> = counts
                .iter()
                .map(|count| format!("{}/{:?}={}", count.minute.as_millis(), count.lane.class(), count.count))
                .collect();
            shown.join(" ")
        }
        "dues" => {
            let (from, to) = (words.number("from", 0), words.number("to", u64::MAX));
            let counts =
                read::count_by_due_time(store, Timestamp::from_millis(from), Timestamp::from_millis(to)).unwrap();
            let shown: Vec<_> = counts
                .iter()
                .map(|(due, lane, count)| format!("{}/{:?}={count}", due.as_millis(), lane.class()))
                .collect();
            shown.join(" ")
        }
        "topics" => read::topics(store)
            .unwrap()
            .iter()
            .map(|topic| format!("{}/{}", topic.name, topic.settings_version))
            .collect::<Vec<_>>()
            .join(" "),
        "rows" => {
            let tag = u8::from_str_radix(&words.id(), 16).unwrap();
            let mut count = 0;
            let mut visit = |_: &[u8], _: &[u8]| {
                count += 1;
                std::ops::ControlFlow::Continue(())
            };
            store.scan(&[tag], &[tag + 1], &mut visit).unwrap();
            count.to_string()
        }
        other => panic!("line {line}: question {other}"),
    }
}

fn list(words: &Words<'_>, store: &dyn Read) -> String {
    let label = words.named.get("label").and_then(|value| value.split_once(':'));
    let query = ListQuery {
        namespace: NAMESPACE.into(),
        topic: words.named.get("topic").map(|&name| name.to_owned()),
        states: outcomes(words),
        due_from: words.named.get("from").map(|value| Timestamp::from_millis(words.parse(value))),
        due_to: words.named.get("to").map(|value| Timestamp::from_millis(words.parse(value))),
        labels: label.map(|(key, value)| Label { key: key.into(), value: value.into() }).into_iter().collect(),
        limit: words.number("limit", 100) as usize,
        page_bytes_max: words.number("bytes", 1 << 20) as usize,
        ..ListQuery::default()
    };
    let mut ids = Vec::new();
    let mut after = None;
    loop {
        let page = read::list(store, &query, after).unwrap();
        assert!(page.items.len() <= query.limit);
        for view in page.items {
            // List and get agree, except for the fields that runs do not store.
            let same = read::get_trigger(store, NAMESPACE, &view.id).unwrap();
            if let Some(same) = same.filter(|same| same.generation == view.generation) {
                assert_eq!((&view.receipt, &view.content, view.lane), (&same.receipt, &same.content, same.lane));
            }
            ids.push(view.id);
        }
        let Some(next) = page.next_cursor else { return ids.join(" ") };
        assert_eq!(read::Cursor::from_bytes(&next.to_bytes()), Some(next));
        after = Some(next);
    }
}

fn outcomes(words: &Words<'_>) -> Vec<TriggerStatus> {
    let one = |name: &str| match name {
        "scheduled" => TriggerStatus::Scheduled,
        "fired" => TriggerStatus::Fired,
        "completed" => TriggerStatus::Completed,
        "cancelled" => TriggerStatus::Cancelled,
        "dead" => TriggerStatus::DeadLettered,
        "aborted" => TriggerStatus::Aborted,
        _ => panic!("state {name}"),
    };
    words.named.get("state").map(|names| names.split(',').map(one).collect()).unwrap_or_default()
}
