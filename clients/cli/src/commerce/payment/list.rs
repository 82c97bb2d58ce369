//! `bosingak payment list`: lists payments, optionally by state or sale.

use proto::payment::v1::{ListPaymentsRequest, Payment, PaymentState};

use super::{refund_state_name, state_name};
use crate::common::failure::Failure;
use crate::common::table::{Table, escape_controls, truncate_to_width};
use crate::common::{Context, money, paging};

#[derive(clap::Args, Debug)]
pub struct ListOptions {
    /// Only payments whose result is UNKNOWN.
    #[arg(long)]
    unknown: bool,
    /// Only payments that wait for their confirmation. Reads all payments, unless --sale is given.
    #[arg(long, conflicts_with = "unknown")]
    in_progress: bool,
    /// Only the payments of this sale's orders.
    #[arg(long, value_name = "SALE")]
    sale: Option<String>,
    #[command(flatten)]
    limit: paging::LimitOption,
}

pub async fn run(context: &mut Context, options: ListOptions) -> Result<u8, Failure> {
    let state = match (options.unknown, options.in_progress) {
        (true, _) => PaymentState::Unknown,
        (_, true) => PaymentState::InProgress,
        _ => PaymentState::Unspecified,
    };
    let limit = options.limit.for_output(&context.out);
    let sale_id = options.sale.unwrap_or_default();
    let mut request = ListPaymentsRequest { state: state.into(), sale_id, page_size: 1_000, ..Default::default() };
    let mut payments = Vec::new();
    loop {
        let page = context.client.send(request.clone()).await?;
        payments.extend(page.payments);
        if page.next_page_token.is_empty() || payments.len() > limit {
            break;
        }
        request.page_token = page.next_page_token;
    }
    // "payments" is the key of the list in JSON output.
    paging::print_up_to_limit(&mut context.out, "payments", &payments, limit, table)?;
    Ok(0)
}

fn table(payments: &[Payment]) -> Table {
    let mut table = Table::new(&["ID", "PROVIDER", "KEY", "AMOUNT", "STATE", "REFUND", "ERROR"]);
    for payment in payments {
        table.add_row([
            payment.id.clone(),
            payment.provider.clone(),
            payment.payment_key.clone(),
            money::format_won(payment.amount_won),
            state_name(payment).to_owned(),
            refund_state_name(payment).unwrap_or_default().to_owned(),
            truncate_to_width(&escape_controls(&payment.error), 60),
        ]);
    }
    table
}
