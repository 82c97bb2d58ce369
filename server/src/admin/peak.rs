//! Looks for a peak in the forecast, before which replicas must not move.

use node::call::Call;
use node::error::Error;
use node::wire;
use prost::Message;
use proto::v1::{ForecastRequest, ForecastResponse};
use rpc::calls::Served;
use scheduler::time::Delay;

/// Two hours, and the current minute.
const AHEAD: Delay = Delay::from_secs(121 * 60);
const MINUTE: Delay = Delay::from_secs(60);

/// Describes the busiest minute of the next two hours if it has at least `per_minute` triggers. `forecast` is the call
/// of that name.
pub(super) async fn find(forecast: &Served, per_minute: u64, call: Call) -> Result<Option<String>, Error> {
    let request =
        ForecastRequest { topic: String::new(), step: Some(wire::delay(MINUTE)), span: Some(wire::delay(AHEAD)) };
    let answer = forecast.answer(request.encode_to_vec().into(), call).await?;
    let cells = ForecastResponse::decode(answer).map_err(|error| Error::Internal(error.to_string()))?.cells;
    let peak = cells.into_iter().max_by_key(|cell| cell.count).filter(|cell| cell.count >= per_minute);
    Ok(peak.map(|cell| {
        let start = cell.start.unwrap_or_default();
        format!("a peak is due within two hours: {} triggers in the minute from {start}", cell.count)
    }))
}
