//! Local times and time zones as `chrono` and `chrono-tz` types.
//!
//! ```no_run
//! use client::zoned::chrono::NaiveDate;
//! use client::zoned::chrono_tz::Asia::Seoul;
//! use client::zoned::ZonedDue;
//!
//! # async fn example(client: client::Client) -> Result<(), client::Error> {
//! let morning = NaiveDate::from_ymd_opt(2030, 2, 14).unwrap().and_hms_opt(9, 0, 0).unwrap();
//! let scheduled = client.schedule("greetings", "valentine").at_local_in(morning, Seoul).send().await?;
//! println!("{:?}", scheduled.zoned_due()); // Some(2030-02-14T09:00:00KST)
//! # Ok(())
//! # }
//! ```
//!
//! The server resolves local times with its own zone data, which may be newer than that of `chrono-tz`. If they differ,
//! [`ZonedDue::zoned_due`] is still the right instant, and [`parts`] returns the local time that the server stored.

use chrono::{DateTime, NaiveDateTime, TimeZone};
use chrono_tz::Tz;
use prost_types::Timestamp;
use proto::gift::v1::Gift;
use proto::v1::{LocalTime, LocalTimePolicy, RescheduleResponse, ScheduleResponse, Trigger};

pub use {chrono, chrono_tz};

/// Returns a local time for a request, such as a reschedule or the send time of a gift.
pub fn local_time(date_time: NaiveDateTime, zone: Tz) -> LocalTime {
    let date_time = date_time.format("%Y-%m-%dT%H:%M:%S%.f").to_string();
    LocalTime { date_time, time_zone: zone.name().to_owned(), ..LocalTime::default() }
}

/// Returns the local time of an instant. If a clock change makes that local time occur twice, the returned policy
/// selects the occurrence that `instant` is.
pub fn local_time_of(instant: DateTime<Tz>) -> LocalTime {
    let date_time = instant.naive_local();
    let zone = instant.timezone();
    let is_second_occurrence = zone.from_local_datetime(&date_time).earliest().is_some_and(|first| first < instant);
    let policy = if is_second_occurrence { LocalTimePolicy::Later } else { LocalTimePolicy::Unspecified };
    LocalTime { policy: policy.into(), ..local_time(date_time, zone) }
}

/// Returns the date, time and zone of a local time in a response, or `None` if `chrono-tz` does not know the zone.
pub fn parts(local: &LocalTime) -> Option<(NaiveDateTime, Tz)> {
    Some((local.date_time.parse().ok()?, local.time_zone.parse().ok()?))
}

/// A response or record that has a due time.
pub trait ZonedDue {
    /// Returns the due time in the zone of its local time, or in UTC if it has no local time. Returns `None` if the due
    /// time is not set, or if `chrono-tz` does not know the zone.
    fn zoned_due(&self) -> Option<DateTime<Tz>>;
}

impl ZonedDue for ScheduleResponse {
    fn zoned_due(&self) -> Option<DateTime<Tz>> {
        in_zone(self.due?, self.local_time.as_ref())
    }
}

impl ZonedDue for RescheduleResponse {
    fn zoned_due(&self) -> Option<DateTime<Tz>> {
        in_zone(self.due?, self.local_time.as_ref())
    }
}

impl ZonedDue for Trigger {
    fn zoned_due(&self) -> Option<DateTime<Tz>> {
        in_zone(self.due?, self.local_time.as_ref())
    }
}

/// The due time of a gift is its send time.
impl ZonedDue for Gift {
    fn zoned_due(&self) -> Option<DateTime<Tz>> {
        in_zone(self.send_at?, self.send_at_local.as_ref())
    }
}

fn in_zone(at: Timestamp, local: Option<&LocalTime>) -> Option<DateTime<Tz>> {
    let zone: Tz = local.map_or(Some(Tz::UTC), |local| local.time_zone.parse().ok())?;
    Some(DateTime::from_timestamp(at.seconds, at.nanos.try_into().ok()?)?.with_timezone(&zone))
}
