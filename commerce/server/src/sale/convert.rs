//! Converts orders and vouchers between their stored form and the public protocol.

use business::CommandOutcome;
use commerce_rules::sale::{self, Event, Order, VoucherState};
use node::error::Error;
use node::security::gift_vault::GiftVault;
use proto::sale::v1;
use rpc::pagination::ListSource;
use scheduler::time::Timestamp;

use crate::times::{optional_proto_time, proto_time};

/// Converts an order for a list, which shows no codes.
pub(super) fn order_without_codes(order: Order, source: ListSource<'_>) -> v1::Order {
    // The namespace and the vault are needed only to decrypt codes. The conversion cannot fail without them.
    order_to_proto(order, source.log_time, source.replica.local_replica_feature_level(), "", None).unwrap_or_default()
}

/// Converts an order as of `now` and this feature level. Voucher codes are included if `vault` is given.
pub(super) fn order_to_proto(
    order: Order,
    now: Timestamp,
    feature_level: u32,
    namespace: &str,
    vault: Option<&GiftVault>,
) -> Result<v1::Order, Error> {
    // An order that is being paid already has codes, but its vouchers exist only once the payment succeeds.
    let vouchers = (0..order.vouchers.len()).filter(|_| order.is_completed_cancelled_or_refunded());
    let vouchers = vouchers.map(|index| {
        // The buyer reads the order, and must not learn the code of a voucher that was transferred to another user.
        let holder_id = order.vouchers[index].transferred_to.clone();
        let converted =
            voucher_to_proto(&order, index, now, feature_level, namespace, vault.filter(|_| holder_id.is_empty()));
        converted.map(|converted| v1::Voucher { holder_id, ..converted })
    });
    Ok(v1::Order {
        vouchers: vouchers.collect::<Result<_, _>>()?,
        state: order_state(order.state_at(now)).into(),
        price_won: order.price_won,
        // The order's id at the payment provider.
        payment_order_id: if order.price_won == 0 { String::new() } else { order.sale_and_order_id() },
        expires_at: optional_proto_time(order.expires_at),
        events: order.events.iter().map(event_to_proto).collect(),
        attention: order.attention,
        version: order.version,
        placed: Some(proto_time(order.placed_at)),
        // The sequence number among the orders of the item.
        number: order.number,
        units: order.units,
        cancelled_units: order.cancelled_units(),
        refund_won: order.refund_won,
        // An item may require that an executor approves each order. `rejection` is its reason for not doing so.
        awaits_approval: order.awaits_approval && order.state_at(now) == sale::OrderState::Pending,
        rejection: order.rejection_reason,
        seats: order.seats,
        // The operator who gave the order to the user for free, if any.
        given_by: order.given_by,
        id: order.id,
        sale_id: order.sale,
        item_id: order.item,
        user_id: order.user,
    })
}

fn order_state(state: sale::OrderState) -> v1::OrderState {
    same_variant!(state, sale::OrderState => v1::OrderState, [
        Unspecified, Completed, Pending, Failed, Cancelled, Refunded,
    ])
}

fn event_to_proto(event: &Event) -> v1::OrderEvent {
    v1::OrderEvent {
        at: Some(proto_time(event.at)),
        state: order_state(event.state()).into(),
        what: event.what.clone(),
    }
}

/// Converts the order's voucher at `index`.
pub(super) fn voucher_to_proto(
    order: &Order,
    index: usize,
    now: Timestamp,
    feature_level: u32,
    namespace: &str,
    vault: Option<&GiftVault>,
) -> Result<v1::Voucher, Error> {
    let voucher = order
        .vouchers
        .get(index)
        .ok_or_else(|| Error::Internal(format!("order {} has no voucher {index}", order.id)))?;
    let state = order.voucher_state(voucher, now, feature_level);
    let has_no_expiry = state == VoucherState::Issued && order.is_show_awaiting_new_date(feature_level);
    let state = same_variant!(state, VoucherState => v1::VoucherState, [Issued, Used, Expired, Revoked]);
    let ciphertext = voucher.code.as_ref().map(|code| &code.ciphertext[..]).unwrap_or_default();
    let code = vault.map(|vault| decrypt_code(vault, namespace, &order.sale, &order.id, ciphertext));
    // Refunds before feature level 3 were recorded for the order only.
    let are_refunds_known = order.vouchers.iter().map(|other| other.refunded_won).sum::<u64>() == order.refund_won;
    Ok(v1::Voucher {
        spent_won: voucher.spent_won,
        refunded_won: voucher.refunded_won,
        // The part of a revoked gift card that was neither spent nor refunded.
        forfeited_won: if voucher.revoked_at != 0 && are_refunds_known { voucher.balance_won() } else { 0 },
        code: code.unwrap_or_default(),
        state: state.into(),
        expires_at: (!has_no_expiry).then(|| proto_time(voucher.expires_at)),
        seat: order.seats.get(index).cloned().unwrap_or_default(),
        value_won: voucher.value_won,
        balance_won: if voucher.revoked_at == 0 { voucher.balance_won() } else { 0 },
        used_at: voucher.last_unreturned_use().map(|used| proto_time(used.at)),
        shop: voucher.last_unreturned_use().map(|used| used.shop.clone()).unwrap_or_default(),
        // Shops read vouchers too, and get no user ids.
        holder_id: String::new(),
    })
}

/// Decrypts a voucher's code. Returns an empty code if the encryption key was lost, so that the order can still be
/// read, refunded or reissued.
pub(super) fn decrypt_code(vault: &GiftVault, namespace: &str, sale: &str, order: &str, ciphertext: &[u8]) -> String {
    vault.decrypt_text(&code_encryption_context(namespace, sale, order), ciphertext).unwrap_or_else(|error| {
        tracing::error!(namespace, sale, order, %error, "cannot decrypt the code of a voucher; reissue the voucher");
        String::new()
    })
}

/// Returns the context under which the codes of an order are encrypted.
pub fn code_encryption_context<'a>(namespace: &'a str, sale: &'a str, order: &'a str) -> [&'a str; 4] {
    ["voucher", namespace, sale, order]
}

/// Returns the API's receipt: the partition, log index and time of the entry that produced `outcome`.
pub(super) fn commit_receipt<A>(partition: u32, outcome: &CommandOutcome<A>) -> v1::Receipt {
    v1::Receipt { partition, log_index: outcome.log_index, decided: Some(proto_time(outcome.decided_at_ms)) }
}

/// Narrows a count. The limits of a sale keep counts far below `u32::MAX`.
pub(super) fn saturating_u32(count: u64) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

/// Normalizes the name of a seat. Input may have leading zeros (`A-03-12`), spaces, full-width characters, or the
/// decomposed Hangul of macOS.
pub(super) fn normalize_seat(given: String) -> String {
    let given = input::text::fold_lookalikes_and_trim(&input::text::normalize_single_line(&given));
    let parts: Vec<&str> = given.split(['-', '‐', '–', '−']).map(str::trim).collect();
    let (section, numbers) = parts.split_at(usize::from(parts.len() > 1));
    let numbers =
        numbers.iter().map(|text| text.parse::<u32>().map_or_else(|_| (*text).to_owned(), |number| number.to_string()));
    section.iter().map(|text| (*text).to_owned()).chain(numbers).collect::<Vec<_>>().join("-")
}

#[cfg(test)]
mod tests {
    #[test]
    fn seat_names_are_normalized() {
        for (given, stored) in [
            (" A - 03 - 12\r", "A-3-12"),
            ("007", "7"),
            ("VIP - A-03-12", "VIP-A-3-12"),
            ("1층 가구역-01", "1층 가구역-1"),
            ("01-02", "01-2"),
            ("Ａ－３–１", "A-3-1"),
            ("\u{1100}\u{1161}-1", "가-1"),
            ("", ""),
        ] {
            assert_eq!(super::normalize_seat(given.to_owned()), stored);
        }
    }
}
