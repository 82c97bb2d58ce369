//! Fuzz targets for untrusted input: requests, page tokens, local times and configuration.
//!
//! They are compiled only for this crate's tests and with the feature `fuzzing`, which a normal build does not enable.
//!
//! Each target returns whether its input was accepted, and panics if an invariant is broken. `input_count` is the
//! number of inputs that are generated for it, and `allocated_bytes_max` applies to each of them.

#[cfg(test)]
mod tests;

mod requests;

use std::sync::LazyLock;

use fuzz::Target;
use node::config::units::{format_duration, format_size, parse_size};
use node::config::{Config, OptionValues};
use node::time::zones::TimeZones;

/// Every target of this crate.
pub const TARGETS: &[Target] = &[REQUESTS, READS, LOCAL_TIME, CONFIG, UNITS];

/// Requests that become commands or executor sessions. The first byte selects the request type.
pub const REQUESTS: Target =
    Target::new("server-requests", requests::fuzz_writes).input_count(10_000).allocated_bytes_max(2 << 20);

/// Read requests, with filters, page tokens, cursors and time ranges. The first byte selects the request type.
pub const READS: Target =
    Target::new("server-reads", requests::fuzz_reads).input_count(10_000).allocated_bytes_max(2 << 20);

/// Three lines: a date and time, a time zone, and the number of the policy for skipped or repeated local times.
pub const LOCAL_TIME: Target = Target::new("server-local-time", fuzz_local_time)
    .input_count(1_500)
    .accepted_percent_min(3)
    .allocated_bytes_max(8 << 20);

/// A configuration file.
pub const CONFIG: Target = Target::new("server-config", fuzz_config).input_count(4_000).allocated_bytes_max(4 << 20);

/// Durations and sizes.
pub const UNITS: Target = Target::new("server-units", fuzz_units);

/// The bundled time zones, which are the same on every machine.
static ZONES: LazyLock<TimeZones> = LazyLock::new(TimeZones::bundled);

fn fuzz_local_time(input: &[u8]) -> bool {
    let Ok(text) = std::str::from_utf8(input) else { return false };
    let mut lines = text.split('\n');
    let date_time = lines.next().unwrap_or_default();
    let zone = lines.next().unwrap_or_default();
    let policy = lines.next().unwrap_or_default().parse().unwrap_or_default();
    match ZONES.resolve(date_time, zone, policy) {
        Ok(resolved) => {
            let resolved_again = ZONES.resolve(&resolved.date_time, &resolved.zone, resolved.policy as i32);
            assert_eq!(resolved_again.as_ref(), Ok(&resolved), "what was understood means the same");
            true
        }
        Err(error) => {
            assert!(
                error.to_string().len() < 1_024 && !error.invalid_field_name().is_empty(),
                "an error that can be told"
            );
            false
        }
    }
}

fn fuzz_config(input: &[u8]) -> bool {
    let Ok(text) = std::str::from_utf8(input) else { return false };
    let mut values = OptionValues::defaults();
    let file_result = values.read_toml_text("node.toml", text).and_then(|()| Config::from_options(&values).map(drop));
    let mut lines = text.lines();
    if let (Some(flag), Some(variable)) = (lines.next(), lines.next()) {
        let mut values = OptionValues::defaults();
        let _ = values.set_from_flag(flag).and_then(|()| Config::from_options(&values).map(drop));
        let (name, value) = variable.split_once('=').unwrap_or((variable, ""));
        let mut values = OptionValues::defaults();
        let variable = (format!("BOSINGAK__{name}"), value.to_owned());
        let _ = values.read_environment([variable]).and_then(|()| Config::from_options(&values).map(drop));
    }
    match file_result {
        Ok(()) => true,
        Err(error) => {
            assert!(!error.to_string().is_empty(), "an error says what is wrong");
            false
        }
    }
}

fn fuzz_units(input: &[u8]) -> bool {
    let Ok(text) = std::str::from_utf8(input) else { return false };
    let duration = input::duration::parse(text);
    let size = parse_size(text);
    if let Some(duration) = duration {
        assert_eq!(input::duration::parse(&format_duration(duration)), Some(duration));
    }
    if let Some(size) = size {
        assert_eq!(parse_size(&format_size(size)), Some(size));
    }
    duration.is_some() || size.is_some()
}
