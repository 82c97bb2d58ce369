//! Audits streams, batches and the other methods that are not *declared calls*, whose .proto file states their route
//! and roles (see [`crate::calls`]). The outcome of a stream is whether it opened. An audit entry's *subject* describes
//! what the request acts on.

use std::convert::Infallible;
use std::net::IpAddr;

use axum::extract::Request;
use axum::http::Method;
use axum::response::Response;
use node::ports::GRPC_PREFIX_BYTES;
use node::security::api_keys::Role;
use proto::admin::v1::AuditEntry;
use proto::calls::CALLS;
use protojson::prost_reflect::MethodDescriptor;
use tonic::Status;

use super::fields::TEXT_CHARS_MAX;
use super::{AuditLog, OUTCOME_OK, RequestAudit, WRITE_TIMEOUT, decode_dynamic, outcome_of_status, subject};
use crate::auth::caller::Caller;

/// The reason of an HTTP error, as an extension of its response.
#[derive(Clone, Copy)]
pub(crate) struct HttpErrorReason(pub &'static str);

/// Returns the method with this path, if it is not a declared call and must be audited. That is the case if an
/// operator, an inspector or a staff member calls a method that readers and executors may not call.
pub(crate) fn undeclared_method_to_audit(caller: &Caller, path: &str, is_http: bool) -> Option<MethodDescriptor> {
    // A declaration without a verb has no HTTP route, so an HTTP request for that method has a hand-written one.
    let is_declared = || CALLS.iter().any(|call| call.path == path && !(is_http && call.verb.is_empty()));
    let is_person = caller.is_operator() || caller.is_inspector() || caller.is_marketer_or_support();
    if !is_person || is_declared() || Role::Reader.may_call(path) || Role::Executor.may_call(path) {
        return None;
    }
    let (service, name) = path.strip_prefix('/')?.split_once('/')?;
    // Any known message leads to the descriptor pool, which has the services.
    let service = protojson::message_descriptor("bosingak.admin.v1.AuditEntry")
        .ok()?
        .parent_pool()
        .get_service_by_name(service)?;
    service.methods().find(|method| method.name() == name)
}

impl AuditLog {
    /// Writes the entry, handles a request, and writes its outcome.
    pub(crate) async fn run_audited_undeclared<F: Future<Output = Result<Response, Infallible>>>(
        &self,
        method: MethodDescriptor,
        address: Option<IpAddr>,
        request: Request,
        handle: impl FnOnce(Request) -> F,
    ) -> Result<Response, Infallible> {
        let (mut head, mut body) = request.into_parts();
        let is_http = head.uri.path().starts_with("/v1/");
        let mut details = AuditEntry::default();
        if is_http {
            details.subject = format!("path={}", input::text::truncate_to_code_points(head.uri.path(), TEXT_CHARS_MAX));
        } else if !method.is_client_streaming() {
            // The client port has already checked the message's size, and decompressed it.
            let framed_message =
                match axum::body::to_bytes(body, GRPC_PREFIX_BYTES + self.node.config().message_bytes_max).await {
                    Ok(framed_message) => framed_message,
                    Err(error) => return Ok(Status::from_error(error.into_inner()).into_http()),
                };
            let request = decode_dynamic(
                method.input().full_name(),
                framed_message.slice(GRPC_PREFIX_BYTES.min(framed_message.len())..),
            );
            // `None`: there is no replaced record to compare the request with.
            details = request.map(|request| subject::entry_for_request(&request, None)).unwrap_or_default();
            body = framed_message.into();
        }
        details.method = method.name().to_owned();
        let audit = RequestAudit::new(
            self.clone(),
            self.entry_with_caller_and_node(&Caller::from_extensions(&head.extensions), address, details),
        );
        // The handler of an HTTP request with a body or a query writes the entry, once it has read those. `&[]` adds
        // nothing to the entry's subject.
        let has_fields = head.method == Method::POST || (head.method == Method::GET && head.uri.query().is_some());
        if !(is_http && has_fields) {
            audit.write_entry_unless_written(&[]).await;
        }
        head.extensions.insert(audit.clone());
        let response = handle(Request::from_parts(head, body)).await?;
        let entry = audit.write_entry_unless_written(&[]).await.unwrap_or_default();
        let outcome = match (Status::from_header_map(response.headers()), response.status().as_u16()) {
            (Some(status), _) => outcome_of_status(&status),
            (None, status @ 400..) => match response.extensions().get::<HttpErrorReason>() {
                Some(HttpErrorReason(reason)) => (*reason).to_owned(),
                None => format!("HTTP_{status}"),
            },
            (None, _) => OUTCOME_OK.to_owned(),
        };
        self.log_and_store_entry(AuditEntry { outcome, ..entry }, WRITE_TIMEOUT).await;
        Ok(response)
    }
}
