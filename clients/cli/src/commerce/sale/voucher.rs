//! `bosingak voucher`: checks, uses, lists, extends and reissues vouchers, which are the coupons, tickets and gift
//! cards of orders. To return a voucher means to undo one use of it.

use std::io::{BufRead, IsTerminal, Write};

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use proto::sale::v1::{
    ExtendVoucherRequest, GetVoucherRequest, ListVoucherUsesRequest, ListVouchersRequest, ReissueVoucherRequest,
    ReturnVoucherRequest, UseVoucherRequest, Voucher, VoucherState,
};

use super::order::{self, format_code_in_groups, seat_or_balance, voucher_state_name};
use super::settings;
use crate::common::failure::Failure;
use crate::common::operation_id::warn_of_reused_id;
use crate::common::paging::{self, collect_pages};
use crate::common::table::{Table, escape_controls};
use crate::common::{ConfirmOption, Context, json, money, timestamp};

/// Codes are read from standard input, because other users can see a command line.
#[derive(Subcommand)]
pub enum VoucherSubcommand {
    /// Shows what a voucher is for and whether it can be used. Reads its code from standard input.
    Get,
    /// Uses a voucher, or spends a part of a gift card. Reads its code from standard input.
    Use(UseOptions),
    /// Undoes a use of a voucher or a gift. Reads its code from standard input.
    Return {
        /// The id of the use (default: the newest use). A gift card needs this or --number.
        #[arg(long)]
        id: Option<String>,
        /// The number of the use, as `voucher uses` shows it.
        #[arg(long, value_name = "N", conflicts_with = "id", value_parser = clap::value_parser!(u32).range(1..))]
        number: Option<u32>,
    },
    /// Lists the uses of a voucher, the newest first. Reads its code from standard input.
    Uses {
        #[command(flatten)]
        limit: paging::LimitOption,
    },
    /// Lists the vouchers that a user can use now, with their codes.
    List {
        /// The id of the user.
        #[arg(long, value_name = "ID")]
        user: String,
        #[command(flatten)]
        limit: paging::LimitOption,
    },
    /// Moves the expiry of an order's vouchers to a later time, also after they have expired. For operators.
    Extend(ExtendOptions),
    /// Gives a voucher a new code, and with --to a new holder. The old code stops working.
    Reissue(ReissueOptions),
}

impl VoucherSubcommand {
    /// Returns whether the command finds its voucher by a code.
    pub fn finds_voucher_by_code(&self) -> bool {
        !matches!(self, VoucherSubcommand::List { .. } | VoucherSubcommand::Extend(_) | VoucherSubcommand::Reissue(_))
    }
}

#[derive(Args)]
pub struct UseOptions {
    /// The name of the shop or gate.
    #[arg(long, default_value = "", hide_default_value = true)]
    shop: String,
    /// The amount to spend, in won. Required for a gift card, and rejected for other vouchers.
    #[arg(long, value_name = "WON", value_parser = money::parse, requires = "id")]
    amount: Option<u64>,
    /// Your id for this use, such as a receipt number. Required with --amount. A retry with the same id spends nothing
    /// more.
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    id: Option<String>,
    /// Accepts only a voucher of this sale.
    #[arg(long, value_name = "ID")]
    sale: Option<String>,
    /// Accepts only a voucher of this item of the sale.
    #[arg(long, value_name = "ID", requires = "sale")]
    item: Option<String>,
    /// Accepts only a ticket for this show of the sale, in any price class.
    #[arg(long, value_name = "ID", requires = "sale")]
    show: Option<String>,
}

#[derive(Args)]
pub struct ExtendOptions {
    /// The id of the sale.
    sale: String,
    /// The id of the order.
    order: String,
    /// The new expiry: "2027-03-01T00:00 Asia/Seoul", or RFC 3339.
    #[arg(long, value_name = "TIME")]
    until: String,
    /// Only these vouchers, counted from 1 (default: all that are neither used up nor revoked).
    #[arg(long = "voucher", value_name = "NUMBERS", value_delimiter = ',')]
    vouchers: Vec<u32>,
    /// The reason, for the audit log: at most 200 characters without personal data.
    #[arg(long, value_name = "TEXT")]
    reason: String,
    /// Your name, for the audit log.
    #[arg(long, value_name = "NAME")]
    operator: String,
    #[command(flatten)]
    confirm: ConfirmOption,
}

#[derive(Args)]
pub struct ReissueOptions {
    /// The id of the sale.
    sale: String,
    /// The id of the order.
    order: String,
    /// The voucher, counted from 1. Needed if the order has several.
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    voucher: Option<u32>,
    /// Passes the voucher to this user, who then finds its code with `voucher list`. Refunds still go to the payer.
    #[arg(long, alias = "user", value_name = "USER", value_parser = NonEmptyStringValueParser::new())]
    to: Option<String>,
    /// The reason, for the audit log: at most 200 characters without personal data.
    #[arg(long, value_name = "TEXT")]
    reason: String,
    /// Your id for this request (default: a new one). A retry with the same id does not replace the code again.
    #[arg(long, alias = "request-id", value_parser = NonEmptyStringValueParser::new())]
    id: Option<String>,
    #[command(flatten)]
    confirm: ConfirmOption,
}

/// Runs a subcommand, and returns the exit code.
pub async fn run(context: &mut Context, subcommand: VoucherSubcommand) -> Result<u8, Failure> {
    let code =
        if subcommand.finds_voucher_by_code() { read_code(&mut std::io::stdin().lock())? } else { String::new() };
    match subcommand {
        VoucherSubcommand::Get => {
            let response = context.client.send(GetVoucherRequest { code, ..Default::default() }).await?;
            print_voucher_response(
                context,
                &response,
                name_or_id(&response.item_name, &response.item_id),
                response.voucher.as_ref(),
            )
        }
        VoucherSubcommand::Use(options) => use_voucher(context, code, options).await,
        VoucherSubcommand::Return { id, number } => {
            // An empty id together with the number 0 means the newest use.
            let use_id = id.unwrap_or_default();
            let use_number = number.unwrap_or_default();
            let request = ReturnVoucherRequest { code, use_id, use_number, ..Default::default() };
            let response = context.client.send(request).await?;
            print_voucher_response(
                context,
                &response,
                name_or_id(&response.item_name, &response.item_id),
                response.voucher.as_ref(),
            )
        }
        VoucherSubcommand::Uses { limit } => list_uses(context, code, limit).await,
        VoucherSubcommand::List { user, limit } => list(context, user, limit).await,
        VoucherSubcommand::Extend(options) => extend(context, options).await,
        VoucherSubcommand::Reissue(options) => reissue(context, options).await,
    }
    .map(|()| 0)
}

async fn use_voucher(context: &mut Context, code: String, options: UseOptions) -> Result<(), Failure> {
    let UseOptions { shop, amount, id, sale, item, show } = options;
    // Only a use without an amount can lack an id. A second run of it is rejected, because the voucher is then used.
    let id = id.unwrap_or_else(client::new_id);
    let [sale_id, item_id, show] = [sale, item, show].map(Option::unwrap_or_default);
    let amount_won = amount.unwrap_or_default();
    let request_id = id.clone();
    let request =
        UseVoucherRequest { code, shop, request_id, amount_won, sale_id, item_id, show, ..Default::default() };
    let response = context.client.send(request).await?;
    // `replayed` means that the id was used before, and nothing changed. JSON output has that field, so it needs no
    // warning.
    if response.replayed && !context.out.is_json() {
        warn_of_reused_id(context.out.format, &id, "used");
    }
    print_voucher_response(
        context,
        &response,
        name_or_id(&response.item_name, &response.item_id),
        response.voucher.as_ref(),
    )
}

async fn list_uses(context: &mut Context, code: String, limit: paging::LimitOption) -> Result<(), Failure> {
    let limit = limit.for_output(&context.out);
    let client = context.client.clone();
    let listing = collect_pages(limit, async |page_size, page_token| {
        let request = ListVoucherUsesRequest { code: code.clone(), page_size, page_token, ..Default::default() };
        let page = client.send(request).await?;
        Ok((page.uses, page.next_page_token))
    });
    let (uses, has_more) = listing.await?;
    paging::warn_if_truncated(&context.out, has_more);
    if context.out.is_json() {
        // `None`: the output has no page token.
        return context.out.write_json_list("uses", json::to_values(&uses)?, None);
    }
    // KEY is the id of the API key that made the use.
    let mut table = Table::new(&["NUMBER", "AT", "SHOP", "KEY", "AMOUNT", "RETURNED"]);
    for voucher_use in uses {
        let amount =
            if voucher_use.amount_won == 0 { String::new() } else { money::format_won(voucher_use.amount_won) };
        let [at, returned] = [voucher_use.at, voucher_use.returned_at].map(timestamp::format);
        table.add_row([voucher_use.number.to_string(), at, voucher_use.shop, voucher_use.key_id, amount, returned]);
    }
    context.out.write_table(&table)?;
    Ok(())
}

async fn list(context: &mut Context, user: String, limit: paging::LimitOption) -> Result<(), Failure> {
    let limit = limit.for_output(&context.out);
    let client = context.client.clone();
    let listing = collect_pages(limit, async |page_size, page_token| {
        let request = ListVouchersRequest { user_id: user.clone(), page_size, page_token, ..Default::default() };
        let page = client.send(request).await?;
        Ok((page.vouchers, page.next_page_token))
    });
    let (mut vouchers, has_more) = listing.await?;
    paging::warn_if_truncated(&context.out, has_more);
    // The server sorts each page only.
    vouchers.sort_by_key(|entry| {
        entry.voucher.as_ref().and_then(|voucher| voucher.expires_at).map_or(i64::MAX, |at| at.seconds)
    });
    if context.out.is_json() {
        return context.out.write_json_list("vouchers", json::to_values(&vouchers)?, None);
    }
    let mut table = Table::new(&["CODE", "SALE", "ORDER", "NUMBER", "ITEM", "STARTS", "VALID UNTIL", "FOR"]);
    for entry in vouchers {
        let item = name_or_id(&entry.item_name, &entry.item_id).to_owned();
        let voucher = entry.voucher.unwrap_or_default();
        let [starts, ends] = [entry.starts_at, voucher.expires_at].map(timestamp::format);
        let code = format_code_in_groups(&voucher.code);
        let number = entry.number.to_string();
        table.add_row([code, entry.sale_id, entry.order_id, number, item, starts, ends, seat_or_balance(&voucher)]);
    }
    context.out.write_table(&table)?;
    Ok(())
}

async fn extend(context: &mut Context, options: ExtendOptions) -> Result<(), Failure> {
    let ExtendOptions { sale, order, until, vouchers, reason, operator, confirm } = options;
    let (valid_until, valid_until_local) = settings::parse_absolute_or_local_time("--until", Some(&until))?;
    confirm.require_confirmation(&format!(
        "extending the vouchers of {} until {}",
        escape_controls(&order),
        escape_controls(&until)
    ))?;
    let request = ExtendVoucherRequest {
        sale_id: sale,
        order_id: order,
        vouchers,
        valid_until,
        valid_until_local,
        reason,
        operator,
        ..Default::default()
    };
    let extended = context.client.send(request).await?.order.unwrap_or_default();
    order::print(context, &extended)
}

async fn reissue(context: &mut Context, options: ReissueOptions) -> Result<(), Failure> {
    let ReissueOptions { sale, order, voucher, to, reason, id, confirm } = options;
    let voucher_label = format!("voucher {} of {}", voucher.unwrap_or(1), escape_controls(&order));
    confirm.require_confirmation(&match &to {
        Some(user) => format!("passing {voucher_label} to {}", escape_controls(user)),
        None => format!("replacing the code of {voucher_label}"),
    })?;
    let request = ReissueVoucherRequest {
        sale_id: sale,
        order_id: order,
        // 0 means the order's only voucher.
        voucher: voucher.unwrap_or_default(),
        user_id: to.unwrap_or_default(),
        reason,
        request_id: id.unwrap_or_else(client::new_id),
        ..Default::default()
    };
    let reissued = context.client.send(request).await?.order.unwrap_or_default();
    order::print(context, &reissued)
}

/// Prints a response as JSON, or its voucher as one line.
fn print_voucher_response(
    context: &mut Context,
    response: &impl prost::Name,
    item: &str,
    voucher: Option<&Voucher>,
) -> Result<(), Failure> {
    context.out.print_json_or_line(response, &describe(item, voucher.unwrap_or(&Voucher::default())))
}

fn name_or_id<'a>(name: &'a str, id: &'a str) -> &'a str {
    if name.is_empty() { id } else { name }
}

fn describe(item: &str, voucher: &Voucher) -> String {
    let validity = match voucher.used_at.filter(|_| voucher.state() == VoucherState::Used) {
        Some(at) => format!("at {}", timestamp::format(Some(at))),
        None if voucher.expires_at.is_none() => "its show waits for a new date".to_owned(),
        None => format!("valid until {}", timestamp::format(voucher.expires_at)),
    };
    let parts: Vec<String> = [voucher_state_name(voucher), seat_or_balance(voucher), validity]
        .into_iter()
        .filter(|part| !part.is_empty())
        .collect();
    format!("{}: {}", escape_controls(item), parts.join(", "))
}

/// Reads a code from the first line of the input. Prompts for it on a terminal.
fn read_code(input: &mut impl BufRead) -> Result<String, Failure> {
    if std::io::stdin().is_terminal() {
        let mut stderr = std::io::stderr();
        write!(stderr, "code: ")?;
        stderr.flush()?;
    }
    let mut line = String::new();
    input.read_line(&mut line)?;
    match line.trim() {
        "" => Err(Failure::usage("standard input", "there is no code in it", "echo CODE | bosingak voucher get")),
        code => Ok(code.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_is_the_first_line_of_the_input() {
        assert_eq!(read_code(&mut &b" 7QK3 M9XA 20BC 5TRW\r\nmore\n"[..]).ok().as_deref(), Some("7QK3 M9XA 20BC 5TRW"));
        assert!(read_code(&mut &b"\n"[..]).is_err() && read_code(&mut &b""[..]).is_err());
    }
}
