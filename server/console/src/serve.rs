//! Handles a request: identifies the person, checks the role and the form, runs the screen, and adds the headers.
//!
//! A few small scripts refresh live pages, send forms, and clear a tab when its sign-in ends. A refresh must not make a
//! click hit another control. So if it changes the control under the pointer, the script undoes it before the browser
//! paints. JavaScript never parses a number or a time.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{self, HeaderValue};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::{Html, IntoResponse, Redirect, Response};
use futures::FutureExt;
use node::concurrent::spawn;
use node::error::Error;
use node::ports::meter::{BodyRejection, body_memory_full_error};
use node::ports::{BodyMemoryMeter, CallerTrust};
use node::security::api_keys::Role;
use node::validate::Violations;
use node::wire::RetryHorizon;
use rpc::auth::caller::Caller;

use crate::context::{Console, Cx};
use crate::layout::{self, NavigationFrame};
use crate::oidc::{self, Attempt, Failure, Provider};
use crate::screens::sign_in::NewSession;
use crate::session::SignIn;
use crate::upload::{self, FORM_BYTES_MAX, Upload};
use crate::view::{Block, Form, Link, Notice, NoticeLine, Page, Reply, Section, Tone};
use crate::{access, cache, calls, failure, namespaces, screens, session};

const JAVASCRIPT: &str = "text/javascript; charset=utf-8";
/// The name, content type and content of each static file.
const ASSETS: [(&str, &str, &str); 7] = [
    ("console.css", "text/css; charset=utf-8", include_str!("../assets/console.css")),
    ("console.js", JAVASCRIPT, include_str!("../assets/console.js")),
    ("forms.js", JAVASCRIPT, include_str!("../assets/forms.js")),
    ("live.js", JAVASCRIPT, include_str!("../assets/live.js")),
    ("morph.js", JAVASCRIPT, include_str!("../assets/morph.js")),
    ("session.js", JAVASCRIPT, include_str!("../assets/session.js")),
    ("icon.svg", "image/svg+xml", include_str!("../assets/icon.svg")),
];
const SECURITY_HEADERS: [(&str, &str); 4] = [
    ("content-security-policy", "default-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'"),
    ("cache-control", "no-store"),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
];
const YEAR_S: u64 = 365 * 86_400;

pub async fn serve(State(console): State<Arc<Console>>, request: Request) -> Response {
    let (mut head, body) = request.into_parts();
    let name = head.uri.path().strip_prefix("/console/").unwrap_or_default();
    let is_oidc_page = head.method == Method::GET && [oidc::START_PAGE, oidc::CALLBACK_PAGE].contains(&name);
    let provider = console.oidc_provider.as_ref().filter(|_| is_oidc_page);
    // A cookie's name and its attribute `Secure` follow the header Origin, which a browser does not send with a GET.
    if let Some(origin) = provider.and_then(Provider::console_origin) {
        head.headers.insert(header::ORIGIN, origin);
    }
    let mut response = match ASSETS.iter().find(|(file, ..)| *file == name) {
        Some((_, content_type, content)) => ([(header::CONTENT_TYPE, *content_type)], *content).into_response(),
        None => {
            let mut handler = RequestHandler::new(console.clone(), &head);
            let mut response = match provider {
                Some(provider) if name == oidc::START_PAGE => handler.start_company_sign_in(provider).await,
                Some(provider) => handler.finish_company_sign_in(provider).await,
                None => handler.answer(name, body).await,
            };
            let activity_cookie =
                handler.sign_ins.first().and_then(|sign_in| sign_in.activity_cookie_header(handler.cx.node(), &head));
            for cookie in handler.response_cookies.into_iter().chain(activity_cookie) {
                response.headers_mut().append(header::SET_COOKIE, cookie);
            }
            response
        }
    };
    for (name, value) in SECURITY_HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

/// The state of one request for a screen.
struct RequestHandler<'a> {
    head: &'a Parts,
    cx: Cx,
    sign_ins: Vec<SignIn>,
    /// The value from which the CSRF token is derived: the cookie of the first sign-in, or a random nonce without one.
    session_secret: String,
    /// The `Set-Cookie` headers of the response.
    response_cookies: Vec<HeaderValue>,
}

impl<'a> RequestHandler<'a> {
    fn new(console: Arc<Console>, head: &'a Parts) -> Self {
        let mut cookies = Vec::new();
        let sign_ins = session::valid_sign_ins(&console.gateway.node, head);
        let session = sign_ins
            .first()
            .map(|sign_in| sign_in.cookie_value.clone())
            .or_else(|| session::cookie(head, session::SESSION_COOKIE));
        let session = session.unwrap_or_else(|| {
            let nonce = session::generate_nonce();
            // Another site's POST comes without the cookie, and must not replace it.
            if head.method != Method::POST {
                cookies.push(session::set_cookie_header(head, session::SESSION_COOKIE, &nonce, YEAR_S));
            }
            nonce
        });
        let accept_language = head.headers.get(header::ACCEPT_LANGUAGE).and_then(|value| value.to_str().ok());
        let zone = session::cookie(head, session::ZONE_COOKIE).and_then(|name| input::time::find_zone(&name));
        let cx = Cx {
            screen: "sign-in",
            signed_in_caller: sign_ins.first().map(|sign_in| Caller::ApiKey(sign_in.api_key.clone())),
            client_ip: rpc::address::client_address_of(&console.gateway.node, &head.extensions, &head.headers),
            language: pages::negotiate_language(
                session::cookie(head, session::LANGUAGE_COOKIE).as_deref(),
                accept_language,
            ),
            zone: zone.or_else(|| input::time::find_zone(input::time::DEFAULT_ZONE)).unwrap_or(jiff::tz::TimeZone::UTC),
            namespace: "default".to_owned(),
            params: parse_params(head.uri.query().unwrap_or_default().as_bytes()),
            uploaded_file: Arc::default(),
            is_post: head.method == Method::POST,
            is_refresh_already_audited: false,
            csrf_token: session::csrf_token(&session),
            expires_in_s: sign_ins.first().map(|sign_in| sign_in.expires_in_s),
            form_error: None,
            console,
        };
        RequestHandler { head, cx, sign_ins, session_secret: session, response_cookies: cookies }
    }

    async fn answer(&mut self, screen_name: &str, body: Body) -> Response {
        match self.prepare_and_authorize(screen_name, body).await {
            Err(error) => self.error_page(layout::load_navigation_frame(&self.cx).await, &error),
            Ok(Some(url)) => self.redirect(&url),
            Ok(None) if self.cx.is_post => self.handle_post().await,
            Ok(None) => self.handle_get().await,
        }
    }

    /// Completes the context and checks the request. Returns a URL if the browser must go elsewhere.
    async fn prepare_and_authorize(&mut self, screen_name: &str, body: Body) -> Result<Option<String>, Error> {
        let head = self.head;
        let cx = &mut self.cx;
        // Without a keys file, there is no sign-in, and the console serves only the local machine.
        if !cx.node().api_keys().has_keys_file() {
            cx.signed_in_caller = Some(session::localhost_caller(head, cx.client_ip)?);
        }
        // The node limits the memory for request bodies by how much it trusts the caller, and reserves a part for
        // `Essential` callers, such as operators. The local caller has no key and so no role, and counts as an
        // operator.
        if let Some((person, meter)) = cx.signed_in_caller.as_ref().zip(head.extensions.get::<BodyMemoryMeter>()) {
            let is_operator = person.role().is_none_or(|role| role == Role::Operator);
            meter.set_trust(if is_operator { CallerTrust::Essential } else { CallerTrust::ApiKey });
        }
        let preferences_result = self.read_preferences();
        let cx = &mut self.cx;
        let needs_api_key = cx.console.oidc_provider.is_none() || screen_name == "sign-in" && cx.is_post;
        if needs_api_key && !session::may_use_api_key(cx.node(), head) {
            let why = cx.t(
                "이 클러스터에는 클라이언트 인증서가 필요합니다. 브라우저에 인증서를 설치하거나, 운영자에게 \
                 console.client_certificates 설정을 문의하세요.",
                "This cluster requires a client certificate. Install yours in the browser, or ask an operator about \
                 the option console.client_certificates.",
            );
            return Err(Error::Unauthenticated { why }.translated());
        }
        if cx.signed_in_caller.is_none() {
            // A node that cannot read the sign-outs accepts no sign-in. Report that, instead of asking for one.
            cx.node().settings_replica()?;
        }
        let home = cx.home_screen();
        if screen_name.is_empty() || screen_name == "sign-in" && cx.signed_in_caller.is_some() && !cx.is_post {
            if cx.signed_in_caller.is_some() && !cx.has_non_empty_param("ns") {
                let last_choice = session::cookie(head, session::NAMESPACE_COOKIE);
                cx.namespace = namespaces::opening_namespace(cx, last_choice).await;
            }
            return Ok(Some(cx.url(home, &[])));
        }
        // If the screen is not found, the error page uses the navigation of the home screen.
        cx.screen = home;
        cx.screen = access::find_screen_and_tab(screen_name)
            .filter(|_| !cx.is_screen_disabled(screen_name))
            .ok_or_else(|| failure::no_such_error("page"))?
            .0;
        if cx.signed_in_caller.is_none() && screen_name != "sign-in" {
            let next =
                head.uri.query().map_or_else(|| screen_name.to_owned(), |query| format!("{screen_name}?{query}"));
            // A GET continues at `next` after the sign-in. A POST is lost, and `form` makes the sign-in page report
            // that.
            let param = match screen_name {
                _ if !cx.is_post => ("next", next.as_str()),
                "sign-out" => ("next", ""),
                _ => ("form", "rejected"),
            };
            return Ok(Some(cx.url("sign-in", &[param])));
        }
        if cx.signed_in_caller.is_some() && !cx.may_open_screen(screen_name) {
            let why = tr!(cx, "이 키로는 열 수 없는 화면입니다.", "This key cannot open this screen.");
            return Err(Error::ResourceDenied { why }.translated());
        }
        preferences_result?;
        if cx.is_post {
            self.read_posted_form(body).await?;
        }
        Ok(None)
    }

    /// Reads the form of a POST into the context. Rejects one from another site, or without the CSRF token.
    async fn read_posted_form(&mut self, body: Body) -> Result<(), Error> {
        let head = self.head;
        let cx = &mut self.cx;
        let forged_form_error = Error::ResourceDenied {
            why: cx
                .t(
                    "만료되었거나 다른 사이트에서 온 양식입니다. 페이지를 다시 열어 주세요.",
                    "The form has expired or came from another site. Open the page again.",
                )
                .into(),
        }
        .translated();
        if head.headers.get("sec-fetch-site").is_some_and(|site| site != "same-origin") {
            return Err(forged_form_error);
        }
        let meter = head.extensions.get::<BodyMemoryMeter>();
        (cx.params, cx.uploaded_file) =
            read_form(cx, head, body).await.map_err(|error| match meter.and_then(BodyMemoryMeter::rejection) {
                Some(BodyRejection::BodyMemoryFull) => body_memory_full_error(),
                _ => error,
            })?;
        if cx.param("csrf") != cx.csrf_token {
            return Err(forged_form_error);
        }
        self.read_preferences()
    }

    /// Reads the namespace, language and zone from the parameters. Stores the language in a cookie, and on a GET also
    /// the zone, and a namespace that was chosen in the menu. After an error, the request is in the person's first namespace.
    fn read_preferences(&mut self) -> Result<(), Error> {
        let cx = &mut self.cx;
        if let Some(language) = pages::Language::from_tag(cx.param("lang")) {
            cx.language = language;
            self.response_cookies.push(session::set_cookie_header(
                self.head,
                session::LANGUAGE_COOKIE,
                language.tag(),
                YEAR_S,
            ));
        }
        if let Some(zone) = input::time::find_zone(cx.param("zone")) {
            cx.zone = zone;
            if !cx.is_post {
                self.response_cookies.push(session::set_cookie_header(
                    self.head,
                    session::ZONE_COOKIE,
                    cx.zone_name(),
                    YEAR_S,
                ));
            }
        }
        let scope = cx.signed_in_caller.as_ref().and_then(Caller::api_key_scope).cloned().unwrap_or_default();
        cx.namespace = scope.namespaces.first().map_or("default", String::as_str).to_owned();
        if !cx.has_non_empty_param("ns") {
            return Ok(());
        }
        let name = Violations::run_checks(|v| v.check_namespace_or_default("namespace", cx.param("ns").to_owned()))?;
        if !scope.allows_namespace(&name) {
            let allowed = scope.namespaces.join(", ");
            return Err(Error::ResourceDenied {
                why: tr!(
                    cx,
                    "{name} 네임스페이스의 페이지입니다. 이 키로는 다음 네임스페이스만 열 수 있습니다: {allowed}.",
                    "This page is in the namespace {name}. Your key is limited to these namespaces: {allowed}."
                ),
            }
            .translated());
        }
        if cx.has_non_empty_param("remember") {
            self.response_cookies.push(session::set_cookie_header(self.head, session::NAMESPACE_COOKIE, &name, YEAR_S));
        }
        cx.namespace = name;
        Ok(())
    }

    async fn handle_get(&mut self) -> Response {
        let is_refresh = self.head.headers.contains_key("console-refresh");
        let url = self.cx.current_url();
        // An automatic refresh of a live page is not audited again. But any caller can send the header, so this node
        // must also have audited the same page for this sign-in.
        let page_key = cache::hash_parts([self.session_secret.as_bytes(), url.as_bytes()]);
        self.cx.is_refresh_already_audited = is_refresh && self.cx.console.audited_pages.contains(&page_key);
        let (reply, frame) = tokio::join!(screens::show(&self.cx), layout::load_navigation_frame(&self.cx));
        if !self.cx.is_refresh_already_audited && matches!(&reply, Ok(Reply::Page(page)) if page.refresh_url == url) {
            self.cx.console.audited_pages.insert(page_key);
        }
        // The success message of a form arrives in a cookie. Show it once, and delete the cookie.
        let notice_cookie_name = session::notice_cookie_name(&self.session_secret);
        let notice = session::cookie(self.head, &notice_cookie_name).filter(|_| !is_refresh).map(|text| {
            self.response_cookies.push(session::set_cookie_header(self.head, &notice_cookie_name, "", 0));
            Notice::new(Tone::Good, text, Vec::<NoticeLine>::new())
        });
        match reply {
            Ok(reply) => self.render_reply(frame, reply, StatusCode::OK, notice),
            Err(error) if calls::error_reason(&error) == "INVALID_FIELD" => {
                self.show_form_with_error(frame, error).await
            }
            Err(error) => self.error_page(frame, &error),
        }
    }

    async fn handle_post(&mut self) -> Response {
        let result = match self.cx.screen {
            "sign-in" => match screens::sign_in::submit(&self.cx).await {
                Ok(new) => Ok(self.replace_session(new).await),
                Err(error) => Err(error),
            },
            "sign-out" => Ok(self.sign_out().await),
            // The file was discarded because the node is already handling too many uploads.
            _ if self.cx.uploaded_file.is_discarded => Err(upload::IMPORT_BUSY_ERROR),
            _ => self.submit_once().await,
        };
        let frame = if matches!(result, Ok(Reply::Redirect { .. })) {
            None
        } else {
            layout::load_navigation_frame(&self.cx).await
        };
        match result {
            Ok(reply) => self.render_reply(frame, reply, StatusCode::OK, None),
            // Offer to send the form again, except for forms that only read, or that have a file which a page cannot
            // resend.
            Err(error)
                if is_outcome_unknown(&error)
                    && !["import", "customers", "gift", "orders.csv"].contains(&self.cx.screen) =>
            {
                self.resend_page(frame, &error)
            }
            Err(error) => self.show_form_with_error(frame, error).await,
        }
    }

    async fn start_company_sign_in(&mut self, provider: &Provider) -> Response {
        let attempt = Attempt::new(self.cx.param("next"));
        match provider.authorization_url(&attempt, self.cx.language.tag()).await {
            Ok(url) => {
                self.set_attempt_cookie(&attempt.to_cookie_value());
                self.redirect(&url)
            }
            Err(cause) => self.failed_sign_in_page(Failure::Provider(cause), attempt.next),
        }
    }

    async fn finish_company_sign_in(&mut self, provider: &Provider) -> Response {
        let cookie_value = session::cookie(self.head, oidc::ATTEMPT_COOKIE).unwrap_or_default();
        let Some(attempt) = Attempt::resume(&cookie_value, self.cx.param("state")) else {
            return self.failed_sign_in_page(Failure::NoAttempt, String::new());
        };
        self.set_attempt_cookie("");
        match screens::sign_in::finish_attempt(&self.cx, provider, &attempt).await {
            Ok(new) => {
                let reply = self.replace_session(new).await;
                self.render_reply(None, reply, StatusCode::OK, None)
            }
            Err(failure) => self.failed_sign_in_page(failure, attempt.next),
        }
    }

    fn set_attempt_cookie(&mut self, value: &str) {
        let header = session::set_cookie_header(self.head, oidc::ATTEMPT_COOKIE, value, oidc::ATTEMPT_LIFETIME_S);
        self.response_cookies.push(header);
    }

    fn failed_sign_in_page(&mut self, failure: Failure, next: String) -> Response {
        tracing::warn!(address = ?self.cx.client_ip, ?failure, "a sign-in to the console failed");
        // Another tab has signed in. The sign-in form would suggest that it is safe to leave the browser.
        if !self.sign_ins.is_empty() {
            return self.redirect("./");
        }
        // The page's links must not repeat the code.
        self.cx.params = vec![("next".to_owned(), next)];
        let notice = screens::sign_in::failure_notice(&self.cx, failure);
        self.render_reply(None, screens::sign_in::show(&self.cx), StatusCode::FORBIDDEN, Some(notice))
    }

    /// Signs out in a task of its own, which completes even if the tab is closed.
    async fn sign_out(&mut self) -> Reply {
        let task = spawn(screens::sign_in::sign_out(self.cx.clone(), self.sign_ins.clone()));
        let is_confirmed = task.await.unwrap_or(false);
        self.response_cookies
            .extend(self.sign_ins.drain(..).map(|old| session::set_cookie_header(self.head, &old.cookie_name, "", 0)));
        let url = if is_confirmed { "./" } else { "sign-in?sign-out=unconfirmed" };
        Reply::Redirect { url: url.to_owned(), notice: String::new() }
    }

    /// Sets the cookie of a new sign-in. Ends the browser's earlier ones, which a later sign-out would not know.
    async fn replace_session(&mut self, new: NewSession) -> Reply {
        self.sign_out().await;
        let name = session::session_cookie_name(self.head);
        let header = session::set_cookie_header(self.head, &name, &new.cookie_value, session::SIGN_IN_LIFETIME_S);
        self.response_cookies.push(header);
        Reply::Redirect { url: new.url, notice: String::new() }
    }

    /// Runs a form in a task of its own, so that it completes even if the tab is closed. A duplicate, such as a double
    /// click, gets the cached reply. Only redirects stay cached, and not those of `TOGGLE_FORMS`, such as a pause,
    /// whose state may have been switched back since.
    async fn submit_once(&self) -> Result<Reply, Error> {
        let cx = self.cx.clone();
        let console = &self.cx.console;
        let params = cx.params.iter().flat_map(|(name, value)| [name.as_bytes(), value.as_bytes()]);
        let key = cache::hash_parts(params.chain([cx.screen.as_bytes(), &cx.uploaded_file.sha256]));
        let work = async move {
            let result = screens::submit(&cx).await;
            // The form may have changed what the live panels show, so drop their cached data.
            cx.console.panel_responses.clear();
            cx.console.is_without_commerce.clear();
            if screens::TOGGLE_FORMS.contains(&cx.screen) || !matches!(result, Ok(Reply::Redirect { .. })) {
                cx.console.submitted_forms.remove(&key);
            }
            result
        };
        console.submitted_forms.get_or_start(key, work.boxed()).await
    }

    /// Shows a form again, with its input and the error.
    async fn show_form_with_error(&mut self, frame: Option<NavigationFrame>, error: Error) -> Response {
        self.cx.form_error = Some(error.clone());
        match screens::show(&self.cx).await {
            Ok(reply) => {
                let mut notice = self.cx.error_notice(&error);
                // A message about one field is named by the label that the person sees.
                if let (Reply::Page(page), [line]) = (&reply, &mut notice.lines[..])
                    && let Some(field) = page.fields().find(|field| !field.error.is_empty())
                {
                    line.text = format!("{}: {}", field.label, field.error);
                }
                self.render_reply(frame, reply, http_status_of(&error), Some(notice))
            }
            Err(_) => self.error_page(frame, &error),
        }
    }

    /// Offers to send the same request again, after one that may or may not have taken effect.
    fn resend_page(&mut self, frame: Option<NavigationFrame>, error: &Error) -> Response {
        let cx = &self.cx;
        let text = cx.t(
            "변경이 적용되었는지 알 수 없습니다. 같은 요청을 다시 보내도 두 번 적용되지 않습니다.",
            "The change may or may not have taken effect. It is safe to send the same request again.",
        );
        let form = Form {
            hidden: cx.params.clone(),
            ..cx.new_post_form(cx.screen, &[], cx.t("다시 보내기", "Send again"))
        };
        let title = cx.t("결과를 알 수 없습니다", "The outcome is unknown");
        // The URL is that of the link back.
        let reply = cx.form_page(title, vec![Block::Text(text.into())], form, cx.url("./", &[]));
        self.render_reply(frame, reply, http_status_of(error), Some(self.cx.error_notice(error)))
    }

    fn error_page(&mut self, frame: Option<NavigationFrame>, error: &Error) -> Response {
        let cx = &self.cx;
        let notice = self.cx.error_notice(error);
        let home = Block::links([Some(Link::new(cx.t("첫 화면으로", "Go to the first screen"), cx.url("./", &[])))]);
        let page = Page {
            is_not_found: calls::error_reason(error) == "NOT_FOUND",
            ..Page::new(&notice.title, vec![Section::new("", vec![home]).without_border()])
        };
        // A script that has sent a form shows the notice above that form, without the page's title.
        let title = if self.is_sent_by_script() { notice.title } else { String::new() };
        self.render_reply(frame, page.into(), http_status_of(error), Some(Notice { title, ..notice }))
    }

    /// Returns whether the console's JavaScript sent the request, and not the browser's navigation.
    fn is_sent_by_script(&self) -> bool {
        self.head.headers.contains_key("console-script")
    }

    /// Redirects to `url`. A script gets the URL in a header instead: `fetch` would follow the redirect, and so consume
    /// the one-time notice that is meant for the next page.
    fn redirect(&self, url: &str) -> Response {
        match self.is_sent_by_script() {
            true => (StatusCode::NO_CONTENT, [("console-location", url)]).into_response(),
            false => Redirect::to(url).into_response(),
        }
    }

    fn render_reply(
        &mut self,
        frame: Option<NavigationFrame>,
        reply: Reply,
        status: StatusCode,
        notice: Option<Notice>,
    ) -> Response {
        match reply {
            Reply::Page(page) => match layout::render(&self.cx, frame, page, notice) {
                // The page may embed a large result file, so the upload counts toward the limit until it is sent.
                Ok(html) => (status, Html(self.cx.uploaded_file.clone().keep_permit_until_sent(html))).into_response(),
                Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
            },
            Reply::Redirect { url, notice } => {
                // The cookie carries the notice to the next page, and expires after 60 s.
                self.response_cookies.push(session::set_cookie_header(
                    self.head,
                    &session::notice_cookie_name(&self.session_secret),
                    &notice,
                    60,
                ));
                self.redirect(&url)
            }
            Reply::Csv { file_name: name, content } => {
                let content_type = "text/csv; charset=utf-8".to_owned();
                let name = format!("attachment; filename=\"{name}\"");
                ([(header::CONTENT_TYPE, content_type), (header::CONTENT_DISPOSITION, name)], content).into_response()
            }
        }
    }
}

/// Returns whether a form that failed with this error may have taken effect, at least in part.
fn is_outcome_unknown(error: &Error) -> bool {
    // Any transient error counts: one that a retry within some seconds may overcome.
    error.may_retry(RetryHorizon::ForSeconds) || matches!(error, Error::Internal(_))
}

fn http_status_of(error: &Error) -> StatusCode {
    match calls::error_reason(error) {
        "INVALID_FIELD" => StatusCode::BAD_REQUEST,
        "PERMISSION_DENIED" | "UNAUTHENTICATED" => StatusCode::FORBIDDEN,
        "NOT_FOUND" | "NO_SUCH_CALL" => StatusCode::NOT_FOUND,
        "INTERNAL" => StatusCode::INTERNAL_SERVER_ERROR,
        // A proxy would send the form to another node after a 503, or replace the page with its own.
        _ => StatusCode::CONFLICT,
    }
}

fn parse_params(query: &[u8]) -> Vec<(String, String)> {
    form_urlencoded::parse(query).into_owned().collect()
}

/// Returns the fields of a form, and its file.
async fn read_form(cx: &Cx, head: &Parts, body: Body) -> Result<(Vec<(String, String)>, Arc<Upload>), Error> {
    let content_type =
        head.headers.get(header::CONTENT_TYPE).and_then(|content_type| content_type.to_str().ok()).unwrap_or_default();
    let Some(boundary) = multer::parse_boundary(content_type).ok().filter(|_| cx.screen == "import") else {
        let form = axum::body::to_bytes(body, FORM_BYTES_MAX).await.map_err(|_| upload::form_too_large_error())?;
        return Ok((parse_params(&form), Arc::default()));
    };
    let (params, file) =
        upload::receive(body, boundary, &cx.console.upload_permits, head.extensions.get(), cx.language).await?;
    Ok((params, Arc::new(file)))
}
