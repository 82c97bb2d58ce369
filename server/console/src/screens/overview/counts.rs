//! The counts of a topic's triggers by state, with links to the lists of those triggers.

use input::number::format_with_commas;

use crate::context::Cx;
use crate::view::{Cell, Figure, Link, Tone};

#[derive(Clone, Copy)]
pub enum CountKind {
    Scheduled,
    Blocked,
    /// Due, and waiting for an executor.
    Waiting,
    Retrying,
    DeadLetters,
}

impl CountKind {
    pub fn name(self, cx: &Cx) -> &'static str {
        match self {
            CountKind::Scheduled => cx.t("예약", "Scheduled"),
            CountKind::Blocked => cx.t("차단", "Blocked"),
            CountKind::Waiting => cx.t("대기", "Waiting"),
            CountKind::Retrying => cx.t("재시도", "Retrying"),
            CountKind::DeadLetters => cx.t("데드 레터", "Dead letters"),
        }
    }

    /// Returns the link to the list, or `None` if there is none that the person may open. An empty `topic` means the
    /// whole namespace.
    pub fn list_link(self, cx: &Cx, topic: &str, count: u64) -> Option<Link> {
        let (screen, filter) = match self {
            CountKind::Scheduled => ("triggers", ("state", "SCHEDULED")),
            CountKind::Blocked => ("triggers", ("blocked", "yes")),
            // No filter tells these from the due triggers that are running, blocked or in a backoff.
            CountKind::Waiting => return None,
            CountKind::Retrying => ("triggers", ("state", "RETRYING")),
            // This screen needs no filter.
            CountKind::DeadLetters => ("dead-letters", ("", "")),
        };
        cx.link_if_permitted(format_with_commas(count), screen, &[("topic", topic), filter])
    }

    /// Returns the count as a large, labeled number.
    pub fn figure(self, cx: &Cx, topic: &str, count: u64) -> Figure {
        Figure::new(self.name(cx), format_with_commas(count)).link(self.list_link(cx, topic, count))
    }

    pub fn cell(self, cx: &Cx, topic: &str, count: u64) -> Cell {
        let tone = match self {
            CountKind::Scheduled | CountKind::Blocked => Tone::Plain,
            CountKind::Waiting | CountKind::Retrying => Tone::Warning,
            CountKind::DeadLetters => Tone::Bad,
        };
        linked_count_cell(cx, count, tone, self.list_link(cx, topic, count))
    }
}

/// Returns a count that is a link, unless it is zero or the person may not open the list.
pub fn linked_count_cell(cx: &Cx, count: u64, tone: Tone, link: Option<Link>) -> Cell {
    match link {
        Some(link) if count > 0 => Cell::NumberLink(Link { text: format_with_commas(count), tone, ..link }),
        _ => cx.count_cell_highlighted_if_nonzero(count, tone),
    }
}
