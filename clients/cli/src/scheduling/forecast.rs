//! `bosingak forecast`: a chart of the number of triggers that are due over time.

use std::time::Duration;

use proto::v1::{ForecastRequest, ForecastResponse};
use unicode_width::UnicodeWidthStr;

use crate::common::failure::Failure;
use crate::common::{Context, duration, timestamp};

/// The width of the longest bar, in columns.
const BAR_COLUMNS_MAX: usize = 40;

#[derive(clap::Args)]
pub struct ForecastOptions {
    /// Only triggers of topics with this name, in any namespace.
    #[arg(long)]
    topic: Option<String>,
    /// The time that one bar covers (default: 1m): whole seconds below 1m, whole minutes below 1h, or whole hours.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    step: Option<Duration>,
    /// How far to look ahead (default: 60 steps, if they fit): at most 1,440 steps. A step below 1m reaches at most 1h
    /// ahead, and a step below 1h at most 24h.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    span: Option<Duration>,
}

/// Prints the forecast, and returns the exit code.
pub async fn run(context: &mut Context, options: ForecastOptions) -> Result<u8, Failure> {
    let request = ForecastRequest {
        topic: options.topic.unwrap_or_default(),
        step: options.step.map(duration::to_proto),
        span: options.span.map(duration::to_proto),
    };
    let forecast = context.client.forecast(request).await?;
    if context.out.is_json() {
        context.out.write_as_json(&forecast)?;
        return Ok(0);
    }
    for line in chart(&forecast) {
        context.out.write_line(&line)?;
    }
    Ok(0)
}

/// Returns the lines of the chart: one bar per cell (one `--step` of time), scaled to the largest.
fn chart(forecast: &ForecastResponse) -> Vec<String> {
    let largest = forecast.cells.iter().map(|cell| cell.count).max().unwrap_or(0).max(1);
    let digits = largest.to_string().len();
    let width = forecast.cells.iter().map(|cell| timestamp::format(cell.start).width()).max().unwrap_or(0);
    let mut lines = Vec::new();
    for cell in &forecast.cells {
        let topics: Vec<String> = cell.topics.iter().map(|entry| format!("{} {}", entry.topic, entry.count)).collect();
        let topics = if cell.topics.len() > 1 { format!("  {}", topics.join(", ")) } else { String::new() };
        let start = timestamp::format(cell.start);
        lines.push(format!("{start:<width$}  {:>digits$}  {}{topics}", cell.count, bar(cell.count, largest)));
    }
    if forecast.cells.is_empty() {
        lines.push("nothing is due in this time".to_owned());
    }
    // `beyond` counts the triggers that are due after the span.
    if forecast.beyond > 0 {
        lines.push(format!("later: {}", forecast.beyond));
    }
    lines.push(format!("as of {}", timestamp::format(forecast.as_of)));
    lines
}

/// Draws a bar in eighths of a column. A count above zero is always visible.
fn bar(count: u64, largest: u64) -> String {
    const EIGHTHS: [&str; 8] = ["", "▏", "▎", "▍", "▌", "▋", "▊", "▉"];
    let scaled = u128::from(count) * BAR_COLUMNS_MAX as u128 * 8 / u128::from(largest.max(1));
    let eighths =
        usize::try_from(scaled).unwrap_or(BAR_COLUMNS_MAX * 8).clamp(usize::from(count > 0), BAR_COLUMNS_MAX * 8);
    format!("{}{}", "█".repeat(eighths / 8), EIGHTHS[eighths % 8])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bars_are_in_proportion() {
        assert_eq!(bar(100, 100), "█".repeat(BAR_COLUMNS_MAX));
        assert_eq!(bar(50, 100), "█".repeat(BAR_COLUMNS_MAX / 2));
        assert_eq!(bar(1, 1_000_000), "▏");
        assert_eq!(bar(0, 100), "");
        assert_eq!(bar(u64::MAX, u64::MAX).chars().count(), BAR_COLUMNS_MAX);
    }

    #[test]
    fn an_empty_forecast_has_a_message() {
        assert_eq!(chart(&ForecastResponse::default())[0], "nothing is due in this time");
    }
}
