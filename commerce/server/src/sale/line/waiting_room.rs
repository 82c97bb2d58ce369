//! `/wait/{namespace}/{sale}`: the waiting room, a web page that shows a user's position in the waiting line of a sale.
//! The crate `pages` renders it; this module checks the URL to which the user returns afterwards.
//!
//! The page reads no rows, so a node serves it without a quorum, and it reveals nothing about a sale. It has no rate
//! limit per IP address, because many phones share one. The calls that its script makes are limited per line token,
//! which identifies a user in the line.

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::header::ACCEPT_LANGUAGE;
use axum::http::{HeaderMap, Uri};
use axum::response::Response;
use axum::routing::get;
use node::config::WaitingRoomConfig;
use pages::paths::LANG_PARAMETER;
use pages::waiting_room::{PATH, RETURN_PARAMETER, ReturnDestination, WaitingRoom};

use crate::gift::page::page_to_response;

struct RoomState {
    config: WaitingRoomConfig,
    renderer: WaitingRoom,
}

pub(crate) fn router(config: &WaitingRoomConfig, seller_name: &str) -> Router {
    let room = RoomState { config: config.clone(), renderer: WaitingRoom::new(seller_name, config.color) };
    Router::new().route(PATH, get(serve_page)).route(&format!("{PATH}/"), get(serve_page)).with_state(Arc::new(room))
}

async fn serve_page(State(room): State<Arc<RoomState>>, uri: Uri, headers: HeaderMap) -> Response {
    let query: Vec<(String, String)> = serde_html_form::from_str(uri.query().unwrap_or_default()).unwrap_or_default();
    let parameter = |wanted: &str| query.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.as_str());
    let language = pages::negotiate_language(
        parameter(LANG_PARAMETER),
        headers.get(ACCEPT_LANGUAGE).and_then(|value| value.to_str().ok()),
    );
    let destination = match parameter(RETURN_PARAMETER) {
        Some(url) if room.config.allows_return_url(url) => ReturnDestination::Url(url),
        Some(_) => ReturnDestination::Rejected,
        None => room.config.return_urls.first().map_or(ReturnDestination::Unset, |url| ReturnDestination::Url(url)),
    };
    page_to_response(room.renderer.render(language, destination))
}
