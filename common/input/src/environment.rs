//! Environment variables. An empty one counts as unset, because that is how a shell, a Compose file or a test clears a
//! variable that it has inherited.

/// Returns whether a variable has a value that is not empty.
pub fn is_set(name: &str) -> bool {
    std::env::var_os(name).is_some_and(|value| !value.is_empty())
}

/// Returns the name for the attribute `env` of a command-line option, or `None` if that variable is empty. clap would
/// take the empty text as the option's value.
pub fn unless_empty(name: &'static str) -> Option<&'static str> {
    match std::env::var_os(name) {
        Some(value) if value.is_empty() => None,
        _ => Some(name),
    }
}
