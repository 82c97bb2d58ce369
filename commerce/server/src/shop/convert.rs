//! Converts shops and terminals to the public protocol.

use commerce_rules::shop::{Shop, Terminal};
use node::wire::timestamp_to_proto;
use proto::shop::v1;
use scheduler::time::Timestamp;

use crate::times::{optional_proto_time, proto_time};

pub(super) fn shop_to_proto(shop: Shop) -> v1::Shop {
    v1::Shop { id: shop.id, name: shop.name, version: shop.version }
}

/// Converts a terminal as of `now`.
pub(super) fn terminal_to_proto(terminal: Terminal, now: Timestamp) -> v1::Terminal {
    v1::Terminal {
        added: Some(proto_time(terminal.added_at)),
        revoked: optional_proto_time(terminal.revoked_at),
        // The number always fits, because ten failed attempts lock a terminal.
        failures: u32::try_from(terminal.recent_failed_attempts(now)).unwrap_or(u32::MAX),
        locked_until: terminal.locked_until(now).map(timestamp_to_proto),
        id: terminal.id,
    }
}
