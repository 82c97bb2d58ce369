//! The security schemes of the OpenAPI document, derived from the tables that check callers.

use axum::http::Method;
use utoipa::openapi::OpenApi;
use utoipa::openapi::security::{
    ApiKey, ApiKeyValue, HttpAuthScheme, HttpBuilder, SecurityRequirement, SecurityScheme,
};

use crate::auth::access::Access;

/// One scheme for API keys and session tokens: generated clients have a single setting for a bearer token.
const BEARER: &str = "bearer";
const LINE_TOKEN: &str = "lineToken";
const LINE_TOKEN_IN_QUERY: &str = "lineTokenInQuery";

/// Adds the schemes, and lists for each operation the ones that it accepts.
pub(super) fn describe(document: &mut OpenApi) {
    let bearer = HttpBuilder::new().scheme(HttpAuthScheme::Bearer).description(Some(
        "An API key (`ID.SECRET`) or a user's session token. A node without `api.keys_file` needs neither.",
    ));
    let line_token = |name: &str| ApiKeyValue::with_description(name, "The token of a place in a waiting line.");
    document.components.get_or_insert_default().add_security_schemes_from_iter([
        (BEARER, SecurityScheme::Http(bearer.build())),
        (LINE_TOKEN, SecurityScheme::ApiKey(ApiKey::Header(line_token("Line-Token")))),
        (LINE_TOKEN_IN_QUERY, SecurityScheme::ApiKey(ApiKey::Query(line_token("token")))),
    ]);
    for (path, item) in &mut document.paths.paths {
        for (verb, operation) in [
            (Method::GET, &mut item.get),
            (Method::PUT, &mut item.put),
            (Method::POST, &mut item.post),
            (Method::PATCH, &mut item.patch),
            (Method::DELETE, &mut item.delete),
        ] {
            if let Some(operation) = operation {
                operation.security = Some(alternatives(Access::of(&verb, path)));
            }
        }
    }
}

fn alternatives(access: Access) -> Vec<SecurityRequirement> {
    let scheme = |name: &str| SecurityRequirement::new(name, Vec::<String>::new());
    match access {
        Access::Open => Vec::new(),
        Access::Bearer => vec![scheme(BEARER)],
        // An empty requirement makes authentication optional.
        Access::BearerOrPublic => vec![scheme(BEARER), SecurityRequirement::default()],
        Access::BearerOrLineToken => vec![scheme(BEARER), scheme(LINE_TOKEN), scheme(LINE_TOKEN_IN_QUERY)],
    }
}
