//! Identifies the voucher of an audited call by its sale, order and number, because an entry must not hold its code.

use bytes::Bytes;
use domain::sale;
use node::call::Call;
use node::security::api_keys::or_default;
use proto::admin::v1::AuditEntry;
use protojson::prost_reflect::DynamicMessage;

use super::AuditLog;

impl AuditLog {
    /// Adds the voucher that a request names by its code to the entry's subject. `kind` is the request's full name.
    pub(crate) async fn name_voucher(&self, entry: &mut AuditEntry, kind: &str, request: Bytes, call: Call) {
        let Some((namespace, code)) = code_of(kind, request) else { return };
        let (Ok(read), Ok(hash)) = (crate::codes::read(&code), self.customers.voucher_hash(&namespace, &code)) else {
            return;
        };
        let partition = self.node.partition_of_slot(read.slot);
        let find = || partition.find_local(|rows| sale::voucher(rows, &namespace, &hash)).ok().flatten();
        let mut found = find();
        if found.is_none() {
            // This replica may not have a new voucher yet.
            node::peers::read_index::catch_up(&self.node, call).await;
            found = find();
        }
        if let Some(sale::FoundVoucher { order, place, .. }) = found {
            let subject =
                format!("{} sale_id={} order_id={} voucher={}", entry.subject, order.sale, order.id, place + 1);
            subject.trim_start().clone_into(&mut entry.subject);
        }
    }
}

/// Returns the namespace and the voucher code of a request about sales.
fn code_of(kind: &str, request: Bytes) -> Option<(String, String)> {
    if !kind.starts_with("bosingak.sale.") {
        return None;
    }
    let request = DynamicMessage::decode(protojson::describe(kind).ok()?, request).ok()?;
    let text = |name: &str| Some(request.get_field_by_name(name)?.as_str()?.to_owned());
    Some((or_default(&text("namespace")?).to_owned(), text("code")?))
}
