//! Settings of namespaces.

use prost::Message;

use super::{FORMAT, corrupt, strip_format};
use crate::command::{NamespaceSettings, Pause, SetNamespace, SetPause};
use crate::store::StoreError;

/// The name that stands for all namespaces.
pub const EVERY_NAMESPACE: &str = "*";
/// The topic of alerts for operators.
pub const ALERT_TOPIC: &str = "operator.alert";
/// The topic of the timers of series.
pub const SERIES_TOPIC: &str = "bosingak.series";

/// The stored settings of a namespace.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Namespace {
    /// Its name, or [`EVERY_NAMESPACE`].
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// Increases with every change.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// Set while it is paused.
    #[prost(message, optional, tag = "3")]
    pub pause: Option<Pause>,
    /// Absent if the namespace has no quota and no payload encryption.
    #[prost(message, optional, tag = "4")]
    pub settings: Option<NamespaceSettings>,
    /// The [stamp](SetPause::stamp) of `pause`.
    #[prost(uint64, tag = "5")]
    pub pause_stamp: u64,
}

impl From<Namespace> for SetNamespace {
    fn from(Namespace { namespace, version, pause, settings, pause_stamp }: Namespace) -> SetNamespace {
        SetNamespace { namespace, version, pause, settings, pause_stamp }
    }
}

impl Namespace {
    /// Returns the pause or resume that the row contains.
    pub fn stamped_pause(&self) -> SetPause {
        let (namespace, pause) = (self.namespace.clone(), self.pause.clone());
        SetPause { namespace, topic: String::new(), stamp: self.pause_stamp, pause }
    }

    /// Takes a pause or resume of this namespace, if it is newer. Returns whether it was.
    pub fn update_pause(&mut self, command: &SetPause) -> bool {
        let is_newer = command.stamp > self.pause_stamp;
        if is_newer {
            (self.pause, self.pause_stamp) = (command.pause.clone(), command.stamp);
        }
        is_newer
    }

    pub fn to_value(&self) -> Vec<u8> {
        let mut value = vec![FORMAT];
        self.encode_raw(&mut value);
        value
    }

    pub fn from_value(value: &[u8]) -> Result<Self, StoreError> {
        Namespace::decode(strip_format("namespace", value)?).map_err(|_| corrupt("namespace"))
    }
}

/// Returns whether a pause of its namespace applies to this topic. Internal topics and alerts are exempt.
pub fn pauses_with_namespace(topic: &str) -> bool {
    !topic.starts_with("bosingak.") && topic != ALERT_TOPIC
}
