//! Counts with their nouns.

use std::fmt::Display;

/// Formats a count with a noun that has a regular plural, as in "1 node" or "2 nodes".
pub fn plural<T: Display + PartialEq + From<u8>>(count: T, noun: &str) -> String {
    format!("{count} {noun}{}", if count == T::from(1u8) { "" } else { "s" })
}
