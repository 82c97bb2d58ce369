//! The audit log. The node that receives a call writes an entry before it runs the call, and the outcome afterwards.
//! If partition 0 does not store an entry in time, the node keeps it in `pending`, and sends it again later.
//!
//! Declared calls are audited by `gateway`, and all others by `authenticate`. Only the handlers of hand-written HTTP
//! routes and of streams add to their entries, through [`Audited`].

mod audited;
mod fields;
mod names;
mod pending;
mod replaced;
mod shop_returns;
mod store;
mod subject;
mod undeclared;

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use node::Node;
use node::call::Call;
use node::error::Error;
use parking_lot::Mutex;
use prost::Name;
use proto::admin::v1::{AuditEntry, WriteAuditRequest};
use protojson::prost_reflect::DynamicMessage;
use scheduler::time::Timestamp;
use tokio::sync::Notify;
use tonic::Status;

pub use audited::{Audited, Tally};
pub use pending::copy_pending;
pub(crate) use undeclared::{Failed, audited_method};

use crate::auth::caller::Caller;
use crate::auth::customers::Customers;
use crate::calls::{Lead, Served};
use pending::Pending;
use shop_returns::ShopReturns;

/// The timeout of a write. It is short, because operators must be able to act while partition 0 is down.
const WRITE_WITHIN: Duration = Duration::from_secs(1);
/// The most entries that a node keeps for partition 0.
const PENDING_MAX: usize = 10_000;
/// The delay before a pending entry is sent again.
const RETRY_AFTER: Duration = Duration::from_millis(500);
/// Log collectors select audit entries by this target, so it does not follow the module path.
const LOG_TARGET: &str = "server::audit";
const OK: &str = "OK";

/// Writes and lists audit entries.
#[derive(Clone)]
pub(crate) struct AuditLog {
    pub node: Node,
    pub customers: Arc<dyn Customers>,
    late: Arc<Late>,
    shop_returns: Arc<ShopReturns>,
}

/// The state of the entries that are stored late.
struct Late {
    pending: Mutex<Pending>,
    added: Notify,
    /// The earliest time for the next one. Each gets a time of its own, by which partition 0 recognizes a repetition.
    next_ms: AtomicU64,
}

crate::handler!(AuditLog: AuditService);

/// Returns whether this node audits a declared call.
pub(crate) fn is_audited(declared: &proto::calls::Call, caller: &Caller, call: Call) -> bool {
    let is_for_all = declared.service.ends_with(".TopicService")
        || declared.service.ends_with(".NamespaceService")
        || matches!(declared.name, "ApplyBulk" | "BlockUser" | "EraseUser" | "EraseGiftData" | "SetGiftRetention")
        || matches!(declared.name, "ReissueVoucher" | "ResendGift")
        || matches!(declared.name, "ReturnVoucher" | "RefundOrder" | "ExtendVoucher" | "DebitWallet" | "RefundGift");
    let is_wanted = match caller {
        // An executor that was given an operator's key would write two entries for each gift, and a waiting
        // client for every few seconds.
        _ if caller.is_operator() => !matches!(
            declared.name,
            "ListAudit" | "PreviewBulk" | "BeginSend" | "BatchBeginSend" | "ReportMail" | "Wait"
        ),
        // An import reads each of its triggers first.
        _ if caller.is_staff() => !matches!(declared.name, "Get" | "Wait" | "PreviewBulk"),
        Caller::Node(_) => false,
        Caller::Anonymous if call.is_forwarded() => false,
        _ => is_for_all && declared.verb != "GET",
    };
    is_wanted && !declared.roles.contains(&"reader")
}

impl AuditLog {
    /// Returns the audit log of a node, and sends its pending entries until the node stops.
    pub(crate) fn new(node: Node, customers: Arc<dyn Customers>) -> AuditLog {
        node.serve::<names::VoucherQuery>();
        let pending = Mutex::new(Pending::open(&node.config().data, PENDING_MAX));
        let late = Arc::new(Late { pending, added: Notify::new(), next_ms: AtomicU64::new(0) });
        let log = AuditLog { node, customers, late, shop_returns: Arc::default() };
        let sender = log.clone();
        tokio::spawn(async move {
            tokio::select! {
                () = sender.send_pending() => {}
                () = sender.node.stopping() => {}
            }
        });
        log
    }

    /// Writes the entry, runs a declared call, and writes its outcome.
    pub(crate) async fn audited<T>(
        &self,
        entry: AuditEntry,
        call: Call,
        answer: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let entry = self.write_audit(entry, call.left() / 2).await;
        let answer = answer.await;
        let outcome = outcome_of_call(&answer);
        self.write_audit(AuditEntry { outcome, ..entry }, call.left() / 2).await;
        answer
    }

    /// Returns the subject, reason and operator of a declared call. They are empty if its request cannot be decoded.
    pub(crate) async fn about(&self, served: &Served, request: Bytes, calls: &[Arc<Served>], call: Call) -> AuditEntry {
        let Some(request) = decoded(served.call.request, request) else { return AuditEntry::default() };
        let mut entry = subject::of(&request, self.replacement(&request, calls, call).await.as_ref());
        self.name_user(&mut entry, &request, call).await;
        self.name_voucher(&mut entry, &request, call).await;
        entry
    }

    /// Adds the caller and this node to an entry.
    pub(crate) fn entry(&self, caller: &Caller, address: Option<IpAddr>, about: AuditEntry) -> AuditEntry {
        AuditEntry {
            key_id: caller.key_id().to_owned(),
            address: address.map(|address| address.to_string()).unwrap_or_default(),
            node: self.node.raft().id(),
            ..about
        }
    }

    /// Writes to the node's log, and to partition 0 now or later. Returns the entry with its time, and with its number
    /// if it is stored.
    async fn write_audit(&self, mut entry: AuditEntry, within: Duration) -> AuditEntry {
        log(&entry);
        let began_ms = self.node.clock().wall().as_millis();
        // The outcome of a pending entry replaces that entry.
        let is_pending = entry.number == 0 && entry.time.is_some();
        if !is_pending && let Some(stored) = self.send(&entry, within.min(WRITE_WITHIN)).await {
            return stored;
        }
        if entry.time.is_none() {
            self.late.next_ms.fetch_max(began_ms, Ordering::Relaxed);
            let time_ms = self.late.next_ms.fetch_add(1, Ordering::Relaxed);
            entry.time = Some(node::wire::moment(Timestamp::from_millis(time_ms)));
        }
        let kept = entry.clone();
        if let Some(Err(error)) = self.with_pending(move |pending| pending.put(&kept)).await {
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
        self.late.added.notify_one();
        entry
    }

    /// Returns the entry as partition 0 has stored it, or `None` if that has not confirmed it in time.
    async fn send(&self, entry: &AuditEntry, within: Duration) -> Option<AuditEntry> {
        let written = self.ask(WriteAuditRequest { entry: Some(entry.clone()) }, Call::within(within));
        tokio::time::timeout(within, written).await.ok()?.ok()?.entry
    }

    /// Sends the pending entries to partition 0, oldest first, until dropped.
    async fn send_pending(&self) {
        loop {
            match self.with_pending(Pending::first).await.flatten() {
                None => self.late.added.notified().await,
                Some(entry) if self.send(&entry, self.node.config().call_timeout).await.is_some() => {
                    self.with_pending(move |pending| pending.remove(&entry)).await;
                }
                Some(_) => tokio::time::sleep(RETRY_AFTER).await,
            }
        }
    }

    /// Calls `act` on a thread that may block. Returns `None` if the process is ending.
    async fn with_pending<T: Send + 'static>(&self, act: impl FnOnce(&mut Pending) -> T + Send + 'static) -> Option<T> {
        let late = self.late.clone();
        let acted = move || act(&mut late.pending.lock());
        tokio::task::spawn_blocking(acted).await.ok()
    }
}

fn log(entry: &AuditEntry) {
    let AuditEntry { key_id, address, method, subject, reason, operator, outcome, .. } = entry;
    tracing::info!(target: LOG_TARGET, key = key_id, address, method, subject, reason, operator, outcome, "audit");
}

/// Decodes a request. `kind` is the full name of its type.
fn decoded(kind: &str, request: Bytes) -> Option<DynamicMessage> {
    DynamicMessage::decode(protojson::describe(kind).ok()?, request).ok()
}

fn dynamic<M: Name>(message: &M) -> Option<DynamicMessage> {
    decoded(&M::full_name(), message.encode_to_vec().into())
}

fn outcome_of_call<T>(answer: &Result<T, Error>) -> String {
    answer.as_ref().map_or_else(|error| outcome_of(&error.clone().into()), |_| OK.to_owned())
}

fn outcome_of(status: &Status) -> String {
    node::wire::status::reason_of(status).unwrap_or_else(|| format!("{:?}", status.code()).to_uppercase())
}
