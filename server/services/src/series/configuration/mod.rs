//! ConfigurationService: compares a wanted configuration with the stored one, and changes nothing.
//!
//! - `settings` compares quotas and topics, and `calendars` the calendars.
//! - `series_change` compares a series, and `runs` its runs.

mod calendars;
mod runs;
mod series_change;
mod settings;
