//! Audits streams, batches and the other undeclared methods. The outcome of a stream is whether it opened.

use std::convert::Infallible;
use std::net::IpAddr;

use axum::extract::Request;
use axum::response::Response;
use bytes::Bytes;
use node::error::Error;
use node::security::api_keys::Role;
use proto::admin::v1::AuditEntry;
use proto::calls::CALLS;
use protojson::prost_reflect::MethodDescriptor;
use tonic::Status;

use super::{AuditLog, OK, WRITE_WITHIN, outcome_of};
use crate::auth::caller::Caller;
use crate::gzip;

/// The flag and the length in front of a gRPC message.
const PREFIX_BYTES: usize = 5;

/// Returns the method with this path, if the call must be audited and does not pass through `gateway`.
pub(crate) fn audited_method(caller: &Caller, path: &str, over_http: bool) -> Option<MethodDescriptor> {
    let is_declared = || CALLS.iter().any(|call| call.path == path && !(over_http && call.verb.is_empty()));
    let is_person = caller.is_operator() || caller.is_staff();
    if !is_person || is_declared() || Role::Reader.may_call(path) || Role::Executor.may_call(path) {
        return None;
    }
    let (service, name) = path.strip_prefix('/')?.split_once('/')?;
    let service =
        protojson::describe("bosingak.admin.v1.AuditEntry").ok()?.parent_pool().get_service_by_name(service)?;
    service.methods().find(|method| method.name() == name)
}

/// Returns the message in the body of a gRPC request, or an empty one if it cannot be decompressed.
fn message_in(body: &Bytes, bytes_max: usize) -> Bytes {
    let message = body.slice(PREFIX_BYTES.min(body.len())..);
    let is_compressed = body.first() == Some(&1);
    if is_compressed { gzip::decompress(&message, bytes_max).unwrap_or_default().into() } else { message }
}

impl AuditLog {
    /// Writes the entry, handles a request, and writes its outcome.
    pub(crate) async fn audited_request<F: Future<Output = Result<Response, Infallible>>>(
        &self,
        method: MethodDescriptor,
        address: Option<IpAddr>,
        request: Request,
        answer: impl FnOnce(Request) -> F,
    ) -> Result<Response, Infallible> {
        let (head, mut body) = request.into_parts();
        let (over_http, mut message) = (head.uri.path().starts_with("/v1/"), Bytes::new());
        if !over_http && !method.is_client_streaming() {
            let max = self.node.config().message_bytes_max;
            let Ok(whole) = axum::body::to_bytes(body, PREFIX_BYTES + max).await else {
                return Ok(Status::from(Error::invalid(
                    "request",
                    format!("expected one message of at most {max} bytes"),
                ))
                .into_http());
            };
            (message, body) = (message_in(&whole, max), whole.into());
        }
        let mut entry = self.audit_entry(
            &Caller::of(&head.extensions),
            address,
            method.name(),
            method.input().full_name(),
            message,
        );
        if over_http {
            entry.subject = format!("path={}", input::text::cut(head.uri.path(), 256));
        }
        let entry = self.write_audit(entry, WRITE_WITHIN).await;
        let response = answer(Request::from_parts(head, body)).await?;
        let outcome = match (Status::from_header_map(response.headers()), response.status().as_u16()) {
            (Some(status), _) => outcome_of(&status),
            (None, status @ 400..) => format!("HTTP_{status}"),
            (None, _) => OK.to_owned(),
        };
        self.write_audit(AuditEntry { outcome, ..entry }, WRITE_WITHIN).await;
        Ok(response)
    }
}
