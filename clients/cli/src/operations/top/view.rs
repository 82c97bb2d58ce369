//! The state of the live view, changed by events. It uses no terminal, clock or network.

use std::time::Duration;

use super::round::{Partition, Round, Snapshot};

#[derive(Clone, Debug)]
pub enum Event {
    /// A polling round has finished.
    Answered(Box<Round>),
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
pub enum Sort {
    #[default]
    Number,
    Leader,
    /// Most pending first.
    Pending,
    /// Oldest overdue first.
    Overdue,
    /// Most fired per second first.
    Fired,
    /// The worst first.
    Health,
}

/// The period of the forecast.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Span {
    #[default]
    Hour,
    Day,
}

#[derive(Clone, Debug)]
pub struct View {
    /// The time between two rounds.
    pub interval: Duration,
    /// The result of the last round in which any node responded.
    pub snapshot: Option<Snapshot>,
    /// The error of the last round if no node responded; empty otherwise.
    pub silent: String,
    /// Whether polling is paused.
    pub paused: bool,
    /// Whether the help is shown.
    pub help: bool,
    pub sort: Sort,
    /// Whether the sort order is reversed.
    pub reversed: bool,
    pub span: Span,
    /// The number of partition rows that are scrolled out at the top.
    pub scrolled: usize,
    /// The time of `snapshot`, since the start of the command.
    taken: Duration,
    over: bool,
}

impl Sort {
    const ALL: [Sort; 6] = [Sort::Number, Sort::Leader, Sort::Pending, Sort::Overdue, Sort::Fired, Sort::Health];

    /// Returns the name that the footer shows.
    pub fn name(self) -> &'static str {
        match self {
            Sort::Number => "number",
            Sort::Leader => "leader",
            Sort::Pending => "pending",
            Sort::Overdue => "overdue",
            Sort::Fired => "fired",
            Sort::Health => "health",
        }
    }

    fn next(self) -> Sort {
        let at = Sort::ALL.iter().position(|sort| *sort == self).unwrap_or(0);
        Sort::ALL[(at + 1) % Sort::ALL.len()]
    }
}

impl View {
    pub fn new(interval: Duration) -> Self {
        View {
            interval,
            snapshot: None,
            silent: String::new(),
            paused: false,
            help: false,
            sort: Sort::default(),
            reversed: false,
            span: Span::default(),
            scrolled: 0,
            taken: Duration::ZERO,
            over: false,
        }
    }

    /// Returns whether the user has quit.
    pub fn is_over(&self) -> bool {
        self.over
    }

    /// Applies an event.
    pub fn on(&mut self, event: Event) {
        match event {
            Event::Answered(round) => self.take(&round),
            Event::Key(key) => self.press(key),
        }
    }

    fn take(&mut self, round: &Round) {
        if !round.is_answered() {
            if let Some(snapshot) = &mut self.snapshot {
                snapshot.expire();
            }
            let why = round.answers.iter().filter_map(|(_, answer)| answer.as_ref().err()).next();
            self.silent = why.cloned().unwrap_or_else(|| "no address to query".into());
            return;
        }
        self.silent.clear();
        let before = self.snapshot.as_ref().map(|snapshot| (self.taken, snapshot));
        self.snapshot = Some(round.snapshot(before));
        self.taken = round.at;
        self.scroll(0);
    }

    fn press(&mut self, key: Key) {
        match key {
            Key::Interrupt | Key::Char('q') => self.over = true,
            // Escape closes the help first, and then quits.
            Key::Escape if self.help => self.help = false,
            Key::Escape => self.over = true,
            Key::Char('?' | 'h') => self.help = !self.help,
            Key::Char('p' | ' ') => self.paused = !self.paused,
            Key::Char('s') => self.sort = self.sort.next(),
            Key::Char('r') => self.reversed = !self.reversed,
            Key::Char('f') => self.span = if self.span == Span::Hour { Span::Day } else { Span::Hour },
            Key::Up | Key::Char('k') => self.scroll(-1),
            Key::Down | Key::Char('j') => self.scroll(1),
            Key::PageUp => self.scroll(-10),
            Key::PageDown => self.scroll(10),
            Key::Char(_) => {}
        }
    }

    fn scroll(&mut self, by: isize) {
        let last = self.snapshot.as_ref().map_or(0, |snapshot| snapshot.partitions.len().saturating_sub(1));
        self.scrolled = self.scrolled.saturating_add_signed(by).min(last);
    }

    /// Returns the partitions in the chosen order.
    pub fn partitions(&self) -> Vec<&Partition> {
        let mut partitions: Vec<&Partition> = self.snapshot.iter().flat_map(|snapshot| &snapshot.partitions).collect();
        let fired = |partition: &Partition| partition.fired_per_s.unwrap_or(0.0);
        // The sort is stable, so ties stay in order of number.
        match self.sort {
            Sort::Number => {}
            Sort::Leader => partitions.sort_by_key(|partition| partition.leader),
            Sort::Pending => partitions.sort_by_key(|partition| std::cmp::Reverse(partition.pending)),
            Sort::Overdue => partitions.sort_by_key(|one| std::cmp::Reverse((one.oldest, one.overdue))),
            Sort::Fired => partitions.sort_by(|one, other| fired(other).total_cmp(&fired(one))),
            Sort::Health => partitions.sort_by_key(|partition| std::cmp::Reverse(partition.health.clone())),
        }
        if self.reversed {
            partitions.reverse();
        }
        partitions
    }
}
