//! Lists the rows that a command will read, so that those of a whole log entry are fetched in one batch.
//!
//! This is worthwhile only for commands that come by the hundred thousand, such as those that reserve and send gifts. A
//! row that is missing here is read on demand.

use crate::base::{keys, subject};
use crate::routing::command::Kind;
use crate::routing::registry;

/// Passes each key to `prefetch_key`.
pub(crate) fn for_each_key_to_read(kind: &Kind, namespace: &str, mut prefetch_key: impl FnMut(Vec<u8>)) {
    match kind {
        Kind::Reserve(command) => {
            prefetch_key(keys::gift(namespace, &command.gift_id));
            prefetch_key(keys::archived_payment(namespace, &command.gift_id));
        }
        Kind::SettlePayment(command) => {
            // This reports the provider's result. The id of a payment is that of its gift or order.
            prefetch_key(keys::payment(namespace, &command.payment));
            if let Some((sale, order)) = subject::parse_order(&command.payment) {
                return prefetch_key(keys::order(namespace, sale, order));
            }
            prefetch_key(keys::gift(namespace, &command.payment));
            prefetch_key(keys::notifications(namespace, &command.payment));
        }
        Kind::BeginSend(command) => {
            prefetch_key(keys::gift(namespace, &command.gift_id));
            prefetch_key(keys::prepared_gift(namespace, &command.gift_id));
            if let Some((link, code)) = command.secrets.as_ref().and_then(|secrets| secrets.link_and_code()) {
                prefetch_key(keys::gift_of_link(namespace, &link.hash));
                prefetch_key(keys::gift_of_code(namespace, &code.hash));
            }
        }
        // Gifts that are sent in a burst were prepared in advance, so the report reads only their small second row.
        Kind::Sent(command) => prefetch_key(keys::prepared_gift(namespace, &command.gift)),
        Kind::ReportNotification(command) => prefetch_key(keys::notifications(namespace, &command.gift)),
        // The business lists its own keys, with `Business::prefetch_keys`.
        Kind::Business(command) => registry::visit_keys_to_read(command, namespace, &mut prefetch_key),
        _ => {}
    }
}
