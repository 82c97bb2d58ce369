//! Removes personal data from gifts, on request and after their retention.

pub(crate) mod erase;
pub(crate) mod person;
pub(crate) mod privacy;
pub(crate) mod redaction;
pub(crate) mod retention;
