//! `bosingak order`: places, pays, cancels and shows the orders of a sale.

use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;
use proto::sale::v1::{
    GetOrderRequest, ListOrdersRequest, Order, OrderEvent, OrderState, PayOrderRequest, PlaceOrderRequest, Voucher,
    WatchOrderRequest,
};
use tables::events::stored_text_to_english;
pub(super) use tables::orders::{is_voucher_used, order_state_name};

use super::{export, refund};
use crate::common::failure::Failure;
use crate::common::output::{print_note, warn};
use crate::common::paging::{self, collect_pages};
use crate::common::table::{Table, escape_controls};
use crate::common::{Context, json, money, private_file, timestamp};

#[derive(Subcommand)]
pub enum OrderSubcommand {
    /// Places an order for a user, and prints its vouchers unless it needs approval or payment. It is safe to run
    /// again.
    Place {
        /// The id of the sale.
        sale: String,
        /// An id of your choice: 6 to 36 characters of `[A-Za-z0-9_-]`. A different id places a second order.
        id: String,
        /// The id of the item.
        #[arg(long, value_name = "ID")]
        item: String,
        /// The id of the user.
        #[arg(long, value_name = "ID")]
        user: String,
        /// The number of units, 1 to 10 (default: 1, or one for each seat).
        #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
        units: Option<u32>,
        /// The seats, such as A-3-12,A-3-13.
        #[arg(long = "seat", alias = "seats", value_name = "SEATS", value_delimiter = ',')]
        seats: Vec<String>,
        /// Your name, to issue the order manually. It is then free, needs no approval, and ignores the opening times,
        /// --off-sale, the line and the user limit.
        #[arg(long, value_name = "NAME")]
        given_by: Option<String>,
    },
    /// Captures the payment of an order, waits for the provider's response and prints the vouchers.
    ///
    /// The exit code is 1 if the payment is declined. It is 0, with a warning, if the payment has no result yet: run
    /// the command again then.
    Pay {
        /// The id of the sale.
        sale: String,
        /// The id of the order.
        id: String,
        /// The payment key that the provider's checkout widget returned.
        #[arg(long, value_name = "KEY", required_unless_present = "wallet")]
        payment_key: Option<String>,
        /// The price of the order, in won.
        #[arg(long, value_name = "WON", value_parser = money::parse, required_unless_present = "wallet")]
        amount: Option<u64>,
        /// Pays from the user's wallet.
        #[arg(long, conflicts_with = "payment_key")]
        wallet: bool,
    },
    /// Cancels an order or some of its units, and refunds them according to the order's terms.
    Cancel(refund::CancelOptions),
    /// Shows what `order cancel` would refund now. Changes nothing.
    Quote(refund::CancellationArgs),
    /// Refunds a chosen amount, for operators. Tickets and coupons stay valid; a gift card's balance is reduced.
    Refund(refund::RefundOptions),
    /// Prints each change of an order until it has failed, or has been cancelled and any refund is done.
    Watch {
        /// The id of the sale.
        sale: String,
        /// The id of the order.
        id: String,
    },
    /// Prints all orders of a sale as CSV for Excel, without codes.
    Export {
        /// The id of the sale.
        sale: String,
        /// The purpose of the export, for the audit log. Do not put a name or an address into it.
        #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
        reason: String,
    },
    /// Shows an order with the codes of its vouchers.
    Get {
        /// The id of the sale.
        sale: String,
        /// The id of the order.
        id: String,
    },
    /// Lists the orders of a user or a sale, or those that need manual review. Codes are not shown.
    List {
        /// Only orders of this user.
        #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
        user: String,
        /// Only orders of this sale.
        #[arg(
            long,
            value_name = "ID",
            default_value = "",
            hide_default_value = true,
            required_unless_present_any = ["user", "attention"]
        )]
        sale: String,
        /// Only orders that need manual review, from all sales.
        #[arg(long, conflicts_with_all = ["user", "sale"])]
        attention: bool,
        /// The purpose of listing all orders of a sale, for the audit log. An operator, marketer or support key needs
        /// it.
        #[arg(long, value_name = "TEXT", conflicts_with_all = ["user", "attention"])]
        reason: Option<String>,
        #[command(flatten)]
        limit: paging::LimitOption,
    },
}

/// Runs a subcommand, and returns the exit code.
pub async fn run(context: &mut Context, subcommand: OrderSubcommand) -> Result<u8, Failure> {
    if matches!(subcommand, OrderSubcommand::Export { .. } | OrderSubcommand::List { reason: Some(_), .. }) {
        // The shell has created the file of `> orders.csv`, usually readable by everyone.
        private_file::restrict_to_owner(std::io::stdout());
    }
    match subcommand {
        OrderSubcommand::Place { sale, id, item, user, units, seats, given_by } => {
            let units = units.unwrap_or_default();
            let given_by = given_by.unwrap_or_default();
            let request = PlaceOrderRequest {
                sale_id: sale,
                id,
                item_id: item,
                user_id: user,
                units,
                seats,
                given_by,
                ..Default::default()
            };
            let response = context.client.send(request).await?;
            print_response(context, &response, response.order.as_ref())?;
        }
        OrderSubcommand::Pay { sale, id, payment_key, amount, wallet } => {
            let amount = match amount {
                Some(amount) => amount,
                None => get_order(context, sale.clone(), id.clone()).await?.price_won,
            };
            // An empty provider selects the default, Toss.
            let provider = if wallet { "wallet" } else { "" }.to_owned();
            let payment_key = payment_key.unwrap_or_default();
            let request = PayOrderRequest {
                sale_id: sale,
                order_id: id,
                payment_key,
                amount_won: amount,
                provider,
                ..Default::default()
            };
            let response = context.client.send(request).await?;
            let state = response.order.as_ref().map(Order::state);
            if state == Some(OrderState::Pending) {
                let text = "the payment has no result yet, and the order is not paid; the same command asks again";
                warn(context.out.format, text);
            }
            print_response(context, &response, response.order.as_ref())?;
            return Ok(u8::from(state == Some(OrderState::Failed)));
        }
        OrderSubcommand::Cancel(options) => {
            let order = refund::cancel(context, options).await?;
            print(context, &order)?;
        }
        OrderSubcommand::Quote(cancellation) => refund::print_cancel_quote(context, cancellation).await?,
        OrderSubcommand::Refund(options) => {
            let order = refund::refund_chosen_amount(context, options).await?;
            print(context, &order)?;
        }
        OrderSubcommand::Get { sale, id } => {
            let order = get_order(context, sale, id).await?;
            print(context, &order)?;
        }
        OrderSubcommand::Watch { sale, id } => watch(context, sale, id).await?,
        OrderSubcommand::Export { sale, reason } if context.out.is_json() => {
            let filter = ListOrdersRequest { sale_id: sale, reason, ..Default::default() };
            return list(context, filter, paging::UNLIMITED).await;
        }
        OrderSubcommand::Export { sale, reason } => return export::run(context, &sale, &reason).await,
        OrderSubcommand::List { user, sale, attention, reason, limit } => {
            let reason = reason.unwrap_or_default();
            let filter = ListOrdersRequest { user_id: user, sale_id: sale, attention, reason, ..Default::default() };
            let limit = limit.for_output(&context.out);
            return list(context, filter, limit).await;
        }
    }
    Ok(0)
}

pub(super) async fn get_order(context: &Context, sale_id: String, order_id: String) -> Result<Order, Failure> {
    Ok(context
        .client
        .send(GetOrderRequest { sale_id, order_id, ..Default::default() })
        .await?
        .order
        .unwrap_or_default())
}

async fn watch(context: &mut Context, sale_id: String, order_id: String) -> Result<(), Failure> {
    let mut changes = context.client.watch_order(WatchOrderRequest { sale_id, order_id, ..Default::default() });
    while let Some(order) = changes.next().await? {
        if context.out.is_json() {
            context.out.write_json_line_and_flush(&json::to_value(&order)?)?;
        } else {
            let (time, event_text) =
                order.events.last().map_or((order.placed, "placed"), |event| (event.at, &event.what));
            let reason = if order.rejection.is_empty() { String::new() } else { format!(": {}", order.rejection) };
            let event_text = escape_controls(&format!("{}{reason}", stored_text_to_english(event_text)));
            context.out.write_line(&format!(
                "{} {}: {event_text}",
                timestamp::format(time),
                order_state_name(&order)
            ))?;
            context.out.flush()?;
        }
    }
    Ok(())
}

/// Prints an order in the chosen format.
pub(super) fn print(context: &mut Context, order: &Order) -> Result<(), Failure> {
    print_response(context, order, Some(order))
}

/// Prints a response as JSON, or its order as text.
fn print_response(context: &mut Context, response: &impl prost::Name, order: Option<&Order>) -> Result<(), Failure> {
    if context.out.is_json() {
        context.out.write_as_json(response)
    } else {
        print_text(context, order.unwrap_or(&Order::default()))
    }
}

fn print_text(context: &mut Context, order: &Order) -> Result<(), Failure> {
    let id = escape_controls(&order.id);
    let user = escape_controls(&order.user_id);
    let item = escape_controls(&order.item_id);
    let units = order.units;
    let number = order.number;
    let summary = match order.state() {
        OrderState::Completed | OrderState::Unspecified => {
            format!("{user} has {} of {item}, order number {number}", units.saturating_sub(order.cancelled_units))
        }
        OrderState::Pending if order.awaits_approval => {
            format!(
                "{units} of {item} for {user} awaiting approval until {}",
                timestamp::format_with_relative(order.expires_at)
            )
        }
        OrderState::Failed if !order.rejection.is_empty() => {
            format!("{units} of {item} for {user}: rejected: {}", escape_controls(&order.rejection))
        }
        OrderState::Pending => {
            let until = timestamp::format_with_relative(order.expires_at);
            format!("{units} of {item} for {user} to be paid until {until}: {}", money::format_won(order.price_won))
        }
        _ => format!("{units} of {item} for {user}: {}", order_state_name(order)),
    };
    context.out.write_line(&format!("{id}: {summary}"))?;
    if order.refund_won > 0 {
        context.out.write_line(&format!(
            "Refunds: {} of {}",
            money::format_won(order.refund_won),
            money::format_won(order.price_won)
        ))?;
    }
    if order.awaits_approval {
        print_note(
            context.out.format,
            &format!("`bosingak order watch {} {id}` shows the decision", escape_controls(&order.sale_id)),
        );
    } else if order.state() == OrderState::Pending {
        context
            .out
            .write_line(&format!("Its id at the payment provider: {}", escape_controls(&order.payment_order_id)))?;
    }
    context.out.append_table_unless_empty(&history_table(&order.events))?;
    context.out.append_table_unless_empty(&voucher_table(&order.vouchers))
}

fn history_table(events: &[OrderEvent]) -> Table {
    let mut table = Table::new(&["AT", "WHAT"]);
    for event in events {
        table.add_row([timestamp::format(event.at), stored_text_to_english(&event.what)]);
    }
    table
}

fn voucher_table(vouchers: &[Voucher]) -> Table {
    let mut table = Table::new(&["CODE", "STATE", "VALID UNTIL", "FOR"]);
    for voucher in vouchers {
        // `holder_id` is set only if the voucher was passed to another user. The order then omits its code.
        let code = match voucher.holder_id.as_str() {
            "" => format_code_in_groups(&voucher.code),
            holder => format!("passed to {holder}"),
        };
        table.add_row([
            code,
            voucher_state_name(voucher),
            timestamp::format_with_relative(voucher.expires_at),
            seat_or_balance(voucher),
        ]);
    }
    table
}

/// Formats the seat of a ticket or the balance of a gift card. Empty for other vouchers.
pub(super) fn seat_or_balance(voucher: &Voucher) -> String {
    match (voucher.seat.as_str(), voucher.value_won) {
        ("", 0) => String::new(),
        ("", value) => format!("{} of {}", money::format_won(voucher.balance_won), money::format_won(value)),
        (seat, _) => format!("seat {}", escape_controls(seat)),
    }
}

/// Splits a code into groups of four, which are easier to read aloud.
pub(super) fn format_code_in_groups(code: &str) -> String {
    let letters: Vec<char> = code.chars().collect();
    letters.chunks(4).map(String::from_iter).collect::<Vec<_>>().join(" ")
}

/// Returns the state of a voucher as a lowercase word.
pub(super) fn voucher_state_name(voucher: &Voucher) -> String {
    voucher.state().as_str_name().trim_start_matches("VOUCHER_STATE_").to_lowercase()
}

async fn list(context: &mut Context, filter: ListOrdersRequest, limit: usize) -> Result<u8, Failure> {
    let client = context.client.clone();
    let listing = collect_pages(limit, async |page_size, page_token| {
        let page = client.send(ListOrdersRequest { page_size, page_token, ..filter.clone() }).await?;
        Ok((page.orders, page.next_page_token))
    });
    let (orders, has_more) = listing.await?;
    context.out.print_json_or_table("orders", &orders, table)?;
    paging::warn_if_truncated(&context.out, has_more);
    Ok(0)
}

fn table(orders: &[Order]) -> Table {
    let mut table = Table::new(&["SALE", "ORDER", "ITEM", "USER", "UNITS", "STATE", "PLACED"]);
    for order in orders {
        table.add_row([
            order.sale_id.clone(),
            order.id.clone(),
            order.item_id.clone(),
            order.user_id.clone(),
            order.units.to_string(),
            order_state_name(order),
            timestamp::format(order.placed),
        ]);
    }
    table
}
