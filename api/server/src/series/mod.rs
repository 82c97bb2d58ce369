//! SeriesService, and everything about series that needs a calendar. What is stored and applied is in [`domain::series`].

mod backfill;
mod calendar;
mod convert;
mod cron;
mod manage;
pub mod plan;
mod preview;
mod rrule;
mod timers;
mod times;

pub use calendar::{Calendar, Change, Occurrence};
pub use convert::settings;
pub(crate) use timers::run;

use domain::series::{self, TIMER_TOPIC, Why};

use crate::partition::Partition;
use crate::scrape::Page;

/// Occurrences that did not run, by `namespace`, `partition` and `reason`.
const NOT_RUN: &str = "bosingak_series_not_run_total";

/// Writes the counts of partitions led here. They come from rows, so a new leader goes on with them.
pub(crate) fn figures(page: &mut Page, led: &[&Partition]) {
    page.counter(NOT_RUN, "Occurrences of series that did not run, of partitions led here");
    for partition in led {
        for topic in partition.feed().topics().iter().filter(|topic| topic.name == TIMER_TOPIC) {
            // Zeros too: a rate does not see the step from no sample to the first.
            for why in Why::ALL {
                let Ok(count) = partition.find_local(|rows| series::not_run_count(rows, &topic.namespace, why)) else {
                    continue;
                };
                let (namespace, number) = (topic.namespace.clone(), partition.number().to_string());
                let labels = [("namespace", namespace), ("partition", number), ("reason", why.name().to_owned())];
                page.value(&labels, count as f64);
            }
        }
    }
}
