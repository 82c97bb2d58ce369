//! An OpenID Connect provider on loopback, whose answers a test sets. `tests/browser/console` has real providers.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::SystemTime;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Redirect, Response};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use node::Node;
use parking_lot::Mutex;
use rustls::sign::SingleCertAndKey;
use serde_json::{Value, json};
use tls::{Authority, Pem};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

pub const DISCOVERY: &str = "/.well-known/openid-configuration";
pub const TOKEN: &str = "/token";
pub const CLIENT_SECRET: &str = "Hush+1:2";
pub const CODE: &str = "Code-1";
/// The address of the console behind an imaginary proxy. No test connects to it.
pub const CONSOLE_URL: &str = "https://staff.example:8443/ops/console/";
/// The entry of the keys file for the person whom the provider signs in.
pub const PERSON_ENTRY: &str = "\n[[keys]]\nid = 'kim'\nsubject = 'person-7'\nrole = 'support'\n";

#[derive(Clone)]
pub enum Answer {
    Body(u16, String),
    RedirectTo(&'static str),
    Silence,
}

impl Answer {
    pub fn json(body: &Value) -> Answer {
        Answer::Body(200, body.to_string())
    }

    pub fn tokens(claims: &Value) -> Answer {
        let encode = |part: &Value| BASE64_URL_SAFE_NO_PAD.encode(part.to_string());
        let token = format!("{}.{}.c2ln", encode(&json!({ "alg": "RS256" })), encode(claims));
        Answer::json(&json!({ "id_token": token }))
    }
}

pub struct FakeProvider {
    pub issuer: String,
    pub dir: tempfile::TempDir,
    /// The headers and the body of each request so far.
    pub requests: Mutex<Vec<(HeaderMap, String)>>,
    answers_by_path: Mutex<BTreeMap<String, Answer>>,
}

impl FakeProvider {
    pub async fn start() -> Arc<FakeProvider> {
        let dir = tempfile::tempdir().unwrap();
        let authority = Authority::generate(SystemTime::now()).unwrap();
        std::fs::write(dir.path().join("ca.pem"), authority.ca_certificate_and_key().unwrap().certificate).unwrap();
        std::fs::write(dir.path().join("secret"), format!("{CLIENT_SECRET}\r\n")).unwrap();
        let pair = authority.issue_node_certificate(1, &["127.0.0.1".into()]).unwrap();
        let identity = Pem::new("", &pair.certificate).pair_with_private_key(&Pem::new("", &pair.private_key)).unwrap();
        let config = rustls::ServerConfig::builder_with_provider(tls::crypto_provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(identity)));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let issuer = format!("https://{}", listener.local_addr().unwrap());
        let provider =
            Arc::new(FakeProvider { issuer, dir, requests: Mutex::default(), answers_by_path: Mutex::default() });
        provider.set(DISCOVERY, Answer::json(&provider.metadata()));
        let router = axum::Router::new().fallback(respond).with_state(provider.clone());
        tokio::spawn(axum::serve(TlsListener(listener, Arc::new(config).into()), router).into_future());
        provider
    }

    /// Returns the options of a node that uses this provider.
    pub fn options(&self) -> [(&'static str, String); 5] {
        let path = |name: &str| self.dir.path().join(name).display().to_string();
        [
            ("oidc.issuer", self.issuer.clone()),
            ("oidc.client_id", "console".into()),
            ("oidc.client_secret_file", path("secret")),
            ("oidc.redirect_url", format!("{CONSOLE_URL}oidc-callback")),
            ("oidc.ca_file", path("ca.pem")),
        ]
    }

    pub fn metadata(&self) -> Value {
        let issuer = &self.issuer;
        json!({
            "issuer": issuer,
            "authorization_endpoint": format!("{issuer}/authorize?tenant=shop"),
            "token_endpoint": format!("{issuer}{TOKEN}"),
        })
    }

    pub fn set(&self, path: &str, answer: Answer) {
        self.answers_by_path.lock().insert(path.to_owned(), answer);
    }

    /// Prepares a valid token for an authorization URL. Returns the relative URL of the callback, and the claims.
    pub fn authorize(&self, url: &str, node: &Node) -> (String, Value) {
        let query = parse_form(url.strip_prefix(&format!("{}/authorize?", self.issuer)).expect(url));
        let expiry_s = node.current_time().as_millis() / 1_000 + 300;
        let nonce = &query["nonce"];
        let claims =
            json!({ "iss": self.issuer, "aud": "console", "sub": "person-7", "exp": expiry_s, "nonce": nonce });
        self.set(TOKEN, Answer::tokens(&claims));
        (format!("oidc-callback?code={CODE}&state={}", query["state"]), claims)
    }
}

pub fn parse_form(text: &str) -> BTreeMap<String, String> {
    form_urlencoded::parse(text.as_bytes()).into_owned().collect()
}

async fn respond(State(provider): State<Arc<FakeProvider>>, uri: Uri, headers: HeaderMap, body: String) -> Response {
    provider.requests.lock().push((headers, body));
    let answer = provider.answers_by_path.lock()[uri.path()].clone();
    match answer {
        Answer::Body(status, body) => (StatusCode::from_u16(status).unwrap(), body).into_response(),
        Answer::RedirectTo(path) => Redirect::temporary(path).into_response(),
        Answer::Silence => std::future::pending().await,
    }
}

struct TlsListener(TcpListener, TlsAcceptor);

impl axum::serve::Listener for TlsListener {
    type Io = tokio_rustls::server::TlsStream<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, SocketAddr) {
        loop {
            let (stream, address) = TcpListener::accept(&self.0).await.unwrap();
            stream.set_nodelay(true).unwrap();
            if let Ok(stream) = self.1.accept(stream).await {
                return (stream, address);
            }
        }
    }

    fn local_addr(&self) -> std::io::Result<SocketAddr> {
        TcpListener::local_addr(&self.0)
    }
}
