//! Requires and audits the reason for an **export**: a list of all orders of a sale.

use bytes::Bytes;
use node::error::Error;
use node::validate::Violations;
use prost::Message;
use proto::calls::Request;
use proto::sale::v1::ListOrdersRequest;
use rpc::audit::AuditClass;
use rpc::gateway::CheckedCall;

/// The method of an export's audit entries. The console uses it too, so that one search finds all exports.
pub(super) const AUDIT_METHOD: &str = "ExportOrders";
const REASON_CHARS_MAX: usize = 200;

/// Returns the reason of a request that is an export, which may be empty. Returns `None` for any other request.
pub(super) fn reason_if_export(method: &str, request: &Bytes) -> Option<String> {
    if method != ListOrdersRequest::METHOD {
        return None;
    }
    // The handler rejects a message that cannot be decoded.
    let list = ListOrdersRequest::decode(request.clone()).ok()?;
    (!list.sale_id.is_empty() && list.user_id.is_empty()).then_some(list.reason)
}

/// Answers one page of an export. People must give a reason. Programs need none, because their reads are not audited.
pub(super) async fn answer(checked: CheckedCall<'_>, reason: String, request: Bytes) -> Result<Bytes, Error> {
    let mut violations = Violations::new();
    let reason = violations.check_and_normalize_single_line("reason", &reason, 0..=REASON_CHARS_MAX);
    let is_person = checked.caller.is_operator() || checked.caller.is_marketer_or_support();
    violations.require(!is_person || !reason.is_empty(), "reason", || {
        "expected the purpose for which all orders of the sale are listed, for the audit log".into()
    });
    violations.into_result(())?;

    let class = if reason.is_empty() { AuditClass::Ordinary } else { AuditClass::SensitiveChange };
    checked.audit_as_and_run(class, request).await
}
