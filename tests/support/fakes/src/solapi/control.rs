//! Lets tests configure the fake, in process or through `/fake/solapi/…`.

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use serde::Deserialize;

use super::check::{Button, Template};
use super::store::Ending;
use super::{Limits, ReplacementForm, Solapi};
use crate::control::{Parsed, refusal};
use crate::inbox;

impl Solapi {
    /// Registers an approved template, in which `#{name}` is a placeholder. Fails if there are 1,000 already.
    pub fn approve(&self, template_id: &str, title: Option<&str>, content: &str) -> Result<(), String> {
        let (title, content) = (title.map(str::to_owned), content.to_owned());
        self.keep_template(Template { template_id: template_id.to_owned(), content, title, buttons: None })
    }

    /// Like [`approve`](Self::approve), with the name and the URL of each button. Messages with this template must then
    /// have one of the two documented forms.
    pub fn approve_with_buttons(&self, id: &str, content: &str, buttons: &[(&str, &str)]) -> Result<(), String> {
        let buttons = buttons.iter().map(|&(name, url)| Button { button_name: name.into(), link_mo: url.into() });
        let buttons = Some(buttons.collect());
        self.keep_template(Template { template_id: id.into(), content: content.into(), title: None, buttons })
    }

    /// Sets the four-digit status code with which further messages to this number end. `kind` is `ATA`, `SMS`, `LMS`,
    /// or empty for all types.
    ///
    /// The code appears in the message list, and with `at_once` also in the response to the send. A 1xxx code in the
    /// response rejects the message.
    pub fn end_with(&self, to: &str, kind: &str, status_code: &str, at_once: bool) -> Result<(), String> {
        self.keep_result(NumberResult {
            to: to.to_owned(),
            kind: kind.to_owned(),
            status_code: status_code.to_owned(),
            at_once,
        })
        .map_err(|(field, message)| format!("{field}: {message}"))
    }

    /// Sets how further replacements of AlimTalks are listed.
    pub fn list_replacements_as(&self, form: ReplacementForm) {
        self.store().replacement_form = form;
    }

    /// While `is_late` is true, new replacements that are second messages are sent, but not listed.
    pub fn list_replacements_late(&self, is_late: bool) {
        self.store().unlisted_replacements = is_late.then(Default::default);
    }

    /// Replaces the limits of the account.
    pub fn limit(&self, limits: Limits) {
        self.store().usage.limits = limits;
    }

    /// Returns the number of calls that exceeded the limits.
    pub fn throttled(&self) -> u64 {
        self.store().usage.throttled
    }

    /// Returns the number of searches: the pages of the list that were read by number or by period. A delivery check
    /// names its messages or their group, and does not count.
    pub fn searches(&self) -> u64 {
        self.store().usage.searches
    }

    /// Returns how often a delivery check has asked for a message that the fake does not have.
    pub fn unknown_ids(&self) -> u64 {
        self.store().usage.unknown_ids
    }

    fn keep_template(&self, template: Template) -> Result<(), String> {
        let mut store = self.store();
        if store.templates.len() >= 1_000 {
            return Err("at most 1000 templates expected".to_owned());
        }
        store.templates.insert(template.template_id.clone(), template);
        Ok(())
    }

    fn keep_result(&self, result: NumberResult) -> Result<(), (&'static str, &'static str)> {
        let NumberResult { to, kind, status_code, at_once } = result;
        if status_code.len() != 4 || !status_code.bytes().all(|b| b.is_ascii_digit()) {
            return Err(("statusCode", "four digits expected"));
        }
        let mut store = self.store();
        if store.results.len() >= 100_000 {
            return Err(("to", "at most 100000 numbers expected"));
        }
        store.results.insert((inbox::normal(&to), kind), Ending { status_code, at_once });
        Ok(())
    }
}

pub(super) fn router(solapi: Solapi) -> Router {
    Router::new()
        .route("/fake/solapi/templates", post(template))
        .route("/fake/solapi/results", post(result))
        .route("/fake/solapi/replacements", post(replacements))
        .route("/fake/solapi/reports", post(reports))
        .route("/fake/solapi/limits", post(set_limits))
        .with_state(solapi)
}

async fn set_limits(State(solapi): State<Solapi>, Parsed(limits): Parsed<Limits>) -> StatusCode {
    solapi.limit(limits);
    StatusCode::NO_CONTENT
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ReplacementSetting {
    form: ReplacementForm,
}

async fn replacements(State(solapi): State<Solapi>, Parsed(setting): Parsed<ReplacementSetting>) -> StatusCode {
    solapi.list_replacements_as(setting.form);
    StatusCode::NO_CONTENT
}

async fn template(State(solapi): State<Solapi>, Parsed(template): Parsed<Template>) -> Response {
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

async fn result(State(solapi): State<Solapi>, Parsed(result): Parsed<NumberResult>) -> Response {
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

async fn reports(
    State(solapi): State<Solapi>,
    Parsed(ReportSetting { url, copies }): Parsed<ReportSetting>,
) -> Response {
    match solapi.0.reporter.set(url.as_deref(), copies.unwrap_or(1)) {
        Ok(()) => StatusCode::NO_CONTENT.into_response(),
        Err((field, message)) => refusal(StatusCode::BAD_REQUEST, field, message),
    }
}
