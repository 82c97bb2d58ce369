//! PreviewSeries: returns the next dates of a rule or of a stored series. It changes nothing.

use domain::series::Why;
use node::call::Call;
use node::error::Error;
use proto::series::v1;
use rpc::calls::{Anywhere, Lead};

use super::calendar::Calendar;
use super::{SeriesHandler, convert, plan, times};

const COUNT_DEFAULT: usize = 10;
const COUNT_MAX: u32 = 1_000;

impl Anywhere<v1::PreviewSeriesRequest> for SeriesHandler {
    async fn anywhere(
        &self,
        namespace: &str,
        message: v1::PreviewSeriesRequest,
        call: Call,
    ) -> Result<v1::PreviewSeriesResponse, Error> {
        let count = match message.count {
            0 => COUNT_DEFAULT,
            count @ ..=COUNT_MAX => count as usize,
            count => return Err(Error::invalid("count", format!("expected 1 to {COUNT_MAX}, got {count}"))),
        };
        let is_stored = !message.id.is_empty();
        let series = match message.series {
            Some(series) if !is_stored => v1::Series { status: None, ..series },
            None if is_stored => {
                // Read from the leader, so that a preview right after a change includes that change.
                let request = v1::GetSeriesRequest { namespace: namespace.to_owned(), id: message.id };
                self.ask(request, Call::within(call.left())).await?.series.unwrap_or_default()
            }
            _ => {
                return Err(Error::invalid("series", "expected either a rule here or the id of a stored series in id"));
            }
        };
        let zones = self.node.zones();
        let rule = convert::rule(&series, zones)?;
        let calendar = Calendar::of(&rule, zones)?;
        let after = match message.from_time.as_str() {
            "" => self.node.present().as_millis(),
            text => calendar.moment(times::given("from_time", text)?).saturating_sub(1),
        };
        let status = series.status.unwrap_or_default();
        let occurrences = calendar.dates(after, plan::horizon(after)).take(count).map(|found| {
            let excluded = status.excluded.contains(&found.date.name).then_some(Why::Excluded);
            let why = excluded.or(found.date.is_rejected.then_some(Why::ClockChange));
            v1::Occurrence { note: calendar.note(&found), ..convert::occurrence(found.date, why) }
        });
        let occurrences: Vec<_> = occurrences.collect();
        if occurrences.is_empty() && !is_stored {
            let field = format!("series.{}", rule.field());
            return Err(Error::invalid(field, "expected a rule with a date in the next ten years"));
        }
        Ok(v1::PreviewSeriesResponse {
            occurrences,
            description: calendar.describe(),
            tzdb_version: zones.version().to_owned(),
            paused: status.state() == v1::SeriesState::Paused,
        })
    }
}
