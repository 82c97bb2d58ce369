//! Cookies, and the person whom they identify.
//!
//! Cookies have no `Path`, so a browser limits them to the folder of the page that set them, also behind a proxy. But
//! it sends them to every port of the host, where other clusters may run. So the name of a session cookie includes the
//! port, and a node accepts only the cookies that its own cluster has signed.
//!
//! The session cookie never changes, because CSRF tokens derive from it. With `console.idle_timeout`, a second signed
//! cookie holds the time of the person's last activity.

use std::net::IpAddr;
use std::sync::Arc;

use axum::http::HeaderValue;
use axum::http::header::{COOKIE, HOST, ORIGIN};
use axum::http::request::Parts;
use business::audit::sign_out::{self, SignInId};
use node::Node;
use node::error::Error;
use node::security::api_keys::ApiKey;
use rpc::auth::caller::Caller;

use crate::cache;

/// The name of the session cookie. Before the sign-in, it holds a random nonce for the CSRF token. After the sign-in,
/// it holds `KEY_ID.EXPIRY.AUDIENCE_HASH-NONCE.SIGNATURE`, and its name ends with the port, if the URL has one.
pub const SESSION_COOKIE: &str = "bosingak-console";
pub const LANGUAGE_COOKIE: &str = "bosingak-language";
pub const ZONE_COOKIE: &str = "bosingak-zone";
pub const NAMESPACE_COOKIE: &str = "bosingak-namespace";
pub const SIGN_IN_LIFETIME_S: u64 = 12 * 3_600;

/// A valid session cookie.
#[derive(Clone)]
pub struct SignIn {
    pub cookie_name: String,
    pub cookie_value: String,
    pub api_key: Arc<ApiKey>,
    pub id: SignInId,
    /// The time until the sign-in ends, if no activity follows this request.
    pub expires_in_s: u64,
}

impl SignIn {
    /// Returns the `Set-Cookie` header that restarts the idle time, if the request does that.
    pub fn activity_cookie_header(&self, node: &Node, request: &Parts) -> Option<HeaderValue> {
        if node.config().console_idle_timeout.is_none() || !is_activity(request) {
            return None;
        }
        let now_s = now_s(node);
        let value = format!("{now_s}.{}", node.api_keys().sign(&self.api_key, &self.activity_text(now_s))?);
        Some(set_cookie_header(request, &self.activity_cookie_name(), &value, SIGN_IN_LIFETIME_S))
    }

    fn start_s(&self) -> u64 {
        self.id.expiry_s.saturating_sub(SIGN_IN_LIFETIME_S)
    }

    fn last_activity_s(&self, node: &Node, request: &Parts) -> Option<u64> {
        let value = cookie(request, &self.activity_cookie_name())?;
        let (time_s, signature) = value.split_once('.')?;
        let time_s = time_s.parse().ok()?;
        node.api_keys().verify_signature(self.api_key.id, &self.activity_text(time_s), signature).map(|_| time_s)
    }

    fn activity_cookie_name(&self) -> String {
        format!("{}-active", self.cookie_name)
    }

    /// Returns the signed text. It cannot pass for that of a session cookie, which begins with a number.
    fn activity_text(&self, time_s: u64) -> String {
        format!("active {} {time_s}", self.id.nonce_hash)
    }
}

/// Returns whether the person caused a request. A page's script sends `input` for typing, clicking and scrolling.
fn is_activity(request: &Parts) -> bool {
    request.headers.get("console-refresh").is_none_or(|cause| cause == "input")
}

pub fn now_s(node: &Node) -> u64 {
    node.current_time().as_millis() / 1_000
}

fn cookies(request: &Parts) -> impl Iterator<Item = (String, String)> {
    let lists = request.headers.get_all(COOKIE).iter().filter_map(|list| list.to_str().ok());
    let pairs = lists.flat_map(|list| list.split(';'));
    pairs
        .flat_map(|pair| form_urlencoded::parse(pair.trim().as_bytes()).into_owned())
        .filter(|(_, value)| !value.is_empty())
}

pub fn cookie(request: &Parts, name: &str) -> Option<String> {
    cookies(request).find(|(given, _)| given == name).map(|(_, value)| value)
}

/// Returns the name for a new session cookie. Unlike Host, Origin has the browser's port behind any proxy.
pub fn session_cookie_name(request: &Parts) -> String {
    let site = request.headers.get(ORIGIN).or(request.headers.get(HOST)).and_then(|site| site.to_str().ok());
    match site.and_then(|site| site.rsplit_once(':')?.1.parse::<u16>().ok()) {
        Some(port) => format!("{SESSION_COOKIE}-{port}"),
        None => SESSION_COOKIE.to_owned(),
    }
}

/// Returns the name of the cookie that carries a message for the user to the next page. Each session has its own name.
pub fn notice_cookie_name(session: &str) -> String {
    format!("bosingak-notice-{}", short_hash(session))
}

/// Returns a short id of a text that does not reveal it.
pub fn short_hash(text: &str) -> String {
    hex::encode(&cache::hash_parts([&b"tag"[..], text.as_bytes()])[..8])
}

/// Returns a `Set-Cookie` header. An empty value deletes the cookie.
pub fn set_cookie_header(request: &Parts, name: &str, value: &str, lifetime_s: u64) -> HeaderValue {
    let header_starts_with = |header: &str, start: &str| {
        request.headers.get(header).is_some_and(|value| value.as_bytes().starts_with(start.as_bytes()))
    };
    // A browser sends Origin with the POST of a sign-in, whatever proxies lie in between.
    let is_secure = header_starts_with(ORIGIN.as_str(), "https://") || header_starts_with("x-forwarded-proto", "https");
    let secure = if is_secure { "; Secure" } else { "" };
    let lifetime_s = if value.is_empty() { 0 } else { lifetime_s };
    let value: String = form_urlencoded::byte_serialize(value.as_bytes()).collect();
    let header = format!("{name}={value}; Max-Age={lifetime_s}; HttpOnly; SameSite=Lax{secure}");
    HeaderValue::try_from(header).expect("the value is percent-encoded")
}

pub fn generate_nonce() -> String {
    hex::encode(rand::random::<[u8; 16]>())
}

/// Returns the token that the forms of a session carry.
pub fn csrf_token(session: &str) -> String {
    hex::encode(cache::hash_parts([&b"csrf"[..], session.as_bytes()]))
}

/// Returns the id and the cookie value of a new sign-in.
pub fn new_sign_in(node: &Node, key: &ApiKey) -> (SignInId, String) {
    let expiry_s = now_s(node) + SIGN_IN_LIFETIME_S;
    let nonce = generate_nonce();
    let text = format!("{expiry_s}.{}-{nonce}", audience_hash(node, key));
    // `sign` returns `None` only on a node without a keys file.
    let cookie_value = format!("{}.{text}.{}", key.id, node.api_keys().sign(key, &text).unwrap_or_default());
    (SignInId { expiry_s, nonce_hash: short_hash(&nonce) }, cookie_value)
}

/// Identifies where a cookie is valid. Clusters may share a keys file, and a subject has a meaning only at its issuer.
fn audience_hash(node: &Node, key: &ApiKey) -> String {
    let cluster = &node.config().cluster_name;
    match &node.config().oidc {
        Some(oidc) if key.subject().is_some() => short_hash(&format!("{cluster}\n{}", oidc.issuer)),
        _ => short_hash(cluster),
    }
}

/// Identifies the caller on a node without API keys, which accepts only direct requests from its own machine.
pub fn localhost_caller(request: &Parts, address: Option<IpAddr>) -> Result<Caller, Error> {
    // A proxy on this machine makes every client look local.
    let is_proxied =
        ["x-forwarded-for", "forwarded", "x-real-ip"].iter().any(|name| request.headers.contains_key(*name));
    if address.is_some_and(|address| address.is_loopback())
        && rpc::auth::host::has_loopback_host(request)
        && !is_proxied
    {
        return Ok(Caller::NoKeyRequired);
    }
    let why = "without api.keys_file, the console is served only at localhost: set that option, or use an SSH tunnel";
    Err(Error::ResourceDenied { why: why.into() })
}

/// Returns whether the request's connection may begin or continue a sign-in with an API key.
pub fn may_use_api_key(node: &Node, request: &Parts) -> bool {
    rpc::authenticate::may_use_api_key(request) || node.config().console_needs_no_certificate
}

/// Returns the request's valid sign-ins to this cluster.
pub fn valid_sign_ins(node: &Node, request: &Parts) -> Vec<SignIn> {
    let is_session = |name: &str| {
        name.strip_prefix(SESSION_COOKIE)
            .is_some_and(|port| port.bytes().all(|byte| byte == b'-' || byte.is_ascii_digit()))
    };
    cookies(request)
        .filter(|(name, _)| is_session(name))
        .filter_map(|(name, value)| verify_cookie(node, name, value))
        .filter(|sign_in| sign_in.api_key.subject().is_some() || may_use_api_key(node, request))
        .filter(|sign_in| matches!(is_revoked(node, sign_in), Ok(false)))
        .filter_map(|sign_in| apply_idle_timeout(node, request, sign_in))
        .collect()
}

fn verify_cookie(node: &Node, cookie_name: String, cookie_value: String) -> Option<SignIn> {
    let (key_id, rest) = cookie_value.split_once('.')?;
    let (text, signature) = rest.rsplit_once('.')?;
    let api_key = node.api_keys().verify_signature(key_id, text, signature)?;
    let (expiry_s, rest) = text.split_once('.')?;
    let (audience, nonce) = rest.split_once('-')?;
    // The id comes from the signed text, because the signature has several spellings.
    let id = SignInId { expiry_s: expiry_s.parse().ok()?, nonce_hash: short_hash(nonce) };
    let expires_in_s = id.expiry_s.saturating_sub(now_s(node));
    let is_valid = audience == audience_hash(node, &api_key) && expires_in_s > 0;
    is_valid.then_some(SignIn { cookie_name, cookie_value, api_key, id, expires_in_s })
}

/// Shortens a sign-in to its remaining idle time, or returns `None` if that has passed.
fn apply_idle_timeout(node: &Node, request: &Parts, sign_in: SignIn) -> Option<SignIn> {
    let Some(timeout) = node.config().console_idle_timeout else { return Some(sign_in) };
    let idle_s = now_s(node).saturating_sub(sign_in.last_activity_s(node, request).unwrap_or(sign_in.start_s()));
    if idle_s >= timeout.as_secs() {
        return None;
    }
    let left_s = if is_activity(request) { timeout.as_secs() } else { timeout.as_secs() - idle_s };
    Some(SignIn { expires_in_s: sign_in.expires_in_s.min(left_s), ..sign_in })
}

/// Returns whether this node has learned that a sign-in was ended. It needs no quorum.
pub fn is_revoked(node: &Node, sign_in: &SignIn) -> Result<bool, Error> {
    let key = &sign_in.api_key;
    node.settings_replica()?.read_few_rows_local(|rows| {
        // Unlike a secret, a subject cannot be replaced. So its old signatures verify again when its entry returns.
        let has_changed = key.subject().is_some() && sign_in.start_s() < sign_out::last_key_change_s(rows, key.id)?;
        Ok(has_changed || sign_in.id.is_revoked(rows)?)
    })
}
