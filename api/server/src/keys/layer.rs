//! Asks every caller for a key, and whether it may.

use std::convert::Infallible;
use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::http::header::AUTHORIZATION;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use axum::routing::Route;
use futures::FutureExt;
use tonic::Status;
use tower::Service;

use super::{Caller, caller, host, http_routes, roles, streams};
use crate::error::Error;
use crate::services::Services;
use crate::{forward, http};

/// Asked before the process says anything about itself: load balancers have no key.
const HEALTH: &str = "/grpc.health.v1.Health/";

/// Puts the check of callers around every route.
pub(crate) fn authenticate(router: Router, services: Services) -> Router {
    let gate = Arc::new(Gate { services });
    router.layer(tower::layer::layer_fn(move |mut route: Route| {
        let gate = gate.clone();
        tower::service_fn(move |request: Request| {
            if gate.has_work(&request) {
                gate.clone().pass(request, route.clone()).boxed().left_future()
            } else {
                route.call(request).right_future()
            }
        })
    }))
}

struct Gate {
    services: Services,
}

impl Gate {
    fn has_work(&self, request: &Request) -> bool {
        self.services.node.keys().are_asked_for() || self.is_for_another_host(request)
    }

    fn is_for_another_host(&self, request: &Request) -> bool {
        self.services.node.config().loopback_hosts_only && !host::is_allowed(request)
    }

    async fn pass(self: Arc<Self>, request: Request, mut route: Route) -> Result<Response, Infallible> {
        if self.is_for_another_host(&request) {
            let why = "bosingakd dev answers only to the hosts localhost, 127.0.0.1 and [::1]".into();
            return Ok(refuse(&request, Error::Forbidden { why }));
        }
        let (head, body) = request.into_parts();
        let over_http = http_routes::method_of(&head.method, head.uri.path());
        let identified = self.identify(&head, over_http);
        let mut request = Request::from_parts(head, body);
        let caller = match identified {
            Ok(caller) => caller,
            Err(error) => return Ok(refuse(&request, error)),
        };
        if streams::is_long(over_http.unwrap_or(request.uri().path())) {
            return Box::pin(streams::serve(&self.services, caller, request, route)).await;
        }
        request.extensions_mut().insert(caller);
        route.call(request).await
    }

    /// Who calls, if the method is for that caller. `over_http` is the method of a call over HTTP/JSON.
    fn identify(&self, head: &Parts, over_http: Option<&str>) -> Result<Caller, Error> {
        let (node, path) = (&self.services.node, head.uri.path());
        if path.starts_with(HEALTH) || http_routes::is_open(path) {
            return Ok(Caller::Anonymous);
        }
        // Whoever answers the call checks the token.
        if over_http.is_some_and(http_routes::takes_line_token)
            && http::LineToken::of(&head.headers, &head.uri).0.is_some()
        {
            return Ok(Caller::Anonymous);
        }
        // What is in neither table is for nobody but operators, who are told that it is not there.
        let method = over_http.unwrap_or(path);
        let shown = head.headers.get(AUTHORIZATION).map(|value| value.as_bytes());
        // From here on a key is needed.
        if shown.is_none() && node.config().anonymous {
            crate::metrics::called_without_key();
            return Ok(Caller::Anonymous);
        }
        if head.extensions.get::<crate::secure::MissingCertificate>().is_some() {
            return Err(Error::Unauthenticated { why: "a client certificate is required: use an access file" });
        }
        let caller = node.keys().caller(shown)?;
        match &caller {
            Caller::Node(_) => {
                let id = head.headers.get(forward::KEY_ID).and_then(|id| id.to_str().ok());
                return Ok(Caller::Node(id.map_or("", caller::intern)));
            }
            Caller::Key(key) if !key.role.may_call(method) => {
                tracing::warn!(key = key.id, role = key.role.name(), method, "a call was denied");
                return Err(Error::Denied { role: key.role.name(), method: method.trim_start_matches('/').into() });
            }
            _ => {}
        }
        match http_routes::namespace_of(path) {
            Some(namespace) => caller.check_namespace(namespace)?,
            None if caller.scope().is_none() || roles::checks_namespace(method) => {}
            None => caller.check_all_namespaces()?,
        }
        Ok(caller)
    }
}

fn refuse(request: &Request, error: Error) -> Response {
    if http::speaks_grpc(request.headers()) {
        let response: axum::http::Response<tonic::body::Body> = Status::from(error).into_http();
        return response.map(axum::body::Body::new);
    }
    let asks = matches!(error, Error::Unauthenticated { .. });
    let mut response = http::Problem::from(error).into_response();
    let what = format!("{} {}", request.method(), request.uri().path());
    response = http::finish(response, &what, request);
    if asks {
        // RFC 6750, section 3.
        response.headers_mut().insert("www-authenticate", axum::http::HeaderValue::from_static("Bearer"));
    }
    response
}
