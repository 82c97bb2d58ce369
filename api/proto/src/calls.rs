//! Calls that are declared in their .proto file alone: what [`bosingak/call/v1/call.proto`] says about each.
//!
//! [`bosingak/call/v1/call.proto`]: https://github.com/bosingak/bosingak/blob/main/api/proto/proto/bosingak/call/v1/call.proto

/// A declared call.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    /// `package.Service`.
    pub service: &'static str,
    /// Name of the method.
    pub name: &'static str,
    /// `/package.Service/Method`.
    pub path: &'static str,
    /// Roles of the keys that may call it, beside operators and nodes.
    pub roles: &'static [&'static str],
    /// Of HTTP; empty: it is for gRPC alone.
    pub verb: &'static str,
    /// Path over HTTP, with fields of the request in braces.
    pub route: &'static str,
    /// The field of the request that is the body: `*` for all that are not in the path; empty for none.
    pub body: &'static str,
    /// The field of the response that is the answer over HTTP; empty: the response itself.
    pub response_body: &'static str,
    /// The field of the request with the id of the record that it is about, if it is about one.
    pub record: &'static str,
    /// The field of the request with the id of what is created, if something is.
    pub creates: &'static str,
    /// Over HTTP a line token stands for an API key.
    pub line_token: bool,
    /// What the OpenAPI description calls it; empty: the name of the method.
    pub operation: &'static str,
    /// Full name of the request.
    pub request: &'static str,
    /// Full name of the response.
    pub response: &'static str,
}

/// Which node answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place<'a> {
    /// The leader of the partition of the record with this id.
    Record(&'a str),
    /// The leader of the partition that this code says.
    Code(&'a str),
    /// The leader of the partition that this link says.
    Link(&'a str),
    /// The leader of partition 0, which keeps the settings of topics.
    Settings,
    /// Any.
    Anywhere,
}

/// The request of a declared call.
pub trait Request: prost::Message + Clone + Default + 'static {
    /// What it is answered with.
    type Response: prost::Message + Default + 'static;
    /// What is declared.
    const CALL: &'static Call;
    /// The namespace, if the call is about one; empty means "default".
    fn namespace(&mut self) -> Option<&mut String>;
    /// Which node answers.
    fn place(&self) -> Place<'_>;
    /// What makes a repeat the same request, when that is not an id of another kind.
    fn request_id(&mut self) -> Option<&mut String>;
    /// The id of what is created, if it is drawn when it is left out.
    fn drawn_id(&mut self) -> Option<&mut String>;
    /// Whether it can be repeated after an unknown outcome. If not, the repeat would be refused.
    fn is_repeatable(&self) -> bool;
}

/// The record that a payment is with: the gift, or the sale of the order `SALE=ORDER`.
fn paid_for(payment: &str) -> &str {
    payment.split_once('=').map_or(payment, |(sale, _)| sale)
}

include!(concat!(env!("OUT_DIR"), "/calls.rs"));
