//! The credentials that an HTTP operation accepts.

use axum::http::Method;
use node::security::api_keys::roles;

use super::http_routes;

/// The ways to authenticate for one operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// No credentials are needed.
    Open,
    /// An API key or a session token.
    Bearer,
    /// The same, or no credentials in a namespace of `api.public_namespaces`.
    BearerOrPublic,
    /// The same, or the token of a place in a waiting line.
    BearerOrLineToken,
}

impl Access {
    /// Returns the access rule for a path, which may be a template.
    pub fn of(verb: &Method, path: &str) -> Access {
        match http_routes::method_of(verb, path) {
            _ if http_routes::is_open(path) => Access::Open,
            Some(method) if http_routes::takes_line_token(method) => Access::BearerOrLineToken,
            Some(method) if roles::is_declared_for("public", method) => Access::BearerOrPublic,
            _ => Access::Bearer,
        }
    }
}
