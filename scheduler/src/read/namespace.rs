//! Reads the settings and pauses of namespaces.

use std::ops::ControlFlow;

use crate::keys;
use crate::record::{EVERY_NAMESPACE, Namespace, namespace_pause_applies_to};
use crate::store::{Read, StoreError};

/// Returns the namespaces that have stored settings, sorted by name.
pub fn namespaces(store: &dyn Read) -> Result<Vec<Namespace>, StoreError> {
    let mut settings = Vec::new();
    store.scan(&[keys::NAMESPACE_SETTINGS], &[keys::NAMESPACE_SETTINGS + 1], &mut |_, value| {
        settings.push(Namespace::from_value(value));
        ControlFlow::Continue(())
    })?;
    settings.into_iter().collect()
}

/// Returns the settings of a namespace. Their version is 0 if none are stored.
pub fn namespace(store: &dyn Read, name: &str) -> Result<Namespace, StoreError> {
    match store.get(&keys::namespace_settings(name))? {
        Some(value) => Namespace::from_value(&value),
        None => Ok(Namespace { namespace: name.to_owned(), ..Namespace::default() }),
    }
}

/// Returns the namespace whose pause applies to a topic: the topic's own namespace, or else `*`, which stands for all
/// namespaces. Internal topics and alerts are exempt from these pauses.
pub fn namespace_whose_pause_applies(
    store: &dyn Read,
    name: &str,
    topic: &str,
) -> Result<Option<Namespace>, StoreError> {
    if namespace_pause_applies_to(topic) {
        for name in [name, EVERY_NAMESPACE] {
            let settings = namespace(store, name)?;
            if settings.pause.is_some() {
                return Ok(Some(settings));
            }
        }
    }
    Ok(None)
}
