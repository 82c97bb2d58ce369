//! The middleware that authenticates every caller and checks its permission for the method.
//!
//! A *public call*, such as a user's login, needs no API key in the namespaces that the configuration makes public. The
//! [`Gateway`] holds what all calls share, such as the node, the rate limits of users and the audit log.

pub mod streams;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Instant;

use axum::Router;
use axum::extract::Request;
use axum::http::HeaderMap;
use axum::http::header::{AUTHORIZATION, HOST};
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use axum::routing::Route;
use futures::FutureExt;
use node::Node;
use node::cluster::forward;
use node::error::Error;
use node::ports::{BodyMemoryMeter, BodyOwner, CallerTrust};
use node::security::api_keys::{CallerIdentity, Role, intern_key_id, roles};
use node::security::preflight;
use tonic::Status;
use tower::Service;

use crate::address::client_address_of;
use crate::auth::caller::Caller;
use crate::auth::session_token::SessionToken;
use crate::auth::{host, http_routes};
use crate::gateway::Gateway;
use crate::rate_limit::address::AddressRateLimit;
use crate::{audit, http};

/// Health checks need no credentials, because load balancers have none.
const HEALTH_SERVICE: &str = "/grpc.health.v1.Health/";

/// Adds the middleware to every route.
pub fn with_authentication(router: Router, gateway: Arc<Gateway>) -> Router {
    let config = gateway.node.config();
    let public_namespaces = config.public_namespaces.clone().into();
    // Public calls have the same limit per address as the gift pages.
    let public_rate_limit = config.gift_page_requests_per_second.map(AddressRateLimit::new);
    let authenticator =
        Arc::new(Authenticator { gateway, public_namespaces, public_rate_limit, started_at: Instant::now() });
    router.layer(tower::layer::layer_fn(move |mut route: Route| {
        let authenticator = authenticator.clone();
        tower::service_fn(move |request: Request| {
            if authenticator.needs_checks(&request) {
                authenticator.clone().check_and_serve(request, route.clone()).boxed().left_future()
            } else {
                authenticator.set_caller_trust(&request, &Caller::NoKeyRequired);
                route.call(request).right_future()
            }
        })
    }))
}

/// Returns false if the request's connection lacks the client certificate that API keys need. A route with its own
/// sign-in must check this on every request, because a session can be copied to another connection.
pub fn may_use_api_key(request: &Parts) -> bool {
    request.extensions.get::<node::security::tls::MissingCertificate>().is_none()
}

struct Authenticator {
    gateway: Arc<Gateway>,
    /// The namespaces that allow public calls, from the option `api.public_namespaces`.
    public_namespaces: Arc<[String]>,
    /// The rate limit of each address for public calls without a key.
    public_rate_limit: Option<AddressRateLimit>,
    started_at: Instant,
}

impl Authenticator {
    /// Returns false if the request can go straight to its route, as that of an anonymous caller.
    fn needs_checks(&self, request: &Request) -> bool {
        self.gateway.node.api_keys().has_keys_file()
            || session_token(request.headers()).is_some()
            || self.has_disallowed_host(request)
            || !self.gateway.node.is_cluster_member()
    }

    fn has_disallowed_host(&self, request: &Request) -> bool {
        let config = self.gateway.node.config();
        preflight::is_protected_only_by_loopback(config) && !host::is_allowed_without_key(request, &config.dev_hosts)
    }

    async fn check_and_serve(self: Arc<Self>, request: Request, route: Route) -> Result<Response, Infallible> {
        if self.has_disallowed_host(&request) {
            let host = request.headers().get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
            let why = format!(
                "a node that needs no API key does not accept the host \"{host:.253}\": use localhost or an IP \
                 address, or add the name to api.dev_hosts (--allow-host NAME of bosingakd dev)"
            );
            return Ok(rejection_response(&request, Error::ResourceDenied { why }));
        }
        let (head, body) = request.into_parts();
        let mapped_method = http_routes::grpc_method_of(&head.method, head.uri.path());
        let identified = self.identify_and_authorize(&head, mapped_method).await;
        let mut request = Request::from_parts(head, body);
        let caller = match identified {
            Ok(caller) => caller,
            Err(error) => return Ok(rejection_response(&request, error)),
        };
        self.set_caller_trust(&request, &caller);
        let method = mapped_method.unwrap_or(request.uri().path());
        if requires_cluster_member(method) && !self.gateway.node.is_cluster_member() {
            return Ok(rejection_response(&request, Error::NotMember));
        }
        let is_long_lived = streams::is_long_lived(method);
        // The gateway audits the calls that pass through it, those whose route is declared in a .proto file. The others
        // are audited here.
        let audited_method = audit::undeclared_method_to_audit(&caller, method, mapped_method.is_some());
        request.extensions_mut().insert(caller);
        let Some(method) = audited_method else { return self.call_route(request, route, is_long_lived).await };
        let address = client_address_of(&self.gateway.node, request.extensions(), request.headers());
        Box::pin(
            self.gateway.audit.run_audited_undeclared(method, address, request, |request| {
                self.call_route(request, route, is_long_lived)
            }),
        )
        .await
    }

    /// Selects which limits of the client port apply to the request and its connection, and records that in the
    /// request's [`BodyMemoryMeter`], which counts its body. A part of each limit is reserved for `Essential` callers.
    /// Where this returns early, the caller keeps the limits of an anonymous one.
    fn set_caller_trust(&self, request: &Request, caller: &Caller) {
        let node = &self.gateway.node;
        let path = request.uri().path();
        let needs_keys = node.api_keys().has_keys_file() && !node.config().allows_anonymous_access;
        let trust = match caller {
            Caller::Node(_) => CallerTrust::Essential,
            Caller::ApiKey(key) if matches!(key.role, Role::Operator | Role::Executor) => CallerTrust::Essential,
            // An application's key is essential only on these paths, so that a flood of `Schedule` calls cannot take
            // the capacity that is reserved for executors.
            Caller::ApiKey(key) if key.role == Role::Application && is_for_executors_or_operators(path) => {
                CallerTrust::Essential
            }
            Caller::ApiKey(_) => CallerTrust::ApiKey,
            Caller::User(_) | Caller::Public(_) => return,
            Caller::NoKeyRequired
                if needs_keys || path.starts_with(HEALTH_SERVICE) || http_routes::needs_no_credentials(path) =>
            {
                return;
            }
            Caller::NoKeyRequired if is_for_executors_or_operators(path) => CallerTrust::Essential,
            // This node requires no key, so the caller gets the limits of one that has a key.
            Caller::NoKeyRequired => CallerTrust::ApiKey,
        };
        if let Some(meter) = request.extensions().get::<BodyMemoryMeter>() {
            meter.set_trust(trust);
            if let Some(owner) = body_owner(node, caller, path) {
                // This cannot fail, because nothing of the body has been read.
                let _ = meter.set_owner(owner);
            }
        }
    }

    async fn call_route(
        &self,
        request: Request,
        mut route: Route,
        is_long_lived: bool,
    ) -> Result<Response, Infallible> {
        if is_long_lived {
            return Box::pin(streams::serve_until_revoked(&self.gateway, request, route)).await;
        }
        route.call(request).await
    }

    /// Identifies the caller and checks that it may call the method. `mapped_method` is the gRPC method of an HTTP
    /// route, and `None` for other requests.
    async fn identify_and_authorize(&self, head: &Parts, mapped_method: Option<&str>) -> Result<Caller, Error> {
        let node = &self.gateway.node;
        let path = head.uri.path();
        if path.starts_with(HEALTH_SERVICE) || http_routes::needs_no_credentials(path) {
            return Ok(Caller::NoKeyRequired);
        }
        // A user in a sale's waiting line may send a line token instead of a key. The handler checks that token.
        if mapped_method.is_some_and(http_routes::takes_line_token)
            && http::WaitingLineToken::from_header_or_query(&head.headers, &head.uri).0.is_some()
        {
            return Ok(Caller::NoKeyRequired);
        }
        // Only operators may call an unknown route. They get a "no such call" error.
        let method = mapped_method.unwrap_or(path);
        let mut credentials = head.headers.get(AUTHORIZATION).map(|value| value.as_bytes());
        let is_public = || roles::is_role_listed_for_call("public", method);
        match session_token(&head.headers) {
            // Apps send their old session token with a new login, so ignore it.
            Some(_) if is_public() && !roles::allows_session_token(method) => credentials = None,
            Some(token) => return Box::pin(self.identify_user(token, method, path)).await,
            None => {}
        }
        if credentials.is_none()
            && node.api_keys().has_keys_file()
            && !node.config().allows_anonymous_access
            && !self.public_namespaces.is_empty()
            && is_public()
        {
            return self.admit_public(head);
        }
        // From here on a key is needed.
        if credentials.is_none() && node.config().allows_anonymous_access {
            node::metrics::increment(node::metrics::CALLS_WITHOUT_KEY);
            return Ok(Caller::NoKeyRequired);
        }
        if !may_use_api_key(head) {
            return Err(Error::Unauthenticated { why: "a client certificate is required: use an access file" });
        }
        let caller = match node.api_keys().identify_caller(credentials)? {
            CallerIdentity::Node => {
                let id = head.headers.get(forward::API_KEY_ID_HEADER).and_then(|id| id.to_str().ok());
                // A node forwards the id of the original caller's API key. It is empty if there is none.
                return Ok(Caller::Node(id.map_or("", intern_key_id)));
            }
            CallerIdentity::Key(key) if !key.role.may_call(method) => {
                tracing::warn!(key = key.id, role = key.role.name(), method, "a call was denied");
                return Err(Error::RoleDenied { role: key.role.name(), method: method.trim_start_matches('/').into() });
            }
            CallerIdentity::Key(key) => Caller::ApiKey(key),
            CallerIdentity::Anonymous => Caller::NoKeyRequired,
        };
        if caller.api_key_scope().is_some() && !roles::allows_namespace_limited_key(method) {
            caller.check_allows_all_namespaces()?;
        }
        check_path_namespace(caller, path)
    }

    async fn identify_user(&self, token: &str, method: &str, path: &str) -> Result<Caller, Error> {
        let token = SessionToken::parse(token)?;
        self.gateway.hooks.require_live_session(&token).await?;
        if !roles::allows_session_token(method) {
            return Err(Error::RoleDenied { role: "user", method: method.trim_start_matches('/').into() });
        }
        self.gateway.hooks.limit_user_call(&token, method, streams::is_long_lived(method))?;
        check_path_namespace(Caller::User(Arc::new(token)), path)
    }

    fn admit_public(&self, head: &Parts) -> Result<Caller, Error> {
        if let Some((public_rate_limit, address)) =
            self.public_rate_limit.as_ref().zip(client_address_of(&self.gateway.node, &head.extensions, &head.headers))
        {
            public_rate_limit.try_acquire(address, self.started_at.elapsed()).map_err(|retry_after| {
                Error::Overloaded { what: "this address's share of public calls", retry_after }
            })?;
        }
        check_path_namespace(Caller::Public(self.public_namespaces.clone()), head.uri.path())
    }
}

/// Returns the owner of a request's body, also after forwarding. The bodies of operators and of callers without a key
/// have none.
pub(crate) fn body_owner(node: &Node, caller: &Caller, path: &str) -> Option<BodyOwner> {
    let api_key_id = caller.key_id();
    let is_exempt = match caller {
        Caller::Node(_) => api_key_id.is_empty() || node.api_keys().is_operator(api_key_id),
        _ => api_key_id.is_empty() || caller.is_operator(),
    };
    (!is_exempt).then(|| BodyOwner { api_key_id, is_executor: is_for_executors_or_operators(path) })
}

/// Returns whether only a member of the cluster can answer a method. Any other node would answer from outdated data.
fn requires_cluster_member(method: &str) -> bool {
    let answered_by_all = ["/bosingak.admin.v1.ClusterService/Status", node::health::forwarding::IDENTIFY_PATH];
    method.starts_with("/bosingak.") && !answered_by_all.contains(&method)
}

/// Returns whether a path is for executors or operators. Without keys, nothing else shows the kind of caller.
fn is_for_executors_or_operators(path: &str) -> bool {
    ["/bosingak.v1.ExecutorService/", "/bosingak.admin.", "/v1/cluster", "/v1/clock/"]
        .iter()
        .any(|start| path.starts_with(start))
        // `/v1/namespaces/NAME/work/…`
        || path.split('/').nth(4) == Some("work")
}

/// Returns the caller, or an error if the path names a namespace that it may not use.
fn check_path_namespace(caller: Caller, path: &str) -> Result<Caller, Error> {
    http_routes::namespace_of(path)
        .map_or(Ok(()), |namespace| caller.check_namespace_access(namespace))
        .map(|()| caller)
}

fn session_token(headers: &HeaderMap) -> Option<&str> {
    SessionToken::find_in_header(headers.get(AUTHORIZATION)?.as_bytes())
}

fn rejection_response(request: &Request, error: Error) -> Response {
    if http::is_grpc_request(request.headers()) {
        return Status::from(error).into_http();
    }
    let needs_credentials = matches!(error, Error::Unauthenticated { .. });
    let mut response = http::add_request_id_and_problem(http::Problem::from(error).into_response(), request);
    if needs_credentials {
        // RFC 6750, section 3.
        response.headers_mut().insert("www-authenticate", axum::http::HeaderValue::from_static("Bearer"));
    }
    response
}
