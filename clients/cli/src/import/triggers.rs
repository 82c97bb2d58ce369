//! Rows that are triggers.

use std::collections::BTreeMap;

use client::{Client, Error};
use input::text::{line, lines, plain};
use jiff::SignedDuration;
use proto::v1::{GetRequest, ScheduleRequest, TriggerState, When, when};

use super::Kind;
use super::cells::Cells;
use super::columns::{Column, Columns, Field};
use super::due::Due;
use super::entry::{Outcome, Verdict, cancelled, taken};

const PAYLOAD_BYTES_MAX: usize = 64 * 1024;
/// The columns that say which trigger it is and when, and are no part of a payload.
const OWN: [Field; 6] = [Field::Id, Field::Due, Field::Time, Field::Zone, Field::Topic, Field::Payload];

pub struct Triggers {
    pub labels: BTreeMap<String, String>,
    pub allow_past: bool,
}

impl Kind for Triggers {
    type Request = ScheduleRequest;
    const NAME: &'static str = "triggers";
    const AT_ONCE: usize = 1_000;
    const REQUIRED: &'static [Field] = &[Field::Topic];

    fn reads(column: &Column) -> bool {
        column.field.is_some_and(|field| OWN.contains(&field))
    }

    fn has_payload_of_others(columns: &Columns) -> bool {
        columns.of(Field::Payload).is_none()
    }

    fn request(&mut self, cells: &mut Cells<'_>, id: &str, due: Option<&Due>) -> ScheduleRequest {
        cells.require(
            id.len() <= 128 && !id.starts_with("bosingak."),
            Field::Id,
            "at most 128 characters that do not begin with bosingak.",
        );
        let topic = plain(cells.text(Field::Topic));
        let is_name = topic.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
        cells.require(is_name && (1..=64).contains(&topic.len()), Field::Topic, "1 to 64 characters of [A-Za-z0-9._-]");
        let payload = match cells.columns.of(Field::Payload) {
            Some(_) => lines(cells.text(Field::Payload)),
            None => other_columns(cells),
        };
        cells.require(payload.len() <= PAYLOAD_BYTES_MAX, Field::Payload, "at most 64 KiB");
        let when = due.map(|due| due.local.clone().map_or_else(|| when::When::At(due.at()), when::When::Local));
        let (id, payload, labels) = (id.to_owned(), payload.into(), self.labels.clone());
        ScheduleRequest { id, topic, when: Some(When { when }), payload, labels, ..ScheduleRequest::default() }
    }

    async fn existing(client: &Client, request: &ScheduleRequest, due: &Due) -> Result<Verdict, Error> {
        let found = client.get(GetRequest { id: request.id.clone(), ..GetRequest::default() }).await?;
        // A trigger that has ended keeps neither its payload nor the time that was asked for.
        let has_ended = matches!(found.state(), TriggerState::Completed | TriggerState::Cancelled);
        let fired_at_once = has_ended
            && found
                .due
                .zip(found.created)
                .is_some_and(|(at, created)| at == created && due.at().seconds <= at.seconds);
        let same = [
            (found.topic == request.topic, "topic"),
            (fired_at_once || due.is(found.requested_due.or(found.due), found.local_time.as_ref()), "time"),
            (has_ended || found.payload == request.payload, "payload"),
        ];
        Ok(taken(&same, "trigger").unwrap_or_else(|| match found.state() {
            TriggerState::Cancelled => cancelled(),
            _ => (Outcome::Exists, crate::trigger::state(&found)),
        }))
    }

    async fn check_new(
        &mut self,
        _: &Client,
        _: &mut ScheduleRequest,
        ahead: SignedDuration,
    ) -> Result<Option<String>, Error> {
        Ok(if ahead.is_negative() && !self.allow_past {
            Some("the time has passed; with --allow-past it fires at once".to_owned())
        } else {
            (ahead.as_hours() >= 3_653 * 24).then(|| "the time is more than ten years ahead".to_owned())
        })
    }

    async fn send(client: &Client, requests: Vec<ScheduleRequest>) -> Vec<Result<Verdict, Error>> {
        let count = requests.len();
        let answers = client.batch_schedule(requests).await.unwrap_or_else(|error| vec![Err(error); count]);
        answers.into_iter().map(|answer| answer.map(|_| (Outcome::Scheduled, String::new()))).collect()
    }
}

/// A JSON object of the cells that are not empty. Known fields have their English name, whatever the header is.
fn other_columns(cells: &mut Cells<'_>) -> String {
    let mut object = BTreeMap::new();
    for column in cells.columns.all().iter().filter(|column| !Triggers::reads(column)) {
        let value = match column.field {
            Some(field @ (Field::Phone | Field::SenderPhone)) => cells.phone(field),
            Some(field @ (Field::Email | Field::SenderEmail)) => cells.email(field),
            Some(field @ (Field::Name | Field::SenderName)) => line(cells.text(field)),
            _ => lines(cells.cell(column)),
        };
        let name = column.field.map_or(column.header.as_str(), |field| field.name());
        if !value.is_empty() {
            object.insert(name.to_lowercase().replace(' ', "_"), value);
        }
    }
    if object.is_empty() { String::new() } else { serde_json::json!(object).to_string() }
}
