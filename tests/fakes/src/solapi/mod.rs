//! SOLAPI as published at <https://docs.solapi.com>, as far as a sender of messages sees it: signatures, AlimTalk, SMS
//! and LMS, one or many in a call, the list, and reports.
//!
//! | route | |
//! |---|---|
//! | `POST /messages/v4/send` | `{message: {to, country, from, type, text, subject, kakaoOptions, replacements, customFields}}` |
//! | `POST /messages/v4/send-many/detail` | `{messages: [...], allowDuplicates, showMessageList}`: 1 to 10,000 of them |
//! | `GET /messages/v4/list?to=&messageId=&messageIds=["…"]&startDate=&limit=&startKey=` | newest first |
//! | `GET /messages/v4/groups/{id}` | the status and the log of the group that a call created |
//! | `POST /fake/solapi/limits` | `{quota?, failsLater?, sendCalls?, readCalls?}`: see [`Limits`] |
//! | `POST /fake/solapi/templates` | `{templateId, content, title?}`: an approved text; `#{name}` in it is a gap |
//! | `POST /fake/solapi/results` | `{to, type?, statusCode, atOnce?}`: how messages to this number end from now on; 4000 unless said |
//! | `POST /fake/solapi/reports` | `{url, copies}`: where reports are posted, each this many times (1..=10); `{url: null}` ends that |
//!
//! A template that was not given is taken too and shown as a list of what goes into it, so that a demo needs no console; of one that
//! was given, every gap has to be filled (1043). Calls in switches are `send`, of one or many, and `list`, for every read.
//! Messages arrive at once, and not at all
//! where a result other than 4000 was asked for.
//!
//! An AlimTalk that fails after it was taken is replaced by a text message at once, unless `disableSms` forbids it: by the first of
//! `replacements`, or else its own text. That is a message of its own, with its own result, in the list (`replacement: true`) and the
//! inbox. It is not published how the list shows one; nobody should need more of it than type, status and `customFields`.
//!
//! How SOLAPI itself answers to what fails after the request was understood is not published for single messages; here it is
//! 200 with the `statusCode`, as in its list. A result is seen in the list alone, or, with `atOnce`, in the answer too. With a status of
//! 1xxx in the answer the message was never taken: it is not listed, and nothing replaces it.
//!
//! The list takes both ends of a time or neither: what one end alone means is not published, so nobody may rely on it.

mod check;
mod limits;
mod report;
mod sign;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use axum::extract::{Path, Query, Request, State};
use axum::http::{Method, StatusCode};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use bytes::Bytes;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::control::{parse, refusal};
use crate::inbox::{self, Inbox};
use crate::provider::Provider;
use crate::switches::Failure;
use check::{Accepted, Message, Template};
use limits::Usage;
use report::Reporter;
use sign::Signatures;

pub use limits::Limits;

/// Its name in switches and on the command line.
pub const NAME: &str = "solapi";
/// The API key it knows.
pub const API_KEY: &str = "FAKEAPIKEY";
/// The API secret that belongs to it.
pub const API_SECRET: &str = "secret_of_the_fakes";
/// The only number that is registered to send from.
pub const SENDER: &str = "0212345678";
/// The only Kakao channel.
pub const PF_ID: &str = "KA01PF_fakes";

/// The calling code of Korea, where a message goes unless it says otherwise.
const KOREA: &str = "82";
/// Messages in one call.
const TOGETHER_MAX: usize = 10_000;
/// Messages that are listed; older ones are forgotten.
const LISTED_MAX: usize = 100_000;
/// Messages in one answer of the list.
const LIMIT_MAX: usize = 500;

/// SOLAPI, its messages in memory. Clones are the same provider.
#[derive(Clone)]
pub struct Solapi(Arc<Inner>);

struct Inner {
    state: Mutex<Books>,
    inbox: Inbox,
    reporter: Reporter,
}

#[derive(Default)]
struct Books {
    signatures: Signatures,
    messages: VecDeque<Arc<Stored>>,
    count: u64,
    groups: u64,
    usage: Usage,
    templates: BTreeMap<String, Template>,
    /// By number and type; the empty type is all of them.
    results: BTreeMap<(String, String), Ending>,
}

/// How a message ends.
#[derive(Clone, Debug)]
struct Ending {
    status_code: String,
    /// The answer says so.
    at_once: bool,
}

/// The messages of one call.
#[derive(Clone)]
struct Group {
    id: String,
    /// The daily quota was too small for it.
    has_failed: bool,
}

impl Group {
    fn json(&self) -> Value {
        match self.has_failed {
            true => json!({ "groupId": self.id, "status": "FAILED", "log": [{ "message": "일일 한도 초과" }] }),
            false => json!({ "groupId": self.id, "status": "SENDING", "log": [] }),
        }
    }
}

/// A message that was taken, as the list and the reports tell of it.
struct Stored {
    id: String,
    group: Group,
    message: Accepted,
    status_code: String,
    is_replacement: bool,
    created: Timestamp,
}

impl Solapi {
    /// Reports are posted by a task of the current runtime, which ends with the last clone.
    pub(crate) fn new(inbox: Inbox) -> Self {
        Solapi(Arc::new(Inner { state: Mutex::default(), inbox, reporter: Reporter::start() }))
    }

    pub(crate) fn provider(&self) -> Provider {
        let api = Router::new()
            .route("/messages/v4/send", post(send))
            .route("/messages/v4/send-many/detail", post(send_many))
            .route("/messages/v4/list", get(list))
            .route("/messages/v4/groups/{id}", get(group))
            .route_layer(middleware::from_fn_with_state(self.clone(), limited))
            .route_layer(middleware::from_fn_with_state(self.clone(), signed))
            .with_state(self.clone());
        let control = Router::new()
            .route("/fake/solapi/templates", post(template))
            .route("/fake/solapi/results", post(result))
            .route("/fake/solapi/reports", post(reports))
            .route("/fake/solapi/limits", post(set_limits))
            .with_state(self.clone());
        Provider { name: NAME, api, control, call_of, failure }
    }

    /// Approves a text: `#{name}` in it is a gap.
    ///
    /// # Errors
    ///
    /// When there are too many: how many there may be.
    pub fn approve(&self, template_id: &str, title: Option<&str>, content: &str) -> Result<(), String> {
        let (title, content) = (title.map(str::to_owned), content.to_owned());
        self.keep_template(Template { template_id: template_id.to_owned(), content, title })
    }

    /// Says how messages of a type (`ATA`, `SMS`, `LMS`; empty: all) to this number end from now on: with a status code of four
    /// digits, in the list or, `at_once`, in the answer already. A code of 1xxx in the answer refuses the message.
    ///
    /// # Errors
    ///
    /// What is wrong with it, and what was expected.
    pub fn end_with(&self, to: &str, kind: &str, status_code: &str, at_once: bool) -> Result<(), String> {
        self.keep_result(NumberResult {
            to: to.to_owned(),
            kind: kind.to_owned(),
            status_code: status_code.to_owned(),
            at_once,
        })
        .map_err(|(field, message)| format!("{field}: {message}"))
    }

    /// Replaces the limits of the account.
    pub fn limit(&self, limits: Limits) {
        self.books().usage.limits = limits;
    }

    /// Returns the number of calls that exceeded the limits.
    pub fn throttled(&self) -> u64 {
        self.books().usage.throttled
    }

    fn keep_template(&self, template: Template) -> Result<(), String> {
        let mut books = self.books();
        if books.templates.len() >= 1_000 {
            return Err("at most 1000 templates expected".to_owned());
        }
        books.templates.insert(template.template_id.clone(), template);
        Ok(())
    }

    fn keep_result(&self, result: NumberResult) -> Result<(), (&'static str, &'static str)> {
        let NumberResult { to, kind, status_code, at_once } = result;
        if status_code.len() != 4 || !status_code.bytes().all(|b| b.is_ascii_digit()) {
            return Err(("statusCode", "four digits expected"));
        }
        let mut books = self.books();
        if books.results.len() >= 100_000 {
            return Err(("to", "at most 100000 numbers expected"));
        }
        books.results.insert((inbox::normal(&to), kind), Ending { status_code, at_once });
        Ok(())
    }

    fn books(&self) -> MutexGuard<'_, Books> {
        // A panic in between would be a bug of the fake, and the next answer shows it.
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Ending {
    /// Whether it reached nobody, and never will.
    fn is_failure(&self) -> bool {
        !matches!(self.status_code.as_str(), "2000" | "3000" | "4000")
    }
}

impl Books {
    /// How this message ends: arrived, unless something else was asked for.
    fn ending(&self, accepted: &Accepted) -> Ending {
        let to = address(accepted);
        let asked = [accepted.kind, ""].iter().find_map(|kind| self.results.get(&(to.clone(), (*kind).to_owned())));
        asked.cloned().unwrap_or_else(|| Ending { status_code: "4000".to_owned(), at_once: false })
    }

    /// Lists a message and, when it fails, the one that replaces it.
    fn take(&mut self, mut accepted: Accepted, group: &Group, now: Timestamp) -> Vec<Arc<Stored>> {
        let replacement =
            accepted.replacement.take().filter(|_| !group.has_failed && self.ending(&accepted).is_failure());
        let mut taken = vec![self.take_one(accepted, group, false, now)];
        taken.extend(replacement.map(|replacement| self.take_one(*replacement, group, true, now)));
        taken
    }

    fn take_one(&mut self, message: Accepted, group: &Group, is_replacement: bool, created: Timestamp) -> Arc<Stored> {
        self.count += 1;
        let id = format!("M4V{:029}", self.count);
        let status_code = if group.has_failed { "2000".to_owned() } else { self.ending(&message).status_code };
        let stored = Arc::new(Stored { id, group: group.clone(), message, status_code, is_replacement, created });
        if self.messages.len() == LISTED_MAX {
            self.messages.pop_back();
        }
        self.messages.push_front(stored.clone());
        stored
    }
}

/// Where a message arrives, as the inbox calls it.
fn address(accepted: &Accepted) -> String {
    if accepted.country == KOREA { accepted.to.clone() } else { format!("{}{}", accepted.country, accepted.to) }
}

fn call_of(method: &Method, _: &str) -> &'static str {
    if method == Method::GET { "list" } else { "send" }
}

/// The wait is in the header X-Retry-After.
fn failure(failure: &Failure) -> Response {
    let mut response = failure.response(Json(json!({ "errorCode": failure.code, "errorMessage": failure.message })));
    if let Some(wait) = response.headers_mut().remove("retry-after") {
        response.headers_mut().insert("x-retry-after", wait);
    }
    response
}

async fn limited(State(solapi): State<Solapi>, request: Request, next: Next) -> Response {
    let admitted = solapi.books().usage.admit(request.method() == Method::GET, Instant::now());
    match admitted {
        Ok(()) => next.run(request).await,
        Err(seconds) => failure(&Failure::new(429, "TooManyRequests").retry_after(seconds)),
    }
}

fn error(status: u16, code: &str, message: &str) -> Response {
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    (status, Json(json!({ "errorCode": code, "errorMessage": message }))).into_response()
}

async fn signed(State(solapi): State<Solapi>, request: Request, next: Next) -> Response {
    let header = request.headers().get("authorization").and_then(|value| value.to_str().ok()).unwrap_or_default();
    let checked = solapi.books().signatures.check(header, Timestamp::now());
    match checked {
        Ok(()) => next.run(request).await,
        Err((code, message)) => error(403, code, message),
    }
}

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

async fn send(State(solapi): State<Solapi>, body: Bytes) -> Response {
    let request: One = match read(&body) {
        Ok(request) => request,
        Err(response) => return response,
    };
    match solapi.send(&[request.message], true) {
        Ok((_, answers)) => Json(answers[0].json()).into_response(),
        Err(message) => error(400, "ValidationError", &message),
    }
}

async fn send_many(State(solapi): State<Solapi>, body: Bytes) -> Response {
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

/// What the answer to a call with many says of one that was taken.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Listed<'a> {
    message_id: &'a str,
    status_code: &'a str,
    status_message: &'a str,
    custom_fields: &'a BTreeMap<String, String>,
}

/// What is said of one message of a call.
struct Answer<'a> {
    message: &'a Message,
    status_code: String,
    text: &'static str,
    /// Absent when it was refused.
    taken: Option<Arc<Stored>>,
}

impl Answer<'_> {
    /// All of it.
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
    /// Takes the messages of one call, a group, or refuses each by itself; all of them when one is not as published.
    /// Also returns the group as the response shows it.
    fn send<'a>(&self, messages: &'a [Message], allow_duplicates: bool) -> Result<(Group, Vec<Answer<'a>>), String> {
        let now = self.0.inbox.clock().now();
        let mut books = self.books();
        let checked: Vec<_> = messages
            .iter()
            .map(|message| match check::check(message, &books.templates) {
                Ok(accepted) => Ok((message, Ok(accepted))),
                Err(check::Refusal::Code(code, text)) => Ok((message, Err((code.to_owned(), text)))),
                Err(check::Refusal::Invalid(error)) => Err(error),
            })
            .collect::<Result<_, _>>()?;
        books.groups += 1;
        let has_failed = !books.usage.spend(messages.len());
        let group = Group { id: format!("G4V{:029}", books.groups), has_failed };
        let shown = Group { has_failed: has_failed && !books.usage.limits.fails_later, ..group.clone() };
        let mut seen = BTreeSet::new();
        let (mut answers, mut all_taken) = (Vec::with_capacity(checked.len()), Vec::new());
        for (message, accepted) in checked {
            let accepted = accepted.and_then(|accepted| {
                let is_new = seen.insert(address(&accepted));
                if is_new || allow_duplicates { Ok(accepted) } else { Err(("1026".to_owned(), "중복 수신번호")) }
            });
            let answer = accepted.and_then(|accepted| {
                let ending = books.ending(&accepted);
                if ending.at_once && ending.status_code.starts_with('1') {
                    return Err((ending.status_code, "접수 실패"));
                }
                let (status_code, text) = if ending.at_once && !has_failed {
                    (ending.status_code, "발송 결과")
                } else {
                    ("2000".to_owned(), "정상 접수(이통사로 접수 예정) ")
                };
                let taken = books.take(accepted, &group, now);
                let answer = Answer { message, status_code, text, taken: taken.first().cloned() };
                all_taken.extend(taken);
                Ok(answer)
            });
            let refused = |(status_code, text)| Answer { message, status_code, text, taken: None };
            answers.push(answer.unwrap_or_else(refused));
        }
        drop(books);
        for stored in all_taken {
            self.0.reporter.report(|| stored.json());
            if stored.status_code == "4000" {
                self.0.inbox.deliver(stored.arrived());
            }
        }
        Ok((shown, answers))
    }
}

impl Stored {
    /// Made when it is asked for: most messages are never looked for.
    fn json(&self) -> Value {
        let (message, date) = (&self.message, format!("{:.3}", self.created));
        json!({
            "_id": self.id,
            "messageId": self.id,
            "groupId": self.group.id,
            "accountId": "12925149",
            "type": message.kind,
            "country": message.country,
            "subject": message.subject,
            "text": message.text,
            "to": message.to,
            "from": SENDER,
            "customFields": message.custom_fields,
            "status": "COMPLETE",
            "statusCode": self.status_code,
            "dateCreated": date,
            "dateUpdated": date,
            "dateReported": date,
            "replacement": self.is_replacement,
        })
    }

    /// As it arrives on a phone.
    fn arrived(&self) -> inbox::Message {
        let message = &self.message;
        let is_kakao = message.kind == "ATA";
        inbox::Message {
            provider: NAME,
            channel: if is_kakao { "kakao" } else { "sms" },
            provider_id: self.id.clone(),
            to: address(message),
            from: if is_kakao { "보신각 선물".to_owned() } else { SENDER.to_owned() },
            title: message.subject.clone(),
            body: message.text.clone(),
            links: message.links.clone(),
            tag: message.custom_fields.get("bosingakTag").cloned(),
            at: self.created,
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct ListQuery {
    #[serde(rename = "dateType")]
    _date_type: Option<String>,
    to: Option<String>,
    message_id: Option<String>,
    /// A JSON array.
    message_ids: Option<String>,
    start_date: Option<Timestamp>,
    end_date: Option<Timestamp>,
    limit: Option<usize>,
    start_key: Option<String>,
}

async fn list(State(solapi): State<Solapi>, Query(query): Query<ListQuery>) -> Response {
    if query.start_date.is_some() != query.end_date.is_some() {
        return error(400, "ValidationError", "startDate and endDate: both or neither expected");
    }
    let Ok(ids) = serde_json::from_str::<BTreeSet<String>>(query.message_ids.as_deref().unwrap_or("[]")) else {
        return error(400, "ValidationError", "messageIds: a JSON array of strings expected");
    };
    let limit = query.limit.unwrap_or(20).clamp(1, LIMIT_MAX);
    let books = solapi.books();
    let fits = |stored: &&Arc<Stored>| {
        query.to.as_ref().is_none_or(|to| stored.message.to == *to)
            && query.message_id.as_ref().is_none_or(|id| stored.id == *id)
            && (ids.is_empty() || ids.contains(stored.id.as_str()))
            && query.start_date.is_none_or(|start| stored.created >= start)
            && query.end_date.is_none_or(|end| stored.created < end)
            // Ids grow, and the newest come first.
            && query.start_key.as_ref().is_none_or(|key| stored.id <= *key)
    };
    let mut found = books.messages.iter().filter(fits);
    let page: serde_json::Map<_, _> =
        found.by_ref().take(limit).map(|stored| (stored.id.clone(), stored.json())).collect();
    let next = found.next().map(|stored| stored.id.clone());
    Json(json!({ "startKey": query.start_key, "nextKey": next, "limit": limit, "messageList": page })).into_response()
}

async fn group(State(solapi): State<Solapi>, Path(id): Path<String>) -> Response {
    match solapi.books().messages.iter().find(|stored| stored.group.id == id) {
        Some(stored) => Json(stored.group.json()).into_response(),
        None => error(404, "ResourceNotFound", "no such group"),
    }
}

async fn set_limits(State(solapi): State<Solapi>, body: Bytes) -> Response {
    match parse(&body) {
        Ok(limits) => solapi.limit(limits),
        Err(response) => return *response,
    }
    StatusCode::NO_CONTENT.into_response()
}

async fn template(State(solapi): State<Solapi>, body: Bytes) -> Response {
    let template: Template = match parse(&body) {
        Ok(template) => template,
        Err(response) => return *response,
    };
    match solapi.keep_template(template) {
        Ok(()) => StatusCode::NO_CONTENT.into_response(),
        Err(message) => refusal(StatusCode::BAD_REQUEST, "templateId", &message),
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct NumberResult {
    to: String,
    #[serde(rename = "type", default)]
    kind: String,
    status_code: String,
    #[serde(default)]
    at_once: bool,
}

async fn result(State(solapi): State<Solapi>, body: Bytes) -> Response {
    let result: NumberResult = match parse(&body) {
        Ok(result) => result,
        Err(response) => return *response,
    };
    match solapi.keep_result(result) {
        Ok(()) => StatusCode::NO_CONTENT.into_response(),
        Err((field, message)) => refusal(StatusCode::BAD_REQUEST, field, message),
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ReportSetting {
    url: Option<String>,
    copies: Option<usize>,
}

async fn reports(State(solapi): State<Solapi>, body: Bytes) -> Response {
    let ReportSetting { url, copies } = match parse(&body) {
        Ok(setting) => setting,
        Err(response) => return *response,
    };
    match solapi.0.reporter.set(url.as_deref(), copies.unwrap_or(1)) {
        Ok(()) => StatusCode::NO_CONTENT.into_response(),
        Err((field, message)) => refusal(StatusCode::BAD_REQUEST, field, message),
    }
}
