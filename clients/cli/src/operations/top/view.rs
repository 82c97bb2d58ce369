//! The state of the screen of `bosingak top`, changed by events. It uses no terminal, clock or network.

use std::time::Duration;

use super::snapshot::{ClusterSnapshot, PartitionSummary, PollRound};

#[derive(Clone, Debug)]
pub enum Event {
    /// A polling round has finished.
    PollRoundFinished(Box<PollRound>),
    Key(Key),
}

/// A key that the view handles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Key {
    Char(char),
    Up,
    Down,
    /// Scrolls up ten lines.
    PageUp,
    /// Scrolls down ten lines.
    PageDown,
    Escape,
    /// Ctrl-C.
    Interrupt,
}

/// The sort order of the partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SortOrder {
    #[default]
    Number,
    Leader,
    /// Most pending triggers first: those that are not due yet, or are held back.
    Pending,
    /// Oldest overdue trigger first. A trigger is overdue if it has fired and not ended.
    Overdue,
    /// Most fired per second first.
    Fired,
    /// The worst first.
    PartitionHealth,
}

/// The period of the forecast.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ForecastSpan {
    #[default]
    Hour,
    Day,
}

#[derive(Clone, Debug)]
pub struct View {
    /// The time between two rounds of polling the nodes.
    pub interval: Duration,
    /// The result of the last round in which any node responded.
    pub snapshot: Option<ClusterSnapshot>,
    /// The error of the last round if no node responded; empty otherwise.
    pub poll_error: String,
    /// Whether polling is paused.
    pub paused: bool,
    pub shows_help: bool,
    pub sort: SortOrder,
    /// Whether the sort order is reversed.
    pub reversed: bool,
    pub forecast_span: ForecastSpan,
    /// The number of partition rows that are scrolled out at the top.
    pub scroll_offset: usize,
    /// The time of `snapshot`, since the start of the command.
    snapshot_at: Duration,
    has_quit: bool,
}

impl SortOrder {
    const ALL: [SortOrder; 6] = [
        SortOrder::Number,
        SortOrder::Leader,
        SortOrder::Pending,
        SortOrder::Overdue,
        SortOrder::Fired,
        SortOrder::PartitionHealth,
    ];

    /// Returns the name that the footer shows.
    pub fn name(self) -> &'static str {
        match self {
            SortOrder::Number => "number",
            SortOrder::Leader => "leader",
            SortOrder::Pending => "pending",
            SortOrder::Overdue => "overdue",
            SortOrder::Fired => "fired",
            SortOrder::PartitionHealth => "health",
        }
    }

    fn next(self) -> SortOrder {
        let index = SortOrder::ALL.iter().position(|sort| *sort == self).unwrap_or(0);
        SortOrder::ALL[(index + 1) % SortOrder::ALL.len()]
    }
}

impl View {
    pub fn new(interval: Duration) -> Self {
        View {
            interval,
            snapshot: None,
            poll_error: String::new(),
            paused: false,
            shows_help: false,
            sort: SortOrder::default(),
            reversed: false,
            forecast_span: ForecastSpan::default(),
            scroll_offset: 0,
            snapshot_at: Duration::ZERO,
            has_quit: false,
        }
    }

    /// Returns whether the user has quit.
    pub fn has_quit(&self) -> bool {
        self.has_quit
    }

    /// Applies an event.
    pub fn handle_event(&mut self, event: Event) {
        match event {
            Event::PollRoundFinished(round) => self.apply_round(&round),
            Event::Key(key) => self.handle_key(key),
        }
    }

    fn apply_round(&mut self, round: &PollRound) {
        if !round.has_any_node_responded() {
            if let Some(snapshot) = &mut self.snapshot {
                snapshot.mark_all_unknown();
            }
            let first_error = round.responses.iter().filter_map(|(_, response)| response.as_ref().err()).next();
            self.poll_error = first_error.cloned().unwrap_or_else(|| "no address to query".into());
            return;
        }
        self.poll_error.clear();
        let before = self.snapshot.as_ref().map(|snapshot| (self.snapshot_at, snapshot));
        self.snapshot = Some(round.to_snapshot(before));
        self.snapshot_at = round.since_start;
        // Keep the scroll offset within the new list of partitions.
        self.scroll(0);
    }

    fn handle_key(&mut self, key: Key) {
        match key {
            Key::Interrupt | Key::Char('q') => self.has_quit = true,
            // Escape closes the help first, and then quits.
            Key::Escape if self.shows_help => self.shows_help = false,
            Key::Escape => self.has_quit = true,
            Key::Char('?' | 'h') => self.shows_help = !self.shows_help,
            Key::Char('p' | ' ') => self.paused = !self.paused,
            Key::Char('s') => self.sort = self.sort.next(),
            Key::Char('r') => self.reversed = !self.reversed,
            Key::Char('f') => {
                self.forecast_span =
                    if self.forecast_span == ForecastSpan::Hour { ForecastSpan::Day } else { ForecastSpan::Hour }
            }
            Key::Up | Key::Char('k') => self.scroll(-1),
            Key::Down | Key::Char('j') => self.scroll(1),
            Key::PageUp => self.scroll(-10),
            Key::PageDown => self.scroll(10),
            Key::Char(_) => {}
        }
    }

    fn scroll(&mut self, lines: isize) {
        let last = self.snapshot.as_ref().map_or(0, |snapshot| snapshot.partitions.len().saturating_sub(1));
        self.scroll_offset = self.scroll_offset.saturating_add_signed(lines).min(last);
    }

    /// Returns the partitions in the chosen order.
    pub fn sorted_partitions(&self) -> Vec<&PartitionSummary> {
        let mut partitions: Vec<&PartitionSummary> =
            self.snapshot.iter().flat_map(|snapshot| &snapshot.partitions).collect();
        let fired = |partition: &PartitionSummary| partition.fired_per_s.unwrap_or(0.0);
        // The sort is stable, so ties stay in order of number.
        match self.sort {
            SortOrder::Number => {}
            SortOrder::Leader => partitions.sort_by_key(|partition| partition.leader_node_id),
            SortOrder::Pending => partitions.sort_by_key(|partition| std::cmp::Reverse(partition.unfired)),
            SortOrder::Overdue => partitions
                .sort_by_key(|partition| std::cmp::Reverse((partition.oldest_overdue_age, partition.fired_unfinished))),
            SortOrder::Fired => partitions.sort_by(|partition, other| fired(other).total_cmp(&fired(partition))),
            SortOrder::PartitionHealth => {
                partitions.sort_by_key(|partition| std::cmp::Reverse(partition.health.clone()))
            }
        }
        if self.reversed {
            partitions.reverse();
        }
        partitions
    }
}
