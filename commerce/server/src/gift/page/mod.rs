//! `/g/{token}`: the web page on which a recipient opens a gift. The crate `pages` renders it; this module supplies the
//! data and handles the forms.
//!
//! GET and HEAD change nothing, because messengers fetch links to show previews. Every change is a POST with the page's
//! nonce, a keyed hash that is valid only for the gift's current recipient. The page's URL, called the gift's link, is
//! a secret, so nothing here logs a path. Errors, including rate limiting, are returned as pages too.

mod forms;
mod view;

use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use axum::Router;
use axum::body::Body;
use axum::extract::{DefaultBodyLimit, FromRequestParts, Request, State};
use axum::http::header::ACCEPT_LANGUAGE;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use node::call::CallContext;
use node::wire::status::Reason;
use pages::{ErrorPageKind, Language, Page, paths};
use proto::calls::Request as ApiRequest;
use proto::gift::v1;
use rpc::address;
use rpc::calls::LeaderHandler;
use rpc::http::Problem;
use rpc::rate_limit::address::AddressRateLimit;
use tonic::transport::server::TcpConnectInfo;

use super::{GiftHandler, split_namespace_and_token};

/// The maximum size of a form. It holds a name and an address with every character escaped, with a wide margin.
const FORM_BYTES_MAX: usize = 16 << 10;
/// The maximum length of a link's last path segment, which holds a namespace and a token.
const URL_SEGMENT_CHARS_MAX: usize = 128;
/// The retry delay, in seconds, for errors that specify none.
const RETRY_AFTER_S: u32 = 5;

/// The state that the handlers share. It is cheap to clone.
#[derive(Clone)]
struct PageState {
    gifts: GiftHandler,
    rate_limit: Option<Arc<AddressRateLimit>>,
    /// The origin of the times that `rate_limit` is given.
    started: Instant,
    has_warned_of_proxy: Arc<AtomicBool>,
}

/// Returns the routes of the pages, without a fallback.
pub(crate) fn router(gifts: GiftHandler) -> Router {
    let rate_limit =
        gifts.node.config().gift_page_requests_per_second.map(|rate: NonZeroU32| Arc::new(AddressRateLimit::new(rate)));
    let pages = PageState { gifts, rate_limit, started: Instant::now(), has_warned_of_proxy: Arc::default() };
    Router::new()
        .route(paths::GIFT, get(show_gift))
        .route(&with_trailing_slash(paths::GIFT), get(show_gift))
        // These paths result when a base URL that ends in a slash is joined with a path that starts with one.
        .route("//g/{token}", get(show_gift))
        .route("/g//{token}", get(show_gift))
        .route(paths::ACCEPT, post(accept))
        .route(paths::TRANSFER, get(forms::show_transfer_form).post(forms::review_transfer))
        .route(&with_trailing_slash(paths::TRANSFER), get(forms::show_transfer_form))
        .route(paths::CONFIRM_TRANSFER, post(forms::confirm_transfer))
        .method_not_allowed_fallback(method_not_allowed)
        .layer(DefaultBodyLimit::max(FORM_BYTES_MAX))
        .layer(axum::middleware::from_fn_with_state(pages.clone(), limit_rate))
        .with_state(pages)
}

/// Returns the path with a trailing slash, which some clients add.
fn with_trailing_slash(path: &str) -> String {
    format!("{path}/")
}

/// Rejects a client that exceeds its rate limit.
async fn limit_rate(State(pages): State<PageState>, request: Request, next: Next) -> Response {
    let connection = request.extensions().get::<TcpConnectInfo>().and_then(TcpConnectInfo::remote_addr);
    // A TCP connection always has a remote address.
    if let (Some(limit), Some(connection)) = (&pages.rate_limit, connection) {
        let headers = request.headers();
        let trusted = &pages.gifts.node.config().trusted_proxies;
        let client = address::client_address(connection.ip(), headers, trusted);
        if let Err(wait) = limit.try_acquire(client, pages.started.elapsed()) {
            let is_untrusted_proxy = address::is_forwarded_by_untrusted_peer(connection.ip(), headers, trusted);
            if is_untrusted_proxy && !pages.has_warned_of_proxy.swap(true, Ordering::Relaxed) {
                tracing::warn!(
                    %client,
                    "a client that sends X-Forwarded-For but is not in listen.trusted_proxies exceeded the rate limit \
                     of gift pages; if it is a proxy, all its users share one limit"
                );
            }
            let retry_after_s = u32::try_from(wait.as_millis().div_ceil(1_000)).unwrap_or(u32::MAX).max(1);
            return failure_response(
                pages.seller_name(),
                language(request.uri(), headers),
                ErrorPageKind::TooManyRequests { retry_after_s },
            );
        }
    }
    next.run(request).await
}

/// A request for one of a link's pages.
struct PageRequest {
    /// The link's last path segment. It contains only characters that are safe to put in a page.
    secret_url_segment: String,
    /// The prefix of the URLs in the response.
    base_path: String,
    seller_name: String,
    language: Language,
}

impl PageRequest {
    fn namespace(&self) -> String {
        split_namespace_and_token(&self.secret_url_segment).0.to_owned()
    }

    fn token(&self) -> String {
        split_namespace_and_token(&self.secret_url_segment).1.to_owned()
    }

    fn failure_page(&self, why: ErrorPageKind) -> Response {
        failure_response(&self.seller_name, self.language, why)
    }

    /// Redirects to the gift's page.
    fn redirect_to_gift(&self) -> Response {
        self.respond(pages::redirect_to_gift(&self.base_path, &self.secret_url_segment, self.language))
    }

    /// Responds with a rendered page. A rendering error is a bug in the server: the data was validated less strictly
    /// when it was stored than the page requires.
    fn respond(&self, page: Result<Page, pages::Error>) -> Response {
        match page {
            Ok(page) => page_to_response(page),
            Err(error) => {
                tracing::error!(%error, "rendering a gift page failed");
                self.failure_page(ErrorPageKind::Unavailable { retry_after_s: 60 })
            }
        }
    }

    /// Responds with the error page for a failed call. A [`Problem`] is an API error in its HTTP/JSON form.
    fn problem_response(&self, problem: &Problem) -> Response {
        let has_reason = |reason: Reason| problem.reason() == reason.api_name();
        // `NotConfigured` means that this node lacks an option that gifts need.
        if has_reason(Reason::NotFound) || has_reason(Reason::InvalidField) || has_reason(Reason::NotConfigured) {
            return self.failure_page(ErrorPageKind::NotFound);
        }
        if problem.retry_after_s().is_none() {
            tracing::error!(reason = problem.reason(), detail = problem.detail(), "the call for a gift page failed");
        }
        self.failure_page(ErrorPageKind::Unavailable {
            retry_after_s: problem.retry_after_s().unwrap_or(RETRY_AFTER_S),
        })
    }
}

impl FromRequestParts<PageState> for PageRequest {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, state: &PageState) -> Result<Self, Response> {
        let language = language(&parts.uri, &parts.headers);
        let link = axum::extract::Path::<String>::from_request_parts(parts, state).await;
        let is_valid = |link: &String| {
            let is_url_safe = link.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'));
            is_url_safe && (1..=URL_SEGMENT_CHARS_MAX).contains(&link.len())
        };
        match link.ok().map(|axum::extract::Path(link)| input::link::trimmed_last_path_segment(&link)).filter(is_valid)
        {
            Some(link) => Ok(PageRequest {
                secret_url_segment: link,
                base_path: paths::relative_base_url(parts.uri.path()),
                seller_name: state.seller_name().to_owned(),
                language,
            }),
            None => Err(failure_response(state.seller_name(), language, ErrorPageKind::NotFound)),
        }
    }
}

/// Returns the language from `?lang=`, or else from `Accept-Language`.
fn language(uri: &Uri, headers: &HeaderMap) -> Language {
    let query = uri.query().unwrap_or_default();
    let parameter = serde_html_form::from_str::<Vec<(String, String)>>(query).unwrap_or_default();
    let parameter = parameter.into_iter().find(|(name, _)| name == paths::LANG_PARAMETER).map(|(_, value)| value);
    let header = headers.get(ACCEPT_LANGUAGE).and_then(|value| value.to_str().ok());
    pages::negotiate_language(parameter.as_deref(), header)
}

pub(crate) fn page_to_response(page: Page) -> Response {
    let mut response = Response::builder().status(page.status);
    for (name, value) in page.headers {
        response = response.header(name, value);
    }
    // This does not fail: `pages` guarantees, and tests, that header names and values are ASCII.
    response.body(Body::from(page.body)).unwrap_or_else(|_| StatusCode::INTERNAL_SERVER_ERROR.into_response())
}

fn failure_response(seller: &str, language: Language, why: ErrorPageKind) -> Response {
    page_to_response(pages::render_error_page(seller, language, why))
}

/// Responds to an unsupported method with an error page, status 405 and `Allow`. This happens, for example, when a user
/// reopens the URL of a POST.
async fn method_not_allowed(State(state): State<PageState>, uri: Uri, headers: HeaderMap) -> Response {
    let page = Page {
        status: 405,
        ..pages::render_error_page(state.seller_name(), language(&uri, &headers), ErrorPageKind::BadRequest)
    };
    page_to_response(page)
}

impl PageState {
    fn seller_name(&self) -> &str {
        &self.gifts.node.config().seller_name
    }

    /// Makes the same call that gRPC and HTTP/JSON serve, with the usual timeout.
    async fn call<R: ApiRequest>(&self, mut message: R) -> Result<R::Response, Problem>
    where
        GiftHandler: LeaderHandler<R>,
    {
        let call = CallContext::with_timeout(self.gifts.node.config().call_timeout);
        let namespace = message.namespace().cloned().unwrap_or_default();
        let ask = async |message, call| self.gifts.handle_or_forward_to_leader(message, call).await;
        let response = rpc::calls::answer_within_deadline(R::CALL.name, message, call, ask).await?;
        // Anyone can send a link. Only the response proves that it belongs to the namespace.
        self.gifts.node.fairness().count_direct_call(&namespace);
        Ok(response)
    }

    /// Reads the gift behind the link. Despite its name, the call changes nothing.
    async fn open_gift(&self, visit: &PageRequest) -> Result<v1::OpenGiftResponse, Problem> {
        self.call(v1::OpenGiftRequest { namespace: visit.namespace(), token: visit.token() }).await
    }
}

/// The way to continue after a POST has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PostFailure {
    /// The nonce is an earlier recipient's, or invalid. Show the page again.
    StaleNonce,
    /// The gift's state has changed, or the outcome is unknown. Redirect to the gift's page.
    StateChanged,
    /// Nothing was changed, and a retry may succeed.
    Retryable,
    /// There is no gift to show.
    NoGift,
}

impl PostFailure {
    fn from_problem(problem: &Problem) -> PostFailure {
        let has_reason = |reason: Reason| problem.reason() == reason.api_name();
        // `StaleLink` means that the link or the nonce belongs to an earlier recipient. `what` names which one.
        if has_reason(Reason::StaleLink) {
            return if problem.metadata_value("what") == Some("nonce") {
                PostFailure::StaleNonce
            } else {
                PostFailure::StateChanged
            };
        }
        if has_reason(Reason::WrongState) || has_reason(Reason::TooLate) || has_reason(Reason::OutcomeUnknown) {
            return PostFailure::StateChanged;
        }
        // Any other retryable error means that the change was certainly not made.
        if problem.retry_after_s().is_some() { PostFailure::Retryable } else { PostFailure::NoGift }
    }
}

/// Shows the gift, in any state.
async fn show_gift(State(pages): State<PageState>, visit: PageRequest) -> Response {
    show_with_notice(&pages, &visit, None).await
}

async fn show_with_notice(pages: &PageState, visit: &PageRequest, notice: Option<pages::NoChangeNotice>) -> Response {
    match pages.open_gift(visit).await {
        Ok(opened) => visit.respond(pages::render_gift(&view::gift(visit, opened, notice))),
        Err(problem) => visit.problem_response(&problem),
    }
}

/// Accepts the gift for its recipient.
async fn accept(State(pages): State<PageState>, visit: PageRequest, form: forms::SubmittedForm) -> Response {
    let Some(nonce) = form.nonce else { return visit.failure_page(ErrorPageKind::BadRequest) };
    let message = v1::AcceptGiftRequest { namespace: visit.namespace(), token: visit.token(), nonce };
    let Err(problem) = pages.call(message).await else { return visit.redirect_to_gift() };
    match PostFailure::from_problem(&problem) {
        PostFailure::StaleNonce => show_with_notice(&pages, &visit, Some(pages::NoChangeNotice::StaleForm)).await,
        PostFailure::Retryable => show_with_notice(&pages, &visit, Some(pages::NoChangeNotice::Unavailable)).await,
        PostFailure::StateChanged => visit.redirect_to_gift(),
        PostFailure::NoGift => visit.problem_response(&problem),
    }
}
