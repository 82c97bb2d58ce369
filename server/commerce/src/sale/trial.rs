//! `/try`: the trial page of `bosingakd dev`.

use axum::Router;
use axum::routing::get;
use pages::trial::{FILES, POLICY};

pub(crate) fn router() -> Router {
    FILES.iter().fold(Router::new(), |router, file| {
        let headers =
            [("content-type", file.content_type), ("content-security-policy", POLICY), ("cache-control", "no-cache")];
        router.route(file.path, get((headers, file.text)))
    })
}
