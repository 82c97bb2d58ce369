//! Reads the sale or product that an audited call replaces, so that the audit entry can show what differs.

use proto::product::v1::{GetProductRequest, Product, PutProductRequest};
use proto::sale::v1::{GetSaleRequest, PutSaleRequest};
use protojson::prost_reflect::{DynamicMessage, ReflectMessage};
use rpc::audit::replaced_record::{self, read_stored};
use rpc::audit::subject::RecordBeforeAndAfter;
use rpc::gateway::CheckedCall;

use crate::product::{product_from_proto, product_to_proto};
use crate::sale;

/// Returns the record that a request replaces and its new form, or `None` for any other request.
pub(super) async fn read_old_and_new_record(
    CheckedCall { gateway, call, .. }: CheckedCall<'_>,
    request: &DynamicMessage,
) -> Option<RecordBeforeAndAfter> {
    let handlers = &gateway.handlers;
    match request.descriptor().name() {
        "PutSaleRequest" => {
            let normalize = |sale| sale::normalized_settings_if_valid(sale, gateway.node.time_zones());
            let mut put: PutSaleRequest = request.transcode_to().ok()?;
            let after = normalize(put.sale.take()?)?;
            let get =
                GetSaleRequest { namespace: put.namespace.clone(), sale_id: after.id.clone(), ..Default::default() };
            let before = read_stored(handlers, get, call).await?.sale.and_then(normalize);
            RecordBeforeAndAfter::from_records(before, after, |sale| PutSaleRequest { sale: Some(sale), ..put.clone() })
        }
        "PutProductRequest" => {
            let mut put: PutProductRequest = request.transcode_to().ok()?;
            // Converting to the stored form and back fills in the defaults.
            let after = product_to_proto(product_from_proto(put.product.take()?));
            let get = GetProductRequest { namespace: put.namespace.clone(), id: after.id.clone() };
            RecordBeforeAndAfter::from_records(read_stored(handlers, get, call).await?.product, after, |product| {
                PutProductRequest { product: Some(Product { version: 0, ..product }), ..put.clone() }
            })
        }
        _ => replaced_record::read_old_and_new_record(request, handlers, call).await,
    }
}

#[cfg(test)]
mod tests {
    use prost::Name;
    use proto::sale::v1::{Item, ReturnVoucherRequest, Sale};
    use proto::v1::ApplyBulkRequest;
    use rpc::audit::subject::{SUBJECT_CHARS_MAX, entry_for_request};
    use rpc::audit::to_dynamic_message;

    use super::*;

    fn subject<M: Name + Default>(json: &str) -> String {
        entry_for_request(&to_dynamic_message(&protojson::parse::<M>(json).expect("valid")).expect("known"), None)
            .subject
    }

    #[test]
    fn a_subject_shows_ids_and_settings_but_no_codes_or_people() {
        let payout = r#"{"userId": "kim", "amountWon": 2000, "payout": true, "requestId": "pay-7", "reason": "x"}"#;
        assert_eq!(
            subject::<proto::wallet::v1::DebitWalletRequest>(payout),
            "user_id=kim amount_won=2000 payout=true request_id=pay-7"
        );
        assert_eq!(subject::<ReturnVoucherRequest>(r#"{"code": "1234", "useId": "use-1234"}"#), "");
        let edit = r#"{"giftId": "a b=c", "recipient": {"name": "Kim", "phone": "010-1111-2222"}, "message": "Hi"}"#;
        assert_eq!(
            subject::<proto::gift::v1::EditGiftRequest>(edit),
            r#"gift_id="a b=c" recipient.name=* recipient.phone=* message=*"#
        );
        assert_eq!(
            subject::<ApplyBulkRequest>(r#"{"change": {"filter": {"labels": {"campaign": "spring"}}}}"#),
            "change.filter.labels=(1) change.filter.labels[campaign]=spring"
        );
    }

    #[test]
    fn a_replacement_shows_each_changed_field_before_the_new_items() {
        let request = |ids: std::ops::Range<u32>, price: fn(u32) -> u64| {
            let item = |n| Item { id: format!("i{n}"), stock: 10, price_won: price(n), ..Item::default() };
            let sale = Sale { id: "tour".into(), items: ids.rev().map(item).collect(), ..Sale::default() };
            to_dynamic_message(&PutSaleRequest { sale: Some(sale), ..PutSaleRequest::default() }).expect("known")
        };
        let after = request(1..200, |n| [0, 0, 123].get(n as usize).copied().unwrap_or(500));
        let subject = entry_for_request(
            &after,
            Some(&RecordBeforeAndAfter { before: Some(request(0..30, |_| 500)), after: after.clone() }),
        )
        .subject;
        let start = "sale.id=tour sale.items=(199) (was (30)) sale.items[i2].price_won=123 (was 500) \
                     sale.items[i1].price_won=0 (was 500) sale.items[i0]=removed sale.items[i199].stock=10 \
                     sale.items[i199].price_won=500 ";
        assert!(subject.starts_with(start) && subject.ends_with(" more)"), "{subject}");
        assert!(subject.chars().count() <= SUBJECT_CHARS_MAX);
    }
}
