//! Lists the rows that a command will read, so that those of a whole log entry are fetched in one batch.
//!
//! This is worthwhile only for commands that come by the hundred thousand, such as those that reserve and send gifts. A
//! row that is missing here is read on demand.

use crate::base::{keys, subject};
use crate::routing::command::CommandKind;
use crate::routing::registry::BUSINESSES;

/// Passes each key to `prefetch_key`.
pub(crate) fn for_each_key_to_read(kind: &CommandKind, namespace: &str, mut prefetch_key: impl FnMut(Vec<u8>)) {
    match kind {
        CommandKind::Reserve(command) => {
            prefetch_key(keys::gift(namespace, &command.gift_id));
            prefetch_key(keys::archived_payment(namespace, &command.gift_id));
        }
        CommandKind::SettlePayment(command) => {
            // This reports the provider's result. The id of a payment is that of its gift or order.
            prefetch_key(keys::payment(namespace, &command.payment));
            if let Some((sale, order)) = subject::parse_sale_and_order(&command.payment) {
                return prefetch_key(keys::order(namespace, sale, order));
            }
            prefetch_key(keys::gift(namespace, &command.payment));
            prefetch_key(keys::notifications(namespace, &command.payment));
        }
        CommandKind::BeginSend(command) => {
            prefetch_key(keys::gift(namespace, &command.gift_id));
            prefetch_key(keys::prepared_gift(namespace, &command.gift_id));
            if let Some((link, code)) = command.secrets.as_ref().and_then(|secrets| secrets.link_and_code_if_valid()) {
                prefetch_key(keys::gift_link_index(namespace, &link.hash));
                prefetch_key(keys::gift_code_index(namespace, &code.hash));
            }
        }
        // The gifts of a burst are prepared, so the reports on them do not read the gifts' own rows.
        CommandKind::Sent(command) => prefetch_key(keys::prepared_gift(namespace, &command.gift)),
        CommandKind::ReportNotification(command) => prefetch_key(keys::unsettled_gift(command.trigger_number)),
        // The business lists its own keys, with `Business::prefetch_keys`.
        CommandKind::Business(command) => BUSINESSES.visit_keys_to_read(command, namespace, &mut prefetch_key),
        _ => {}
    }
}
