use jiff::ToSpan;

use super::*;

fn parse(text: &str, start: &str) -> Result<Rrule, String> {
    Rrule::parse(text, start.parse::<Date>().unwrap().at(9, 0, 0, 0))
}

/// Checks the first dates of rules. Each line has a rule, its start and its dates.
fn check(table: &str) {
    for line in table.lines() {
        let words: Vec<_> = line.split_whitespace().collect();
        let rule = parse(words[0], words[1]).unwrap();
        let days = rule.start.date().series(1.day()).take(8_000).filter(|day| rule.matches(*day));
        let dates: Vec<_> = days.take(words.len() - 2).map(|day| day.to_string()).collect();
        assert_eq!(dates, words[2..], "{}", words[0]);
    }
}

#[test]
fn bysetpos_counts_in_the_whole_period() {
    check(
        "FREQ=MONTHLY;BYDAY=MO,TU,WE,TH,FR;BYSETPOS=-1 2027-01-01 2027-01-29 2027-02-26 2027-03-31
         FREQ=MONTHLY;BYDAY=MO,TU,WE,TH,FR;BYSETPOS=1,-1 2027-01-15 2027-01-29 2027-02-01 2027-02-26
         FREQ=MONTHLY;BYMONTHDAY=23,24,25;BYDAY=MO,TU,WE,TH,FR;BYSETPOS=-1 2027-04-01 2027-04-23 2027-05-25
         FREQ=MONTHLY;BYDAY=FR;BYSETPOS=5 2027-01-01 2027-01-29 2027-04-30
         FREQ=WEEKLY;INTERVAL=2;BYDAY=MO,WE,FR;BYSETPOS=2 2027-01-05 2027-01-06 2027-01-20
         FREQ=YEARLY;BYDAY=MO,TU,WE,TH,FR;BYSETPOS=-1 2027-01-01 2027-12-31 2028-12-29",
    );
}

#[test]
fn dangi_counts_lunar_months_and_years() {
    check(
        "RSCALE=DANGI;FREQ=YEARLY;BYMONTH=1;BYMONTHDAY=1 2027-01-01 2027-02-07 2028-01-27 2029-02-13
         RSCALE=DANGI;FREQ=YEARLY 2026-09-25 2026-09-25 2027-09-15 2028-10-03
         RSCALE=DANGI;FREQ=YEARLY;INTERVAL=2 2026-09-25 2026-09-25 2028-10-03
         RSCALE=DANGI;FREQ=YEARLY;BYMONTH=12;BYMONTHDAY=-1 2027-01-01 2027-02-06 2028-01-26
         RSCALE=DANGI;FREQ=MONTHLY 2028-05-24 2028-05-24 2028-06-23 2028-07-22
         RSCALE=DANGI;FREQ=YEARLY;BYMONTH=5;BYMONTHDAY=1 2028-01-01 2028-05-24 2029-06-12
         RSCALE=DANGI;FREQ=YEARLY;BYDAY=1MO 2027-01-01 2027-02-08 2028-01-31",
    );
}

#[test]
fn skip_replaces_dates_that_do_not_exist() {
    check(
        "RSCALE=GREGORIAN;FREQ=MONTHLY 2027-01-31 2027-01-31 2027-03-31
         RSCALE=GREGORIAN;FREQ=MONTHLY;SKIP=BACKWARD 2027-01-31 2027-01-31 2027-02-28 2027-03-31
         RSCALE=GREGORIAN;FREQ=MONTHLY;INTERVAL=3;SKIP=FORWARD 2027-01-31 2027-01-31 2027-05-01 2027-07-31
         RSCALE=GREGORIAN;FREQ=MONTHLY;BYMONTHDAY=31;SKIP=FORWARD 2027-03-01 2027-03-31 2027-05-01
         RSCALE=GREGORIAN;FREQ=MONTHLY;BYMONTHDAY=-31;SKIP=BACKWARD 2027-01-01 2027-01-01 2027-01-31 2027-03-01
         RSCALE=GREGORIAN;FREQ=YEARLY;SKIP=FORWARD 2028-02-29 2028-02-29 2029-03-01
         RSCALE=DANGI;FREQ=YEARLY;BYMONTH=1;BYMONTHDAY=30;SKIP=BACKWARD 2027-01-01 2027-03-07
         RSCALE=DANGI;FREQ=YEARLY;BYMONTH=1;BYMONTHDAY=30;SKIP=FORWARD 2027-01-01 2027-03-08
         RSCALE=DANGI;FREQ=YEARLY;BYMONTH=5L;BYMONTHDAY=1 2027-01-01 2028-06-23 2039-06-22
         RSCALE=DANGI;FREQ=YEARLY;BYMONTH=5L;BYMONTHDAY=1;SKIP=BACKWARD 2027-01-01 2027-06-05 2028-06-23
         RSCALE=DANGI;FREQ=YEARLY;BYMONTH=5L;BYMONTHDAY=1;SKIP=FORWARD 2027-01-01 2027-07-04 2028-06-23
         RSCALE=DANGI;FREQ=YEARLY;BYMONTH=12L;BYMONTHDAY=1;SKIP=FORWARD 2027-03-01 2028-01-27",
    );
}

#[test]
fn count_counts_a_date_once_when_skip_merges_two() {
    let rule = parse("RSCALE=GREGORIAN;FREQ=MONTHLY;BYMONTHDAY=30,31;SKIP=BACKWARD;COUNT=4", "2027-01-01").unwrap();
    assert_eq!(rule.last_allowed_time(DateTime::MAX).to_string(), "2027-03-30T09:00:00");
}

#[test]
fn rejects_invalid_rules() {
    for (text, message) in [
        ("FREQ=MONTHLY;BYSETPOS=1", "BYSETPOS only with BYDAY"),
        ("FREQ=MONTHLY;BYDAY=MO;BYSETPOS=0", "BYSETPOS from 1 to 366"),
        ("FREQ=MONTHLY;SKIP=BACKWARD", "SKIP only with RSCALE"),
        ("RSCALE=DANGI;FREQ=DAILY;SKIP=BACKWARD", "SKIP only with FREQ=MONTHLY or YEARLY"),
        ("RSCALE=DANGI;FREQ=YEARLY;SKIP=YES", "OMIT, BACKWARD or FORWARD"),
        ("RSCALE=CHINESE;FREQ=YEARLY", "DANGI for Korean lunar dates"),
        ("FREQ=YEARLY;BYMONTH=5L", "only with RSCALE=DANGI"),
        ("RSCALE=DANGI;FREQ=YEARLY;BYMONTH=13", "BYMONTH from 1 to 12"),
        ("RSCALE=DANGI;FREQ=YEARLY;BYMONTHDAY=31", "BYMONTHDAY from 1 to 30"),
    ] {
        let error = parse(text, "2027-01-01").unwrap_err();
        assert!(error.contains(message), "{text}: {error}");
    }
    assert!(parse("RSCALE=DANGI;FREQ=YEARLY", "2102-01-01").unwrap_err().contains("1900 to 2100"));
}

#[test]
fn describes_rules() {
    for (text, description) in [
        ("RSCALE=DANGI;FREQ=YEARLY", "Every lunar year at 09:00, on the 15th day, in the 8th lunar month."),
        (
            "FREQ=YEARLY;BYDAY=FR,SA,SU;BYSETPOS=111",
            "Every year at 09:00, on Friday or Saturday or Sunday, only the 111th of these days in each year.",
        ),
        (
            "FREQ=MONTHLY;BYMONTHDAY=31",
            "Every month at 09:00, on the 31st day. If a month has no such day, it is skipped.",
        ),
        ("FREQ=YEARLY;BYMONTH=3;BYMONTHDAY=31", "Every year at 09:00, on the 31st day, in March."),
        ("RSCALE=DANGI;FREQ=DAILY;BYMONTHDAY=1", "Every day at 09:00, on the 1st day of the lunar month."),
        (
            "FREQ=MONTHLY;BYDAY=SA,SU;BYSETPOS=1,-1",
            "Every month at 09:00, on Saturday or Sunday, only the 1st and the last of these days in each month.",
        ),
        (
            "RSCALE=DANGI;FREQ=MONTHLY;BYMONTHDAY=30",
            "Every lunar month at 09:00, on the 30th day. If a month has no such day, it is skipped.",
        ),
        (
            "RSCALE=DANGI;FREQ=YEARLY;BYMONTH=5L;BYMONTHDAY=30;SKIP=BACKWARD",
            "Every lunar year at 09:00, on the 30th day, in the leap month after the 5th lunar month. Years without \
             that leap month use the regular month of the same number. If a month has no such day, the day before it \
             is used.",
        ),
    ] {
        assert_eq!(parse(text, "2027-09-15").unwrap().describe(), description);
    }
}
