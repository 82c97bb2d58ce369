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

/// The route that draws a ticket's QR code. The code is a secret, so it is the body of a POST and not part of the URL.
pub const QR_PATH: &str = "/try/qr";
/// The maximum size of that body.
pub const QR_BYTES_MAX: usize = 64;

/// Returns the width of a QR code in squares, and the SVG path of its dark squares. Returns `None` if the text is too
/// long for a QR code.
pub fn qr(code: &str) -> Option<(usize, String)> {
    crate::symbols::qr(code).ok().map(|drawing| (drawing.width, drawing.path))
}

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
