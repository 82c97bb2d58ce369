//! Raises alerts for logged errors and panics.

use std::fmt::{Debug, Write};

use node::alerts::raise;
use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

/// The crates whose errors are unexpected. openraft is not among them, because it logs an error for every call to a
/// node that is down.
const ALERTING_CRATES: [&str; 10] =
    ["raft", "raft_tuning", "node", "rpc", "services", "commerce", "console", "server", "bosingakd", "bosingakd_next"];

/// Raises an alert for each error that the server logs. Alerts are rate-limited by their kind, which here is the source
/// location, from `metadata.name()`.
pub struct ErrorAlertLayer;

impl<S: Subscriber> Layer<S> for ErrorAlertLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let metadata = event.metadata();
        if *metadata.level() != Level::ERROR || !is_alerting_crate(metadata.target()) {
            return;
        }
        let mut text = String::new();
        event.record(&mut |field: &Field, value: &dyn Debug| {
            // Writing to a string does not fail.
            let _ =
                if field.name() == "message" { write!(text, "{value:?}") } else { write!(text, " {field}={value:?}") };
        });
        raise(metadata.name(), &text);
    }
}

fn is_alerting_crate(target: &str) -> bool {
    let crate_name = target.split_once("::").map_or(target, |(first, _)| first);
    ALERTING_CRATES.contains(&crate_name)
}

/// Raises an alert for each panic, after it is printed.
pub fn install_panic_alert_hook() {
    let previous_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        previous_hook(panic);
        raise(&format!("panic {:?}", panic.location()), &panic.to_string());
    }));
}

#[cfg(test)]
mod tests {
    use std::any::{type_name, type_name_of_val};

    use super::*;

    /// A log target is a module path, like the name of a type. A renamed crate would silently raise no alert.
    #[test]
    fn errors_of_every_layer_raise_alerts() {
        for target in [
            type_name::<raft::LogConfig>(),
            type_name::<raft::fitness::FitnessMonitor>(),
            type_name::<node::Node>(),
            type_name::<rpc::gateway::Gateway>(),
            type_name::<services::Scheduling>(),
            type_name::<commerce::Commerce>(),
            type_name_of_val(&console::router),
            module_path!(),
            "server::audit",
            "bosingakd",
            "bosingakd_next::program",
        ] {
            assert!(is_alerting_crate(target), "{target}");
        }
    }

    #[test]
    fn errors_of_other_crates_raise_no_alerts() {
        for target in [
            type_name::<scheduler::domain::NoDomain>(),
            type_name::<business::SchedulingBusinesses>(),
            type_name::<commerce_rules::AllBusinesses>(),
            "openraft::core",
            "console_subscriber",
            "nodes::store",
        ] {
            assert!(!is_alerting_crate(target), "{target}");
        }
    }
}
