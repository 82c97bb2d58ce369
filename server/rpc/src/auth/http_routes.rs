//! Maps an HTTP request to its gRPC method, because permissions are defined for methods.

use axum::http::Method;
use proto::calls::CALLS;

use crate::routes::{ROUTES, WATCH_PLACE_IN_LINE};

/// The paths that need no API key: health checks, API documentation, gift pages, whose URLs are secrets, the waiting
/// room, and the console, which has its own sign-in.
const PATHS_WITHOUT_CREDENTIALS: &[&str] = &[
    "/",
    "/console",
    "/console/{*rest}",
    "/healthz",
    "/readyz",
    "/problems",
    "/problems/{reason}",
    "/openapi.json",
    "/docs",
    "/docs/",
    "/docs/{*rest}",
    // Gift pages. The double slash results when a base URL that ends in a slash is joined with the path.
    "//g/{token}",
    "/g/{*rest}",
    "/wait/{namespace}/{sale}",
    "/wait/{namespace}/{sale}/",
];

/// Returns whether this method accepts a line token, a user's credential for a sale's waiting line, instead of an API
/// key.
pub(crate) fn takes_line_token(method: &str) -> bool {
    method == WATCH_PLACE_IN_LINE.grpc_method || CALLS.iter().any(|call| call.line_token && call.path == method)
}

/// Returns whether a path needs no credentials.
pub fn needs_no_credentials(path: &str) -> bool {
    PATHS_WITHOUT_CREDENTIALS.iter().any(|pattern| matches_pattern(pattern, path))
}

/// Returns whether a path matches a pattern. `{name}` matches one segment, and `{*rest}` all remaining ones.
fn matches_pattern(pattern: &str, path: &str) -> bool {
    // A request is compared with every route, and most of them already differ before or after their parameters.
    let start: usize = pattern.bytes().position(|byte| byte == b'{').unwrap_or(pattern.len());
    let end: usize = pattern.bytes().rposition(|byte| byte == b'}').map_or(0, |last| last + 1);
    if !path.starts_with(&pattern[..start]) || !path.ends_with(&pattern[end..]) {
        return false;
    }
    let mut path = path.split('/');
    for part in pattern.split('/') {
        if part.starts_with("{*") {
            return path.next().is_some();
        }
        match path.next() {
            Some(segment) if part.starts_with('{') && !segment.is_empty() || segment == part => {}
            _ => return false,
        }
    }
    path.next().is_none()
}

/// Returns the namespace in a path, without percent-decoding.
pub(crate) fn namespace_of(path: &str) -> Option<&str> {
    path.strip_prefix("/v1/namespaces/")?.split('/').next()
}

/// Returns the gRPC method of an HTTP request, or `None` for an unknown route.
pub fn grpc_method_of(verb: &Method, path: &str) -> Option<&'static str> {
    // Calls over gRPC skip the search.
    if !path.starts_with("/v1/") {
        return None;
    }
    // HEAD is a GET without its body (RFC 9110, section 9.3.2).
    let verb = if verb == Method::HEAD { "GET" } else { verb.as_str() };
    // `CALLS` is generated from the `.proto` files, and `call.path` is the gRPC method. `ROUTES` has the hand-written
    // routes.
    let declared = CALLS.iter().map(|call| (call.verb, call.route, call.path));
    let mut routes = ROUTES.iter().map(|route| (route.http_method(), route.path, route.grpc_method)).chain(declared);
    routes
        .find(|(route_verb, route, _)| *route_verb == verb && matches_pattern(route, path))
        .map(|(_, _, method)| method)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_names_its_method() {
        assert!(grpc_method_of(&Method::HEAD, "/v1/cluster").is_some());
        assert!(grpc_method_of(&Method::DELETE, "/v1/cluster").is_none());
        let get = grpc_method_of(&Method::GET, "/v1/namespaces/shop/triggers/a%2Fb");
        assert_eq!(get, Some("/bosingak.v1.SchedulerService/Get"));
        for none in
            ["/v1/namespaces/shop/triggers/", "/v1/namespaces/shop/triggers/a/b", "/v1/namespaces/shop", "v1/cluster"]
        {
            assert_eq!(grpc_method_of(&Method::GET, none), None, "{none}");
        }
        assert!(
            needs_no_credentials("/docs/swagger-ui.css")
                && needs_no_credentials("/docs/")
                && needs_no_credentials("/openapi.json")
                && needs_no_credentials("/problems/TOO_LATE")
        );
        assert!(
            !needs_no_credentials("/v1/cluster")
                && !needs_no_credentials("/problems/a/b")
                && !needs_no_credentials("/consoles")
        );
    }
}
