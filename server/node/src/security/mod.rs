//! Keys and certificates: API keys, TLS, the keys that encrypt payloads and gift codes, and their checks at startup.

pub mod api_keys;
pub mod payload_keys;
pub mod preflight;
pub mod tls;
pub mod vault;
