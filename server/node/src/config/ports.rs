//! The options that limit connections and request bodies.

use std::time::Duration;

use super::{Error, OptionValues, units};

/// The limits of the ports. Each field is the option of the same name in the section `limits`. *Anonymous* means
/// without an API key, and a *budget* is memory that requests share.
#[derive(Clone, Copy, Debug)]
pub struct PortLimits {
    /// `None` means that it is derived from the open file limit.
    pub connections_max: Option<usize>,
    pub anonymous_connections_max: usize,
    pub first_byte_timeout: Duration,
    pub idle_timeout: Duration,
    pub body_timeout: Duration,
    /// `limits.anonymous_body_max`.
    pub anonymous_body_bytes_max: usize,
    /// `limits.anonymous_budget`.
    pub anonymous_budget_bytes: usize,
    /// `limits.body_budget`; at least twice `limits.message_bytes_max`.
    pub body_budget_bytes: usize,
}

impl PortLimits {
    pub(super) fn from_options(values: &OptionValues) -> Result<PortLimits, Error> {
        let budget_min = 2 * values.size_in_bytes("limits.message_bytes_max")?;
        // A batch is copied several times on its way to the store. Two of the largest at once can exhaust 1 GiB.
        let has_little_memory = super::process_memory_limit_bytes().is_some_and(|bytes| bytes <= 1 << 30);
        let mut budget = values.size_in_bytes("limits.body_budget")?;
        if has_little_memory && values.is_left_unset("limits.body_budget") {
            budget = budget / 4 * 3;
        }
        // A default budget that is too small is raised below, so that a configuration that only raises the message size
        // stays valid.
        if budget < budget_min && !values.is_left_unset("limits.body_budget") {
            let expected = format!("at least twice limits.message_bytes_max, {}", units::format_size(budget_min));
            return Err(values.invalid_value_error("limits.body_budget", expected));
        }
        let connections_max = values.integer("limits.connections_max")? as usize;
        if (1..16).contains(&connections_max) {
            return Err(values.invalid_value_error("limits.connections_max", "0 for automatic, or at least 16".into()));
        }
        Ok(PortLimits {
            connections_max: Some(connections_max).filter(|limit| *limit > 0),
            anonymous_connections_max: values.integer("limits.anonymous_connections_max")? as usize,
            first_byte_timeout: values.duration("limits.first_byte_timeout")?,
            idle_timeout: values.duration("limits.idle_timeout")?,
            body_timeout: values.duration("limits.body_timeout")?,
            anonymous_body_bytes_max: values.size_in_bytes("limits.anonymous_body_max")? as usize,
            anonymous_budget_bytes: values.size_in_bytes("limits.anonymous_budget")? as usize,
            body_budget_bytes: budget.max(budget_min) as usize,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits(text: &str) -> Result<PortLimits, Error> {
        let mut values = OptionValues::defaults();
        values.read_toml_text("node.toml", &format!("[limits]\n{text}"))?;
        PortLimits::from_options(&values)
    }

    #[test]
    fn the_body_budget_always_holds_the_largest_message() {
        assert_eq!(limits("message_bytes_max = '256MiB'").expect("valid").body_budget_bytes, 512 << 20);
        let error = limits("body_budget = '100MiB'").expect_err("too small").to_string();
        assert!(error.contains("at least twice limits.message_bytes_max, 144MiB"), "{error}");
    }

    #[test]
    fn idle_connections_outlast_those_of_a_load_balancer() {
        assert!(limits("").expect("valid").idle_timeout > Duration::from_secs(75));
    }
}
