//! Forecasts how many triggers are due when, by topic, on a grid of time cells.
//!
//! Each partition's wheel yields a [`PartitionForecast`], or **part**. If a wheel slot spans several cells, the wheel
//! cannot tell which cell its triggers are in, so the part lists a [`Gap`]. The caller counts the rows in each gap, so
//! that the result is exact. A [`Forecast`] adds up the parts by topic name, because each partition numbers its topics
//! independently. Retries count like first attempts, at their retry time.

use std::collections::BTreeMap;

use crate::lane::{LaneId, TopicId};
use crate::time::{Delay, Timestamp};

use super::{Level, Wheel};

/// The cells of a forecast. They are adjacent and equally wide, and start at a multiple of their width since the epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ForecastGrid {
    start_ms: u64,
    cell_width_ms: u64,
    cell_count: u64,
}

/// The reason why a grid is invalid. The messages use the field names of the request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The step is not whole seconds (below a minute), whole minutes (below an hour), or whole hours.
    #[error("step must be whole seconds below a minute, whole minutes below an hour, or whole hours, but is {step}")]
    Step { step: Delay },
    /// The span is zero, or too long for this step.
    #[error("span must be above zero and at most {span_max} for a step of {step}, but is {span}")]
    Span { span: Delay, step: Delay, span_max: Delay },
}

/// One partition's contribution to a forecast.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionForecast {
    grid: ForecastGrid,
    /// `None` means all topics.
    topic: Option<TopicId>,
    /// The wheel's time when the part was taken.
    as_of: Timestamp,
    /// By cell number.
    cells: BTreeMap<u64, BTreeMap<TopicId, i64>>,
    /// The triggers that are due after the last cell.
    after_last_cell: BTreeMap<TopicId, i64>,
    gaps: Vec<Gap>,
}

/// A range of due times in which the wheel is too coarse, so that the rows must be counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Gap {
    /// Inclusive.
    pub from: Timestamp,
    /// Exclusive.
    pub to: Timestamp,
}

/// The forecast over all partitions.
#[derive(Clone, Debug)]
pub struct Forecast {
    grid: ForecastGrid,
    as_of: Option<Timestamp>,
    /// By cell number.
    cells: BTreeMap<u64, BTreeMap<String, u64>>,
    after_last_cell: u64,
}

/// The triggers that are due within one cell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForecastCell {
    pub start: Timestamp,
    pub width: Delay,
    /// The total of all topics.
    pub count: u64,
    /// The topics with triggers in the cell, sorted by name.
    pub topics: Vec<(String, u64)>,
}

impl ForecastGrid {
    pub const CELLS_MAX: u64 = 1_440;

    /// Creates cells of width `step` that cover at least `span`. The first cell contains `from`.
    ///
    /// `step` must be whole seconds below a minute, whole minutes below an hour, and otherwise whole hours. `span` must
    /// be above zero and at most 1,440 cells. It is also limited to an hour for steps below a minute, and to a day for
    /// steps below an hour.
    pub fn new(from: Timestamp, step: Delay, span: Delay) -> Result<ForecastGrid, Error> {
        let [second, minute, hour] =
            [Level::Second, Level::Minute, Level::Hour].map(|level| level.slot_width().as_millis());
        let width = step.as_millis();
        let (unit, span_limit_ms) = match width {
            _ if width < minute => (second, hour),
            _ if width < hour => (minute, 24 * hour),
            _ => (hour, u64::MAX),
        };
        if width == 0 || !width.is_multiple_of(unit) {
            return Err(Error::Step { step });
        }
        let span_max = Delay::from_millis(span_limit_ms.min(width.saturating_mul(Self::CELLS_MAX)));
        if span == Delay::ZERO || span > span_max {
            return Err(Error::Span { span, step, span_max });
        }
        let start = from.as_millis() / width * width;
        Ok(ForecastGrid { start_ms: start, cell_width_ms: width, cell_count: span.as_millis().div_ceil(width) })
    }

    /// Returns the first millisecond of the first cell.
    pub fn start(&self) -> Timestamp {
        Timestamp::from_millis(self.start_ms)
    }

    /// Returns the first millisecond after the last cell.
    pub fn end(&self) -> Timestamp {
        self.cell_start(self.cell_count)
    }

    /// Returns the number of the cell that contains `time`, if any.
    fn cell_number_at(&self, time: Timestamp) -> Option<u64> {
        let cell = time.as_millis().checked_sub(self.start_ms)? / self.cell_width_ms;
        (cell < self.cell_count).then_some(cell)
    }

    fn cell_start(&self, cell: u64) -> Timestamp {
        Timestamp::from_millis(self.start_ms.saturating_add(cell.saturating_mul(self.cell_width_ms)))
    }
}

impl Wheel {
    /// Counts the triggers due before `until` in the lanes that `is_selected` accepts, by topic. A slot that begins
    /// before `until` counts in full.
    pub fn count_due_before_by_topic(
        &self,
        until: Timestamp,
        is_selected: impl Fn(LaneId) -> bool,
    ) -> BTreeMap<TopicId, u64> {
        let mut counts = BTreeMap::new();
        self.for_each_slot_count(until, |_, lane, count| {
            if is_selected(lane) {
                *counts.entry(lane.topic()).or_insert(0) += count;
            }
        });
        counts.into_iter().map(|(topic, count): (_, i64)| (topic, count.max(0) as u64)).collect()
    }

    /// Counts the triggers of the selected lanes, by topic and slot, for the slots that begin before `until`. Each
    /// topic has the first millisecond, the last millisecond and the count of its slots, in order.
    pub fn count_by_slot(
        &self,
        until: Timestamp,
        is_selected: impl Fn(LaneId) -> bool,
    ) -> BTreeMap<TopicId, Vec<(u64, u64, u64)>> {
        let mut counts = BTreeMap::new();
        self.for_each_slot_count(until, |range, lane, count| {
            if is_selected(lane) {
                *counts.entry((lane.topic(), range.from.as_millis(), range.to.as_millis() - 1)).or_insert(0) += count;
            }
        });
        let mut topics = BTreeMap::<_, Vec<_>>::new();
        for ((topic, first, last), count) in counts.into_iter().filter(|(_, count): &(_, i64)| *count > 0) {
            topics.entry(topic).or_default().push((first, last, count as u64));
        }
        topics
    }

    /// Returns this wheel's part of a forecast, for one topic or for all.
    ///
    /// Triggers due before the first cell are not counted. A grid that starts at the oldest watermark of all partitions
    /// omits none. The cost is proportional to the slots in use up to the end of the grid.
    pub fn forecast(&self, grid: ForecastGrid, topic: Option<TopicId>) -> PartitionForecast {
        let mut part = PartitionForecast {
            grid,
            topic,
            as_of: self.now(),
            cells: BTreeMap::new(),
            after_last_cell: BTreeMap::new(),
            gaps: Vec::new(),
        };
        // At first all triggers count as after the last cell, which `None` stands for. The visit below takes those
        // within the grid out again.
        for (lane, count) in self.not_yet_due_by_lane().iter() {
            part.add(None, lane, count as i64);
        }
        // Round up to a whole hour, so that a slot that extends past the end is visited together with the finer slots
        // within it.
        let hour = Level::Hour.slot_width().as_millis();
        let to = Timestamp::from_millis(grid.end().as_millis().div_ceil(hour).saturating_mul(hour));
        self.for_each_slot_count(to, |range, lane, count| {
            if range.from >= grid.end() || !part.includes(lane) {
                return;
            }
            let last = Timestamp::from_millis(range.to.as_millis() - 1);
            // A wheel slot is counted directly only if it lies within one cell, and none of its time has passed.
            // Otherwise it becomes a gap.
            let is_wholly_in_future = range.from > self.now() || range.level == Level::Millisecond;
            let cell = grid
                .cell_number_at(range.from)
                .filter(|cell| is_wholly_in_future && grid.cell_number_at(last) == Some(*cell));
            if cell.is_none() && range.to > grid.start() {
                part.gaps.push(Gap {
                    from: range.from.max(self.now().after(Level::Millisecond.slot_width())),
                    to: range.to,
                });
            }
            part.add(None, lane, -count);
            if cell.is_some() {
                part.add(cell, lane, count);
            }
        });
        part.gaps.sort_unstable();
        part.gaps.dedup();
        part
    }

    /// Counts the triggers of the selected lanes that are due in each of the 24 hours from `now`, using only the wheel.
    ///
    /// Overdue triggers count in the first hour. A coarse slot counts at its start. That is at most an hour early, and
    /// that much only for triggers due more than a day after the wheel was last advanced.
    pub fn count_by_hour(&self, now: Timestamp, is_selected: impl Fn(LaneId) -> bool) -> [u64; 24] {
        let hour = Level::Hour.slot_width().as_millis();
        let mut counts = [0i64; 24];
        self.for_each_slot_count(now.after(Delay::from_millis(24 * hour)), |range, lane, count| {
            let hours_ahead = range.from.saturating_since(now).as_millis() / hour;
            if is_selected(lane)
                && let Some(sum) = counts.get_mut(hours_ahead as usize)
            {
                *sum += count;
            }
        });
        counts.map(|count| count.max(0) as u64)
    }
}

impl PartitionForecast {
    /// Returns the ranges that must still be counted, in order and without overlap.
    pub fn gaps(&self) -> &[Gap] {
        &self.gaps
    }

    /// Fills a gap with its row counts by lane and due time. They must come from a snapshot that has applied exactly
    /// the entries that the wheel had when this part was taken. A due time may occur more than once.
    ///
    /// Panics if there is no such gap, or a due time is outside it.
    pub fn fill_gap(&mut self, gap: Gap, counts: impl IntoIterator<Item = (LaneId, Timestamp, u64)>) {
        let index = self.gaps.iter().position(|open| *open == gap);
        self.gaps.remove(index.unwrap_or_else(|| panic!("no gap from {} to {} is open", gap.from, gap.to)));
        for (lane, due, count) in counts {
            assert!(gap.from <= due && due < gap.to, "due {due} in the gap from {} to {}", gap.from, gap.to);
            if due >= self.grid.start() {
                self.add(self.grid.cell_number_at(due), lane, count as i64);
            }
        }
    }

    /// Removes the triggers of a topic. Call it after filling the gaps.
    pub fn remove_topic(&mut self, topic: TopicId) {
        for topics in self.cells.values_mut() {
            topics.remove(&topic);
        }
        self.after_last_cell.remove(&topic);
    }

    fn includes(&self, lane: LaneId) -> bool {
        self.topic.is_none_or(|topic| lane.topic() == topic)
    }

    /// Adds to a cell, or to the count beyond all cells if `cell` is `None`.
    fn add(&mut self, cell: Option<u64>, lane: LaneId, count: i64) {
        if self.includes(lane) {
            let topics = cell.map_or(&mut self.after_last_cell, |cell| self.cells.entry(cell).or_default());
            *topics.entry(lane.topic()).or_insert(0) += count;
        }
    }
}

impl Forecast {
    pub fn new(grid: ForecastGrid) -> Self {
        Forecast { grid, as_of: None, cells: BTreeMap::new(), after_last_cell: 0 }
    }

    /// Adds a partition's part. `topic_name` returns the names of that partition's topics.
    ///
    /// Panics if the part has gaps or a different grid.
    pub fn add(&mut self, part: &PartitionForecast, topic_name: impl Fn(TopicId) -> String) {
        assert!(part.gaps.is_empty(), "{} gaps of a forecast were not counted", part.gaps.len());
        assert!(part.grid == self.grid, "a part on {:?} for a forecast on {:?}", part.grid, self.grid);
        self.as_of = Some(self.as_of.map_or(part.as_of, |oldest| oldest.min(part.as_of)));
        for (cell, topics) in &part.cells {
            for (topic, count) in topics.iter().filter(|(_, count)| **count > 0) {
                *self.cells.entry(*cell).or_default().entry(topic_name(*topic)).or_insert(0) += *count as u64;
            }
        }
        self.after_last_cell += part.after_last_cell.values().map(|count| (*count).max(0) as u64).sum::<u64>();
    }

    /// Returns the non-empty cells, in order.
    pub fn cells(&self) -> impl Iterator<Item = ForecastCell> + '_ {
        self.cells.iter().map(|(number, topics)| ForecastCell {
            start: self.grid.cell_start(*number),
            width: Delay::from_millis(self.grid.cell_width_ms),
            count: topics.values().sum(),
            topics: topics.iter().map(|(name, count)| (name.clone(), *count)).collect(),
        })
    }

    /// Returns the number of triggers due after the last cell.
    pub fn count_after_last_cell(&self) -> u64 {
        self.after_last_cell
    }

    /// Returns the time of the oldest part, or `None` if there are no parts.
    pub fn as_of(&self) -> Option<Timestamp> {
        self.as_of
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lane::Class;

    const START: u64 = 1_899_936_000_000; // 2030-03-17T00:00:00Z

    fn at(ms: u64) -> Timestamp {
        Timestamp::from_millis(START + ms)
    }

    #[test]
    fn steps_and_spans_are_whole_units_within_reach() {
        let new = |step_ms, span_ms| ForecastGrid::new(at(0), Delay::from_millis(step_ms), Delay::from_millis(span_ms));
        for (step, span) in [
            (1_000, 1_440_000),
            (30_000, 3_600_000),
            (7_000, 60_000),
            (60_000, 86_400_000),
            (3_600_000, 1_440 * 3_600_000),
        ] {
            assert!(new(step, span).is_ok(), "step {step} ms, span {span} ms");
        }
        for step in [0, 1, 1_500, 90_000, 5_400_000] {
            assert!(matches!(new(step, 60_000), Err(Error::Step { .. })), "step {step} ms");
        }
        for (step, span) in [
            (1_000, 0),
            (1_000, 1_440_001),
            (30_000, 3_600_001),
            (60_000, 86_400_001),
            (3_600_000, 1_440 * 3_600_000 + 1),
        ] {
            assert!(matches!(new(step, span), Err(Error::Span { .. })), "step {step} ms, span {span} ms");
        }
        assert_eq!(new(1_000, 1).unwrap().end(), at(1_000), "a span is rounded up to whole cells");
    }

    /// Fails if `by_hour` counts from the wheel's time instead of `now`, or omits overdue triggers.
    #[test]
    fn hours_are_counted_from_now() {
        let mine = LaneId::new(TopicId(0), Class::Normal);
        let other = LaneId::new(TopicId(1), Class::High);
        let hour = 3_600_000;
        let mut wheel = Wheel::new(at(0));
        for due in [1, 1_800_000, hour - 1, hour + 60_000, hour + hour / 2, 20 * hour, 23 * hour + 120_000, 30 * hour] {
            wheel.insert(mine, at(due));
        }
        wheel.insert(other, at(hour / 2));
        let by_hour = |now| {
            let counts = wheel.count_by_hour(at(now), |lane| lane == mine);
            let used = counts.iter().enumerate().filter(|(_, count)| **count > 0);
            used.map(|(hour, count)| (hour, *count)).collect::<Vec<_>>()
        };
        assert_eq!(by_hour(0), [(0, 3), (1, 2), (20, 1), (23, 1)]);
        assert_eq!(by_hour(hour), [(0, 5), (19, 1), (22, 1)]);
        assert_eq!(by_hour(6 * hour), [(0, 5), (14, 1), (17, 1)]);
    }

    /// Two partitions number the same topics differently. One has a pending split, whose rows are counted.
    #[test]
    fn parts_are_added_by_name_and_gaps_are_counted() {
        let mut first = Wheel::new(at(0));
        first.insert(LaneId::new(TopicId(0), Class::Normal), at(500));
        first.insert(LaneId::new(TopicId(1), Class::High), at(61_000));
        let mut second = Wheel::new(at(0));
        let sms = LaneId::new(TopicId(0), Class::Normal);
        second.load_minute_count(sms, at(0), 2);
        second.load_minute_count(sms, at(86_400_000 * 3), 5);

        let grid = ForecastGrid::new(at(7), Delay::from_secs(1), Delay::from_secs(120)).unwrap();
        let mut forecast = Forecast::new(grid);
        let part = first.forecast(grid, None);
        assert_eq!(part.gaps(), []);
        forecast.add(&part, |topic| ["gift", "sms"][topic.0 as usize].into());
        let mut part = second.forecast(grid, None);
        assert_eq!(part.gaps(), [Gap { from: at(1), to: at(60_000) }]);
        part.fill_gap(Gap { from: at(1), to: at(60_000) }, [(sms, at(999), 1), (sms, at(59_999), 1)]);
        forecast.add(&part, |_| "sms".into());

        let seen: Vec<_> = forecast.cells().map(|c| (c.start.as_millis() - START, c.count, c.topics)).collect();
        let expected = [
            (0, 2, vec![("gift".to_owned(), 1), ("sms".to_owned(), 1)]),
            (59_000, 1, vec![("sms".to_owned(), 1)]),
            (61_000, 1, vec![("sms".to_owned(), 1)]),
        ];
        assert_eq!(seen, expected);
        assert_eq!((forecast.count_after_last_cell(), forecast.as_of()), (5, Some(at(0))));
        let mut without = Forecast::new(ForecastGrid::new(at(0), Delay::from_secs(1), Delay::from_secs(30)).unwrap());
        let mut part = first.forecast(without.grid, None);
        part.remove_topic(TopicId(0));
        part.remove_topic(TopicId(1));
        without.add(&part, |_| "gift".into());
        assert_eq!(
            (without.cells().count(), without.count_after_last_cell()),
            (0, 0),
            "within the cells and beyond them"
        );
        let only_gift = first.forecast(grid, Some(TopicId(0)));
        assert_eq!(only_gift.cells.values().flat_map(|topics| topics.keys()).collect::<Vec<_>>(), [&TopicId(0)]);
    }
}
