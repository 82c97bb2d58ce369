//! The token of a user's place in a sale's waiting line, which a browser sends instead of an API key.

use axum::http::{HeaderMap, Uri};

/// The line token of a request, which is never empty. Authentication and the handlers both read it here, so a request
/// that passes without a key is always handled with the same token.
#[derive(Clone, Default)]
pub struct WaitingLineToken(pub Option<String>);

impl WaitingLineToken {
    /// Reads the header `Line-Token`, or `?token=`, because EventSource and WebSocket cannot set headers.
    pub fn from_header_or_query(headers: &HeaderMap, uri: &Uri) -> WaitingLineToken {
        let in_header = headers.get("line-token").and_then(|value| value.to_str().ok());
        // Tokens have no characters that a query escapes.
        let in_query = || uri.query()?.split('&').find_map(|pair| pair.strip_prefix("token="));
        WaitingLineToken(in_header.or_else(in_query).filter(|token| !token.is_empty()).map(str::to_owned))
    }
}
