//! The web sites that may call from a browser: `api.allowed_origins`.

use std::time::Duration;

use axum::Router;
use axum::http::{HeaderMap, header};
use tower_http::cors::{AllowHeaders, AllowOrigin, Any, CorsLayer};

/// Adds CORS for these sites. Credentials such as cookies are never allowed.
pub fn allow_origins(router: Router, origins: &[String]) -> Router {
    if origins.is_empty() {
        return router;
    }
    let cors = CorsLayer::new()
        .allow_origin(AllowOrigin::list(origins.iter().filter_map(|origin| origin.parse().ok())))
        .allow_methods(Any)
        .allow_headers(AllowHeaders::mirror_request())
        .expose_headers(Any)
        .max_age(Duration::from_secs(3_600));
    router.layer(cors)
}

/// Returns whether a request has no `Origin`, or that of this node or one of these sites. For WebSocket, browsers leave
/// this check to the server.
pub fn is_allowed(headers: &HeaderMap, origins: &[String]) -> bool {
    let Some(origin) = headers.get(header::ORIGIN) else { return true };
    let host = origin.to_str().ok().and_then(|origin| origin.split_once("://")).map(|(_, host)| host);
    origins.iter().any(|allowed| origin == allowed)
        || host.zip(headers.get(header::HOST)).is_some_and(|(host, ours)| ours == host)
}
