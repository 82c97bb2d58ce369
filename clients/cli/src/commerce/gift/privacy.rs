//! `bosingak gift erase` and `bosingak gift retention`: remove personal data from gifts.
//!
//! Despite their names, `--sender` and `--recipient` do not select a role. They identify a person by id or by address,
//! and each matches both senders and recipients. The same holds for the fields of the request.

use clap::Args;
use proto::gift::v1::{EraseGiftDataRequest, EraseGiftDataResponse, GetGiftRetentionRequest, SetGiftRetentionRequest};

use crate::common::failure::Failure;
use crate::common::{ConfirmOption, Context};

#[derive(Args)]
pub struct EraseOptions {
    #[command(flatten)]
    person: PersonSelector,
    /// The reason, for the audit log. Do not put a name or an address into it.
    #[arg(long)]
    reason: Option<String>,
    #[command(flatten)]
    confirm: ConfirmOption,
}

#[derive(Args)]
#[group(required = true, multiple = false)]
struct PersonSelector {
    /// The person's id. It is erased from gifts whose sender or recipient has it.
    #[arg(long, value_name = "ID")]
    sender: Option<String>,
    /// A phone number or an e-mail address. It is erased from gifts that the person received or sent.
    #[arg(long, value_name = "ADDRESS")]
    recipient: Option<String>,
    /// A Kakao id. It is erased from gifts that the person received or sent.
    #[arg(long, value_name = "ID")]
    recipient_kakao: Option<String>,
}

#[derive(Args)]
pub struct RetentionOptions {
    /// Deletes gifts this many days after they have ended: 7 to 36500, by default 1827 (five years). This applies to
    /// existing gifts too.
    #[arg(long, value_name = "DAYS", value_parser = clap::value_parser!(u32).range(7..=36_500))]
    keep_days: Option<u32>,
    /// Stops deleting gifts.
    #[arg(long, conflicts_with = "keep_days")]
    forever: bool,
    #[command(flatten)]
    confirm: ConfirmOption,
}

pub async fn erase(context: &mut Context, options: EraseOptions) -> Result<u8, Failure> {
    let EraseOptions { person, reason, confirm } = options;
    confirm.require_confirmation("erasing a person from gifts")?;
    let mut request = EraseGiftDataRequest {
        sender_id: person.sender.unwrap_or_default(),
        recipient_address: person.recipient.unwrap_or_default(),
        recipient_kakao: person.recipient_kakao.unwrap_or_default(),
        reason: reason.unwrap_or_default(),
        ..Default::default()
    };
    let mut total = EraseGiftDataResponse::default();
    loop {
        let page = context.client.send(request.clone()).await?;
        total.erased += page.erased;
        total.pending += page.pending;
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            break;
        }
    }
    let EraseGiftDataResponse { erased, pending, .. } = total;
    let text = format!("gifts erased: {erased}; gifts that will be erased when they end: {pending}");
    context.out.print_json_or_line(&total, &text)?;
    Ok(0)
}

pub async fn show_or_set_retention(context: &mut Context, options: RetentionOptions) -> Result<u8, Failure> {
    if let Some(days) = options.keep_days {
        let namespace = &context.namespace;
        options
            .confirm
            .require_confirmation(&format!("deleting the gifts of {namespace} that ended more than {days} days ago"))?;
    }
    // In the API, 0 days means forever.
    if let Some(keep_days) = options.keep_days.or(options.forever.then_some(0)) {
        let response = context.client.send(SetGiftRetentionRequest { keep_days, ..Default::default() }).await?;
        context.out.print_json_or_line(&response, &describe_retention(keep_days))?;
    } else {
        let response = context.client.send(GetGiftRetentionRequest::default()).await?;
        context.out.print_json_or_line(&response, &describe_retention(response.keep_days))?;
    }
    Ok(0)
}

fn describe_retention(keep_days: u32) -> String {
    match keep_days {
        0 => "ended gifts are kept forever".to_owned(),
        days => format!("gifts are deleted {days} days after they have ended"),
    }
}
