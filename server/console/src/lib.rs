//! The web console at `/console/`. `docs/operations/console.md` describes it for users.
//!
//! A screen is a function that makes API calls and returns blocks, such as tables and forms. Templates turn the blocks
//! into HTML. Every text is written in the code in both Korean and English, so a missing translation does not compile.
//!
//! # Invariants
//!
//! - Every call passes the API gateway with the signed-in person's API key, so the console allows nothing that the API
//!   would deny.
//! - A GET changes nothing in the cluster. A POST has a CSRF token, and is idempotent.
//! - All pages are in one folder and all links are relative, so a proxy may add a path prefix.
//! - Every link names its namespace. A cookie decides only which one the bare address opens.
//! - A live page, which refreshes itself, is audited when it is opened, and then once an hour on each node.
//!
//! # Modules, in reading order
//!
//! - `view`: the blocks and their templates.
//! - `access`: the screens that each role may open.
//! - `context`: `Cx`, one request with its caller, language and parameters. `calls`, `forms`, `format`, `labels` and
//!   `failure` add the methods that screens use. `cache` shares results between requests.
//! - `upload`: the uploaded files that a node holds. `import_thread`: the thread that reads them.
//! - `search_text`: labels in URLs and searches. `namespaces`: the choice of a namespace. `commerce_use`: whether it
//!   has sales or gifts.
//! - `screens`: one file for each screen or group of forms.
//! - `session`: cookies and sign-in. `oidc`: the client of a company's sign-in provider.
//! - `layout`: the frame around a screen. `unused_scope`: its notice above an empty result.
//! - `serve`: the handling of a request, from start to end.

/// Formats a text in the request's language: Korean first, then English.
macro_rules! tr {
    ($cx:expr, $korean:literal, $english:literal $(,)?) => {
        match $cx.language {
            pages::Language::Korean => format!($korean),
            pages::Language::English => format!($english),
        }
    };
}

mod access;
mod cache;
mod calls;
mod commerce_use;
mod context;
mod failure;
mod format;
mod forms;
mod import_thread;
mod labels;
mod layout;
mod namespaces;
mod oidc;
mod screens;
mod search_text;
mod serve;
mod session;
mod unused_scope;
mod upload;
mod view;

use std::sync::Arc;

use axum::Router;
use axum::response::Redirect;
use axum::routing::get;
use rpc::gateway::Gateway;

/// Returns the routes of the console, or none if `console.enabled` is off.
pub fn router(gateway: Arc<Gateway>) -> Router {
    if !gateway.node.config().console_enabled {
        return Router::new();
    }
    let to_console = get(async || Redirect::to("console/"));
    let page = get(serve::serve).post(serve::serve);
    Router::new()
        .route("/", to_console.clone())
        .route("/console", to_console)
        .route("/console/", page.clone())
        .route("/console/{screen}", page)
        .with_state(Arc::new(context::Console::new(gateway)))
}
