//! The waiting room, in which a user waits for admission to a sale.
//!
//! The page is the same for all users and sales. Its script takes the sale from the URL's path, and the line token, the
//! user's credential for the waiting line, from the fragment, which browsers never send. It then calls the HTTP API.
//! The script and the style sheet are inline, so that a rush costs one request per user, and a rolling upgrade cannot
//! mix two versions.

use askama::Template;

use crate::page::csp_hash_source;
use crate::{Language, Page, palette};

/// The route of the page. It also accepts a trailing slash.
pub const PATH: &str = "/wait/{namespace}/{sale}";
/// Query parameter: the address to which an admitted user is sent.
pub const RETURN_PARAMETER: &str = "return";

const STYLE: &str = include_str!("../waiting_room/style.css");
const SCRIPT: &str = concat!(include_str!("../waiting_room/texts.js"), include_str!("../waiting_room/page.js"));

/// The waiting room of one seller.
#[derive(Debug)]
pub struct WaitingRoom {
    seller: String,
    style: String,
    security_policy: String,
}

/// The place to which the page sends an admitted user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReturnDestination<'a> {
    /// An HTTP URL that the server has found in its allow-list.
    Url(&'a str),
    /// None is configured. The page asks the user to return to the seller's site.
    Unset,
    /// The page's URL names a return address that is not allowed. The page shows only an error.
    Rejected,
}

#[derive(Template)]
#[template(path = "waiting_room.html")]
struct Html<'a> {
    language: Language,
    seller: &'a str,
    style: &'a str,
    script: &'a str,
    return_url: &'a str,
    is_rejected: bool,
}

impl WaitingRoom {
    /// Creates the room. `seller` is the seller's name, and may be empty. `color` is red, green and blue.
    pub fn new(seller: &str, color: [u8; 3]) -> WaitingRoom {
        let style = format!("{}\n{STYLE}", palette::css_variables(color));
        let security_policy = format!(
            "default-src 'none'; style-src {}; script-src {}; connect-src 'self'; img-src data:; form-action 'none'; \
             base-uri 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
            csp_hash_source(&style),
            csp_hash_source(SCRIPT)
        );
        WaitingRoom { seller: seller.to_owned(), style, security_policy }
    }

    /// Renders the page.
    pub fn render(&self, language: Language, destination: ReturnDestination<'_>) -> Page {
        let is_rejected = destination == ReturnDestination::Rejected;
        let return_url = if let ReturnDestination::Url(url) = destination { url } else { "" };
        let html = Html { language, seller: &self.seller, style: &self.style, script: SCRIPT, return_url, is_rejected };
        let body = html.render().expect("the template prints only strings");
        Page::with_security_policy(if is_rejected { 400 } else { 200 }, language, self.security_policy.clone(), body)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_seller_and_the_return_url_are_escaped() {
        let room = WaitingRoom::new("<i>Kim</i>", [0; 3]);
        let page = room.render(Language::English, ReturnDestination::Url("https://shop.example/?a=\"><i>"));
        assert!(page.body.contains("Kim") && page.body.contains("https://shop.example/?a="));
        assert!(!page.body.contains("<i>") && !page.body.contains("a=\">"));
    }
}
