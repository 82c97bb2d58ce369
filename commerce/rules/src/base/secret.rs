//! The stored form of secrets, such as redemption codes and the tokens in the URLs of gifts.

use bytes::Bytes;

/// A secret: a hash to look it up by, and its encrypted text. Neither reveals it without the cluster's key.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct HashedAndEncryptedSecret {
    /// Keyed hash of the text.
    #[prost(bytes = "bytes", tag = "1")]
    pub hash: Bytes,
    /// The text, encrypted.
    #[prost(bytes = "bytes", tag = "2")]
    pub ciphertext: Bytes,
}
