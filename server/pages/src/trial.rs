//! The trial page, which demonstrates a concert sale from the waiting room to the ticket, in Korean and English. It is
//! static, and calls the HTTP API from the browser.

/// A file of the page.
#[derive(Clone, Copy, Debug)]
pub struct File {
    /// The URL path.
    pub path: &'static str,
    pub content_type: &'static str,
    pub text: &'static str,
}

/// The content security policy of all the files.
pub const POLICY: &str = "default-src 'self'; img-src data:; base-uri 'none'; frame-ancestors 'none'";

pub const FILES: &[File] = &[
    File { path: "/try", content_type: "text/html; charset=utf-8", text: include_str!("../trial/index.html") },
    File { path: "/try/", content_type: "text/html; charset=utf-8", text: include_str!("../trial/index.html") },
    File { path: "/try/style.css", content_type: "text/css; charset=utf-8", text: include_str!("../trial/style.css") },
    File {
        path: "/try/texts.js",
        content_type: "text/javascript; charset=utf-8",
        text: include_str!("../trial/texts.js"),
    },
    File {
        path: "/try/page.js",
        content_type: "text/javascript; charset=utf-8",
        text: include_str!("../trial/page.js"),
    },
];
