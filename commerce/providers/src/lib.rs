//! Adapters for external payment and message providers. Applications use them as `executor::providers`.
//!
//! # Invariants
//!
//! An adapter makes one call and classifies its outcome. The caller decides whether and when to retry. The outcomes
//! distinguish a call that **certainly had no effect** from one whose **effect is unknown**, such as after a timeout, a
//! connection reset or an unreadable response. After an unknown outcome, the caller queries the payment before it moves
//! money again.
//!
//! Secrets are read from files, and never appear in errors or `Debug` output. Neither logs nor errors have a secret or
//! the address of a recipient.
//!
//! # Modules, in reading order
//!
//! [`payment`] and [`message`] define the two interfaces. [`toss`] (Toss Payments) implements the first. [`solapi`]
//! (KakaoTalk and text messages), [`fcm`] (push notifications), [`smtp`] and [`slack`] implement the second.
//!
//! Among the shared parts, `endpoint` is the HTTP client, `address` has the addresses of recipients, and `charset` the
//! character set of Korean text messages. `rate_limiter` paces calls, and a [`TemporaryError`] shows whether the
//! provider's own rate limit rejected one.
//!
//! Items that are hidden from the documentation are public only for the handlers of commerce.

#![warn(missing_docs)]

pub mod address;
#[doc(hidden)]
pub mod batching;
#[doc(hidden)]
pub mod charset;
mod endpoint;
pub mod fcm;
mod invalid_message;
pub mod message;
pub mod payment;
#[doc(hidden)]
pub mod rate_limiter;
mod secret;
pub mod slack;
pub mod smtp;
pub mod solapi;
mod temporary_error;
#[cfg(test)]
mod tests;
pub mod toss;

pub use endpoint::EndpointConfig;
pub use secret::Secret;
pub use temporary_error::TemporaryError;

/// An invalid setting of an adapter.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {message}")]
pub struct Error {
    /// The name of the setting.
    pub field: &'static str,
    /// The reason why its value is invalid, and what was expected.
    pub message: String,
}

impl Error {
    pub(crate) fn invalid_setting(field: &'static str, message: impl Into<String>) -> Self {
        Error { field, message: message.into() }
    }
}

/// The number of characters of a provider's text that [`truncate_for_error`] keeps.
const TEXT_CHARS_MAX: usize = 512;

/// Shortens a provider's text for use in an error.
pub(crate) fn truncate_for_error(text: &str) -> String {
    text.chars().take(TEXT_CHARS_MAX).collect()
}
