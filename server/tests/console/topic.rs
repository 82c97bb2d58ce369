//! The page of a topic, the figures of Tonight, and the forms that pause, resume and limit a topic.

use std::sync::atomic::{AtomicU32, Ordering};

use serde_json::{Value, json};

use super::person::Form;
use super::shop::Shop;
use crate::support::until;

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_shows_its_work_and_forgets_it_after_six_hours() {
    let shop = Shop::start().await;
    let (operator, reader) = (shop.person("operator").await, shop.person("reader").await);
    let activity = async || shop.api("GET topics/mail/activity", Value::Null).await;
    shop.schedule("due", 12, json!({ "topic": "mail", "when": { "after": "0s" } })).await;
    shop.schedule("later", 5, json!({ "topic": "mail", "when": { "after": "86400s" } })).await;
    until(async || {
        shop.world.advance(11).await;
        activity().await["steps"].as_array()?.iter().any(|step| step["waiting"] == "12").then_some(())
    })
    .await;
    shop.work("mail", 7, json!({ "success": {} })).await;
    for order in [1_234_567, 7_654_321, 5_555_555] {
        shop.work("mail", 1, json!({ "fail": { "error": format!("<b>no order {order}") } })).await;
    }

    let tonight = operator.until_shows("tonight", "Dead letters 3").await;
    assert_eq!(tonight.href("Dead letters 3"), "dead-letters?ns=default");
    assert!(tonight.links.contains(&("mail".into(), "topic?ns=default&topic=mail".into())));
    let page = operator.until_shows("topic?topic=mail", "<b>no order * 3").await;
    page.assert_shows(
        &["Completed 7", "Failed attempts 3", "Waiting 2", "Rate limit No limit", "Lease 30 seconds"],
        &[],
    );
    assert!(page.html.contains("The highest is 12") && !page.html.contains("<b>"));
    operator.open(page.href("Dead letters 3")).await.assert_shows(&["<b>no order *", "due-"], &["later-"]);
    assert!(!page.links.iter().any(|(text, _)| text.starts_with("Waiting")), "no list has only the waiting triggers");
    operator.open(page.href("Scheduled 5")).await.assert_shows(&["later-"], &["due-"]);
    operator.open(page.href("due-")).await.assert_shows(&["no order 5555555"], &[]);
    operator.open(page.href("Completed 7")).await.assert_shows(&["due-"], &["later-"]);
    for (_, href) in page.links.iter().filter(|(_, href)| href.starts_with("triggers?")) {
        operator.open(href).await.assert_shows(&["More filters"], &["Check your input"]);
    }
    reader.open("topic?topic=mail").await.assert_shows(&["Completed 7", "*** 3"], &["Change rate", "no order"]);
    operator.open("topic?topic=mail").await.assert_shows(&["no order"], &["***"]);
    for url in ["topic?topic=mial", "topic?topic=no%20name", "topic"] {
        reader.open(url).await.assert_shows(&["Unknown topic", "Show all topics"], &[]);
    }

    shop.work("mail", 2, json!({ "success": {} })).await;
    shop.world.advance(6 * 3_600 + 60).await;
    let later = activity().await.to_string();
    assert!(!later.contains("no order") && !later.contains("\"7\""), "{later}");
    let _streams = shop.world.one.work("mailer", "mail").await;
    reader.until_shows("topic?topic=mail", "mailer Connected Stream 0 2 / 2").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_without_an_executor_names_the_workers_that_were_meant_for_it() {
    let shop = Shop::start().await;
    for topic in ["stock-export", "stock-import"] {
        shop.schedule(topic, 1, json!({ "topic": topic, "when": { "after": "3600s" } })).await;
    }
    shop.api("PATCH /v1/namespaces/outlet/topics/stock-import", json!({})).await;
    let _misspelt = shop.world.one.work("exporter", "stock_export").await;
    let _of_another_topic = shop.world.one.work("importer", "stock-import").await;
    let operator = shop.person("operator").await;
    operator.until_shows("topic?ns=outlet&topic=stock-import", "importer subscribes to stock-import in another").await;
    let page = operator.until_shows("topic?topic=stock-export", "exporter subscribes to stock_export").await;
    page.assert_shows(&[], &["importer"]);
}

/// Returns a form as another node would receive it, which does not remember the first submission.
fn repeated(form: &Form) -> Form {
    static REPEATS: AtomicU32 = AtomicU32::new(0);
    form.clone().with("request", &format!("again-{}", REPEATS.fetch_add(1, Ordering::Relaxed)))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_form_never_undoes_a_later_change() {
    let shop = Shop::start().await;
    let operator = shop.person("operator").await;
    let topic = async || shop.api("GET topics/mail", Value::Null).await;
    shop.schedule("t", 1, json!({ "topic": "mail", "when": { "after": "3600s" } })).await;

    // The topic was never configured, so it has no version yet.
    let rate = operator.open("rate?topic=mail&back=topic").await.post_form("rate").with("rate_per_second", "10");
    assert_eq!(operator.submit(&rate).await.url, "topic?ns=default&topic=mail");
    operator.submit(&repeated(&rate)).await.assert_shows(&["limited to 10"], &[]);
    shop.api("PATCH topics/mail", json!({ "limits": { "ratePerSecond": 25 } })).await;
    let rejected = operator.submit(&rate).await;
    rejected.assert_shows(&["Its rate is 25 now"], &[]);
    assert_eq!(topic().await["limits"]["ratePerSecond"], 25);
    operator.submit(&rejected.post_form("rate")).await.assert_shows(&["limited to 10"], &[]);

    let form = operator.open("rate?topic=mail&back=topic").await.post_form("rate").with("rate_per_second", "7");
    operator.submit(&form.clone().with("target", "2d")).await.assert_shows(&["keep 5 minutes"], &["limited to 7"]);
    operator.submit(&form.with("target", "90s")).await.assert_shows(&["limited to 7", "target is 1 minute 30"], &[]);
    assert_eq!(topic().await["target"], "90s");

    for (typed, stored) in [("3m", json!("180s")), ("", json!("180s")), ("0", Value::Null)] {
        let form = operator.open("rate?topic=mail&back=topic").await.post_form("rate");
        let page = operator.submit(&form.with("skip_when_later_than", typed)).await;
        page.assert_shows(&["limited to 7"], &[]);
        assert_eq!(topic().await["limits"]["skipWhenLaterThan"], stored);
    }

    for (query, path) in [("?topic=mail", "topics/mail/"), ("", ""), ("?all=yes", "/v1/namespaces/*/")] {
        let colleague = async |action: &str| shop.api(&format!("POST {path}{action}"), json!({})).await;
        let pause = operator.open(&format!("pause{query}")).await.post_form("pause").with("reason", "wrong price");
        for form in [pause.clone(), repeated(&pause)] {
            operator.submit(&form).await.assert_shows(&["Paused "], &["Submit again"]);
        }
        assert_eq!(topic().await["pause"]["reason"], "wrong price");
        let resume = operator.open(&format!("resume{query}")).await.post_form("resume");
        for form in [resume.clone(), repeated(&resume)] {
            operator.submit(&form).await.assert_shows(&["Resumed "], &[]);
        }
        for form in [pause.clone(), repeated(&pause)] {
            operator.submit(&form).await.assert_shows(&["so it was not paused"], &[]);
        }
        assert!(topic().await["pause"].is_null());

        colleague("pause").await;
        let rejected = operator.submit(&resume).await;
        rejected.assert_shows(&["so it was not resumed"], &[]);
        assert!(!topic().await["pause"].is_null());
        operator.submit(&rejected.post_form("resume")).await.assert_shows(&["Resumed "], &[]);
    }
}
