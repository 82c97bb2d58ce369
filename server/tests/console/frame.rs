//! The parts that all screens share: namespaces, times, errors, cookies, the menu and the auditing of live pages.

use reqwest::header::{COOKIE, LOCATION, ORIGIN, SET_COOKIE};
use serde_json::{Value, json};

use super::person::Page;
use super::shop::Shop;
use crate::support::{http_client, until, within};

#[tokio::test(flavor = "multi_thread")]
async fn errors_name_their_cause_and_keep_the_input() {
    let shop = Shop::start().await;
    let tenant = shop.person("tenant").await;
    for screen in ["tonight", "sales", "import", "campaign", "pause"] {
        let page = tenant.open(&format!("{screen}?ns=other")).await;
        assert_eq!((page.status, page.forms.len()), (403, 2), "{screen} has only the sign-out and the search");
        page.assert_shows(&["in the namespace other", "these namespaces: mall"], &["did not answer", "PERMISSION"]);
        assert_eq!(tenant.open(page.href("Go to the first screen")).await.status, 200);
    }
    let forged = tenant.open("pause").await.post_form("pause").with("ns", "other").with("reason", "by mistake");
    tenant.submit(&forged).await.assert_shows(&["in the namespace other"], &["did not answer"]);

    let operator = shop.person("operator").await;
    let page = operator.open("tonight?ns=No+Such").await;
    page.assert_shows(&["Namespace: Enter up to", "small letters"], &["did not answer", "INVALID_FIELD"]);
    operator.open("trigger?id=nothing").await.assert_shows(&["Not found", "namespace default"], &["NOT_FOUND"]);

    // After the confirmation, it is the API that rejects the id.
    let marketer = shop.person("marketer").await;
    let mut form = marketer.open("campaign?lang=ko").await.post_form("campaign").and("confirmed", "yes");
    let times = [("opens_at", "2027-03-01 12:00"), ("closes_at", "2027-03-02 12:00")];
    for (name, value) in [("id", "spring"), ("title", "봄 쿠폰"), ("stock", "10")].into_iter().chain(times) {
        form = form.with(name, value);
    }
    for (name, value, error) in [
        ("id", "봄", "영문, 숫자, 하이픈(-), 밑줄(_)만 써서 24자 이내로 입력하세요."),
        ("user_limit", "101", "1부터 100까지의 정수를 입력하세요."),
        ("stock", "10,000,001", "0부터 10,000,000까지의 정수를 입력하세요."),
        ("title", &"가".repeat(101), "100자 이내로 입력하세요."),
        ("closes_at", "2027-03-02", "시각도 입력하세요."),
    ] {
        let page = marketer.submit(&form.clone().with(name, value)).await;
        assert!(error_at(&page, name).starts_with(error), "{name}: {}", page.text);
        assert_eq!((page.status, page.post_form("campaign").value(name)), (400, value));
        page.assert_shows(&[], &["expected", "sale."]);
    }
    let page = marketer.open("bulk?topic=points&action=cancel").await;
    page.assert_shows(&["다음 토픽만 사용할 수 있습니다: campaign.*"], &["limited to"]);
    let page = shop.person("support").await.open("gift?id=nothing&lang=ko").await;
    page.assert_shows(&["찾을 수 없습니다", "ID를 확인해 주세요"], &["not found", "NOT_FOUND"]);
}

fn error_at<'a>(page: &'a Page, name: &str) -> &'a str {
    let (_, rest) = page.html.split_once(&format!("id=\"field-{name}-error\">")).expect("the field is shown");
    rest.split('<').next().unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_time_with_no_meaning_or_two_is_rejected() {
    let shop = Shop::start().await;
    shop.schedule("mail", 1, json!({ "topic": "mail", "when": { "after": "1d" } })).await;
    let person = shop.person("operator").await;
    person.open("settings?zone=America/New_York").await;
    let url = "trigger-change?id=mail-0&action=move";
    let form = person.open(url).await.post_form("trigger-change");
    for (due, error) in [
        ("2027-03-14 02:30", "skip it. Enter another, such as 2027-03-14 01:30 or 2027-03-14 03:30."),
        ("2027-11-07 01:30", "Enter 2027-11-07T01:30-04:00 for the first, or 2027-11-07T01:30-05:00 for the second."),
        ("2027-11-07", "Add a time of day."),
    ] {
        let page = person.submit(&form.clone().with("due", due)).await;
        assert!(error_at(&page, "due").contains(error), "{due}: {}", page.text);
        assert_eq!(page.post_form("trigger-change").value("due"), due);
    }
    let confirmation = person.submit(&form.with("due", "2027-11-07T01:30-05:00")).await;
    person.submit(&confirmation.post_form("trigger-change")).await;
    assert_eq!(shop.api("GET triggers/mail-0", Value::Null).await["due"], "2027-11-07T06:30:00Z");
    assert_eq!(person.open(url).await.post_form("trigger-change").value("due"), "2027-11-07T01:30-05:00");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_menu_has_the_screens_of_the_role_with_their_counts() {
    let shop = Shop::start().await;
    shop.schedule("later", 3, json!({ "topic": "mail", "when": { "after": "1d" } })).await;
    shop.schedule("now", 2, json!({ "topic": "mail", "when": { "after": "0s" } })).await;
    shop.work("mail", 2, json!({ "fail": { "error": "no balance" } })).await;
    for (key, expected) in [
        ("operator", "Tonight Triggers3 Series Attention2 Import Campaigns Cluster Audit log Sales Customers"),
        ("tenant", "Tonight Triggers Series Attention Import Campaigns Sales Customers"),
        ("reader", "Tonight Campaigns Cluster Sales"),
        ("inspector", "Tonight Triggers3 Series Attention2 Campaigns Cluster Sales"),
        ("marketer", "Sales Import Campaigns"),
        ("support", "Customers"),
    ] {
        let person = shop.person(key).await;
        let menu = async || {
            let page = person.open("header").await;
            let names = page.links.into_iter().skip(1).map(|(name, _)| name).take_while(|name| name != "한국어");
            (names.collect::<Vec<_>>().join(" ") == expected).then_some(())
        };
        until(menu).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sign_in_ends_after_twelve_hours() {
    let shop = Shop::start().await;
    let person = shop.person("operator").await;
    shop.world.advance(12 * 3_600 - 1).await;
    let page = person.open("pause").await;
    assert!(page.html.contains("data-expires-in=\"1\""), "{}", page.html);
    shop.world.advance(1).await;
    let rejected = person.submit(&page.post_form("pause").with("reason", "too late")).await;
    rejected.assert_shows(&["Your sign-in has ended", "was not accepted"], &[]);
    assert!(person.open("tonight").await.url.starts_with("sign-in"));
    shop.person("operator").await.open("tonight").await.assert_shows(&[], &["too late"]);
}

/// The cookies that a browser keeps for one host, whatever the port.
#[derive(Default)]
struct Jar(std::collections::BTreeMap<String, String>);

impl Jar {
    /// Returns the body, or the target of a redirection.
    async fn send(&mut self, request: reqwest::RequestBuilder) -> String {
        let cookies: Vec<_> = self.0.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let response = within(request.header(COOKIE, cookies.join("; ")).send()).await.expect("a response");
        for cookie in response.headers().get_all(SET_COOKIE) {
            let pair = cookie.to_str().expect("text").split(';').next().and_then(|pair| pair.split_once('='));
            self.0.extend(pair.map(|(name, value)| (name.to_owned(), value.to_owned())));
        }
        match response.headers().get(LOCATION) {
            Some(url) => url.to_str().expect("text").to_owned(),
            None => within(response.text()).await.expect("a body"),
        }
    }

    async fn get(&mut self, shop: &Shop, url: &str) -> String {
        self.send(client().get(url_of(shop, url))).await
    }

    async fn post(&mut self, shop: &Shop, screen: &str, fields: &str) {
        let page = self.get(shop, if screen == "sign-in" { screen } else { "header" }).await;
        let csrf = &page.split_once("name=\"csrf\" value=\"").expect("a form").1[..64];
        let request = client().post(url_of(shop, screen)).body(format!("csrf={csrf}&{fields}"));
        let origin = format!("http://{}", shop.world.one.server.addresses().client);
        assert!(!self.send(request.header(ORIGIN, origin)).await.contains("<html"), "{screen} failed");
    }
}

fn client() -> reqwest::Client {
    // This installs the TLS provider.
    http_client();
    reqwest::Client::builder().redirect(reqwest::redirect::Policy::none()).build().expect("a client")
}

fn url_of(shop: &Shop, url: &str) -> String {
    format!("http://{}/console/{url}", shop.world.one.server.addresses().client)
}

#[tokio::test(flavor = "multi_thread")]
async fn two_clusters_on_one_host_keep_their_own_sign_ins_and_notices() {
    let (live, staging) =
        tokio::join!(Shop::start(), Shop::start_with(|config| config.cluster_name = "staging".into()));
    let mut jar = Jar::default();
    jar.post(&live, "sign-in", "id=operator&secret=s&lang=en").await;
    assert!(jar.get(&staging, "header").await.starts_with("sign-in"));
    jar.post(&staging, "sign-in", "id=support&secret=s").await;

    jar.post(&live, "pause", "reason=test").await;
    let (other, own) = (jar.get(&staging, "header").await, jar.get(&live, "header").await);
    assert!(other.contains("<strong>support</strong>") && !other.contains("notice good"), "{other}");
    assert!(own.contains("<strong>operator</strong>") && own.contains("notice good"), "{own}");

    jar.post(&staging, "sign-out", "").await;
    assert!(jar.get(&staging, "header").await.starts_with("sign-in"));
    assert!(jar.get(&live, "header").await.contains("<strong>operator</strong>"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refresh_skips_the_audit_log_only_for_a_page_that_is_in_it() {
    let shop = Shop::start().await;
    shop.schedule("mail", 2, json!({ "topic": "mail", "when": { "after": "1d" } })).await;
    let mut jar = Jar::default();
    jar.post(&shop, "sign-in", "id=operator&secret=s").await;
    let page = jar.get(&shop, "trigger?id=mail-0&lang=en&ns=default").await;
    assert!(
        page.contains("data-refresh=\"trigger?ns=default&#38;id=mail-0\"") && page.contains("id=\"refreshes\""),
        "{page}"
    );
    assert!(!jar.get(&shop, "settings").await.contains("id=\"refreshes\""));
    for id in ["mail-0", "mail-0", "mail-1", "mail-1"] {
        jar.send(client().get(url_of(&shop, &format!("trigger?id={id}"))).header("console-refresh", "1")).await;
    }
    // This entry follows all others.
    jar.post(&shop, "pause", "reason=last").await;
    let entries = until(async || {
        let entries = shop.api("GET /v1/audit?pageSize=1000", Value::Null).await["entries"].as_array()?.clone();
        entries.iter().any(|entry| entry["reason"] == "last").then_some(entries)
    })
    .await;
    let reads = |id| {
        let is_about = |entry: &&Value| entry["subject"].as_str().is_some_and(|subject| subject.contains(id));
        entries.iter().filter(|entry| entry["keyId"] == "operator" && entry["method"] == "Get").filter(is_about).count()
    };
    assert_eq!((reads("mail-0"), reads("mail-1")), (1, 1), "{entries:?}");
}
