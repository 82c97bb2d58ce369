//! Korean public holidays, by the regulation on the holidays of public offices (관공서의 공휴일에 관한 규정) as amended
//! in 2026. Sundays and temporary holidays are not included.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::LazyLock;

use input::lunar;
use jiff::ToSpan;
use jiff::civil::{Date, Weekday};

use super::elections;

/// The years whose holidays are known.
pub(super) const KNOWN_YEARS: RangeInclusive<i16> = 2000..=*lunar::SUPPORTED_YEARS.end();

/// Returns the Korean name of the public holiday on this day, or `None` if it is no holiday or is outside the years
/// 2000 to 2100. The names of two holidays on one day are joined by a comma.
pub(super) fn korean_holiday_name(day: Date) -> Option<String> {
    static NAMES: LazyLock<BTreeMap<Date, String>> = LazyLock::new(|| KNOWN_YEARS.flat_map(holidays_in_year).collect());
    NAMES.get(&day).cloned()
}

struct Holiday {
    name: &'static str,
    day: HolidayDate,
    years: RangeInclusive<i16>,
    /// The first year in which it gets a substitute: a working day off, if it falls on a weekend or another holiday.
    /// `None` if it never does.
    substitute_since: Option<i16>,
}

/// A month and a day.
#[derive(Clone, Copy)]
enum HolidayDate {
    Solar(i8, i8),
    Lunar(i8, i8),
    /// A lunar date with the day before and the day after. A Saturday among them gets no substitute.
    ThreeDayLunar(i8, i8),
}

const fn holiday(
    name: &'static str,
    day: HolidayDate,
    years: RangeInclusive<i16>,
    substitute_since: Option<i16>,
) -> Holiday {
    Holiday { name, day, years, substitute_since }
}

const HOLIDAYS: [Holiday; 15] = [
    holiday("신정", HolidayDate::Solar(1, 1), KNOWN_YEARS, None),
    holiday("설날", HolidayDate::ThreeDayLunar(1, 1), KNOWN_YEARS, Some(2014)),
    // Substitutes for national days began in August 2021, after this day.
    holiday("삼일절", HolidayDate::Solar(3, 1), KNOWN_YEARS, Some(2022)),
    holiday("식목일", HolidayDate::Solar(4, 5), 2000..=2005, None),
    holiday("노동절", HolidayDate::Solar(5, 1), 2026..=i16::MAX, Some(2026)),
    holiday("어린이날", HolidayDate::Solar(5, 5), KNOWN_YEARS, Some(2014)),
    holiday("부처님오신날", HolidayDate::Lunar(4, 8), KNOWN_YEARS, Some(2023)),
    holiday("현충일", HolidayDate::Solar(6, 6), KNOWN_YEARS, None),
    holiday("제헌절", HolidayDate::Solar(7, 17), 2000..=2007, None),
    holiday("제헌절", HolidayDate::Solar(7, 17), 2026..=i16::MAX, Some(2026)),
    holiday("광복절", HolidayDate::Solar(8, 15), KNOWN_YEARS, Some(2021)),
    holiday("추석", HolidayDate::ThreeDayLunar(8, 15), KNOWN_YEARS, Some(2014)),
    holiday("개천절", HolidayDate::Solar(10, 3), KNOWN_YEARS, Some(2021)),
    holiday("한글날", HolidayDate::Solar(10, 9), 2013..=i16::MAX, Some(2021)),
    holiday("기독탄신일", HolidayDate::Solar(12, 25), KNOWN_YEARS, Some(2023)),
];

impl Holiday {
    /// Returns the days of this holiday in a year, with their names.
    fn days(&self, year: i16) -> Vec<(Date, String)> {
        let solar = |month, day| lunar::Date { year, month, is_leap: false, day }.to_solar().expect("the date exists");
        match self.day {
            HolidayDate::Solar(month, day) => vec![(Date::constant(year, month, day), self.name.into())],
            HolidayDate::Lunar(month, day) => vec![(solar(month, day), self.name.into())],
            HolidayDate::ThreeDayLunar(month, day) => {
                let middle = solar(month, day);
                let name = self.name;
                let days = [(-1, " 전날"), (0, ""), (1, " 다음 날")];
                days.map(|(offset_days, suffix)| (middle + offset_days.days(), format!("{name}{suffix}"))).into()
            }
        }
    }
}

/// Returns the holidays of a year, with substitute holidays and elections.
fn holidays_in_year(year: i16) -> BTreeMap<Date, String> {
    let mut names = BTreeMap::<Date, String>::new();
    let mut holidays = BTreeMap::<Date, Vec<&Holiday>>::new();
    for holiday in HOLIDAYS.iter().filter(|holiday| holiday.years.contains(&year)) {
        for (day, name) in holiday.days(year) {
            names.entry(day).and_modify(|other| *other = format!("{other}, {name}")).or_insert(name);
            holidays.entry(day).or_default().push(holiday);
        }
    }
    for (day, holidays) in holidays {
        // On a weekend, every holiday loses its day off. On a working day, all but one of the coinciding holidays do.
        let lost_days = holidays.len() - usize::from(!is_weekend(day));
        let has_substitute = |holiday: &&Holiday| {
            holiday.substitute_since.is_some_and(|since| since <= year)
                && !(matches!(holiday.day, HolidayDate::ThreeDayLunar(..)) && day.weekday() == Weekday::Saturday)
        };
        for holiday in holidays.into_iter().filter(has_substitute).take(lost_days) {
            let substitute = day.series(1.day()).find(|day| !is_weekend(*day) && !names.contains_key(day));
            names.insert(substitute.expect("a working day follows"), format!("대체공휴일({})", holiday.name));
        }
    }
    let elections = elections::in_year(year, |day| names.contains_key(&day));
    names.extend(elections.into_iter().map(|(day, name)| (day, name.to_owned())));
    names
}

fn is_weekend(day: Date) -> bool {
    matches!(day.weekday(), Weekday::Saturday | Weekday::Sunday)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_the_holidays_of_2027() {
        let days =
            Date::constant(2027, 1, 1).series(1.day()).take(365).filter(|day| korean_holiday_name(*day).is_some());
        assert_eq!(
            days.map(|day| day.strftime("%m-%d").to_string()).collect::<Vec<_>>().join(" "),
            "01-01 02-06 02-07 02-08 02-09 03-01 05-01 05-03 05-05 05-13 06-06 07-17 07-19 08-15 08-16 09-14 09-15 \
             09-16 10-03 10-04 10-09 10-11 12-25 12-27"
        );
    }

    #[test]
    fn applies_each_rule_from_the_year_in_which_it_began() {
        for (day, name) in [
            ("1999-12-25", None),
            ("2005-04-05", Some("식목일")),
            ("2006-04-05", None),
            ("2007-07-17", Some("제헌절")),
            ("2025-07-17", None),
            ("2026-07-17", Some("제헌절")),
            ("2025-05-01", None),
            ("2026-05-01", Some("노동절")),
            ("2012-10-09", None),
            ("2013-10-09", Some("한글날")),
            ("2013-02-12", None),
            ("2014-09-10", Some("대체공휴일(추석)")),
            ("2020-08-17", None),
            ("2021-08-16", Some("대체공휴일(광복절)")),
            ("2022-12-26", None),
            ("2023-05-29", Some("대체공휴일(부처님오신날)")),
            ("2100-12-25", Some("기독탄신일")),
            ("2101-01-01", None),
        ] {
            assert_eq!(korean_holiday_name(day.parse().unwrap()).as_deref(), name, "{day}");
        }
    }

    #[test]
    fn lists_the_regular_elections() {
        let all = (2000..=2035).flat_map(holidays_in_year);
        let days: Vec<_> = all.filter(|(_, name)| name.ends_with("선거일")).map(|(day, _)| day.to_string()).collect();
        // A holiday moves those of 2018-06-06, 2022-03-02, 2030-06-05 by a week.
        assert_eq!(
            days.join(" "),
            "2007-12-19 2008-04-09 2010-06-02 2012-04-11 2012-12-19 2014-06-04 2016-04-13 2018-06-13 2020-04-15 \
             2022-03-09 2022-06-01 2024-04-10 2026-06-03 2028-04-12 2030-03-27 2030-06-12 2032-04-14 2034-05-31 \
             2035-03-28"
        );
    }

    #[test]
    fn substitutes_a_holiday_that_falls_on_another() {
        for (day, name) in [
            ("2025-05-05", Some("어린이날, 부처님오신날")),
            ("2025-05-06", Some("대체공휴일(어린이날)")),
            ("2025-05-07", None),
            ("2028-10-03", Some("추석, 개천절")),
            ("2028-10-04", Some("추석 다음 날")),
            ("2028-10-05", Some("대체공휴일(추석)")),
            ("2028-10-06", None),
            // Chuseok ends on a Saturday.
            ("2026-09-28", None),
        ] {
            assert_eq!(korean_holiday_name(day.parse().unwrap()).as_deref(), name, "{day}");
        }
    }
}
