//! The definition of an option: its meaning, and the values that it accepts.

use super::units;

/// The definition of an option.
#[derive(Clone, Copy, Debug)]
pub struct OptionDefinition {
    /// `section.key`, as in the file; `BOSINGAK__SECTION__KEY` in the environment.
    pub key: &'static str,
    /// The description that users read.
    pub meaning: &'static str,
    pub kind: ValueKind,
    /// The value if nothing sets the option. If it is empty, `meaning` explains what happens.
    pub default: &'static str,
}

/// The values that an option accepts. Bounds are inclusive.
#[derive(Clone, Copy, Debug)]
pub enum ValueKind {
    Integer(u64, u64),
    /// A duration, with its bounds in milliseconds.
    Duration(u64, u64),
    /// A number of bytes.
    Size(u64, u64),
    /// `ip:port`. With port 0, the system chooses a free port.
    Address,
    Text,
    OneOf(&'static [&'static str]),
    /// A list of strings. In the environment and in flags, commas separate them.
    List,
}

impl ValueKind {
    /// Describes the accepted values, for an error message.
    pub fn describe_accepted_values(self) -> String {
        match self {
            ValueKind::Integer(min, max) => format!("a whole number from {min} to {max}"),
            ValueKind::Duration(min, max) => {
                let text = |ms| units::format_duration(std::time::Duration::from_millis(ms));
                format!("{}, from {} to {}", units::DURATION_SYNTAX, text(min), text(max))
            }
            ValueKind::Size(min, max) => {
                format!("{}, from {} to {}", units::SIZE_SYNTAX, units::format_size(min), units::format_size(max))
            }
            ValueKind::Address => "an address and a port, such as \"127.0.0.1:7300\"".into(),
            ValueKind::Text => "a string".into(),
            ValueKind::OneOf(words) => format!("one of {}", words.join(", ")),
            ValueKind::List => "a list of strings".into(),
        }
    }
}
