//! W3C trace context: the `traceparent` of a call, which is stored with its trigger.

use std::fmt;

use hex::FromHex;
use http::HeaderMap;

use crate::error::Error;
use crate::validate::Violations;

/// The name of the header, over HTTP and gRPC.
pub const TRACEPARENT_HEADER: &str = "traceparent";

/// A trace id, and the span that made a call. It is always formatted as version 00.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceParent {
    trace_id: [u8; 16],
    span_id: [u8; 8],
    flags: u8,
}

impl TraceParent {
    /// Reads `VERSION-TRACE-SPAN-FLAGS`. Versions after 00 may have further parts, which are dropped.
    pub(crate) fn parse(text: &str) -> Option<TraceParent> {
        let mut parts = text.trim().splitn(5, '-');
        let [version] = <[u8; 1]>::from_hex(parts.next()?).ok()?;
        let trace = <[u8; 16]>::from_hex(parts.next()?).ok()?;
        let span = <[u8; 8]>::from_hex(parts.next()?).ok()?;
        let [flags] = <[u8; 1]>::from_hex(parts.next()?).ok()?;
        let is_well_formed = version != 0xff && (version != 0 || parts.next().is_none());
        (is_well_formed && trace != [0; 16] && span != [0; 8]).then_some(TraceParent {
            trace_id: trace,
            span_id: span,
            flags,
        })
    }

    /// Returns the trace context of a call. A malformed header is ignored, because libraries and proxies add it without
    /// the caller's knowledge.
    pub fn from_headers(headers: &HeaderMap) -> Option<TraceParent> {
        TraceParent::parse(headers.get(TRACEPARENT_HEADER)?.to_str().ok()?)
    }
}

impl fmt::Display for TraceParent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let trace = u128::from_be_bytes(self.trace_id);
        let span = u64::from_be_bytes(self.span_id);
        write!(f, "00-{trace:032x}-{span:016x}-{:02x}", self.flags)
    }
}

impl Violations {
    /// Checks the field `traceparent` of a request, and returns the form that is stored. Empty means none.
    pub fn parse_traceparent(&mut self, text: &str) -> String {
        if text.is_empty() {
            return String::new();
        }
        let parsed = TraceParent::parse(text);
        self.require(parsed.is_some(), "traceparent", || {
            "expected W3C trace context: 00-TRACE-SPAN-FLAGS with 32, 16 and 2 hexadecimal digits, the ids not 0".into()
        });
        parsed.map(|parsed| parsed.to_string()).unwrap_or_default()
    }
}

/// Does the same as [`Violations::parse_traceparent`], for a request whose other fields are checked elsewhere.
pub fn parse_traceparent(text: &str) -> Result<String, Error> {
    Violations::run_checks(|violations| violations.parse_traceparent(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trace_context_is_read_and_written_as_version_00() {
        let ids = "0a1b2c3d4e5f60718293a4b5c6d7e8f9-00112233445566aa";
        let written = format!("00-{ids}-01");
        for text in [written.clone(), format!(" {} ", written.to_uppercase()), format!("07-{ids}-01-more")] {
            assert_eq!(TraceParent::parse(&text).map(|found| found.to_string()), Some(written.clone()), "{text}");
        }
        for text in [
            format!("00-{ids}"),
            format!("00-{ids}-01-more"),
            format!("00-{ids}-+1"),
            format!("ff-{ids}-01"),
            format!("00-{:032}-{:016}-01", 0, 1),
            format!("00-{:032}-{:016}-01", 1, 0),
            format!("00-{:031}-{:016}-01", 1, 1),
        ] {
            assert_eq!(TraceParent::parse(&text), None, "{text}");
        }
    }
}
