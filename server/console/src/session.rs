//! Cookies, and the person whom they identify.
//!
//! Cookies have no `Path`, so a browser limits them to the folder of the page that set them, also behind a proxy.

use std::net::IpAddr;

use axum::http::HeaderValue;
use axum::http::header::{COOKIE, ORIGIN};
use axum::http::request::Parts;
use node::Node;
use node::error::Error;
use node::security::api_keys::Key;
use rpc::auth::caller::Caller;

use crate::memo;

/// `ID.EXPIRY.NONCE.SIGNATURE` after a sign-in, and a nonce before it.
pub const SESSION: &str = "bosingak-console";
pub const NOTICE: &str = "bosingak-notice";
pub const LANGUAGE: &str = "bosingak-language";
pub const ZONE: &str = "bosingak-zone";
pub const LIFETIME_S: u64 = 12 * 3_600;

pub fn cookie(request: &Parts, name: &str) -> Option<String> {
    let lists = request.headers.get_all(COOKIE).iter().filter_map(|list| list.to_str().ok());
    let mut pairs =
        lists.flat_map(|list| list.split(';')).flat_map(|pair| form_urlencoded::parse(pair.trim().as_bytes()));
    pairs.find(|(given, value)| given == name && !value.is_empty()).map(|(_, value)| value.into_owned())
}

/// Returns a `Set-Cookie` header. An empty value deletes the cookie.
pub fn set_cookie(request: &Parts, name: &str, value: &str, lifetime_s: u64) -> HeaderValue {
    let begins = |header: &str, start: &str| {
        request.headers.get(header).is_some_and(|value| value.as_bytes().starts_with(start.as_bytes()))
    };
    // A browser sends Origin with the POST of a sign-in, whatever proxies lie in between.
    let is_secure = begins(ORIGIN.as_str(), "https://") || begins("x-forwarded-proto", "https");
    let (secure, lifetime_s) = (if is_secure { "; Secure" } else { "" }, if value.is_empty() { 0 } else { lifetime_s });
    let value: String = form_urlencoded::byte_serialize(value.as_bytes()).collect();
    let header = format!("{name}={value}; Max-Age={lifetime_s}; HttpOnly; SameSite=Lax{secure}");
    HeaderValue::try_from(header).expect("the value is percent-encoded")
}

pub fn nonce() -> String {
    hex::encode(rand::random::<[u8; 16]>())
}

/// Returns the token that the forms of a session carry.
pub fn csrf(session: &str) -> String {
    hex::encode(memo::key([&b"csrf"[..], session.as_bytes()]))
}

/// Returns the session cookie for a key.
pub fn begin(node: &Node, key: &Key) -> String {
    let text = format!("{}.{}", node.present().as_millis() / 1_000 + LIFETIME_S, nonce());
    format!("{}.{text}.{}", key.id, node.keys().sign(key, &text).unwrap_or_default())
}

/// Returns the person, or `None` if the request needs a sign-in.
pub fn person(node: &Node, request: &Parts, address: Option<IpAddr>, session: &str) -> Result<Option<Caller>, Error> {
    if node.keys().are_asked_for() {
        return Ok(signed_in(node, session));
    }
    // A proxy on this machine makes every client look local.
    let is_proxied =
        ["x-forwarded-for", "forwarded", "x-real-ip"].iter().any(|name| request.headers.contains_key(*name));
    if address.is_some_and(|address| address.is_loopback()) && rpc::auth::host::is_loopback(request) && !is_proxied {
        return Ok(Some(Caller::Anonymous));
    }
    let why = "without api.keys_file, the console is served only at localhost: set that option, or use an SSH tunnel";
    Err(Error::Forbidden { why: why.into() })
}

fn signed_in(node: &Node, session: &str) -> Option<Caller> {
    let (id, rest) = session.split_once('.')?;
    let (text, signature) = rest.rsplit_once('.')?;
    let expiry_s: u64 = text.split_once('.')?.0.parse().ok()?;
    let key = node.keys().signed(id, text, signature)?;
    (node.present().as_millis() / 1_000 < expiry_s).then_some(Caller::Key(key))
}
