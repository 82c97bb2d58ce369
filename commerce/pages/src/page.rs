//! A rendered page and its required headers.

use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use sha2::{Digest, Sha256};

use crate::Language;

/// The style sheet that is inlined in every gift page.
pub(crate) const STYLE: &str = include_str!("../templates/style.css");

/// An HTTP response, ready to be sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    pub status: u16,
    /// Names are unique and in lower case. Values consist of visible ASCII characters and spaces.
    pub headers: Vec<(&'static str, String)>,
    /// A whole HTML document; empty for a redirect.
    pub body: String,
}

impl Page {
    /// Returns the value of a header.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(key, _)| name.eq_ignore_ascii_case(key)).map(|(_, value)| value.as_str())
    }

    /// Creates an HTML response. `image_origin` is the validated origin from which images may be loaded.
    pub(crate) fn new(status: u16, language: Language, image_origin: Option<&str>, body: String) -> Self {
        Self::with_security_policy(status, language, security_policy(image_origin), body)
    }

    /// Creates an HTML response with its own content security policy.
    pub(crate) fn with_security_policy(status: u16, language: Language, policy: String, body: String) -> Self {
        let mut headers = privacy_headers();
        headers.extend([
            ("content-type", "text/html; charset=utf-8".to_owned()),
            ("content-language", language.to_string()),
            ("content-security-policy", policy),
            // Disable browser features that the pages do not need.
            ("permissions-policy", "camera=(), geolocation=(), microphone=(), payment=()".to_owned()),
            ("cross-origin-opener-policy", "same-origin".to_owned()),
            // For browsers that do not support frame-ancestors.
            ("x-frame-options", "DENY".to_owned()),
        ]);
        Self { status, headers, body }
    }

    /// Creates a 303 redirect.
    pub(crate) fn see_other(location: String) -> Self {
        let mut headers = privacy_headers();
        headers.push(("location", location));
        Self { status: 303, headers, body: String::new() }
    }
}

/// Returns the headers that keep the page's URL secret, since it gives access to the gift: no caching, no indexing and
/// no referrer.
fn privacy_headers() -> Vec<(&'static str, String)> {
    [
        ("cache-control", "no-store"),
        ("referrer-policy", "no-referrer"),
        ("vary", "Accept-Language"),
        ("x-content-type-options", "nosniff"),
        ("x-robots-tag", "noindex, nofollow"),
    ]
    .map(|(name, value)| (name, value.to_owned()))
    .into()
}

/// Returns the source expression with which a policy allows this inline style sheet or script.
pub(crate) fn csp_hash_source(text: &str) -> String {
    format!("'sha256-{}'", STANDARD.encode(Sha256::digest(text)))
}

/// Returns a policy that allows only the inline style sheet, the product image and same-origin forms.
fn security_policy(image_origin: Option<&str>) -> String {
    static STYLE_HASH: LazyLock<String> = LazyLock::new(|| csp_hash_source(STYLE));
    // `data:` allows the empty icon, which keeps browsers from requesting /favicon.ico.
    let images = image_origin.map(|origin| format!(" {origin}")).unwrap_or_default();
    format!(
        "default-src 'none'; style-src {}; img-src data:{images}; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
        *STYLE_HASH
    )
}
