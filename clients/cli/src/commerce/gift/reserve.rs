//! `bosingak gift reserve`: reserves a gift and captures its payment.

use clap::Args;
use proto::gift::v1::{GiftState, Party, PaymentRequest, ReserveRequest};
use proto::product::v1::GetProductRequest;

use super::{people, show};
use crate::common::failure::Failure;
use crate::common::output::{print_note, warn};
use crate::common::table::escape_controls;
use crate::common::{Context, money, timestamp};

#[derive(Args)]
pub struct ReserveOptions {
    /// An id of your choice: up to 64 characters of `[A-Za-z0-9_-]`; Toss Payments needs at least 6. It is the
    /// idempotency key, and the order id at the payment provider.
    id: String,
    /// The id of the product.
    #[arg(long, value_name = "ID")]
    product: String,
    /// The sender's id in your system.
    #[arg(long, value_name = "ID")]
    sender: String,
    /// The sender's name.
    #[arg(long, default_value = "", hide_default_value = true, value_name = "NAME")]
    sender_name: String,
    /// The sender's phone number, for notifications.
    #[arg(long, default_value = "", hide_default_value = true, value_name = "NUMBER")]
    sender_phone: String,
    /// The sender's e-mail address, for notifications.
    #[arg(long, default_value = "", hide_default_value = true, value_name = "ADDRESS")]
    sender_email: String,
    #[command(flatten)]
    recipient: people::RecipientOptions,
    /// The message to the recipient, at most 500 characters.
    #[arg(long, default_value = "", hide_default_value = true)]
    message: String,
    /// The send time, 10 minutes to 366 days ahead: 2027-02-14 (midnight), "2027-02-14 09:30", or RFC 3339. A local
    /// time is in the recipient's time zone unless a zone follows it. A Korean lunar date is written as in
    /// "lunar 2027-08-15 09:00".
    #[arg(long, value_name = "TIME")]
    at: String,
    /// The payment key that the provider's checkout widget returned.
    #[arg(long, value_name = "KEY")]
    payment_key: String,
    /// The amount paid, in won (default: the price of the product).
    #[arg(long, value_name = "WON", value_parser = money::parse)]
    amount: Option<u64>,
    /// The payment provider (default: the cluster's default provider).
    #[arg(long, default_value = "", hide_default_value = true, value_name = "NAME")]
    provider: String,
}

/// Reserves the gift, and returns the exit code.
pub async fn run(context: &mut Context, options: ReserveOptions) -> Result<u8, Failure> {
    let send_time = people::parse_send_time(&options.at)?;
    let amount_won = match options.amount {
        Some(amount) => amount,
        None => {
            let request = GetProductRequest { id: options.product.clone(), ..GetProductRequest::default() };
            context.client.get_product(request).await.map_err(Failure::from)?.price_won
        }
    };
    let sender = Party {
        id: options.sender,
        name: options.sender_name,
        phone: options.sender_phone,
        email: options.sender_email,
        ..Party::default()
    };
    let payment = PaymentRequest {
        provider: options.provider,
        payment_key: options.payment_key,
        amount_won,
        ..PaymentRequest::default()
    };
    let response = context
        .client
        .reserve_gift(ReserveRequest {
            gift_id: options.id,
            product_id: options.product,
            sender: Some(sender),
            recipient: options.recipient.into_party_if_given(),
            message: options.message,
            send: Some(send_time),
            payment: Some(payment),
            ..ReserveRequest::default()
        })
        .await?;
    let gift = response.gift.clone().unwrap_or_default();
    let payment = response.payment.clone().unwrap_or_default();
    let line = match gift.state() {
        GiftState::Failed => format!("{} was not paid: {}", escape_controls(&gift.id), escape_controls(&payment.error)),
        _ => format!(
            "{} is {}, {} captured, to be sent {}",
            escape_controls(&gift.id),
            show::state_name(&gift),
            money::format_won(payment.captured_won),
            timestamp::format_with_korean_time(gift.send_at),
        ),
    };
    context.out.print_json_or_line(&response, &line)?;
    response.warnings.iter().for_each(|warning| warn(context.out.format, &escape_controls(warning)));
    if gift.state() == GiftState::PendingPayment {
        let id = escape_controls(&gift.id);
        print_note(
            context.out.format,
            &format!("the payment has no result yet; follow it with `bosingak gift watch {id}`"),
        );
    }
    // The call succeeds even if the payment is declined, but a script must not continue.
    Ok(if gift.state() == GiftState::Failed { crate::common::failure::EXIT_CONFLICT } else { 0 })
}
