//! The audit log. The node that receives a call writes an entry before it runs the call, and the outcome afterwards.
//! If partition 0 does not store an entry in time, the node keeps it in `pending`, and sends it again later.
//!
//! **Declared** calls, whose route and roles are declared in their .proto file, are audited by `gateway`, and all
//! others by `authenticate`. Only the handlers of hand-written HTTP routes and of streams add to their entries, through
//! [`RequestAudit`].
//!
//! The **subject** of an entry lists the fields of the request, such as `topic=mail id=job-7`. `fields` decides
//! which values it shows, and `replaced_record` reads the record that a call overwrites. `store` runs on the leader of
//! partition 0. `key_changes` audits the keys file, which no call changes.

mod fields;
mod key_changes;
mod pending;
pub mod replaced_record;
mod request_audit;
mod store;
pub mod subject;
mod undeclared;

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use node::Node;
use node::call::CallContext;
use node::concurrent::{join_all, spawn};
use node::error::Error;
use parking_lot::Mutex;
use prost::Name;
use proto::admin::v1::{AuditEntry, WriteAuditRequest};
use protojson::prost_reflect::DynamicMessage;
use scheduler::time::Timestamp;
use tokio::sync::Notify;
use tonic::Status;

pub use pending::copy_pending_between_data_dirs;
pub use request_audit::{AuditedStreamTotals, RequestAudit};
pub(crate) use undeclared::{HttpErrorReason, undeclared_method_to_audit};

use crate::auth::caller::Caller;
use crate::calls::LeaderHandler;
use pending::PendingEntries;

/// The timeout of a write. It is short, because operators must be able to act while partition 0 is down.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);
/// The most entries that a node keeps for partition 0.
const PENDING_ENTRIES_MAX: usize = 10_000;
/// The delay before a pending entry is sent again.
const RETRY_AFTER: Duration = Duration::from_millis(500);
/// The most ids of shown records in one entry. The longest ones still fit into its subject.
const SHOWN_IDS_PER_ENTRY: usize = 50;
/// Log collectors select audit entries by this target, so it does not follow the module path.
const LOG_TARGET: &str = "server::audit";
pub const OUTCOME_OK: &str = "OK";

/// Writes and lists audit entries.
#[derive(Clone)]
pub struct AuditLog {
    pub node: Node,
    retry_queue: Arc<RetryQueue>,
}

/// The entries that partition 0 did not store in time, and that are sent again.
struct RetryQueue {
    pending: Mutex<PendingEntries>,
    entry_added: Notify,
    /// The earliest timestamp for the next pending entry. Each gets a unique one, by which partition 0 recognizes an
    /// entry that is sent twice.
    next_time_ms: AtomicU64,
}

crate::handler!(AuditLog: AuditService);

/// Decides whose calls of a method are audited. Marketers and support have a separate rule.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum AuditClass {
    /// Even operators' calls are not audited, because they would flood the log.
    Frequent,
    /// Operators' calls are audited.
    Ordinary,
    /// Every caller's calls are audited.
    SensitiveChange,
}

impl AuditClass {
    pub fn of_scheduler_call(declared: &proto::calls::Call) -> AuditClass {
        let is_about_settings =
            declared.service.ends_with(".TopicService") || declared.service.ends_with(".NamespaceService");
        match declared.name {
            "ListAudit" | "PreviewBulk" | "PreviewSeriesChange" | "Wait" => AuditClass::Frequent,
            "ApplyBulk" => AuditClass::SensitiveChange,
            _ if is_about_settings && declared.verb != "GET" => AuditClass::SensitiveChange,
            _ => AuditClass::Ordinary,
        }
    }
}

/// Returns whether this node audits a declared call.
pub(crate) fn is_audited(declared: &proto::calls::Call, class: AuditClass, caller: &Caller, call: CallContext) -> bool {
    let is_audited_for_caller = match caller {
        _ if caller.is_operator() || caller.is_inspector() => class != AuditClass::Frequent,
        // Staff are the roles `marketer` and `support`. Their imports call `Get` for every trigger.
        _ if caller.is_marketer_or_support() => !matches!(declared.name, "Get" | "Wait" | "PreviewBulk"),
        // The node that first received a forwarded call audits it.
        Caller::Node(_) => false,
        Caller::NoKeyRequired if call.is_forwarded() => false,
        _ => class == AuditClass::SensitiveChange,
    };
    // A call that the role `reader` may make reads no personal data, and is never audited.
    is_audited_for_caller && !declared.roles.contains(&"reader")
}

impl AuditLog {
    /// Returns the audit log of a node. Until the node stops, it sends its pending entries and audits its keys file.
    pub(crate) fn new(node: Node) -> AuditLog {
        let pending = Mutex::new(PendingEntries::open(&node.config().data_dir, PENDING_ENTRIES_MAX));
        let retry_queue = Arc::new(RetryQueue { pending, entry_added: Notify::new(), next_time_ms: AtomicU64::new(0) });
        let log = AuditLog { node, retry_queue };
        let sender = log.clone();
        spawn(async move {
            tokio::select! {
                () = sender.send_pending() => {}
                () = sender.audit_key_changes() => {}
                () = sender.node.lifecycle().wait_until_stopping() => {}
            }
        });
        log
    }

    /// Writes the entry, runs a declared call, and writes its outcome.
    pub async fn run_audited<T>(
        &self,
        entry: AuditEntry,
        call: CallContext,
        answer: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let entry = self.log_and_store_entry(entry, call.time_left() / 2).await;
        let answer = answer.await;
        let outcome = outcome_of_call(&answer);
        self.log_and_store_entry(AuditEntry { outcome, ..entry }, call.time_left() / 2).await;
        answer
    }

    /// Names the records that the call with the entry `search` is about to show. That entry was stored before the call
    /// ran, and only its outcome can change. So the ids get entries of their own.
    pub async fn write_shown_records(&self, search: &AuditEntry, mut ids: Vec<String>, timeout: Duration) {
        ids.sort();
        ids.dedup();
        let mut writes = Vec::new();
        for ids in ids.chunks(SHOWN_IDS_PER_ENTRY) {
            let entry = AuditEntry {
                method: "ShowRecords".to_owned(),
                subject: format!("call={} {} ids={}", search.method, search.subject, ids.join(",")),
                outcome: OUTCOME_OK.to_owned(),
                ..search.clone()
            };
            writes.push(self.log_and_store_entry(entry, timeout));
        }
        join_all(writes).await;
    }

    /// Adds the caller and this node to an entry.
    pub fn entry_with_caller_and_node(
        &self,
        caller: &Caller,
        address: Option<IpAddr>,
        details: AuditEntry,
    ) -> AuditEntry {
        AuditEntry {
            key_id: caller.key_id().to_owned(),
            address: address.map(|address| address.to_string()).unwrap_or_default(),
            node: self.node.raft().id(),
            ..details
        }
    }

    /// Writes to the node's text log, and to partition 0 now or later. Returns the entry with its time, and with its
    /// sequence number if partition 0 has stored it.
    pub async fn log_and_store_entry(&self, entry: AuditEntry, timeout: Duration) -> AuditEntry {
        write_to_text_log(&entry);
        let began_ms = self.node.clock().wall_time().as_millis();
        // An entry with a time but no number is still pending on this node. The version with its outcome must replace
        // it there, instead of going to partition 0 directly.
        let is_pending = entry.number == 0 && entry.time.is_some();
        if !is_pending && let Some(stored) = self.send_to_leader(&entry, timeout.min(WRITE_TIMEOUT)).await {
            return stored;
        }
        self.store_later(entry, began_ms).await
    }

    /// Keeps an entry on this node's disk until partition 0 has stored it. Returns it with its time.
    async fn store_later(&self, mut entry: AuditEntry, began_ms: u64) -> AuditEntry {
        if entry.time.is_none() {
            self.retry_queue.next_time_ms.fetch_max(began_ms, Ordering::Relaxed);
            let time_ms = self.retry_queue.next_time_ms.fetch_add(1, Ordering::Relaxed);
            entry.time = Some(node::wire::timestamp_to_proto(Timestamp::from_millis(time_ms)));
        }
        let pending_entry = entry.clone();
        if let Some(Err(error)) = self.with_pending(move |pending| pending.put(&pending_entry)).await {
            let AuditEntry { key_id, address, method, subject, reason, outcome, .. } = &entry;
            tracing::warn!(target: LOG_TARGET,
                key = key_id,
                address,
                method,
                subject,
                reason,
                outcome,
                %error,
                "cannot store an audit entry; it exists only in this log"
            );
        }
        self.retry_queue.entry_added.notify_one();
        entry
    }

    /// Returns the entry as partition 0 has stored it, or `None` if that has not confirmed it in time.
    async fn send_to_leader(&self, entry: &AuditEntry, timeout: Duration) -> Option<AuditEntry> {
        let written = self.handle_or_forward_to_leader(
            WriteAuditRequest { entry: Some(entry.clone()) },
            CallContext::with_timeout(timeout),
        );
        tokio::time::timeout(timeout, written).await.ok()?.ok()?.entry
    }

    /// Sends the pending entries to partition 0, oldest first, until dropped.
    async fn send_pending(&self) {
        loop {
            match self.with_pending(PendingEntries::oldest).await.flatten() {
                None => self.retry_queue.entry_added.notified().await,
                Some(entry) if self.send_to_leader(&entry, self.node.config().call_timeout).await.is_some() => {
                    self.with_pending(move |pending| pending.remove_if_unchanged(&entry)).await;
                }
                Some(_) => tokio::time::sleep(RETRY_AFTER).await,
            }
        }
    }

    /// Calls `operation` on a thread that may block. Returns `None` if the process is ending.
    async fn with_pending<T: Send + 'static>(
        &self,
        operation: impl FnOnce(&mut PendingEntries) -> T + Send + 'static,
    ) -> Option<T> {
        let retry_queue = self.retry_queue.clone();
        let run_locked = move || operation(&mut retry_queue.pending.lock());
        tokio::task::spawn_blocking(run_locked).await.ok()
    }
}

pub fn write_to_text_log(entry: &AuditEntry) {
    let AuditEntry { key_id, address, method, subject, reason, operator, outcome, .. } = entry;
    tracing::info!(target: LOG_TARGET, key = key_id, address, method, subject, reason, operator, outcome, "audit");
}

/// Decodes a request. `type_name` is the full name of its type.
pub(crate) fn decode_dynamic(type_name: &str, request: Bytes) -> Option<DynamicMessage> {
    DynamicMessage::decode(protojson::message_descriptor(type_name).ok()?, request).ok()
}

pub fn to_dynamic_message<M: Name>(message: &M) -> Option<DynamicMessage> {
    decode_dynamic(&M::full_name(), message.encode_to_vec().into())
}

pub fn outcome_of_call<T>(answer: &Result<T, Error>) -> String {
    answer.as_ref().map_or_else(|error| outcome_of_status(&error.clone().into()), |_| OUTCOME_OK.to_owned())
}

fn outcome_of_status(status: &Status) -> String {
    node::wire::status::reason_of(status).unwrap_or_else(|| format!("{:?}", status.code()).to_uppercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_target_is_the_one_in_the_manual() {
        let page = include_str!("../../../../docs/operations/api-keys.md");
        assert!(page.contains(&format!("`{LOG_TARGET}`")));
    }
}
