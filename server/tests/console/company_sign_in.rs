//! Company sign-in, with each wrong answer that a provider or a browser can give.

use std::sync::Arc;

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use node::config::{Config, OptionValues, ValueOrigin};
use node::security::preflight::check_key_and_certificate_files;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::fake_provider::*;
use super::person::{Page, Person};
use super::shop::Shop;
use crate::support::until;

struct Company {
    shop: Shop,
    provider: Arc<FakeProvider>,
}

/// A person whom the provider is about to send back.
struct Attempt {
    person: Person,
    authorization_url: String,
    callback: String,
    claims: Value,
}

impl Company {
    async fn start() -> Company {
        let provider = FakeProvider::start().await;
        let mut values = OptionValues::defaults();
        for (key, value) in provider.options() {
            values.set(key, value, ValueOrigin::Flag);
        }
        let configure = |config: &mut Config| {
            config.oidc = Config::from_options(&values).unwrap().oidc;
            edit_keys_file(config, |text| text + PERSON_ENTRY);
        };
        Company { shop: Shop::start_with(configure).await, provider }
    }

    fn node(&self) -> &node::Node {
        self.shop.world.one.server.node()
    }

    async fn visitor(&self) -> Person {
        let person = Person::at(&self.shop.address());
        person.open("sign-in?lang=en").await;
        person
    }

    /// Opens a screen, and follows the link to the provider.
    async fn begin(&self, screen: &str) -> Attempt {
        let person = self.visitor().await;
        let page = person.open(screen).await;
        let authorization_url = person.open(page.href("company account").strip_prefix(CONSOLE_URL).unwrap()).await.url;
        let (callback, claims) = self.provider.authorize(&authorization_url, self.node());
        Attempt { person, authorization_url, callback, claims }
    }
}

impl Attempt {
    async fn assert_accepted(&self) -> Page {
        let page = self.person.open(&self.callback).await;
        page.assert_shows(&["kim support Sign out"], &[]);
        page
    }
}

fn edit_keys_file(config: &Config, edit: impl FnOnce(String) -> String) {
    let path = config.api_keys_file.as_ref().unwrap();
    std::fs::write(path, edit(std::fs::read_to_string(path).unwrap())).unwrap();
}

/// Replaces fields of an object. Null removes one.
fn changed(object: &Value, changes: &Value) -> Value {
    let mut fields = object.as_object().unwrap().clone();
    fields.extend(changes.as_object().unwrap().clone());
    fields.retain(|_, value| !value.is_null());
    fields.into()
}

/// The page shows the same cause as the log, so this also checks that for secrets. Every token begins with `eyJ`.
async fn assert_rejected(person: &Person, url: &str, cause: &str) {
    let page = person.open(url).await;
    page.assert_shows(&["The sign-in failed", cause, "Key id"], &[]);
    assert_eq!(page.status, 403);
    assert!(![CLIENT_SECRET, CODE, "eyJ"].iter().any(|secret| page.html.contains(secret)), "{}", page.html);
    assert!(!person.is_signed_in().await, "{cause}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_person_has_the_role_of_their_entry_until_it_or_the_issuer_changes() {
    let (company, other) = tokio::join!(Company::start(), Company::start());
    let attempt = company.begin("settings?a=b.c").await;
    assert_eq!(attempt.assert_accepted().await.url, "settings?a=b.c");
    let person = &attempt.person;
    assert_eq!(person.open("pause").await.status, 403);
    let headers = person.cookie_headers.lock().clone();
    for name in ["bosingak-oidc=", "bosingak-console-8443=kim."] {
        assert!(headers.iter().any(|header| header.starts_with(name) && header.ends_with("; Secure")), "{headers:?}");
    }
    let is_sign_in = |entry: &Value| entry["keyId"] == "kim" && entry["subject"].to_string().contains("via=oidc");
    until(async || {
        let log = company.shop.api("GET /v1/audit", Value::Null).await;
        log["entries"].as_array()?.iter().any(is_sign_in).then_some(())
    })
    .await;

    assert!(!person.copy_at(&other.shop.address()).is_signed_in().await);
    assert!(company.shop.person("reader").await.copy_at(&other.shop.address()).is_signed_in().await);
    edit_keys_file(company.node().config(), |text| text.replace("person-7", "person-8"));
    company.node().api_keys().reload();
    assert!(!person.is_signed_in().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_requests_have_pkce_and_the_secret_in_a_form_that_the_provider_supports() {
    let company = Company::start().await;
    let attempt = company.begin("sign-in?next=//other.example").await;
    assert_eq!(attempt.assert_accepted().await.url, "customers?ns=default");
    let query = parse_form(attempt.authorization_url.split_once('?').unwrap().1);
    let (headers, body) = company.provider.requests.lock().pop().unwrap();
    let verifier = parse_form(&body)["code_verifier"].clone();
    assert_eq!(query["code_challenge"], BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(&verifier)));
    assert!(!attempt.authorization_url.contains(&verifier));
    assert_eq!(["prompt", "max_age", "tenant"].map(|name| query[name].as_str()), ["login", "600", "shop"]);
    assert_eq!(headers["authorization"], format!("Basic {}", BASE64_STANDARD.encode("console:Hush%2B1%3A2")));

    let methods = json!({ "token_endpoint_auth_methods_supported": ["client_secret_post"] });
    company.provider.set(DISCOVERY, Answer::json(&changed(&company.provider.metadata(), &methods)));
    std::fs::write(company.provider.dir.path().join("secret"), "changed").unwrap();
    let too_long = format!("settings?{}", "a".repeat(2_000));
    assert_eq!(company.begin(&too_long).await.assert_accepted().await.url, "customers?ns=default");
    let (headers, body) = company.provider.requests.lock().pop().unwrap();
    assert!(!headers.contains_key("authorization") && body.ends_with("client_id=console&client_secret=changed"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_person_cannot_export_orders_without_a_reason() {
    let company = Company::start().await;
    company.shop.api("PUT sales/spring", crate::sale::open(10)).await;
    edit_keys_file(company.node().config(), |text| text.replace("role = 'support'", "role = 'marketer'"));
    company.node().api_keys().reload();
    let attempt = company.begin("orders.csv?id=spring&reason=link").await;
    let page = attempt.person.open(&attempt.callback).await;
    page.assert_shows(&["Download the orders of spring"], &[]);
    for (reason, status) in [("", 400), ("settlement", 200)] {
        assert_eq!(attempt.person.submit(&page.post_form("orders.csv").with("reason", reason)).await.status, status);
    }
    let [entry] = company.shop.audit_entries("ExportOrders").await.try_into().expect("one entry");
    assert_eq!([&entry["keyId"], &entry["reason"]], ["kim", "settlement"]);
}

/// Each wrong token passes all checks but one.
#[tokio::test(flavor = "multi_thread")]
async fn every_claim_of_a_token_is_checked() {
    let company = Company::start().await;
    let now_s = company.node().current_time().as_millis() / 1_000;
    let other_nonce = company.begin("").await.claims["nonce"].clone();
    for (changes, cause) in [
        (json!({ "iss": format!("{}/", company.provider.issuer) }), Some("claim iss")),
        (json!({ "iss": null }), Some("claim iss")),
        (json!({ "aud": "console-2" }), Some("claim aud")),
        (json!({ "aud": ["wiki"], "azp": "console" }), Some("claim aud")),
        (json!({ "aud": null }), Some("claim aud")),
        (json!({ "aud": ["console"] }), None),
        (json!({ "aud": ["wiki", "console"], "azp": "console" }), None),
        (json!({ "aud": ["wiki", "console"] }), Some("claim azp")),
        (json!({ "azp": "wiki" }), Some("claim azp")),
        (json!({ "exp": now_s - 59 }), None),
        (json!({ "exp": now_s as f64 + 0.5 }), None),
        (json!({ "exp": now_s - 60 }), Some("claim exp")),
        (json!({ "exp": "never" }), Some("claim exp")),
        (json!({ "exp": null }), Some("claim exp")),
        (json!({ "nonce": other_nonce }), Some("claim nonce")),
        (json!({ "nonce": null }), Some("claim nonce")),
        (json!({ "auth_time": now_s - 599 }), None),
        (json!({ "auth_time": now_s - 600 }), Some("claim auth_time")),
        (json!({ "sub": null }), Some("claim sub")),
        (json!({ "sub": "7".repeat(256) }), Some("claim sub")),
        (json!({ "sub": "operator" }), Some("has no role here")),
        (json!({ "sub": "<b>Person-7" }), Some("subject = \"<b>Person-7\"")),
    ] {
        let attempt = company.begin("").await;
        company.provider.set(TOKEN, Answer::tokens(&changed(&attempt.claims, &changes)));
        match cause {
            Some(cause) => assert_rejected(&attempt.person, &attempt.callback, cause).await,
            None => drop(attempt.assert_accepted().await),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_response_gives_its_cause_and_no_access() {
    let company = Company::start().await;
    let provider = &company.provider;
    let metadata = |changes: Value| Answer::json(&changed(&provider.metadata(), &changes));
    let error = |code: &str| Answer::Body(401, json!({ "error": code, "error_description": CODE }).to_string());
    let without_tls = provider.issuer.replace("https", "http");
    for (path, answer, cause) in [
        (DISCOVERY, Answer::Body(503, provider.metadata().to_string()), "discovery: status 503"),
        (DISCOVERY, Answer::Body(200, "<html>".into()), "discovery: the response is not a JSON object"),
        (DISCOVERY, metadata(json!({ "issuer": without_tls })), "differs from oidc.issuer"),
        (DISCOVERY, metadata(json!({ "token_endpoint": without_tls })), "token_endpoint is not an https"),
        (DISCOVERY, metadata(json!({ "token_endpoint": null })), "token_endpoint is not an https"),
        (DISCOVERY, metadata(json!({ "padding": " ".repeat(256 << 10) })), "too large"),
        (TOKEN, error("invalid_client"), "token endpoint: status 401 invalid_client"),
        (TOKEN, error(CLIENT_SECRET), "token endpoint: status 401"),
        (TOKEN, Answer::RedirectTo("/moved"), "token endpoint: status 307"),
        (TOKEN, Answer::Body(200, "id_token=eyJ".into()), "not a JSON object"),
        (TOKEN, Answer::json(&json!({ "access_token": "eyJ" })), "the ID token is missing"),
        (TOKEN, Answer::json(&json!({ "id_token": "eyJ.e30" })), "malformed"),
        (TOKEN, Answer::json(&json!({ "id_token": "eyJ.e30.a.b.c" })), "encrypted"),
        (TOKEN, Answer::json(&json!({ "id_token": "eyJ.!.a" })), "malformed"),
        (TOKEN, Answer::tokens(&json!([])), "claim iss"),
    ] {
        provider.set(DISCOVERY, metadata(json!({})));
        let attempt = company.begin("").await;
        provider.set("/moved", Answer::tokens(&attempt.claims));
        provider.set(path, answer);
        assert_rejected(&attempt.person, &attempt.callback, cause).await;
    }
    provider.set(DISCOVERY, metadata(json!({ "authorization_endpoint": without_tls })));
    let person = company.visitor().await;
    assert_rejected(&person, "oidc-start", "authorization_endpoint is not an https").await;
    person.open("sign-in?lang=ko").await;
    person
        .open("oidc-start")
        .await
        .assert_shows(&["로그인하지 못했습니다", "인증 서버의 응답", "회사 계정으로 로그인"], &[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_callback_works_once_and_only_in_the_browser_that_began() {
    let company = Company::start().await;
    let other = company.begin("").await;
    let attempt = company.begin("").await;
    assert_rejected(&company.visitor().await, &attempt.callback, "another window").await;
    assert_rejected(&attempt.person, &other.callback, "another window").await;
    assert_rejected(&attempt.person, &format!("oidc-callback?code={CODE}"), "another window").await;
    let page = attempt.assert_accepted().await;
    attempt.person.submit(&page.post_form("sign-out")).await;
    assert_rejected(&attempt.person, &attempt.callback, "another window").await;

    for (replacement, cause) in
        [("?error=access_denied&code", "sign you in. access_denied"), ("?id_token", "sign you in")]
    {
        let attempt = company.begin("").await;
        assert_rejected(&attempt.person, &attempt.callback.replace("?code", replacement), cause).await;
    }
}

/// The certificate is the only proof of a token's origin.
#[tokio::test(flavor = "multi_thread")]
async fn a_token_endpoint_with_an_unknown_certificate_gets_no_request() {
    let company = Company::start().await;
    let impostor = FakeProvider::start().await;
    let attempt = company.begin("").await;
    impostor.set(TOKEN, Answer::tokens(&attempt.claims));
    let metadata = changed(&impostor.metadata(), &json!({ "issuer": company.provider.issuer }));
    company.provider.set(DISCOVERY, Answer::json(&metadata));
    assert_rejected(&attempt.person, &attempt.callback, "token endpoint: invalid peer certificate").await;
    assert!(impostor.requests.lock().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_provider_gets_few_requests_and_stops_only_new_company_sign_ins() {
    let company = Company::start().await;
    let earlier = company.begin("").await;
    earlier.assert_accepted().await;
    company.provider.set(DISCOVERY, Answer::Silence);
    company.provider.requests.lock().clear();
    let person = company.visitor().await;
    let mut starts: FuturesUnordered<_> = (0..20).map(|_| person.open("oidc-start")).collect();
    let meanwhile = async {
        until(async || (company.provider.requests.lock().len() >= 16).then_some(())).await;
        assert!(company.shop.person("operator").await.is_signed_in().await && earlier.person.is_signed_in().await);
        assert_eq!(company.provider.requests.lock().len(), 16);
    };
    tokio::select! {
        () = meanwhile => {}
        page = starts.next() => panic!("other requests have waited for the provider: {page:?}"),
    }
    while let Some(page) = starts.next().await {
        page.assert_shows(&["discovery: no answer within 8s"], &[]);
    }
    company.provider.set(DISCOVERY, Answer::json(&company.provider.metadata()));
    company.begin("").await.assert_accepted().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_files_are_checked_before_a_start() {
    let company = Company::start().await;
    let config = company.node().config();
    let error_of = |config: &Config| check_key_and_certificate_files(config).unwrap_err().to_string();
    check_key_and_certificate_files(config).unwrap();
    assert!(error_of(&Config { api_keys_file: None, ..Config::clone(config) }).contains("needs api.keys_file"));
    for (file, option) in [("ca.pem", "oidc.ca_file"), ("secret", "oidc.client_secret_file")] {
        std::fs::write(company.provider.dir.path().join(file), "\n").unwrap();
        assert!(error_of(config).contains(option), "{option}");
    }
    assert!(node::health::warnings::about_rejected_files(company.node()).concat().contains("oidc.client_secret_file"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sign_in_stays_ended_when_its_entry_returns() {
    let company = Company::start().await;
    let until_audited = async |method: &str, count: usize| {
        let is_wanted = |entry: &&Value| entry["method"] == method && entry["subject"].to_string().contains("id=kim ");
        until(async || {
            let log = company.shop.api("GET /v1/audit", Value::Null).await;
            (log["entries"].as_array()?.iter().filter(is_wanted).count() >= count).then_some(())
        })
        .await;
    };
    let replace = |old: &str, new: &str| {
        edit_keys_file(company.node().config(), |text| text.replace(old, new));
        company.node().api_keys().reload();
    };
    for (additions, method, own, other) in
        [(1, "RemoveKey", "'kim'", "'lee'"), (2, "ChangeKey", "person-7", "person-8")]
    {
        until_audited("AddKey", additions).await;
        let attempt = company.begin("").await;
        attempt.assert_accepted().await;
        company.shop.world.advance(1).await;
        replace(own, other);
        until_audited(method, 1).await;
        replace(other, own);
        until(async || (!attempt.person.is_signed_in().await).then_some(())).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_tab_neither_hides_a_sign_in_nor_leaves_it_behind() {
    let company = Company::start().await;
    let attempt = company.begin("").await;
    attempt.assert_accepted().await;
    let person = &attempt.person;
    person.open(&attempt.callback).await.assert_shows(&["Sign out"], &["Key id"]);

    let copy = person.copy_at(&company.shop.address());
    let (callback, _) = company.provider.authorize(&person.open("oidc-start").await.url, company.node());
    person.open(&callback).await;
    assert!(person.is_signed_in().await && !copy.is_signed_in().await);
}
