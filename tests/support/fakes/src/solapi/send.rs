//! The routes that send messages, and their responses.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::check::{self, Message};
use super::store::{Group, Stored, address};
use super::{KOREA, Solapi, error};

/// The maximum number of messages in one call.
const TOGETHER_MAX: usize = 10_000;

#[derive(Deserialize)]
struct One {
    message: Message,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Many {
    messages: Vec<Message>,
    #[serde(default)]
    allow_duplicates: bool,
    #[serde(default)]
    show_message_list: bool,
}

fn read<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, Response> {
    serde_json::from_slice(body).map_err(|wrong| error(400, "ValidationError", &format!("not as published: {wrong}")))
}

pub(super) async fn send(State(solapi): State<Solapi>, body: Bytes) -> Response {
    let request: One = match read(&body) {
        Ok(request) => request,
        Err(response) => return response,
    };
    match solapi.send(&[request.message], true) {
        Ok((_, answers)) => Json(answers[0].json()).into_response(),
        Err(message) => error(400, "ValidationError", &message),
    }
}

pub(super) async fn send_many(State(solapi): State<Solapi>, body: Bytes) -> Response {
    let request: Many = match read(&body) {
        Ok(request) => request,
        Err(response) => return response,
    };
    if !(1..=TOGETHER_MAX).contains(&request.messages.len()) {
        return error(400, "ValidationError", "messages: 1 to 10000 expected");
    }
    let (group, answers) = match solapi.send(&request.messages, request.allow_duplicates) {
        Ok(sent) => sent,
        Err(message) => return error(400, "ValidationError", &message),
    };
    let refused: Vec<_> = answers.iter().filter(|answer| answer.taken.is_none()).map(Answer::json).collect();
    let count = Count {
        total: answers.len(),
        registered_success: answers.len() - refused.len(),
        registered_failed: refused.len(),
    };
    let listed = request.show_message_list.then(|| answers.iter().filter_map(Answer::listed).collect());
    let group_info = GroupInfo { count, rest: group.json() };
    let answer = ManyAnswer { failed_message_list: refused, group_info, message_list: listed };
    Json(answer).into_response()
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ManyAnswer<'a> {
    failed_message_list: Vec<Value>,
    group_info: GroupInfo,
    #[serde(skip_serializing_if = "Option::is_none")]
    message_list: Option<Vec<Listed<'a>>>,
}

#[derive(Serialize)]
struct GroupInfo {
    count: Count,
    #[serde(flatten)]
    rest: Value,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Count {
    total: usize,
    registered_success: usize,
    registered_failed: usize,
}

/// An accepted message in the response of `send-many`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Listed<'a> {
    message_id: &'a str,
    status_code: &'a str,
    status_message: &'a str,
    custom_fields: &'a BTreeMap<String, String>,
}

/// The result for one message of a call.
struct Answer<'a> {
    message: &'a Message,
    status_code: String,
    text: &'static str,
    /// `None` if the message was rejected.
    taken: Option<Arc<Stored>>,
}

impl Answer<'_> {
    /// Returns the full result, as the response to a single send or a failed message shows it.
    fn json(&self) -> Value {
        let (id, group, country) = match &self.taken {
            Some(stored) => (stored.id.as_str(), stored.group.id.as_str(), stored.message.country.as_str()),
            None => ("M4V0", "G4V0", KOREA),
        };
        let message = self.message;
        json!({
            "groupId": group,
            "messageId": id,
            "accountId": "12925149",
            "statusMessage": self.text,
            "statusCode": self.status_code,
            "to": message.to,
            "from": message.from,
            "type": message.kind,
            "country": country,
            "customFields": message.custom_fields,
        })
    }

    fn listed(&self) -> Option<Listed<'_>> {
        let stored = self.taken.as_ref()?;
        Some(Listed {
            message_id: &stored.id,
            status_code: &self.status_code,
            status_message: self.text,
            custom_fields: &stored.message.custom_fields,
        })
    }
}

impl Solapi {
    /// Accepts or rejects each message of one call. Returns their group as the response shows it, and a result for
    /// each. The whole call fails if any message is malformed.
    fn send<'a>(&self, messages: &'a [Message], allow_duplicates: bool) -> Result<(Group, Vec<Answer<'a>>), String> {
        let now = self.0.inbox.clock().now();
        let mut store = self.store();
        let checked: Vec<_> = messages
            .iter()
            .map(|message| match check::check(message, &store.templates) {
                Ok(accepted) => Ok((message, Ok(accepted))),
                Err(check::Refusal::Code(code, text)) => Ok((message, Err((code.to_owned(), text)))),
                Err(check::Refusal::Invalid(error)) => Err(error),
            })
            .collect::<Result<_, _>>()?;
        store.groups += 1;
        let has_failed = !store.usage.spend(messages.len());
        let group = Group { id: format!("G4V{:029}", store.groups), has_failed };
        let shown = Group { has_failed: has_failed && !store.usage.limits.fails_later, ..group.clone() };
        let mut seen = BTreeSet::new();
        let (mut answers, mut all_taken) = (Vec::with_capacity(checked.len()), Vec::new());
        for (message, accepted) in checked {
            let accepted = accepted.and_then(|accepted| {
                let is_new = seen.insert(address(&accepted));
                if is_new || allow_duplicates { Ok(accepted) } else { Err(("1026".to_owned(), "중복 수신번호")) }
            });
            let answer = accepted.and_then(|accepted| {
                let ending = store.ending(&accepted);
                if ending.at_once && ending.status_code.starts_with('1') {
                    return Err((ending.status_code, "접수 실패"));
                }
                let (status_code, text) = if ending.at_once && !has_failed {
                    (ending.status_code, "발송 결과")
                } else {
                    ("2000".to_owned(), "정상 접수(이통사로 접수 예정) ")
                };
                let taken = store.take(accepted, &group, now);
                let answer = Answer { message, status_code, text, taken: taken.first().cloned() };
                all_taken.extend(taken);
                Ok(answer)
            });
            let refused = |(status_code, text)| Answer { message, status_code, text, taken: None };
            answers.push(answer.unwrap_or_else(refused));
        }
        drop(store);
        for stored in all_taken {
            self.0.reporter.report(|| stored.json());
            if stored.status_code == "4000" {
                self.0.inbox.deliver(stored.arrived());
            }
        }
        Ok((shown, answers))
    }
}
