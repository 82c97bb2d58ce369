//! Identifies the user of an audited call by id, and its voucher by sale, order and number, because an audit entry must
//! hold neither a login nor a redemption code. The ids go into the entry's `subject`, the text that names what the call
//! was about.

use std::time::Duration;

use bytes::Bytes;
use commerce_rules::{gift, sale};
use node::call::CallContext;
use node::cluster::queries::Query;
use node::error::Error;
use node::partition::Replica;
use node::security::api_keys::namespace_or_default;
use proto::admin::v1::AuditEntry;
use protojson::prost_reflect::{DynamicMessage, ReflectMessage};

use super::CommerceHooks;

/// The timeout of a search. Without a result, the entry is written without the user or the voucher.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

impl CommerceHooks {
    /// Adds the user that a request names to the entry's subject.
    pub(super) async fn add_user_to_subject(
        &self,
        entry: &mut AuditEntry,
        request: &DynamicMessage,
        call: CallContext,
    ) {
        let Some((namespace, user)) = namespace_and_field(request, "bosingak.user.", &["user", "login"]) else {
            return;
        };
        let call = CallContext::with_timeout(LOOKUP_TIMEOUT.min(call.time_left() / 4));
        if let Some(id) = self.users.find_user_id(&namespace, &user, call).await {
            format!("{} user={id}", entry.subject).trim_start().clone_into(&mut entry.subject);
        }
    }

    /// Adds the voucher or gift that a request names by its code to the entry's subject.
    pub(super) async fn add_voucher_to_subject(
        &self,
        entry: &mut AuditEntry,
        request: &DynamicMessage,
        call: CallContext,
    ) {
        let Some((namespace, code)) = namespace_and_field(request, "bosingak.sale.", &["code"]) else { return };
        let (Ok(parsed_code), Ok(voucher_hash)) =
            (crate::codes::parse_code_field(&code), self.users.sales.parse_and_hash_voucher_code(&namespace, &code))
        else {
            return;
        };
        let partition = self.node.partition_of_hash_slot(parsed_code.hash_slot);
        let Ok(vault) = self.node.require_commerce_vault() else { return };
        let gift_hash = crate::gift::code_hash(vault, &namespace, &parsed_code.text);
        let query = CodeLookupQuery { namespace, voucher_hash, gift_hash };
        let find = || {
            self.node.query_partition(
                partition,
                &query,
                CallContext::with_timeout(LOOKUP_TIMEOUT.min(call.time_left() / 4)),
            )
        };
        let mut found = find().await;
        if found.as_ref().is_ok_and(String::is_empty) {
            // A replica on this node may not have a new voucher yet.
            node::peers::read_index::wait_for_acknowledged_writes(&self.node, call).await;
            found = find().await;
        }
        if let Some(name) = found.ok().filter(|name| !name.is_empty()) {
            let subject = format!("{} {name}", entry.subject);
            subject.trim_start().clone_into(&mut entry.subject);
        }
    }
}

/// Asks for the ids of the voucher or gift with a code, as text for an entry's subject. The response is empty if
/// neither has the code.
#[derive(prost::Message)]
pub(super) struct CodeLookupQuery {
    #[prost(string, tag = "1")]
    namespace: String,
    /// The hash that the code has if it is that of a voucher.
    #[prost(bytes = "bytes", tag = "2")]
    voucher_hash: Bytes,
    /// The hash that the code has if it is that of a gift.
    #[prost(bytes = "bytes", tag = "3")]
    gift_hash: Bytes,
}

impl Query for CodeLookupQuery {
    const NAME: &'static str = "audit.voucher";
    type Response = String;

    async fn run(&self, replica: &Replica) -> Result<String, Error> {
        if let Some(gift) =
            replica.read_few_rows_local(|rows| gift::get_by_code_hash(rows, &self.namespace, &self.gift_hash))?
        {
            return Ok(format!("gift_id={}", gift.id));
        }
        let found = replica.read_few_rows_local(|rows| {
            match sale::voucher_by_code_hash(rows, &self.namespace, &self.voucher_hash)? {
                // The voucher may have been reissued with a new code since this one was used.
                None => sale::VoucherWithOrder::find_by_replaced_code(rows, &self.namespace, &self.voucher_hash),
                found => Ok(found),
            }
        })?;
        Ok(found.map_or_else(String::new, |sale::VoucherWithOrder { order, voucher_index, .. }| {
            format!("sale_id={} order_id={} voucher={}", order.sale, order.id, voucher_index + 1)
        }))
    }
}

/// Returns the namespace of a request of this package, and the first of these fields that it has.
fn namespace_and_field(request: &DynamicMessage, package: &str, fields: &[&str]) -> Option<(String, String)> {
    if !request.descriptor().full_name().starts_with(package) {
        return None;
    }
    let text = |name: &str| Some(request.get_field_by_name(name)?.as_str()?.to_owned());
    Some((namespace_or_default(&text("namespace")?).to_owned(), fields.iter().find_map(|name| text(name))?))
}
