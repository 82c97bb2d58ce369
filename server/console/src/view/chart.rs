//! A bar chart over time. Horizontal positions are percentages, so the text keeps its size at every width.

use askama::Template;
use input::number::format_with_commas;

use super::Tone;

/// The position of the time axis, and the height of the value axis above it, in pixels.
const TIME_AXIS_Y: f64 = 166.0;
const PLOT_HEIGHT: f64 = 120.0;

#[derive(Clone, Template)]
#[template(path = "chart.html")]
pub struct Chart {
    /// The alternative text for screen readers.
    pub description: String,
    /// The unit of the value axis.
    pub unit: &'static str,
    pub tone: Tone,
    pub bars: Vec<Bar>,
    /// The labels of the time axis, each with its position from 0 to 1.
    pub ticks: Vec<(f64, String)>,
}

#[derive(Clone)]
pub struct Bar {
    /// From 0 to 1.
    pub position: f64,
    pub count: u64,
    pub label: String,
}

impl Bar {
    fn x(&self) -> String {
        format!("{:.2}%", 1.0 + self.position.clamp(0.0, 1.0) * 98.0)
    }

    /// Returns the SVG `text-anchor` that keeps the bar's label inside the chart.
    fn anchor(&self) -> &'static str {
        match self.position {
            ..0.3 => "start",
            0.7.. => "end",
            _ => "middle",
        }
    }

    fn caption(&self) -> String {
        format!("{} · {}", self.label, format_with_commas(self.count))
    }
}

impl Chart {
    /// Returns the first of the tallest bars.
    pub fn peak(&self) -> Option<&Bar> {
        self.bars.iter().rev().max_by_key(|bar| bar.count)
    }

    /// Returns the labels of the value axis, each with its y coordinate.
    fn levels(&self) -> Vec<(String, String)> {
        let (step, top) = axis_step_and_max(self.peak().map_or(0, |bar| bar.count));
        let level = |value: u64| {
            (format_with_commas(value), format!("{:.0}", TIME_AXIS_Y - value as f64 / top as f64 * PLOT_HEIGHT))
        };
        (0..=top / step).map(|number| level(number * step)).collect()
    }

    /// Returns each bar with the y coordinate of its top. The smallest bar is still visible.
    fn tops(&self) -> Vec<(&Bar, String)> {
        let top = axis_step_and_max(self.peak().map_or(0, |bar| bar.count)).1 as f64;
        let top_of = |bar: &Bar| format!("{:.0}", TIME_AXIS_Y - (bar.count as f64 / top * PLOT_HEIGHT).max(2.0));
        self.bars.iter().map(|bar| (bar, top_of(bar))).collect()
    }

    /// Returns the labels of the time axis that fit into the chart, as bars without a count.
    fn labels(&self) -> Vec<Bar> {
        let inside = self.ticks.iter().filter(|(position, _)| (0.0..0.95).contains(position));
        inside.map(|(position, label)| Bar { position: *position, count: 0, label: label.clone() }).collect()
    }
}

/// Returns a round step, and the multiple of it at which the value axis ends. There are at most four steps.
fn axis_step_and_max(count_max: u64) -> (u64, u64) {
    let mut steps = (0..19).flat_map(|power| [1, 2, 5].map(|digit| digit * 10_u64.pow(power)));
    let step = steps.find(|step| count_max.div_ceil(*step) <= 4).unwrap_or(count_max);
    (step, count_max.max(1).div_ceil(step).saturating_mul(step))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_value_axis_has_round_steps_and_covers_the_tallest_bar() {
        let expected = [(1, 1), (1, 4), (2, 6), (2_000, 6_000), (5_000, 10_000), (500_000, 1_500_000)];
        assert_eq!([0, 4, 5, 6_000, 8_001, 1_000_001].map(axis_step_and_max), expected);
    }
}
