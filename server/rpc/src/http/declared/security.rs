//! The security schemes of the OpenAPI document, derived from the tables that check callers.

use node::security::api_keys::roles;
use serde_json::{Value, json};

use crate::auth::http_routes::takes_line_token;

/// Returns the schemes. API keys and session tokens share one, because generated clients have a single setting for a
/// bearer token.
pub(super) fn schemes() -> Value {
    let bearer = "An API key (`ID.SECRET`) or a user's session token. A node without `api.keys_file` needs neither.";
    let line_token = "The token of a place in a waiting line.";
    json!({
        "bearer": { "type": "http", "scheme": "bearer", "description": bearer },
        "lineToken": { "type": "apiKey", "in": "header", "name": "Line-Token", "description": line_token },
        "lineTokenInQuery": { "type": "apiKey", "in": "query", "name": "token", "description": line_token },
    })
}

/// Returns the schemes that the routes of the gRPC method `/package.Service/Method` accept.
pub(super) fn accepted_schemes(method: &str) -> Value {
    if takes_line_token(method) {
        json!([{ "bearer": [] }, { "lineToken": [] }, { "lineTokenInQuery": [] }])
    } else if roles::is_role_listed_for_call("public", method) {
        // An empty requirement makes authentication optional.
        json!([{ "bearer": [] }, {}])
    } else {
        json!([{ "bearer": [] }])
    }
}
