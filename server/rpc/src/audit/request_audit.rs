//! Lets the handler of a hand-written HTTP route or of a stream add what only it knows to the audit log: the decoded
//! body of the request, or the totals of the stream. An entry's *subject* is the text that lists the request's fields.

use std::convert::Infallible;
use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::Extensions;
use axum::http::request::Parts;
use prost::Name;
use proto::admin::v1::AuditEntry;
use proto::v1::ScheduleRequest;
use tokio::sync::OnceCell;

use super::fields::quote_if_needed;
use super::subject::{self, DistinctValues};
use super::{AuditLog, OUTCOME_OK, WRITE_TIMEOUT, to_dynamic_message};

/// The audit entry of a request. If the request is not audited, its methods do nothing.
#[derive(Clone, Default)]
pub struct RequestAudit(Option<Arc<EntryWriter>>);

struct EntryWriter {
    log: AuditLog,
    /// The entry before the handler adds the fields of the request.
    draft: AuditEntry,
    written_entry: OnceCell<AuditEntry>,
}

impl RequestAudit {
    pub(super) fn new(log: AuditLog, draft: AuditEntry) -> RequestAudit {
        RequestAudit(Some(Arc::new(EntryWriter { log, draft, written_entry: OnceCell::new() })))
    }

    /// Returns the entry of the request with these extensions.
    pub fn from_extensions(extensions: &Extensions) -> RequestAudit {
        extensions.get().cloned().unwrap_or_default()
    }

    /// Writes the entry, with the fields of the request. A handler calls this before it changes anything.
    pub async fn write_entry(&self, request: &impl Name) {
        self.write_batch_entry(request, 0).await;
    }

    /// Like [`write_entry`](Self::write_entry), for a batch. `unreadable` counts the items that could not be parsed,
    /// and are missing from `request`.
    pub async fn write_batch_entry(&self, request: &impl Name, unreadable: usize) {
        if self.0.is_some() {
            // `None`: the request is not compared with a stored record that it replaces.
            let fields = to_dynamic_message(request)
                .map(|request| subject::entry_for_request(&request, None).subject)
                .unwrap_or_default();
            let unreadable = if unreadable == 0 { String::new() } else { format!("unreadable=({unreadable})") };
            self.write_entry_unless_written(&[&fields, &unreadable]).await;
        }
    }

    /// Writes the entry, unless that was done before, and returns it.
    pub(super) async fn write_entry_unless_written(&self, subject_parts: &[&str]) -> Option<AuditEntry> {
        let EntryWriter { log, draft, written_entry } = self.0.as_deref()?;
        let parts = subject_parts.iter().filter(|part| !part.is_empty());
        let subject = parts.fold(draft.subject.clone(), |subject, part| format!("{subject} {part}"));
        let entry = AuditEntry { subject, ..draft.clone() };
        Some(written_entry.get_or_init(|| log.log_and_store_entry(entry, WRITE_TIMEOUT)).await.clone())
    }

    /// Returns a counter for the items of a stream.
    pub fn into_stream_totals(self) -> AuditedStreamTotals {
        AuditedStreamTotals {
            audit: self,
            items: 0,
            namespaces: DistinctValues::default(),
            topics: DistinctValues::default(),
        }
    }
}

impl<S: Send + Sync> FromRequestParts<S> for RequestAudit {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<RequestAudit, Infallible> {
        Ok(RequestAudit::from_extensions(&parts.extensions))
    }
}

/// The totals of a stream of triggers. They are written as a second entry when this is dropped.
pub struct AuditedStreamTotals {
    audit: RequestAudit,
    items: u64,
    namespaces: DistinctValues,
    topics: DistinctValues,
}

impl AuditedStreamTotals {
    /// Counts an item.
    pub fn count_item(&mut self, item: Option<&ScheduleRequest>) {
        if let Some(item) = item.filter(|_| self.audit.0.is_some()) {
            self.items += 1;
            self.namespaces.add(&quote_if_needed(node::security::api_keys::namespace_or_default(&item.namespace)));
            self.topics.add(&quote_if_needed(&item.topic));
        }
    }
}

impl Drop for AuditedStreamTotals {
    fn drop(&mut self) {
        let Some(entry) = self.audit.0.take().filter(|_| self.items > 0) else { return };
        let items = self.items;
        let namespaces = self.namespaces.to_comma_list();
        let topics = self.topics.to_comma_list();
        let subject = format!("items=({items}) items[*].namespace={namespaces} items[*].topic={topics}");
        let totals = AuditEntry { subject, outcome: OUTCOME_OK.to_owned(), ..entry.draft.clone() };
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move { entry.log.log_and_store_entry(totals, WRITE_TIMEOUT).await });
        }
    }
}
