//! The log output of the programs.
//!
//! A write to standard error blocks if its reader has stopped. So nodes and executors call [`start_queue`], and then
//! write only to [`Stderr`], never with `eprintln!`. They call [`flush`] before an exit that skips destructors.

mod queue;

use std::io::{self, IsTerminal};

use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::SubscriberBuilder;
use tracing_subscriber::fmt::format::{DefaultFields, Format};

pub use queue::{FlushOnDrop, Stderr, dropped_lines, flush, has_queue, start_queue};

/// Starts logging as text. `BOSINGAK_LOG` overrides the default filter, unless it is empty or invalid.
pub fn init(default_filter: &str) {
    let filter = match std::env::var("BOSINGAK_LOG") {
        Ok(text) if !text.is_empty() => EnvFilter::try_new(text).ok(),
        _ => None,
    };
    subscriber(filter.unwrap_or_else(|| default_filter.into())).init();
}

/// Returns the builder of a subscriber that writes to [`Stderr`].
pub fn subscriber(filter: EnvFilter) -> SubscriberBuilder<DefaultFields, Format, EnvFilter, fn() -> Stderr> {
    let use_colour = io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    let make_writer: fn() -> Stderr = || Stderr;
    // Reporting a failed write to standard error would panic.
    tracing_subscriber::fmt()
        .with_ansi(use_colour)
        .log_internal_errors(false)
        .with_env_filter(filter)
        .with_writer(make_writer)
}
