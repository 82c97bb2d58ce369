//! `bosingak gift`: commands for senders, shops and operators.
//!
//! A gift's link is the recipient's secret URL, and its code is what a shop redeems. Each command returns the exit code
//! of the process.

mod people;
mod privacy;
mod redeem;
mod reserve;
pub mod show;
mod summary;
mod support;

use clap::{Args, Subcommand};
use proto::gift::v1::{
    CancelGiftRequest, EditGiftRequest, GetGiftRequest, Gift, GiftReceipt, GiftState, ListAttentionRequest,
    ListGiftsRequest, OpenGiftRequest, ResolveGiftRequest, SearchGiftsRequest, WatchGiftRequest,
};
use tables::events::stored_text_to_english;

use crate::common::failure::Failure;
use crate::common::output::{Format, LABEL_WIDTH, warn};
use crate::common::table::{escape_controls, truncate_to_width};
use crate::common::{ConfirmOption, Context, json, money, paging, timestamp, when};

#[derive(Subcommand)]
pub enum GiftSubcommand {
    /// Reserves a gift and captures its payment.
    ///
    /// The recipient needs a phone number, Kakao id or e-mail address. Otherwise the sender needs an address, and gets
    /// the link to forward.
    ///
    /// The exit code is 4 if the payment is declined, and 0 if it has no result yet.
    Reserve(Box<reserve::ReserveOptions>),
    /// Shows a gift and its history.
    Get {
        /// The id of the gift.
        id: String,
        #[command(flatten)]
        sender: SenderCheck,
    },
    /// Counts the gifts of a day: due, waiting, sent, failed.
    Summary {
        /// The send date in Korean time: 2027-02-14, today, tomorrow or yesterday.
        #[arg(long, value_name = "DAY", value_parser = parse_day)]
        due: jiff::civil::Date,
    },
    /// Lists gifts, optionally filtered by sender, shop or send date.
    List {
        /// Only gifts of this sender.
        #[arg(long, value_name = "ID")]
        sender: Option<String>,
        /// Only gifts that were redeemed at this shop.
        #[arg(long)]
        shop: Option<String>,
        /// Only gifts with this send date in Korean time, such as 2027-02-14.
        #[arg(long, value_parser = parse_day)]
        day: Option<jiff::civil::Date>,
        #[command(flatten)]
        limit: paging::LimitOption,
    },
    /// Lists the gifts whose sender or current recipient has a phone number.
    Find(support::FindOptions),
    /// Changes the recipient, message or send time of a gift, until one hour before it is sent.
    ///
    /// A new phone number, Kakao id or e-mail address replaces all addresses of the recipient. The address can also be
    /// corrected after sending, if no message was delivered.
    Edit(Box<EditOptions>),
    /// Cancels and refunds a gift that has not been sent yet.
    Cancel {
        /// The id of the gift.
        id: String,
        #[command(flatten)]
        sender: SenderCheck,
        /// Fails if the stored version differs from this one.
        #[arg(long, default_value_t = 0, hide_default_value = true, value_name = "VERSION")]
        expected: u64,
        /// The reason, for the audit log. Do not put a name or an address into it.
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
    },
    /// Sends the holder of a SENT or ACCEPTED gift the same link again, at most three times in 24 hours.
    Resend(support::ResendOptions),
    /// Cancels and refunds a SENT or ACCEPTED gift. Its link and its code stop working.
    Refund(support::RefundOptions),
    /// Prints each change of a gift until the gift has ended.
    Watch {
        /// The id of the gift.
        id: String,
        #[command(flatten)]
        sender: SenderCheck,
        /// Stops after this many updates, counting the initial state; 0 means no limit.
        #[arg(long, default_value_t = 0, value_name = "N")]
        count: u64,
    },
    /// Shows a gift as its recipient sees it. Changes nothing.
    Open {
        /// The gift's link, or the token at its end.
        link: String,
    },
    /// Redeems a gift's code at a shop.
    Redeem(redeem::RedeemOptions),
    /// Lists the gifts that need manual review, with the reason.
    Attention {
        #[command(flatten)]
        limit: paging::LimitOption,
    },
    /// Records whether a gift in the state SEND_UNKNOWN was sent. A gift that was not sent is refunded.
    Resolve {
        /// The id of the gift.
        id: String,
        #[command(flatten)]
        resolution: SendResolution,
        /// Your name, for the audit log.
        #[arg(long, value_name = "NAME")]
        operator: String,
        #[command(flatten)]
        confirm: ConfirmOption,
    },
    /// Erases a sender or a recipient from all gifts. Gifts that have not ended are erased when they end.
    Erase(privacy::EraseOptions),
    /// Shows or sets how long ended gifts are kept.
    Retention(privacy::RetentionOptions),
}

/// An optional check of the gift's sender.
#[derive(Args, Debug, Default)]
pub struct SenderCheck {
    /// Fails unless the gift belongs to this sender.
    #[arg(long, default_value = "", hide_default_value = true, value_name = "ID")]
    sender: String,
}

/// The result of an operator's investigation.
#[derive(Args, Debug)]
#[group(required = true, multiple = false)]
pub struct SendResolution {
    /// The recipient received the gift.
    #[arg(long)]
    sent: bool,
    /// The gift was not delivered.
    #[arg(long)]
    not_sent: bool,
    /// After a restore: this shop redeemed the gift after the backup. The gift becomes USED, without its code.
    #[arg(long, value_name = "SHOP", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    used_at: Option<String>,
}

#[derive(Args)]
pub struct EditOptions {
    /// The id of the gift.
    id: String,
    #[command(flatten)]
    sender: SenderCheck,
    #[command(flatten)]
    recipient: people::RecipientOptions,
    /// The new message to the recipient.
    #[arg(long)]
    message: Option<String>,
    /// The new send time, in the same form as for `gift reserve`.
    #[arg(long, value_name = "TIME")]
    at: Option<String>,
    /// Fails if the stored version differs from this one.
    #[arg(long, default_value_t = 0, hide_default_value = true, value_name = "VERSION")]
    expected: u64,
}

pub async fn run(context: &mut Context, subcommand: GiftSubcommand) -> Result<u8, Failure> {
    match subcommand {
        GiftSubcommand::Reserve(options) => reserve::run(context, *options).await,
        GiftSubcommand::Get { id, sender } => {
            let request = GetGiftRequest { gift_id: id, sender_id: sender.sender, ..Default::default() };
            let gift = context.client.get_gift(request).await?;
            print_with_history(context, &gift)
        }
        GiftSubcommand::Summary { due } => summary::run(context, due).await,
        // Unlike SearchGifts, ListGifts is open to end users, and rejects an empty sender.
        GiftSubcommand::List { sender: Some(sender_id), shop: None, day: None, limit } => {
            let limit = limit.for_output(&context.out);
            let request =
                ListGiftsRequest { sender_id, page_size: paging::page_size_for_limit(limit), ..Default::default() };
            let gifts = context.client.list_all_gifts(request);
            paging::print_stream(&mut context.out, "gifts", gifts, limit, show::table).await.map(|()| 0)
        }
        GiftSubcommand::List { sender, shop, day, limit } => {
            let limit = limit.for_output(&context.out);
            let time_on_day =
                |time: &str| day.map(|day| when::parse_as_timestamp("--day", &format!("{day} {time}"))).transpose();
            let request = SearchGiftsRequest {
                sender_id: sender.unwrap_or_default(),
                shop: shop.unwrap_or_default(),
                send_from: time_on_day("00:00")?,
                send_to: time_on_day("24:00")?,
                page_size: paging::page_size_for_limit(limit),
                ..Default::default()
            };
            let gifts = context.client.search_all_gifts(request);
            paging::print_stream(&mut context.out, "gifts", gifts, limit, show::table).await.map(|()| 0)
        }
        GiftSubcommand::Find(options) => support::find(context, options).await,
        GiftSubcommand::Edit(options) => edit(context, *options).await,
        GiftSubcommand::Cancel { id, sender, expected, reason } => {
            let request = CancelGiftRequest {
                gift_id: id,
                sender_id: sender.sender,
                expected_version: expected,
                reason: reason.unwrap_or_default(),
                ..Default::default()
            };
            cancel(context, request).await
        }
        GiftSubcommand::Resend(options) => support::resend(context, options).await,
        GiftSubcommand::Refund(options) => support::refund(context, options).await,
        GiftSubcommand::Watch { id, sender, count } => watch(context, id, sender, count).await,
        GiftSubcommand::Erase(options) => privacy::erase(context, options).await,
        GiftSubcommand::Retention(options) => privacy::show_or_set_retention(context, options).await,
        GiftSubcommand::Open { link } => open(context, &link).await,
        GiftSubcommand::Redeem(options) => redeem::run(context, options).await,
        GiftSubcommand::Attention { limit } => {
            let limit = limit.for_output(&context.out);
            let request = ListAttentionRequest { page_size: paging::page_size_for_limit(limit), ..Default::default() };
            let gifts = context.client.list_all_attention(request);
            paging::print_stream(&mut context.out, "gifts", gifts, limit, show::review_table).await.map(|()| 0)
        }
        GiftSubcommand::Resolve { id, resolution, operator, confirm } => {
            let shop = resolution.used_at.unwrap_or_default();
            let was_sent = !resolution.not_sent;
            let outcome = match (was_sent, shop.is_empty()) {
                (true, true) => "was sent",
                (true, false) => "was used",
                (false, _) => "was not sent, which refunds it,",
            };
            confirm.require_confirmation(&format!("recording that {} {outcome}", escape_controls(&id)))?;
            let request = ResolveGiftRequest { gift_id: id, was_sent, operator, shop, ..Default::default() };
            let gift = context.client.resolve_gift(request).await?;
            context
                .out
                .print_json_or_line(&gift, &format!("{} is {}", escape_controls(&gift.id), show::state_name(&gift)))?;
            Ok(0)
        }
    }
}

/// Parses a date. Words such as "today" refer to Korean time.
fn parse_day(text: &str) -> Result<jiff::civil::Date, &'static str> {
    let today = jiff::tz::offset(9).to_datetime(jiff::Timestamp::now()).date();
    let day = match text.trim() {
        "yesterday" | "어제" => today.yesterday().ok(),
        "today" | "오늘" => Some(today),
        "tomorrow" | "내일" => today.tomorrow().ok(),
        text => input::time::parse_date(text),
    };
    day.ok_or("expected a day such as 2027-02-14")
}

async fn cancel(context: &mut Context, request: CancelGiftRequest) -> Result<u8, Failure> {
    let response = context.client.cancel_gift(request).await?;
    let gift = response.gift.clone().unwrap_or_default();
    let price = money::format_won(gift.product.as_ref().map_or(0, |product| product.price_won));
    let id = escape_controls(&gift.id);
    let log_position = format_log_position(response.receipt);
    let line = match gift.state() {
        GiftState::PendingPayment => {
            format!("{id} is cancelled; if its payment was captured, {price} will be refunded{log_position}")
        }
        _ => format!("{id} is cancelled in time, {price} will be refunded{log_position}"),
    };
    context.out.print_json_or_line(&response, &line)?;
    Ok(0)
}

async fn edit(context: &mut Context, options: EditOptions) -> Result<u8, Failure> {
    let recipient = options.recipient.into_party_if_given();
    let send = options.at.as_deref().map(people::parse_send_time).transpose()?;
    if recipient.is_none() && options.message.is_none() && send.is_none() {
        let hint = "--at 2027-02-14, --message TEXT or --to-phone NUMBER";
        return Err(Failure::usage("--at", "no change is given", hint));
    }
    let request = EditGiftRequest {
        gift_id: options.id,
        sender_id: options.sender.sender,
        expected_version: options.expected,
        recipient,
        message: options.message,
        send,
        ..EditGiftRequest::default()
    };
    let response = context.client.edit_gift(request).await?;
    let gift = response.gift.clone().unwrap_or_default();
    let line = format!(
        "{} will be sent {}, version {}",
        escape_controls(&gift.id),
        timestamp::format_with_korean_time(gift.send_at),
        gift.version
    );
    context.out.print_json_or_line(&response, &line)?;
    response.warnings.iter().for_each(|warning| warn(context.out.format, &escape_controls(warning)));
    Ok(0)
}

async fn watch(context: &mut Context, id: String, sender: SenderCheck, count: u64) -> Result<u8, Failure> {
    let request = WatchGiftRequest { gift_id: id, sender_id: sender.sender, ..Default::default() };
    let mut watch = context.client.watch_gift(request);
    let mut updates = 0;
    while count == 0 || updates < count {
        let gift = tokio::select! {
            gift = watch.next() => gift?,
            // Ctrl-C is the normal way to end a watch.
            _ = tokio::signal::ctrl_c() => break,
        };
        let Some(gift) = gift else { break };
        updates += 1;
        if context.out.format != Format::Table {
            context.out.write_json_line_and_flush(&json::to_value(&gift)?)?;
            continue;
        }
        let last_event = gift.events.last().cloned().unwrap_or_default();
        let event_text = truncate_to_width(&escape_controls(&stored_text_to_english(&last_event.what)), 100);
        let line = format!("{:<20} {:<15} {event_text}", timestamp::format(last_event.at), show::state_name(&gift));
        context.out.write_line(line.trim_end())?;
        context.out.flush()?;
    }
    Ok(0)
}

async fn open(context: &mut Context, link: &str) -> Result<u8, Failure> {
    let token = link_token(link)?;
    let page = context.client.open_gift(OpenGiftRequest { token, ..Default::default() }).await?;
    if context.out.is_json() {
        context.out.write_as_json(&page)?;
        return Ok(0);
    }
    if page.passed_on {
        context.out.write_line("this gift was passed on to another person, so this link is no longer valid")?;
        return Ok(0);
    }
    let gift = page.gift.unwrap_or_default();
    context.out.write_fields(LABEL_WIDTH, &show::detail_fields(&gift))?;
    context.out.write_fields(LABEL_WIDTH, &[("CODE", escape_controls(&page.code))])?;
    Ok(0)
}

/// Returns the token at the end of a link.
fn link_token(link: &str) -> Result<String, Failure> {
    let token = input::link::trimmed_last_path_segment(link);
    if token.is_empty() {
        return Err(Failure::usage("LINK", "expected a link to a gift, or its last part", "https://…/g/…"));
    }
    Ok(token)
}

/// Prints a gift with its history.
fn print_with_history(context: &mut Context, gift: &Gift) -> Result<u8, Failure> {
    context.out.print_json_or_fields(gift, &show::detail_fields(gift))?;
    if !context.out.is_json() {
        context.out.append_table_unless_empty(&show::history_table(&gift.events))?;
    }
    Ok(0)
}

/// Formats the position of the log entry that decided the request.
fn format_log_position(receipt: Option<GiftReceipt>) -> String {
    let describe =
        |receipt: GiftReceipt| format!(" (partition {}, log index {})", receipt.partition, receipt.log_index);
    receipt.map(describe).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_and_its_last_part_are_the_same() {
        for link in ["AbC-_1", "http://127.0.0.1:7300/g/AbC-_1", " https://gift.example.com/g/AbC-_1/ "] {
            assert_eq!(link_token(link).ok().as_deref(), Some("AbC-_1"), "{link}");
        }
        assert!(link_token(" / ").is_err());
    }
}
