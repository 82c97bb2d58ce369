//! The trial page, which demonstrates a concert sale from the waiting room to the ticket, in Korean and English. It is
//! static, and calls the HTTP API from the browser.

/// A file of the page.
#[derive(Clone, Copy, Debug)]
pub struct StaticFile {
    /// The URL path.
    pub path: &'static str,
    pub content_type: &'static str,
    pub text: &'static str,
}

/// The content security policy of all the files.
pub const CONTENT_SECURITY_POLICY: &str = "default-src 'self'; img-src data:; base-uri 'none'; frame-ancestors 'none'";

/// The route that draws a ticket's QR code. The code is a secret, so it is the body of a POST and not part of the URL.
pub const QR_PATH: &str = "/try/qr";
/// The maximum size of that body.
pub const QR_REQUEST_BYTES_MAX: usize = 64;

/// Returns the width of a QR code in squares, and the SVG path of its dark squares. Returns `None` if the text is too
/// long for a QR code.
pub fn qr_width_and_svg_path(code: &str) -> Option<(usize, String)> {
    crate::barcodes::draw_qr(code).ok().map(|drawing| (drawing.width, drawing.path))
}

pub const STATIC_FILES: &[StaticFile] = &[
    StaticFile { path: "/try", content_type: "text/html; charset=utf-8", text: include_str!("../trial/index.html") },
    StaticFile { path: "/try/", content_type: "text/html; charset=utf-8", text: include_str!("../trial/index.html") },
    StaticFile {
        path: "/try/style.css",
        content_type: "text/css; charset=utf-8",
        text: include_str!("../trial/style.css"),
    },
    StaticFile {
        path: "/try/texts.js",
        content_type: "text/javascript; charset=utf-8",
        text: include_str!("../trial/texts.js"),
    },
    StaticFile {
        path: "/try/page.js",
        content_type: "text/javascript; charset=utf-8",
        text: include_str!("../trial/page.js"),
    },
];
