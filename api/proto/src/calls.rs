//! Metadata of the *declared* calls: the unary calls whose .proto file gives their roles, routing and HTTP route, in
//! the method option of `bosingak/call/v1/call.proto`.

/// A declared call.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    /// `package.Service`.
    pub service: &'static str,
    /// The method name.
    pub name: &'static str,
    /// `/package.Service/Method`.
    pub path: &'static str,
    /// The roles that may make the call, in addition to operators and nodes.
    pub roles: &'static [&'static str],
    /// The HTTP method. Empty if the call is available only over gRPC.
    pub verb: &'static str,
    /// The HTTP path, with request fields in braces.
    pub route: &'static str,
    /// The request field that is the HTTP body. `*` means all fields that are not in the path, and empty means no body.
    pub body: &'static str,
    /// The response field that is the HTTP body. Empty means the whole response.
    pub response_body: &'static str,
    /// The request field with the id of the record that the call is about, such as a gift or a sale. Empty if there is
    /// none.
    pub record: &'static str,
    /// The request field that holds the id of the created record, if the call creates one.
    pub creates: &'static str,
    /// Whether the token of a sale's waiting room is accepted instead of an API key over HTTP.
    pub line_token: bool,
    /// The operationId in the OpenAPI description. Empty means the method name in snake case.
    pub operation: &'static str,
    /// The full name of the request message.
    pub request: &'static str,
    /// The full name of the response message.
    pub response: &'static str,
}

/// The node that handles a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place<'a> {
    /// The leader of the partition of the record with this id.
    Record(&'a str),
    /// The leader of the partition encoded in this redemption code.
    Code(&'a str),
    /// The leader of the partition encoded in this secret URL of a gift's recipient.
    Link(&'a str),
    /// The leader of partition 0, which stores the topic settings.
    Settings,
    /// Any node.
    Anywhere,
}

/// The request of a declared call.
pub trait Request: prost::Message + Clone + Default + 'static {
    type Response: prost::Message + Default + 'static;
    const CALL: &'static Call;
    /// The method name, as a constant that can be a pattern.
    const METHOD: &'static str = Self::CALL.name;
    /// Returns the namespace field, if the request has one. Empty means "default".
    fn namespace(&mut self) -> Option<&mut String>;
    /// Returns the node that handles this request.
    fn place(&self) -> Place<'_>;
    /// Returns the `request_id` field, if this request uses it as its idempotency key.
    fn request_id(&mut self) -> Option<&mut String>;
    /// Returns the id field of the created record, if an empty id is to be generated.
    fn drawn_id(&mut self) -> Option<&mut String>;
    /// Returns whether it is safe to retry the request after an unknown outcome.
    fn is_repeatable(&self) -> bool;
}

/// Returns the id of the record that stores a payment. A gift's payment has the gift's id. An order's payment has the
/// id `SALE=ORDER`, and is stored with the sale.
fn record_of_payment(payment: &str) -> &str {
    payment.split_once('=').map_or(payment, |(sale, _)| sale)
}

include!(concat!(env!("OUT_DIR"), "/calls.rs"));
