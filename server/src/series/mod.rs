//! SeriesService, and everything about series that needs a calendar. What is stored and applied is in [`domain::series`].

mod backfill;
mod calendar;
mod convert;
mod cron;
mod health;
mod manage;
pub mod plan;
mod preview;
mod rrule;
mod timers;
mod times;
mod work;

pub use calendar::{Calendar, Change, Occurrence};
pub use convert::settings;
pub(crate) use health::{figures, warnings};
pub(crate) use timers::run;
