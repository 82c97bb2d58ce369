//! Cookies, and the person whom they identify.
//!
//! Cookies have no `Path`, so a browser limits them to the folder of the page that set them, also behind a proxy. But
//! it sends them to every port of the host, where other clusters may run. So the name of a session cookie includes the
//! port, and a node accepts only the cookies that its own cluster has signed.

use std::net::IpAddr;
use std::sync::Arc;

use axum::http::HeaderValue;
use axum::http::header::{COOKIE, HOST, ORIGIN};
use axum::http::request::Parts;
use node::Node;
use node::error::Error;
use node::security::api_keys::ApiKey;
use rpc::auth::caller::Caller;

use crate::cache;

/// The name of the session cookie. Before the sign-in, it holds a random nonce for the CSRF token. After the sign-in,
/// it holds `KEY_ID.EXPIRY.CLUSTER_HASH-NONCE.SIGNATURE`, and its name ends with the port, if the URL has one.
pub const SESSION_COOKIE: &str = "bosingak-console";
pub const LANGUAGE_COOKIE: &str = "bosingak-language";
pub const ZONE_COOKIE: &str = "bosingak-zone";
pub const SIGN_IN_LIFETIME_S: u64 = 12 * 3_600;

/// A valid session cookie.
pub struct SignIn {
    pub cookie_name: String,
    pub cookie_value: String,
    pub api_key: Arc<ApiKey>,
    pub expires_in_s: u64,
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

/// Returns the value of a new session cookie for an API key.
pub fn signed_cookie_value(node: &Node, key: &ApiKey) -> String {
    let expiry_s = node.current_time().as_millis() / 1_000 + SIGN_IN_LIFETIME_S;
    let text = format!("{expiry_s}.{}-{}", short_hash(&node.config().cluster_name), generate_nonce());
    // `sign` returns `None` only on a node without a keys file.
    format!("{}.{text}.{}", key.id, node.api_keys().sign(key, &text).unwrap_or_default())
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

/// Returns whether the request's connection may begin or continue a sign-in.
pub fn may_sign_in(node: &Node, request: &Parts) -> bool {
    rpc::authenticate::may_use_api_key(request) || node.config().console_needs_no_certificate
}

/// Returns the request's valid sign-ins to this cluster.
pub fn valid_sign_ins(node: &Node, request: &Parts) -> Vec<SignIn> {
    if !may_sign_in(node, request) {
        return Vec::new();
    }
    let is_session = |name: &str| {
        name.strip_prefix(SESSION_COOKIE)
            .is_some_and(|port| port.bytes().all(|byte| byte == b'-' || byte.is_ascii_digit()))
    };
    cookies(request)
        .filter(|(name, _)| is_session(name))
        .filter_map(|(name, value)| verify_cookie(node, name, value))
        .collect()
}

fn verify_cookie(node: &Node, name: String, value: String) -> Option<SignIn> {
    let (id, rest) = value.split_once('.')?;
    let (text, signature) = rest.rsplit_once('.')?;
    let (expiry_s, nonce) = text.split_once('.')?;
    let expires_in_s = expiry_s.parse::<u64>().ok()?.saturating_sub(node.current_time().as_millis() / 1_000);
    // Clusters may share a keys file.
    let is_this_cluster =
        nonce.split_once('-').is_some_and(|(cluster, _)| cluster == short_hash(&node.config().cluster_name));
    let key = node.api_keys().verify_signature(id, text, signature).filter(|_| is_this_cluster && expires_in_s > 0)?;
    Some(SignIn { cookie_name: name, cookie_value: value, api_key: key, expires_in_s })
}
