//! Secret texts as they are kept.

use bytes::Bytes;

/// A secret text: a hash to find it by, and itself, sealed. What is in here cannot be read without the cluster's key.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct Secret {
    /// Keyed hash of the text.
    #[prost(bytes = "bytes", tag = "1")]
    pub hash: Bytes,
    /// The text, encrypted.
    #[prost(bytes = "bytes", tag = "2")]
    pub sealed: Bytes,
}
