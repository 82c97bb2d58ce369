//! API calls in the name of the signed-in person.
//!
//! A screen calls in one of three ways: `call` is audited, `call_unaudited` belongs to an action that is audited
//! already, and `call_cached` serves live panels. `read_items_across_pages` and `retry_idempotent_call` are loops
//! around the first two.
//!
//! A **live** page reloads its content by itself. Its **panels** are the parts that the role `reader` may see too, and
//! their calls are not audited. The other calls of its refreshes are audited once an hour on each node.

use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::FutureExt;
use node::call::CallContext;
use node::error::Error;
use node::security::api_keys::DeniableRight;
use node::wire::RetryHorizon;
use prost::Message;
use proto::admin::v1::AuditEntry;
use proto::calls::Request;
use rpc::http::Problem;

use crate::cache;
use crate::context::Cx;

/// The timeout of a live panel's call. A page must load while the cluster has no quorum.
const PANEL_TIMEOUT: Duration = Duration::from_secs(3);
/// How long one call of a long change, such as an import, is retried, for example during an election.
const RETRY_TIME_MAX: Duration = Duration::from_secs(20);
const RETRY_AFTER: Duration = Duration::from_millis(250);
/// How long a list keeps following pages that are short or empty. A search for a customer gets longer, because it
/// has no next page. So does a search by label or in the audit log, which has no index.
const LIST_TIME_MAX: Duration = Duration::from_millis(500);
const SEARCH_TIME_MAX: Duration = Duration::from_secs(3);
const AUDIT_SUBJECT_CHARS_MAX: usize = 512;

impl Cx {
    /// Makes a call, which is audited as in the API. An empty namespace is replaced by that of the page.
    pub async fn call<R: Request>(&self, request: R) -> Result<R::Response, Error> {
        decode(self.send(R::CALL.path, self.fill_and_encode(request), true).await?)
    }

    /// Makes a call that belongs to an action with an audit entry already, such as the next page of a list.
    pub async fn call_unaudited<R: Request>(&self, request: R) -> Result<R::Response, Error> {
        decode(self.send(R::CALL.path, self.fill_and_encode(request), false).await?)
    }

    /// Makes the call of a live panel. The response is cached briefly, for all callers with the same rights.
    pub async fn call_cached<R: Request>(&self, request: R) -> Result<R::Response, Error> {
        // Only the calls that the role `reader` may make are exempt from the audit log.
        assert!(R::CALL.roles.contains(&"reader"), "{} is audited", R::CALL.name);
        decode(self.send_cached(R::CALL.path, self.fill_and_encode(request)).await?)
    }

    /// Returns up to `count` items of a list, starting at the page `token`, and the page token of the rest.
    /// `build_request` gets a page token and a page size.
    pub async fn read_items_across_pages<R: Request, T: Send>(
        &self,
        (mut token, count): (String, u32),
        build_request: impl Fn(String, u32) -> R + Send,
        mut split_response: impl FnMut(R::Response) -> (Vec<T>, String) + Send,
    ) -> Result<(Vec<T>, String), Error> {
        // Audit only the first page, and only for a GET. A POST is a search, which has one audit entry for all its
        // lists.
        let mut items = Vec::new();
        let began = Instant::now();
        let mut is_audited = !self.is_post;
        let is_search = self.is_post || self.searches_by_label() || self.has_non_empty_param("words");
        let time_limit = if is_search { SEARCH_TIME_MAX } else { LIST_TIME_MAX };
        loop {
            let message = self.fill_and_encode(build_request(token, count - items.len() as u32));
            let (more, next_token) = split_response(decode(self.send(R::CALL.path, message, is_audited).await?)?);
            items.extend(more);
            if next_token.is_empty() || items.len() >= count as usize || began.elapsed() > time_limit {
                return Ok((items, next_token));
            }
            token = next_token;
            // Each page of gifts or orders is audited, so that the log names all of them.
            is_audited &= matches!(R::CALL.name, "ListAttention" | "ListOrders");
        }
    }

    /// Runs an action under one audit entry. `subject` describes the action's target, and must not hold personal data.
    pub async fn with_audit_entry<T>(
        &self,
        method: &str,
        subject: &str,
        action: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        self.with_audit_reason(method, subject, String::new(), action).await
    }

    /// Like [`with_audit_entry`](Self::with_audit_entry), with the reason that the person gave.
    pub async fn with_audit_reason<T>(
        &self,
        method: &str,
        subject: &str,
        reason: String,
        action: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let details = AuditEntry { reason, ..self.audit_details(method, subject) };
        self.console.gateway.run_audited_action(self.caller()?, self.client_ip, details, action).await
    }

    /// Names the gifts and orders that the action `method` is about to show in the audit log.
    pub async fn audit_shown_records(&self, method: &str, ids: Vec<String>) -> Result<(), Error> {
        let log = &self.console.gateway.audit;
        let search = log.entry_with_caller_and_node(self.caller()?, self.client_ip, self.audit_details(method, ""));
        log.write_shown_records(&search, ids, self.node().config().call_timeout).await;
        Ok(())
    }

    fn audit_details(&self, method: &str, subject: &str) -> AuditEntry {
        let namespace = if self.namespace.is_empty() { String::new() } else { format!("namespace={}", self.namespace) };
        let subject =
            input::text::truncate_to_code_points(format!("{namespace} {subject}").trim(), AUDIT_SUBJECT_CHARS_MAX)
                .to_owned();
        AuditEntry { method: method.to_owned(), subject, ..AuditEntry::default() }
    }

    fn fill_and_encode<R: Request>(&self, mut request: R) -> Bytes {
        if let Some(namespace) = request.namespace().filter(|namespace| namespace.is_empty()) {
            namespace.clone_from(&self.namespace);
        }
        if let Some(id) = request.request_id().filter(|id| id.is_empty()) {
            // Every POST form has a generated request id in the hidden field `request`.
            self.param("request").clone_into(id);
        }
        request.encode_to_vec().into()
    }

    async fn send(&self, path: &str, message: Bytes, is_audited: bool) -> Result<Bytes, Error> {
        let gateway = &self.console.gateway;
        let caller = self.caller()?;
        let handler = gateway.find_handler_if_authorized(path, caller, &message)?;
        let call = CallContext::with_timeout(gateway.node.config().call_timeout);
        let answer = match is_audited && !self.is_refresh_already_audited {
            true => gateway.answer(handler, caller, self.client_ip, message, call).boxed(),
            false => gateway.answer_unaudited(handler, caller, message, call).boxed(),
        };
        with_deadline(call, answer).await
    }

    async fn send_cached(&self, path: &'static str, message: Bytes) -> Result<Bytes, Error> {
        let gateway = self.console.gateway.clone();
        let caller = self.caller()?.clone();
        gateway.find_handler_if_authorized(path, &caller, &message)?;
        // The response depends on the key: a reader, or one without `full-data`, does not get the error texts of jobs.
        let role = caller.role().map_or("", |role| role.name());
        let has_full_data = [u8::from(self.has_right(DeniableRight::FullData))];
        let cache_key = cache::hash_parts([path.as_bytes(), role.as_bytes(), &has_full_data, &message]);
        let work = async move {
            let handler = gateway.find_handler_if_authorized(path, &caller, &message)?;
            let call = CallContext::with_timeout(PANEL_TIMEOUT);
            with_deadline(call, gateway.answer_unaudited(handler, &caller, message, call)).await
        };
        self.console.panel_responses.get_or_start(cache_key, work.boxed()).await
    }
}

/// Repeats an idempotent call while its error allows a retry, for at most `RETRY_TIME_MAX`.
pub async fn retry_idempotent_call<T, F: Future<Output = Result<T, Error>>>(call: impl Fn() -> F) -> Result<T, Error> {
    let began = Instant::now();
    loop {
        match call().await {
            Err(error) if error.may_retry(RetryHorizon::ForSeconds) && began.elapsed() < RETRY_TIME_MAX => {}
            result => return result,
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
}

async fn with_deadline(call: CallContext, answer: impl Future<Output = Result<Bytes, Error>>) -> Result<Bytes, Error> {
    let timed_out = |_| Error::OutcomeUnknown { reason: format!("not answered within {:?}", call.timeout) };
    tokio::time::timeout(call.time_left(), answer).await.map_err(timed_out)?
}

fn decode<M: Message + Default>(bytes: Bytes) -> Result<M, Error> {
    M::decode(bytes).map_err(|error| Error::Internal(error.to_string()))
}

/// Returns the API's reason for an error, such as NOT_FOUND.
pub fn error_reason(error: &Error) -> &'static str {
    Problem::from(error.clone()).reason()
}

/// Turns NOT_FOUND into `None`.
pub fn none_if_not_found<T>(answer: Result<T, Error>) -> Result<Option<T>, Error> {
    match answer {
        Err(error) if error_reason(&error) == "NOT_FOUND" => Ok(None),
        answer => answer.map(Some),
    }
}
