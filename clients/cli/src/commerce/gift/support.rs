//! `bosingak gift find`, `resend` and `refund`: the commands of customer support. Each returns its exit code.

use clap::Args;
use proto::gift::v1::{FindGiftsRequest, RefundGiftRequest, ResendGiftRequest};

use super::{format_log_position, show};
use crate::common::failure::Failure;
use crate::common::table::escape_controls;
use crate::common::{ConfirmOption, Context, money, paging};

#[derive(Args)]
pub struct FindOptions {
    /// The phone number, such as 010-1234-5678 or "+82 10 1234 5678".
    phone: String,
    #[command(flatten)]
    limit: paging::LimitOption,
}

#[derive(Args)]
pub struct ResendOptions {
    /// The id of the gift.
    id: String,
    /// Corrects the number of a gift that is not accepted yet. It replaces all addresses of the recipient. A link that
    /// was sent stops working, and a new one goes to this number.
    #[arg(long, value_name = "NUMBER", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    phone: Option<String>,
    /// The reason, for the audit log. Do not put a name or an address into it.
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    /// Your id for this request. If you retry with the same id, nothing more is sent.
    #[arg(long, value_name = "ID")]
    request_id: Option<String>,
}

#[derive(Args)]
pub struct RefundOptions {
    /// The id of the gift.
    id: String,
    /// Fails if the stored version differs from this one.
    #[arg(long, default_value_t = 0, hide_default_value = true, value_name = "VERSION")]
    expected: u64,
    /// The reason, for the audit log. Do not put a name or an address into it.
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    #[command(flatten)]
    confirm: ConfirmOption,
}

pub async fn find(context: &mut Context, FindOptions { phone, limit }: FindOptions) -> Result<u8, Failure> {
    let limit = limit.for_output(&context.out);
    let request = FindGiftsRequest { phone, page_size: paging::page_size_for_limit(limit), ..Default::default() };
    let gifts = context.client.find_all_gifts(request);
    // "gifts" is the key of the list in JSON output.
    paging::print_stream(&mut context.out, "gifts", gifts, limit, show::table).await.map(|()| 0)
}

pub async fn resend(context: &mut Context, options: ResendOptions) -> Result<u8, Failure> {
    let ResendOptions { id, phone, reason, request_id } = options;
    let [phone, reason, request_id] = [phone, reason, request_id].map(Option::unwrap_or_default);
    let request = ResendGiftRequest { gift_id: id.clone(), request_id, phone, reason, ..Default::default() };
    let response = context.client.resend_gift(request).await?;
    let outcome = match (response.corrected, response.replayed) {
        (true, true) => "was already directed to this number by this request",
        (true, false) => "will be sent to the new number",
        (false, true) => "was already sent again by this request",
        (false, false) => "will be sent again",
    };
    context.out.print_json_or_line(
        &response,
        &format!("the link of {} {outcome}{}", escape_controls(&id), format_log_position(response.receipt)),
    )?;
    Ok(0)
}

pub async fn refund(context: &mut Context, options: RefundOptions) -> Result<u8, Failure> {
    let RefundOptions { id, expected, reason, confirm } = options;
    let shown_id = escape_controls(&id);
    confirm.require_confirmation(&format!("taking {shown_id} back from its recipient and refunding it"))?;
    let reason = reason.unwrap_or_default();
    let request = RefundGiftRequest { gift_id: id, expected_version: expected, reason, ..Default::default() };
    let response = context.client.refund_gift(request).await?;
    let product = response.gift.as_ref().and_then(|gift| gift.product.as_ref());
    let price = money::format_won(product.map_or(0, |product| product.price_won));
    let line = format!("{shown_id} is cancelled, {price} will be refunded{}", format_log_position(response.receipt));
    context.out.print_json_or_line(&response, &line)?;
    Ok(0)
}
