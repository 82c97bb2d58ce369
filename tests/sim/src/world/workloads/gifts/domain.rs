//! The domain of a simulated replica: the real business domains, composed as in the server, plus the test domain of
//! [`crate::world::upgrade`].

use bytes::Bytes;
use commerce_rules::AllBusinesses;
use scheduler::domain::{Domain, DomainContext, DomainError};

use crate::world::upgrade::{self, Changed};

/// The domains of a build.
#[derive(Clone, Copy, Debug)]
pub struct Composed {
    /// The test domain, whose behaviour depends on the feature level.
    pub changed: Changed,
}

impl Domain for Composed {
    fn apply(&self, cx: &mut DomainContext<'_, '_, '_>, namespace: &str, body: &Bytes) -> Result<Bytes, DomainError> {
        match namespace {
            upgrade::NAMESPACE => self.changed.apply(cx, namespace, body),
            _ => AllBusinesses.apply(cx, namespace, body),
        }
    }

    fn on_dead_letter(&self, cx: &mut DomainContext<'_, '_, '_>, namespace: &str, id: &str) -> Result<(), DomainError> {
        AllBusinesses.on_dead_letter(cx, namespace, id)
    }
}
