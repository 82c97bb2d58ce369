//! Draws counts over a span of time, with labels in the console user's time zone.

use input::number::format_with_commas;
use jiff::{SignedDuration, Timestamp};

use crate::context::Cx;
use crate::view::{Bar, Block, Chart, Tone};

/// The most labels on the time axis. More would overlap on a phone.
const TICKS_MAX: i64 = 6;

#[derive(Clone, Copy)]
pub struct TimeAxis {
    pub start: Timestamp,
    pub span_s: i64,
    /// The `strftime` format of a bar's time.
    pub time_format: &'static str,
}

impl TimeAxis {
    /// Returns a chart with a bar for each count above zero. `unit` labels the value axis, and `tone` selects the
    /// colour.
    pub fn bar_chart(self, cx: &Cx, unit: &'static str, tone: Tone, counts: Vec<(Timestamp, u64)>) -> Block {
        let label = |at: Timestamp, format: &str| at.to_zoned(cx.zone.clone()).strftime(format).to_string();
        let fraction_of_span = |at: Timestamp| at.duration_since(self.start).as_secs_f64() / self.span_s as f64;
        let bar = |(at, count)| Bar { position: fraction_of_span(at), count, label: label(at, self.time_format) };
        let tick_s = (self.span_s / TICKS_MAX).max(1);
        let offset_s = i64::from(cx.zone.to_offset(self.start).seconds());
        let since_last_tick =
            SignedDuration::new((self.start.as_second() + offset_s) % tick_s, self.start.subsec_nanosecond());
        let ticks =
            (0..=TICKS_MAX).map(|number| self.start - since_last_tick + SignedDuration::from_secs(number * tick_s));
        let mut chart = Chart {
            description: String::new(),
            unit,
            tone,
            bars: counts.into_iter().filter(|(_, count)| *count > 0).map(bar).collect(),
            ticks: ticks.map(|at| (fraction_of_span(at), label(at, "%R"))).collect(),
        };
        let from = label(self.start, "%R");
        let span = cx.format_duration(self.span_s as u64 * 1_000);
        chart.description = match chart.peak().map(|peak| (format_with_commas(peak.count), &peak.label)) {
            Some((peak_count, at)) => tr!(
                cx,
                "막대그래프: {unit}, {from}부터 {span} 동안. 최댓값은 {at}의 {peak_count}입니다. 수치는 아래 표에 있습니다.",
                "Bar chart: {unit}, for {span} from {from}. The highest is {peak_count}, at {at}. The table below has \
                 numbers.",
            ),
            None => tr!(cx, "{unit}: {from}부터 {span} 동안 없습니다.", "{unit}: none for {span} from {from}."),
        };
        Block::Chart(chart)
    }
}
