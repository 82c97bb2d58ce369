//! Times, durations and amounts as people read them. "Now" is the cluster's time.
//!
//! `Cx` is the context of a request, with its time zone and language. `tr!` and `t` choose the Korean or English text.

use std::borrow::Borrow;

use input::number::format_with_commas;
use jiff::{Timestamp, Zoned};

use crate::context::Cx;
use crate::view::Cell;

/// A timestamp field of a protocol message.
pub type OptionalTime = Option<prost_types::Timestamp>;

pub fn from_proto_time(at: OptionalTime) -> Option<Timestamp> {
    at.and_then(|at| Timestamp::new(at.seconds, at.nanos).ok())
}

pub fn to_proto_time(at: Timestamp) -> OptionalTime {
    Some(prost_types::Timestamp { seconds: at.as_second(), nanos: at.subsec_nanosecond() })
}

pub fn duration_ms(duration: Option<prost_types::Duration>) -> u64 {
    duration.map_or(0, |duration| (duration.seconds * 1_000 + i64::from(duration.nanos / 1_000_000)).max(0) as u64)
}

/// Joins the parts that are not empty: `mail · paused`.
pub fn join_details<T: Borrow<str>>(parts: impl IntoIterator<Item = T>) -> String {
    parts.into_iter().filter(|part| !part.borrow().is_empty()).collect::<Vec<_>>().join(" · ")
}

impl Cx {
    pub fn now(&self) -> Timestamp {
        Timestamp::from_millisecond(self.node().current_time().as_millis() as i64).unwrap_or_default()
    }

    pub fn zone_name(&self) -> &str {
        self.zone.iana_name().unwrap_or("UTC")
    }

    fn in_request_zone(&self, at: OptionalTime) -> Option<Zoned> {
        from_proto_time(at).map(|at| at.to_zoned(self.zone.clone()))
    }

    /// Formats a time as a form accepts it: `2030-03-01 12:00`. A time that occurs twice because the clocks go back
    /// gets its UTC offset, and a `T` so that it does not look like a range of times.
    pub fn format_time_for_input(&self, at: OptionalTime) -> String {
        let Some(at) = self.in_request_zone(at) else { return String::new() };
        let time = at.strftime(if at.second() == 0 { "%F %R" } else { "%F %T" }).to_string();
        let is_ambiguous = self.zone.to_ambiguous_timestamp(at.datetime()).is_ambiguous();
        if is_ambiguous { format!("{}{}", time.replace(' ', "T"), at.strftime("%:z")) } else { time }
    }

    /// Formats a time with its zone: `2030-03-01 12:00 KST`.
    pub fn format_time(&self, at: OptionalTime) -> String {
        self.in_request_zone(at)
            .map(|zoned| format!("{} {}", self.format_time_for_input(at), zoned.strftime("%Z")))
            .unwrap_or_default()
    }

    pub fn time_cell(&self, at: OptionalTime) -> Cell {
        Cell::NoWrap(self.format_time(at))
    }

    /// Formats a time with its weekday and its distance from now.
    pub fn format_long_time(&self, at: OptionalTime) -> String {
        let Some(zoned) = self.in_request_zone(at) else { return String::new() };
        let time = self.format_time_for_input(at);
        let zone = self.zone_name();
        let distance = self.format_relative_time(at);
        let korean = ["월", "화", "수", "목", "금", "토", "일"][zoned.weekday().to_monday_zero_offset() as usize];
        let english = zoned.strftime("%A");
        tr!(self, "{time} {korean}요일 ({zone}), {distance}", "{english} {time} ({zone}), {distance}")
    }

    /// Formats how far a time is from now: `in 5 minutes`.
    pub fn format_relative_time(&self, at: OptionalTime) -> String {
        let Some(at) = from_proto_time(at) else { return String::new() };
        let ahead_s = at.duration_since(self.now()).as_secs();
        let duration = self.format_duration(ahead_s.unsigned_abs() * 1_000);
        match ahead_s {
            0 => tr!(self, "지금", "now"),
            1.. => tr!(self, "{duration} 후", "in {duration}"),
            _ => tr!(self, "{duration} 전", "{duration} ago"),
        }
    }

    /// Formats a duration with its two largest units: `1 hour 30 minutes`.
    pub fn format_duration(&self, ms: u64) -> String {
        const UNITS: [(u64, &str, &str); 4] =
            [(86_400_000, "일", "day"), (3_600_000, "시간", "hour"), (60_000, "분", "minute"), (1_000, "초", "second")];
        let Some(first) = UNITS.iter().position(|(unit, ..)| ms >= *unit) else { return format!("{ms} ms") };
        let mut rest = ms;
        let mut parts = Vec::new();
        for (unit, korean, english) in UNITS.iter().skip(first).take(2) {
            if rest >= *unit {
                parts.push(self.format_count_with_unit(rest / unit, korean, english));
            }
            rest %= unit;
        }
        parts.join(" ")
    }

    /// Formats a count with its unit. The English unit must have a regular plural.
    pub fn format_count_with_unit(&self, count: u64, korean: &str, english: &str) -> String {
        let plural = if count == 1 { "" } else { "s" };
        let count = format_with_commas(count);
        tr!(self, "{count}{korean}", "{count} {english}{plural}")
    }

    pub fn format_trigger_count(&self, count: u64) -> String {
        format!("{}{}", self.t("트리거 ", ""), self.format_count_with_unit(count, "개", "trigger"))
    }

    pub fn format_won(&self, amount: u64) -> String {
        let amount = format_with_commas(amount);
        tr!(self, "{amount}원", "{amount} won")
    }
}
