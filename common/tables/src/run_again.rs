//! "Run again": a new trigger with the content of one that has ended. The old trigger and its history stay as they are.

use std::fmt;

use proto::v1::{HistoryLevel, ScheduleRequest, Trigger, TriggerState, When, when};

use crate::message::{Audience, LocalizedMessage};

const ID_BYTES_MAX: usize = 128;
/// The labels that the server adds or counts. The new trigger belongs to no series, parent or campaign.
const DROPPED_LABELS: [&str; 5] = ["series", "debounce", "parent", "concurrency-key", "campaign"];
/// The reserved ids under which the server schedules a caller's work.
const CALLER_WORK_PREFIXES: [&str; 2] = ["bosingak.series.", "bosingak.debounce."];

/// The reason why a trigger cannot run again.
#[derive(Debug)]
pub struct RunAgainError(pub LocalizedMessage);

impl fmt::Display for RunAgainError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.0.text(Audience::Cli))
    }
}

impl std::error::Error for RunAgainError {}

/// Returns the request that runs a trigger again, now. The trigger must have been read with its history. `unique`
/// becomes part of the new id, so requests with the same value schedule only one trigger.
pub fn schedule_request(trigger: &Trigger, unique: &str) -> Result<ScheduleRequest, RunAgainError> {
    check(trigger)?;
    let mut labels = trigger.labels.clone();
    labels.retain(|key, _| !DROPPED_LABELS.contains(&key.as_str()));
    Ok(ScheduleRequest {
        namespace: trigger.namespace.clone(),
        id: new_id(trigger, unique)?,
        topic: trigger.topic.clone(),
        when: Some(When { when: Some(when::When::After(Default::default())) }),
        // The default shard key is the id, which changes.
        shard_key: if trigger.shard_key.is_empty() { &trigger.id } else { &trigger.shard_key }.clone(),
        payload: trigger.payload.clone(),
        labels,
        priority: trigger.priority,
        retry: trigger.retry,
        late: trigger.late,
        concurrency: trigger.concurrency.clone(),
        ..Default::default()
    })
}

/// Checks that a trigger is a caller's work, will not run by itself, and still has its content.
pub fn check(trigger: &Trigger) -> Result<(), RunAgainError> {
    let id = &trigger.id;
    let reason = if id.starts_with("bosingak.") && !CALLER_WORK_PREFIXES.iter().any(|prefix| id.starts_with(prefix)) {
        message!("the trigger belongs to a gift, an order or the server", "선물, 주문 또는 서버에 속한 트리거입니다")
    } else if matches!(trigger.state(), TriggerState::Scheduled | TriggerState::Fired) {
        message!("the trigger has not ended yet", "아직 종료되지 않은 트리거입니다")
    } else if trigger.state() == TriggerState::DeadLettered && !trigger.dropped {
        // A later requeue would do the work a second time.
        message!("the trigger is a dead letter: requeue it instead", "데드 레터입니다. 대신 ‘재처리’를 사용하세요")
    } else if trigger.history.as_ref().is_none_or(|history| history.kept() != HistoryLevel::Full) {
        message!(
            "the payload was not kept: that needs a topic with the history level full",
            "페이로드가 보관되지 않았습니다. 이력 수준이 full인 토픽만 보관합니다"
        )
    } else if trigger.unreadable {
        message!("the payload is encrypted, and the node lacks the key", "페이로드를 복호화할 키가 노드에 없습니다")
    } else {
        return Ok(());
    };
    Err(RunAgainError(reason))
}

/// Returns an id with the trigger's tag. A tag that does not fit is left out, unless a concurrency key requires it.
fn new_id(trigger: &Trigger, unique: &str) -> Result<String, RunAgainError> {
    let in_braces = trigger.id.split_once('{').and_then(|(_, rest)| rest.split_once('}'));
    let tag = in_braces.map(|(tag, _)| tag).filter(|tag| !tag.is_empty()).unwrap_or(&trigger.id);
    let id = format!("{{{tag}}}-again-{unique}");
    if id.len() <= ID_BYTES_MAX && !tag.contains('}') {
        Ok(id)
    } else if trigger.concurrency.is_none() {
        Ok(format!("again-{unique}"))
    } else {
        Err(RunAgainError(message!(
            "the tag of the concurrency key does not fit into a new id",
            "동시 실행 키의 태그를 새 ID에 넣을 수 없습니다"
        )))
    }
}

#[cfg(test)]
mod tests {
    use proto::v1::{Children, Concurrency, LatePolicy, Priority, RetryPolicy, TriggerHistory};

    use super::*;

    fn history(kept: HistoryLevel) -> Option<TriggerHistory> {
        Some(TriggerHistory { kept: kept.into(), ..Default::default() })
    }

    fn completed(id: &str) -> Trigger {
        let state = TriggerState::Completed.into();
        Trigger { id: id.into(), state, history: history(HistoryLevel::Full), ..Default::default() }
    }

    #[test]
    fn the_content_is_copied_without_links_and_the_servers_labels() {
        let labels = ["customer", "series", "debounce", "parent", "concurrency-key", "campaign"];
        let trigger = Trigger {
            namespace: "shop".into(),
            topic: "mail".into(),
            shard_key: "shard".into(),
            payload: "hello".into(),
            labels: labels.map(|key| (key.to_owned(), "42".to_owned())).into(),
            priority: Priority::High.into(),
            retry: Some(RetryPolicy { max_attempts: 2, ..Default::default() }),
            late: Some(LatePolicy { skip_when_later_than: Some(prost_types::Duration { seconds: 9, nanos: 0 }) }),
            concurrency: Some(Concurrency { key: "c".into(), limit: 2, strict: true }),
            depends_on: vec!["{c}-first".into()],
            parent: "{c}-parent".into(),
            children: Some(Children::default()),
            traceparent: "old trace".into(),
            ..completed("mail-{c}-1")
        };
        let expected = ScheduleRequest {
            namespace: "shop".into(),
            id: "{c}-again-u".into(),
            topic: "mail".into(),
            when: Some(When { when: Some(when::When::After(Default::default())) }),
            shard_key: "shard".into(),
            payload: "hello".into(),
            labels: [("customer".to_owned(), "42".to_owned())].into(),
            priority: Priority::High.into(),
            retry: trigger.retry,
            late: trigger.late,
            concurrency: trigger.concurrency.clone(),
            ..Default::default()
        };
        assert_eq!(schedule_request(&trigger, "u").unwrap(), expected);
    }

    #[test]
    fn the_new_id_has_the_tag_if_that_fits() {
        let longest = "x".repeat(118);
        for (id, expected) in [
            ("plain", "{plain}-again-u"),
            ("{plain}-again-earlier", "{plain}-again-u"),
            ("{open", "{{open}-again-u"),
            ("bosingak.series.{daily}.2027-02-14T00:00", "{daily}-again-u"),
            ("bosingak.debounce.{cart}.7", "{cart}-again-u"),
            (longest.as_str(), format!("{{{longest}}}-again-u").as_str()),
            ("x".repeat(119).as_str(), "again-u"),
            ("{}x", "again-u"),
        ] {
            let request = schedule_request(&completed(id), "u").unwrap();
            assert_eq!([request.id, request.shard_key], [expected, id]);
        }
    }

    #[test]
    fn each_rejection_names_its_reason() {
        for (trigger, reason) in [
            (completed("bosingak.gift.{g1}.send"), "belongs to a gift"),
            (completed("bosingak.debounce-timer.{cart}.7"), "or the server"),
            (Trigger { state: TriggerState::Scheduled.into(), ..completed("a") }, "not ended"),
            (Trigger { state: TriggerState::Fired.into(), ..completed("a") }, "not ended"),
            (Trigger { state: TriggerState::DeadLettered.into(), ..completed("a") }, "requeue"),
            (Trigger { history: None, ..completed("a") }, "not kept"),
            (Trigger { history: history(HistoryLevel::Labels), ..completed("a") }, "not kept"),
            (Trigger { unreadable: true, ..completed("a") }, "encrypted"),
            (Trigger { concurrency: Some(Concurrency::default()), ..completed(&"x".repeat(119)) }, "does not fit"),
        ] {
            let error = schedule_request(&trigger, "u").unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }
}
