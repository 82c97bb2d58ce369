//! Errors in the log, and panics, as alerts.

use std::fmt::{Debug, Write};

use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

use super::raise;

/// Crates whose errors are unexpected. openraft logs an error for every call to a node that is down.
const OURS: [&str; 3] = ["server", "raft", "bosingakd"];

/// Raises an alert for each error that the server logs. The place in the code is its kind.
pub struct LoggedErrors;

impl<S: Subscriber> Layer<S> for LoggedErrors {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let about = event.metadata();
        if *about.level() != Level::ERROR || !OURS.iter().any(|name| about.target().starts_with(name)) {
            return;
        }
        let mut text = String::new();
        event.record(&mut |field: &Field, value: &dyn Debug| {
            // Writing to a string does not fail.
            let _ =
                if field.name() == "message" { write!(text, "{value:?}") } else { write!(text, " {field}={value:?}") };
        });
        raise(about.name(), &text);
    }
}

/// Raises an alert for each panic, after it is printed.
pub fn report_panics() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print(panic);
        raise(&format!("panic {:?}", panic.location()), &panic.to_string());
    }));
}
