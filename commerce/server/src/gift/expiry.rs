//! Computes when a gift expires and when its recipient is reminded. Days are those of the recipient's time zone, and
//! are resolved to timestamps before a command is proposed.

use commerce_rules::product::Product;
use jiff::Span;
use jiff::civil::Date;
use jiff::tz::TimeZone;
use node::error::Error;
use node::time::zones::TimeZones;
use scheduler::time::Timestamp;

/// The expiry and reminder times of a gift, in Unix milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ExpiryTimes {
    /// The midnight that ends the gift's last valid day.
    pub expires_at: u64,
    /// One time for each of the product's reminder days, in the same order.
    pub remind_at: Vec<u64>,
}

/// Computes the times for a gift that is sent at `now`. The day of sending does not count: a gift that is valid for 30
/// days can be used until the end of the 30th day after it.
///
/// Fails if this node does not know the zone, or if a date is out of range.
pub(crate) fn expiry_times(
    zones: &TimeZones,
    zone: &str,
    product: &Product,
    now: Timestamp,
) -> Result<ExpiryTimes, Error> {
    let (_, zone) = zones.find_zone(zone).map_err(|error| Error::invalid("recipient.time_zone", error.to_string()))?;
    let out_of_range = || Error::Internal("the expiry date of a gift is out of range".to_owned());
    let sent_at = i64::try_from(now.as_millis())
        .ok()
        .and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok())
        .ok_or_else(out_of_range)?;
    let days = |days: u32| Span::new().try_days(i64::from(days)).map_err(|_| out_of_range());
    let send_day = sent_at.to_zoned(zone.clone()).date();
    let last_valid_day = send_day.checked_add(days(product.valid_days)?).map_err(|_| out_of_range())?;
    let expiry_day = last_valid_day.checked_add(days(1)?).map_err(|_| out_of_range())?;
    let expires_at = at_hour(&zone, expiry_day, 0).ok_or_else(out_of_range)?;
    let mut remind_at = Vec::new();
    for &days_before in &product.remind_days {
        let day = last_valid_day.checked_sub(days(days_before)?).map_err(|_| out_of_range())?;
        remind_at.push(at_hour(&zone, day, product.remind_hour).ok_or_else(out_of_range)?);
    }
    Ok(ExpiryTimes { expires_at, remind_at })
}

/// Returns the Unix milliseconds of a local hour. If a clock change skips that hour, returns the time after the change.
fn at_hour(zone: &TimeZone, date: Date, hour: u32) -> Option<u64> {
    let time = date.at(i8::try_from(hour).ok()?, 0, 0, 0);
    let moment = zone.to_ambiguous_zoned(time).compatible().ok()?;
    u64::try_from(moment.timestamp().as_millisecond()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn product() -> Product {
        Product { valid_days: 30, remind_days: vec![3, 1], remind_hour: 10, ..Product::default() }
    }

    fn at(text: &str) -> Timestamp {
        let instant: jiff::Timestamp = text.parse().expect("a moment");
        Timestamp::from_millis(instant.as_millisecond() as u64)
    }

    fn texts(moments: &ExpiryTimes, zone: &str) -> Vec<String> {
        let zone = TimeZone::get(zone).expect("a zone");
        let all = moments.remind_at.iter().chain([&moments.expires_at]);
        all.map(|ms| {
            jiff::Timestamp::from_millisecond(*ms as i64)
                .expect("a moment")
                .to_zoned(zone.clone())
                .datetime()
                .to_string()
        })
        .collect()
    }

    #[test]
    fn thirty_days_are_thirty_days_of_the_recipient() {
        let zones = TimeZones::bundled();
        // 00:00 on 14 February in Seoul.
        let sent = at("2027-02-13T15:00:00Z");
        let seoul = expiry_times(&zones, "Asia/Seoul", &product(), sent).expect("moments");
        assert_eq!(texts(&seoul, "Asia/Seoul"), ["2027-03-13T10:00:00", "2027-03-15T10:00:00", "2027-03-17T00:00:00"]);
        // The same instant is 13 February in New York, where the clocks move forward on 14 March.
        let new_york = expiry_times(&zones, "America/New_York", &product(), sent).expect("moments");
        assert_eq!(
            texts(&new_york, "America/New_York"),
            ["2027-03-12T10:00:00", "2027-03-14T10:00:00", "2027-03-16T00:00:00"]
        );
        let apart = new_york.remind_at[1] - new_york.remind_at[0];
        assert_eq!(apart, 47 * 3_600_000, "a day of 23 hours lies between");
    }

    #[test]
    fn an_unknown_zone_is_rejected() {
        let error = expiry_times(&TimeZones::bundled(), "Mars/Base", &product(), at("2027-01-01T00:00:00Z"));
        assert!(error.expect_err("refused").to_string().contains("recipient.time_zone"));
    }
}
