//! Removes personal data from gifts, on request and after their retention.
//!
//! `privacy` has the commands. `person` searches for a person's gifts, `erase` marks them, and `redaction` overwrites
//! the data that a gift no longer needs. `retention` deletes gifts that ended long ago.

pub(crate) mod erase;
pub(crate) mod person;
pub(crate) mod privacy;
pub(crate) mod redaction;
pub(crate) mod retention;
