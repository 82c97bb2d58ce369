//! Imports rows as gifts. Each gift has its own payment.

use std::collections::{BTreeMap, BTreeSet};

use client::{Client, Error};
use jiff::SignedDuration;
use proto::gift::v1::{
    GetGiftRequest, Gift, GiftState, Party, PaymentRequest, ReserveRequest, ReserveResponse, SendTime, send_time,
};
use proto::product::v1::{GetProductRequest, Product};
use proto::v1::LocalTime;
use tables::import::RowKind;
use tables::import::columns::{Column, Field};
use tables::import::due::DueTime;
use tables::import::entry::{RowOutcome, RowOutcomeAndNote};
use tables::import::row_cells::RowCells;
use tables::message::LocalizedMessage;
use tables::spreadsheet::cell::expand_scientific_notation;

use super::ImportTarget;
use super::used_ids::{cancelled_result, id_conflict_result};
use crate::common::failure::none_if_not_found;
use crate::common::money;

#[derive(Default)]
pub struct GiftImport {
    /// A cache of products by id. `None` means that the product does not exist.
    products: BTreeMap<String, Option<Product>>,
    /// The payment keys (the provider's ids of the payments) of the rows so far, to find duplicates.
    payment_keys: BTreeSet<String>,
}

impl RowKind for GiftImport {
    type Request = ReserveRequest;
    const REQUIRED_FIELDS: &'static [Field] = &[Field::Product, Field::SenderId, Field::PaymentKey];

    fn is_request_column(column: &Column) -> bool {
        !matches!(column.field, None | Some(Field::Topic | Field::Payload | Field::OtherData))
    }

    fn build_request(&mut self, cells: &mut RowCells<'_>, id: &str, due: Option<&DueTime>) -> ReserveRequest {
        let is_valid_id =
            id.len() <= 64 && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
        // The message is the "expected" part of the error.
        cells.record_unexpected_value_unless(
            is_valid_id,
            Field::Id,
            LocalizedMessage::untranslated("at most 64 characters of [A-Za-z0-9_-]"),
        );
        let sender = Party {
            id: cells.read_identifier(Field::SenderId, 64),
            name: cells.read_person_name(Field::SenderName),
            phone: cells.read_phone(Field::SenderPhone),
            email: cells.read_email(Field::SenderEmail),
            ..Party::default()
        };
        let recipient = Party {
            name: cells.read_person_name(Field::RecipientName),
            phone: cells.read_mobile_phone(Field::RecipientPhone),
            email: cells.read_email(Field::RecipientEmail),
            time_zone: due.and_then(|due| due.zoned_time.time_zone().iana_name()).unwrap_or_default().to_owned(),
            language: read_language(cells),
            ..Party::default()
        };
        // If a recipient has no address, the gift's secret URL goes to the sender to forward. In a spreadsheet, a
        // missing address is most likely a mistake.
        let has_address =
            !recipient.phone.is_empty() || !cells.read_field_or_import_default(Field::RecipientEmail).is_empty();
        cells.record_unexpected_value_unless(
            has_address,
            Field::RecipientPhone,
            LocalizedMessage::untranslated("a phone number, or an e-mail address beside it"),
        );
        let payment_key = cells.read_identifier(Field::PaymentKey, 200);
        cells.record_unexpected_value_unless(
            self.payment_keys.insert(payment_key.clone()),
            Field::PaymentKey,
            LocalizedMessage::untranslated("a payment that no other row has"),
        );
        let amount = cells.read_field_or_import_default(Field::Amount);
        let amount_won = input::number::parse_won(&expand_scientific_notation(amount)).unwrap_or(0);
        cells.record_unexpected_value_unless(
            amount.is_empty() || amount_won > 0,
            Field::Amount,
            LocalizedMessage::untranslated("whole won, such as 4500 or 4,500"),
        );
        // `due.local` is `None` for a time with a UTC offset. For a local time, leave the zone out, so that the send
        // time follows a later change of the recipient's zone.
        let local = |local| send_time::When::Local(LocalTime { time_zone: String::new(), ..local });
        let when = due.map(|due| due.local.clone().map_or_else(|| send_time::When::At(due.to_proto()), local));
        ReserveRequest {
            gift_id: id.to_owned(),
            product_id: cells.read_identifier(Field::Product, 128),
            sender: Some(sender),
            recipient: Some(recipient),
            message: cells.read_limited_text(Field::Message, 500, input::text::normalize_multiline),
            send: Some(SendTime { when }),
            payment: Some(PaymentRequest { payment_key, amount_won, ..PaymentRequest::default() }),
            ..ReserveRequest::default()
        }
    }
}

impl ImportTarget for GiftImport {
    const NAME: &'static str = "gifts";
    const BATCH_ROWS: usize = 32;

    async fn compare_with_existing(
        client: &Client,
        request: &ReserveRequest,
        due: &DueTime,
    ) -> Result<RowOutcomeAndNote, Error> {
        let gift =
            client.get_gift(GetGiftRequest { gift_id: request.gift_id.clone(), ..GetGiftRequest::default() }).await?;
        let id = |party: &Option<Party>| party.as_ref().map(|party| party.id.clone());
        let person = |party: &Option<Party>| party.clone().map(|party| (party.name, party.phone, party.email));
        let comparisons = [
            (id(&gift.sender) == id(&request.sender), "sender"),
            (gift.product.as_ref().is_some_and(|product| product.id == request.product_id), "product"),
            // A transferred gift was passed on to another recipient.
            (gift.transferred || person(&gift.recipient) == person(&request.recipient), "recipient"),
            (due.matches_stored(gift.send_at, gift.send_at_local.as_ref()), "time"),
            (gift.message == request.message, "message"),
        ];
        let difference = comparisons.iter().find(|(is_same, _)| !is_same);
        Ok(difference.map_or_else(
            || row_result(&gift, RowOutcome::AlreadyExists),
            |(_, field)| id_conflict_result(field, "gift"),
        ))
    }

    async fn fill_request_or_return_rejection(
        &mut self,
        client: &Client,
        request: &mut ReserveRequest,
        until_due: SignedDuration,
    ) -> Result<Option<String>, Error> {
        let id = &request.product_id;
        if !self.products.contains_key(id) {
            let result = client.get_product(GetProductRequest { id: id.clone(), ..GetProductRequest::default() }).await;
            self.products.insert(id.clone(), none_if_not_found(result)?);
        }
        let Some(product) = &self.products[id] else {
            return Ok(Some(format!("no product has the id {id:?}: see `bosingak product list`")));
        };
        // A row without an amount has 0 here. The request always carries the product's price.
        let paid_won = std::mem::replace(&mut request.payment.get_or_insert_default().amount_won, product.price_won);
        Ok(if !product.on_sale {
            Some(format!("the product {id} is not on sale"))
        } else if paid_won != 0 && paid_won != product.price_won {
            Some(format!(
                "the amount is {}, and {id} costs {}",
                money::format_won(paid_won),
                money::format_won(product.price_won)
            ))
        } else {
            let is_in_range =
                (SignedDuration::from_mins(10)..=SignedDuration::from_hours(366 * 24)).contains(&until_due);
            (!is_in_range).then(|| "the time must be 10 minutes to 366 days ahead".to_owned())
        })
    }

    async fn send(client: &Client, requests: Vec<ReserveRequest>) -> Vec<Result<RowOutcomeAndNote, Error>> {
        let responses =
            futures::future::join_all(requests.into_iter().map(|request| client.reserve_gift(request))).await;
        let to_result = |response: ReserveResponse| {
            let (outcome, note) = row_result(&response.gift.unwrap_or_default(), RowOutcome::GiftReserved);
            (outcome, response.warnings.into_iter().next().unwrap_or(note))
        };
        responses.into_iter().map(|response| response.map(to_result)).collect()
    }
}

/// Returns the result of a row whose gift exists. `if_paid` applies unless it is pending, cancelled or failed.
fn row_result(gift: &Gift, if_paid: RowOutcome) -> RowOutcomeAndNote {
    // After the refund, only the gift's events show why it ended.
    let has_been = |state| gift.state() == state || gift.events.iter().any(|event| event.state() == state);
    match gift.state() {
        GiftState::PendingPayment => (RowOutcome::PaymentPending, "the payment is not decided yet".to_owned()),
        _ if has_been(GiftState::Cancelled) => cancelled_result(),
        _ if has_been(GiftState::Failed) => (RowOutcome::GiftFailed, gift.trouble.clone()),
        _ if if_paid == RowOutcome::AlreadyExists => (if_paid, crate::commerce::gift::show::state_name(gift)),
        _ => (if_paid, String::new()),
    }
}

fn read_language(cells: &mut RowCells<'_>) -> String {
    match input::contact::language_code(cells.read_field_or_import_default(Field::Language)).as_str() {
        "" | "ko" | "korean" | "한국어" => "ko".to_owned(),
        "en" | "english" | "영어" => "en".to_owned(),
        _ => {
            cells.record_unexpected_value(Field::Language, LocalizedMessage::untranslated("ko or en"));
            String::new()
        }
    }
}
