//! Removing personal data: erasures on request, and the deletion of ended gifts (`retention`). `person` parses the part
//! of a request that identifies the person whose data is erased or searched for.

pub(crate) mod erasure;
pub(crate) mod person;
pub(crate) mod retention;
