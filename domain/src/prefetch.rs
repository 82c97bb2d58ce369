//! Which rows a command will read, told before it is applied so that those of a whole entry are read at once. Only what comes by the hundred
//! thousand is worth it, which is what reserving and sending a gift consists of. A row that is missing here is read when it is needed.

use crate::command::Kind;
use crate::{keys, registry, subject};

/// Calls with the key of each.
pub(crate) fn of(kind: &Kind, namespace: &str, mut call: impl FnMut(Vec<u8>)) {
    match kind {
        Kind::Reserve(command) => {
            call(keys::gift(namespace, &command.gift));
            call(keys::archived_payment(namespace, &command.gift));
        }
        Kind::SettlePayment(command) => {
            call(keys::payment(namespace, &command.payment));
            if let Some((sale, order)) = subject::order_of(&command.payment) {
                return call(keys::order(namespace, sale, order));
            }
            call(keys::gift(namespace, &command.payment));
            call(keys::notifications(namespace, &command.payment));
        }
        Kind::BeginSend(command) => {
            call(keys::gift(namespace, &command.gift));
            if let Some((link, code)) = command.draw.as_ref().and_then(|draw| draw.whole()) {
                call(keys::link(namespace, &link.hash));
                call(keys::code(namespace, &code.hash));
            }
        }
        Kind::Sent(command) => {
            call(keys::gift(namespace, &command.gift));
            call(keys::notifications(namespace, &command.gift));
        }
        Kind::Told(command) => call(keys::notifications(namespace, &command.gift)),
        Kind::Own(command) => registry::reads(command, namespace, &mut call),
        _ => {}
    }
}
