//! The audit log. The node that receives a call writes an entry before it runs the call, and the outcome afterwards.
//!
//! Handlers need no code for this: declared calls are audited by `gateway`, and all others by `authenticate`.

mod store;
mod subject;
mod undeclared;
mod user;
mod voucher;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use node::Node;
use node::call::Call;
use node::error::Error;
use proto::admin::v1::{AuditEntry, WriteAuditRequest};
use tonic::Status;

pub(crate) use undeclared::audited_method;

use crate::auth::caller::Caller;
use crate::auth::customers::Customers;
use crate::calls::Lead;

/// The timeout of a write. It is short, because operators must be able to act while partition 0 is down.
const WRITE_WITHIN: Duration = Duration::from_secs(1);
/// Log collectors select audit entries by this target, so it does not follow the module path.
const LOG_TARGET: &str = "server::audit";
const OK: &str = "OK";

/// Writes and lists audit entries.
#[derive(Clone)]
pub(crate) struct AuditLog {
    pub node: Node,
    pub customers: Arc<dyn Customers>,
}

crate::handler!(AuditLog: AuditService);

/// Returns whether this node audits a declared call.
pub(crate) fn is_audited(declared: &proto::calls::Call, caller: &Caller, call: Call) -> bool {
    let is_for_all = declared.service.ends_with(".TopicService")
        || declared.service.ends_with(".NamespaceService")
        || matches!(declared.name, "ApplyBulk" | "BlockUser" | "EraseUser" | "EraseGiftData" | "SetGiftRetention")
        || matches!(declared.name, "ReturnVoucher" | "RefundOrder" | "ExtendVoucher" | "DebitWallet" | "RefundGift");
    let is_wanted = match caller {
        // An executor that was given an operator's key would write two entries for each gift.
        _ if caller.is_operator() => {
            !matches!(declared.name, "ListAudit" | "PreviewBulk" | "BeginSend" | "BatchBeginSend")
        }
        // An import reads each of its triggers first.
        _ if caller.is_staff() => !matches!(declared.name, "Get" | "PreviewBulk"),
        Caller::Node(_) => false,
        Caller::Anonymous if call.is_forwarded() => false,
        _ => is_for_all && declared.verb != "GET",
    };
    is_wanted && !declared.roles.contains(&"reader")
}

impl AuditLog {
    pub(crate) fn new(node: Node, customers: Arc<dyn Customers>) -> AuditLog {
        node.serve::<voucher::VoucherQuery>();
        AuditLog { node, customers }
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
        let outcome = answer.as_ref().map_or_else(|error| outcome_of(&error.clone().into()), |_| OK.to_owned());
        self.write_audit(AuditEntry { outcome, ..entry }, call.left() / 2).await;
        answer
    }

    /// Returns the entry for a call. `kind` is the full name of its request type.
    pub(crate) fn audit_entry(
        &self,
        caller: &Caller,
        address: Option<IpAddr>,
        method: &str,
        kind: &str,
        request: Bytes,
    ) -> AuditEntry {
        AuditEntry {
            key_id: caller.key_id().to_owned(),
            address: address.map(|address| address.to_string()).unwrap_or_default(),
            node: self.node.raft().id(),
            method: method.to_owned(),
            ..subject::of(kind, request).unwrap_or_default()
        }
    }

    /// Writes to the node's log, and to partition 0 if that answers in time. Returns the entry as it is stored.
    async fn write_audit(&self, entry: AuditEntry, within: Duration) -> AuditEntry {
        let AuditEntry { key_id, address, method, subject, reason, operator, outcome, .. } = &entry;
        tracing::info!(target: LOG_TARGET, key = key_id, address, method, subject, reason, operator, outcome, "audit");
        // Partition 0 did not store the entry when the call began, so there is no entry to update.
        if entry.number == 0 && !outcome.is_empty() {
            return entry;
        }
        let call = Call::within(within.min(WRITE_WITHIN));
        let error =
            match tokio::time::timeout(call.left(), self.ask(WriteAuditRequest { entry: Some(entry.clone()) }, call))
                .await
            {
                Ok(Ok(written)) => return written.entry.unwrap_or(entry),
                Ok(Err(error)) => error.to_string(),
                Err(_) => "partition 0 did not answer in time".to_owned(),
            };
        tracing::warn!(target: LOG_TARGET,
            key = key_id,
            address,
            method,
            subject,
            reason,
            outcome,
            error,
            "cannot store an audit entry; it exists only in this log"
        );
        entry
    }
}

fn outcome_of(status: &Status) -> String {
    node::wire::status::reason_of(status).unwrap_or_else(|| format!("{:?}", status.code()).to_uppercase())
}
