//! The clock of the node, the deadlines of reads, and the time zone data that resolves local times.

pub mod clock;
pub mod deadline;
pub mod zones;

pub fn format_rfc3339(unix_ms: u64) -> String {
    jiff::Timestamp::from_millisecond(unix_ms.cast_signed())
        .map_or_else(|_| format!("{unix_ms} ms"), |time| time.to_string())
}
