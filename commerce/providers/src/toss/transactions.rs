//! The list of captures and refunds of a merchant account at Toss Payments.

use std::time::SystemTime;

use jiff::Timestamp;
use jiff::tz::{Offset, TimeZone};
use serde::Deserialize;

use super::{Toss, responses};
use crate::endpoint::NoResponse;
use crate::truncate_for_error;

/// Toss Payments allows 5,000, which would exceed the endpoint's limit on the size of a response.
const PAGE_SIZE: &str = "500";

/// One capture or one refund, as `GET /v1/transactions` lists it.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Transaction {
    /// The unique id of the transaction, and the cursor of the next page.
    pub transaction_key: String,
    /// The provider's id of the payment.
    pub payment_key: String,
    /// The merchant's id of the payment.
    pub order_id: String,
    /// `DONE` for a capture, and `CANCELED` or `PARTIAL_CANCELED` for a refund. Other states move no money.
    pub status: String,
    /// The currency of the amount, such as `KRW`.
    pub currency: String,
    /// The amount. It can have decimals in currencies other than won.
    pub amount: f64,
}

impl Toss {
    /// Returns one page of the transactions from the second of `since` until the end of the Korean day of `last_day`.
    ///
    /// `after` is the key of the previous page's last transaction. An empty page ends the list. Toss Payments can take
    /// 60 seconds to respond, so the endpoint's timeout should be longer than that.
    ///
    /// An error is a description of the failure. The call changes nothing and can be retried.
    pub async fn transactions(
        &self,
        since: SystemTime,
        last_day: SystemTime,
        after: Option<&str>,
    ) -> Result<Vec<Transaction>, String> {
        let start = format_korean_time(since, "%Y-%m-%dT%H:%M:%S")?;
        let end = format_korean_time(last_day, "%Y-%m-%dT23:59:59")?;
        let mut query = vec![("startDate", start.as_str()), ("endDate", end.as_str()), ("limit", PAGE_SIZE)];
        query.extend(after.map(|key| ("startingAfter", key)));
        match self.send(self.endpoint.get(&["v1", "transactions"]).query(&query)).await {
            Ok(response) if response.status == 200 => serde_json::from_slice(&response.body)
                .map_err(|error| truncate_for_error(&format!("HTTP 200 without a list of transactions: {error}"))),
            Ok(response) => Err(responses::error_text(&response)),
            Err(NoResponse::NotReached(error) | NoResponse::MayHaveArrived(error)) => Err(error),
        }
    }
}

/// Formats a time for a query. Toss Payments expects Korean time without an offset.
fn format_korean_time(time: SystemTime, format: &str) -> Result<String, String> {
    let time = Timestamp::try_from(time).map_err(|error| error.to_string())?;
    Ok(time.to_zoned(TimeZone::fixed(Offset::constant(9))).strftime(format).to_string())
}
