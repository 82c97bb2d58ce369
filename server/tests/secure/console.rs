//! The console on a cluster that requires client certificates.

use std::collections::BTreeMap;

use reqwest::header::{ACCEPT_LANGUAGE, COOKIE, LOCATION, SET_COOKIE};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tls::folder::{API_KEYS_FILE, OPERATOR_KEY_ID};

use super::{Files, Nodes, assert_mentions};
use crate::console::fake_provider::{FakeProvider, PERSON_ENTRY};
use crate::support::within;

const REQUIRED: (&str, &str) = ("tls.client_certificates", "required");

/// The operator's browser. It keeps its cookies and its form when it gains or loses the certificate.
struct Browser<'a> {
    files: &'a Files,
    origin: String,
    has_certificate: bool,
    cookies: BTreeMap<String, String>,
    csrf_token: String,
}

impl<'a> Browser<'a> {
    fn new(files: &'a Files, nodes: &Nodes) -> Self {
        let origin = format!("https://{}", nodes.first());
        Browser { files, origin, has_certificate: false, cookies: BTreeMap::new(), csrf_token: String::new() }
    }

    fn access_field(&self, name: &str) -> String {
        let text = std::fs::read_to_string(self.files.folder.access_file_path(OPERATOR_KEY_ID)).unwrap();
        text.parse::<toml::Table>().unwrap()[name].as_str().unwrap().to_owned()
    }

    fn client(&self) -> reqwest::Client {
        let config = rustls::ClientConfig::builder_with_provider(tls::crypto_provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(self.files.folder.ca().root_store().unwrap());
        let config = if self.has_certificate {
            let certificate = CertificateDer::from_pem_slice(self.access_field("certificate").as_bytes()).unwrap();
            let key = PrivateKeyDer::from_pem_slice(self.access_field("private_key").as_bytes()).unwrap();
            config.with_client_auth_cert(vec![certificate], key).unwrap()
        } else {
            config.with_no_client_auth()
        };
        let builder = reqwest::Client::builder().no_proxy().redirect(reqwest::redirect::Policy::none());
        builder.tls_backend_preconfigured(config).build().unwrap()
    }

    /// Opens a screen, or posts a form to it. Returns the status, and the page or the target of a redirection.
    async fn visit(&mut self, screen: &str, form: Option<&str>) -> (u16, String) {
        let url = format!("{}/console/{screen}", self.origin);
        let request = match form {
            Some(form) => self.client().post(url).body(format!("csrf={}&{form}", self.csrf_token)),
            None => self.client().get(url),
        };
        let cookies: Vec<_> = self.cookies.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let request = request.header(COOKIE, cookies.join("; ")).header(ACCEPT_LANGUAGE, "en");
        let response = within(request.send()).await.unwrap();
        for header in response.headers().get_all(SET_COOKIE) {
            let (name, value) = header.to_str().unwrap().split(';').next().unwrap().split_once('=').unwrap();
            self.cookies.insert(name.into(), value.into());
        }
        let status = response.status().as_u16();
        if let Some(location) = response.headers().get(LOCATION) {
            return (status, location.to_str().unwrap().to_owned());
        }
        let page = response.text().await.unwrap();
        if let Some((_, rest)) = page.split_once(r#"name="csrf" value=""#) {
            self.csrf_token = rest.split('"').next().unwrap().to_owned();
        }
        (status, page)
    }

    async fn sign_in(&mut self) -> (u16, String) {
        let form = format!("id={OPERATOR_KEY_ID}&secret={}", self.access_field("api_key"));
        self.visit("sign-in", Some(&form)).await
    }
}

#[track_caller]
fn assert_rejected((status, page): (u16, String)) {
    assert_eq!(status, 403, "{page}");
    assert!(!page.contains("Sign out"), "the page has the frame of a signed-in person: {page}");
    assert_mentions(page, &["requires a client certificate", "console.client_certificates"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sign_in_and_every_later_request_need_the_certificate() {
    let files = Files::new();
    let nodes = Nodes::start(&files, 1, &[REQUIRED]).await;
    let mut browser = Browser::new(&files, &nodes);
    assert_rejected(browser.visit("", None).await);

    browser.has_certificate = true;
    assert_eq!(browser.visit("sign-in", None).await.0, 200);
    browser.has_certificate = false;
    assert_rejected(browser.sign_in().await);

    browser.has_certificate = true;
    assert_eq!(browser.sign_in().await.0, 303);
    assert_mentions(browser.visit("triggers", None).await.1, &["Sign out"]);

    browser.has_certificate = false;
    assert_rejected(browser.visit("triggers", None).await);
    assert_rejected(browser.visit("pause", Some("topic=t&reason=test")).await);
    nodes.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_exemption_opens_only_the_console() {
    let files = Files::new();
    let nodes = Nodes::start(&files, 1, &[REQUIRED, ("console.client_certificates", "off")]).await;
    let mut browser = Browser::new(&files, &nodes);
    assert_eq!(browser.visit("sign-in", None).await.0, 200);
    assert_eq!(browser.sign_in().await.0, 303);
    assert_eq!(browser.visit("triggers", None).await.0, 200);

    let call = browser.client().get(format!("{}/v1/cluster", browser.origin));
    assert_eq!(within(call.bearer_auth(browser.access_field("api_key")).send()).await.unwrap().status(), 401);
    nodes.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_company_sign_in_needs_no_certificate_and_an_api_key_still_does() {
    let files = Files::new();
    let keys_file = files.folder.node_dir(1).join(API_KEYS_FILE);
    std::fs::write(&keys_file, std::fs::read_to_string(&keys_file).unwrap() + PERSON_ENTRY).unwrap();
    let provider = FakeProvider::start().await;
    let options = provider.options();
    let settings: Vec<_> = options.iter().map(|(key, value)| (*key, value.as_str())).chain([REQUIRED]).collect();
    let nodes = Nodes::start(&files, 1, &settings).await;
    let mut browser = Browser::new(&files, &nodes);
    assert_eq!(browser.visit("sign-in", None).await.0, 200);
    assert_rejected(browser.sign_in().await);

    browser.has_certificate = true;
    assert_eq!(browser.sign_in().await.0, 303);
    assert_eq!(browser.visit("settings", None).await.0, 200);
    browser.has_certificate = false;
    assert_eq!(browser.visit("settings", None).await.1, "sign-in?next=settings");

    let (callback, _) = provider.authorize(&browser.visit("oidc-start", None).await.1, nodes.servers[0].node());
    assert_eq!(browser.visit(&callback, None).await.0, 303);
    assert_mentions(browser.visit("settings", None).await.1, &["<strong>kim</strong>"]);
    nodes.stop().await;
}
