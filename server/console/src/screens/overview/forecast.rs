//! The charts of what is due.
//!
//! A `ForecastCell` counts the triggers that are due in one minute or one second. A plain `Cell` is that of a table.

use input::number::format_with_commas;
use jiff::{SignedDuration, Timestamp};
use proto::v1::{ForecastCell, ForecastRequest, ForecastResponse};

use super::counts;
use super::time_axis::TimeAxis;
use crate::context::Cx;
use crate::format::{from_proto_time, to_proto_time};
use crate::view::{Block, Cell, Link, Tone};

/// The number of minutes or seconds that a chart covers. It is the API's maximum.
const BARS_PER_CHART: i64 = 1_440;
/// The table below the chart lists only the busiest minutes or seconds.
const ROWS_MAX: usize = 30;

/// The time that one bar covers, in seconds. A chart by minute spans 24 hours, and one by second spans 24 minutes.
#[derive(Clone, Copy)]
pub enum Resolution {
    Minute = 60,
    Second = 1,
}

impl Resolution {
    /// Returns the request for a chart of all topics.
    pub fn forecast_request(self) -> ForecastRequest {
        let length = |seconds| Some(prost_types::Duration { seconds, nanos: 0 });
        ForecastRequest { topic: String::new(), step: length(self as i64), span: length(self as i64 * BARS_PER_CHART) }
    }

    pub fn format_time(self, cx: &Cx, at: Timestamp) -> String {
        at.to_zoned(cx.zone.clone()).strftime(self.time_format()).to_string()
    }

    fn time_format(self) -> &'static str {
        if matches!(self, Resolution::Minute) { "%R" } else { "%T" }
    }

    /// Returns a link without text to the triggers of a cell, in the page's namespace, if the person may open it.
    pub fn trigger_list_link(self, cx: &Cx, cell: &ForecastCell) -> Option<Link> {
        let end = from_proto_time(cell.start)? + SignedDuration::from_secs(self as i64);
        cx.link_if_permitted(
            "",
            "triggers",
            &[("from", &cx.format_time_for_input(cell.start)), ("to", &cx.format_time_for_input(to_proto_time(end)))],
        )
    }
}

/// Returns a chart, and the table of its busiest cells.
pub fn chart_and_table(cx: &Cx, forecast: &ForecastResponse, resolution: Resolution) -> Vec<Block> {
    let mut busiest: Vec<&ForecastCell> = forecast.cells.iter().collect();
    busiest.sort_by_key(|cell| std::cmp::Reverse(cell.count));
    busiest.truncate(ROWS_MAX);
    let row = |cell: &&ForecastCell| {
        let topics: Vec<String> = cell
            .topics
            .iter()
            .map(|topic_count| format!("{} {}", topic_count.topic, format_with_commas(topic_count.count)))
            .collect();
        let count = counts::linked_count_cell(cx, cell.count, Tone::Plain, resolution.trigger_list_link(cx, cell));
        [cx.time_cell(cell.start), count, Cell::text(topics.join(" · "))]
    };
    let headers = [cx.t("시각", "Time"), cx.t("트리거", "Triggers"), cx.t("토픽별", "By topic")];
    let label = cx.t("가장 바쁜 시각", "The busiest times");
    let table =
        Block::table(label, headers, busiest.iter().map(row), cx.t("예정된 작업이 없습니다.", "Nothing is due."));
    if busiest.is_empty() {
        return vec![table];
    }
    let unit = match resolution {
        Resolution::Minute => cx.t("분당 예정된 트리거", "Triggers due per minute"),
        Resolution::Second => cx.t("초당 예정된 트리거", "Triggers due per second"),
    };
    let counts = forecast.cells.iter().filter_map(|cell| Some((from_proto_time(cell.start)?, cell.count))).collect();
    let timeline =
        TimeAxis { start: cx.now(), span_s: resolution as i64 * BARS_PER_CHART, time_format: resolution.time_format() };
    vec![timeline.bar_chart(cx, unit, Tone::Plain, counts), Block::Details(label.into(), vec![table])]
}
