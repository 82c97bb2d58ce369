//! `bosingak payment resolve-refund`: records a refund that an operator pays by other means, and names its amount.

use proto::payment::v1::{GetPaymentRequest, Payment, ResolveRefundRequest};

use crate::common::failure::{self, Failure};
use crate::common::output::{print_note, warn};
use crate::common::table::escape_controls;
use crate::common::{ConfirmOption, Context, money};

pub(super) async fn run(
    context: &Context,
    request: ResolveRefundRequest,
    confirm: ConfirmOption,
) -> Result<Payment, Failure> {
    let id = escape_controls(&request.id);
    let format = context.out.format;
    let before = context.client.get_payment(GetPaymentRequest { id: request.id.clone(), ..Default::default() }).await?;
    let amount = money::format_won(before.owed_won);
    confirm.require_confirmation(&format!("recording that you pay {amount} of {id} by other means"))?;
    let after = context.client.resolve_refund(request).await.map_err(Failure::from).map_err(|failure| {
        let hint = "`bosingak payment get ID`, and pay nothing: the refund may be in progress, or recorded already";
        if failure.exit_code() == failure::EXIT_CONFLICT { failure.with_hint_if_missing(hint) } else { failure }
    })?;
    if let won @ 1.. = after.refunded_won.saturating_sub(before.refunded_won) {
        print_note(
            format,
            &format!("{} are recorded: pay exactly that, unless it is paid already", money::format_won(won)),
        );
    }
    if after.owed_won > 0 {
        let still_owed = money::format_won(after.owed_won);
        warn(
            format,
            &format!("a further refund of {still_owed} goes to the provider; if it fails, record it separately"),
        );
    }
    Ok(after)
}
