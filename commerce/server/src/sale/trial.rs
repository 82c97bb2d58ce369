//! Serves `/try`, the page of `bosingakd dev` on which a developer can try out a sale in a browser.

use axum::extract::DefaultBodyLimit;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use pages::trial::{CONTENT_SECURITY_POLICY, QR_PATH, QR_REQUEST_BYTES_MAX, STATIC_FILES};
use serde_json::json;

pub(crate) fn router() -> Router {
    let router = Router::new().route(QR_PATH, post(render_qr_code).layer(DefaultBodyLimit::max(QR_REQUEST_BYTES_MAX)));
    STATIC_FILES.iter().fold(router, |router, file| {
        let headers = [
            ("content-type", file.content_type),
            ("content-security-policy", CONTENT_SECURITY_POLICY),
            ("cache-control", "no-cache"),
        ];
        router.route(file.path, get((headers, file.text)))
    })
}

async fn render_qr_code(code: String) -> Response {
    match pages::trial::qr_width_and_svg_path(&code) {
        Some((size, path)) => {
            ([("cache-control", "no-store")], Json(json!({ "size": size, "path": path }))).into_response()
        }
        None => StatusCode::BAD_REQUEST.into_response(),
    }
}
