//! Keys and certificates: API keys, TLS, the keys that encrypt payloads, and the gift keys ([`gift_vault`]).
//! [`preflight`] checks them at startup.

pub mod api_keys;
pub mod gift_vault;
pub mod payload_keys;
pub mod preflight;
pub mod tls;
pub mod vault;
