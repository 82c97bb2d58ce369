//! The days of regular Korean public elections, which are holidays. Article 34 of the Public Official Election Act
//! (공직선거법) derives them from the end of each term of office.

use jiff::ToSpan;
use jiff::civil::{Date, Weekday, date};

struct Office {
    name: &'static str,
    /// The last day of the first term that is listed.
    first_term_end: Date,
    /// The last year in which such a term ends.
    last_term_end_year: i16,
    term_years: usize,
    /// The election is on the first Wednesday from this many days before the end of the term.
    days_before_term_end: i8,
}

const fn president(term_end: Date, last_year: i16) -> Office {
    Office {
        name: "대통령 선거일",
        first_term_end: term_end,
        last_term_end_year: last_year,
        term_years: 5,
        days_before_term_end: 70,
    }
}

/// Election days have been public holidays since September 2006. A vacancy of the presidency, as in 2017 and 2025,
/// begins a new cycle. The election that fills it is a temporary holiday, whose date no rule gives.
const OFFICES: [Office; 5] = [
    president(date(2008, 2, 24), 2013),
    president(date(2022, 5, 9), 2022),
    president(date(2030, 6, 3), i16::MAX),
    // The National Assembly.
    Office {
        name: "국회의원 선거일",
        first_term_end: date(2008, 5, 29),
        last_term_end_year: i16::MAX,
        term_years: 4,
        days_before_term_end: 50,
    },
    // Local governments.
    Office {
        name: "지방선거일",
        first_term_end: date(2010, 6, 30),
        last_term_end_year: i16::MAX,
        term_years: 4,
        days_before_term_end: 30,
    },
];

/// Returns the elections of a year with their names. One that would be on or next to a holiday is a week later.
///
/// The law also avoids the folk holiday 한식, on 5 or 6 April. None of these elections can fall on it.
pub(super) fn in_year(year: i16, is_holiday: impl Fn(Date) -> bool) -> Vec<(Date, &'static str)> {
    let mut elections = Vec::new();
    for office in &OFFICES {
        // An election in December is for a term that ends in the next year.
        let years = (office.first_term_end.year()..=office.last_term_end_year.min(year + 1)).step_by(office.term_years);
        let days = years.map(|end_year| {
            let earliest = date(end_year, office.first_term_end.month(), office.first_term_end.day())
                - office.days_before_term_end.days();
            earliest + earliest.weekday().until(Weekday::Wednesday).days()
        });
        for day in days.filter(|day| day.year() == year) {
            let is_near_holiday = (-1..=1).any(|offset_days: i8| is_holiday(day + offset_days.days()));
            elections.push((if is_near_holiday { day + 1.week() } else { day }, office.name));
        }
    }
    elections
}
