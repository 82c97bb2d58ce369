//! `bosingak gift summary`: counts the gifts of one day by their state.

use proto::gift::v1::{SummarizeGiftsRequest, SummarizeGiftsResponse};

use crate::common::failure::Failure;
use crate::common::table::Table;
use crate::common::{Context, when};

pub async fn run(context: &mut Context, day: jiff::civil::Date) -> Result<u8, Failure> {
    // The day is that of Asia/Seoul. `--due` is the option that an error names.
    let time_on_day = |time: &str| when::parse_as_timestamp("--due", &format!("{day} {time}")).map(Some);
    let mut request = SummarizeGiftsRequest {
        send_from: time_on_day("00:00")?,
        send_to: time_on_day("24:00")?,
        ..Default::default()
    };
    let mut total = SummarizeGiftsResponse::default();
    loop {
        let page = context.client.send(request.clone()).await?;
        // `due` counts the paid gifts whose send time has not come, and `waiting` the unsent ones whose time has come.
        // `unknown` counts those that may or may not have been sent.
        total.due += page.due;
        total.waiting += page.waiting;
        total.sent += page.sent;
        total.unknown += page.unknown;
        total.failed += page.failed;
        total.cancelled += page.cancelled;
        total.pending_payment += page.pending_payment;
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            break;
        }
    }
    if context.out.is_json() {
        context.out.write_as_json(&total)?;
    } else {
        let mut table =
            Table::new(&["DUE", "WAITING", "SENT", "UNKNOWN", "FAILED", "CANCELLED OR UNPAID", "PENDING PAYMENT"]);
        table.add_row(
            [total.due, total.waiting, total.sent, total.unknown, total.failed, total.cancelled, total.pending_payment]
                .map(|count| count.to_string()),
        );
        context.out.write_table(&table)?;
    }
    Ok(0)
}
