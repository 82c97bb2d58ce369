//! Job history: searches among ended triggers, running work, failures, "Run again" and the runs of a series.

use serde_json::{Value, json};

use super::shop::Shop;
use super::triggers::prefixes;
use crate::support::until;

fn job(topic: &str, customer: &str, after: &str) -> Value {
    json!({ "topic": topic, "labels": { "customer": customer }, "payloadText": "hello", "when": { "after": after } })
}

async fn complete(shop: &Shop, prefix: &str, count: usize, topic: &str, customer: &str) {
    shop.schedule(prefix, count, job(topic, customer, "0s")).await;
    shop.work(topic, count, json!({ "success": {} })).await;
    shop.world.advance(60).await;
}

async fn keep(shop: &Shop, topic: &str, level: &str) {
    let limits = json!({ "history": format!("HISTORY_LEVEL_{level}") });
    shop.api(&format!("PATCH topics/{topic}"), json!({ "limits": limits })).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_by_label_finds_ended_triggers_and_names_what_it_has_not_searched() {
    let shop = Shop::start().await;
    complete(&shop, "old", 50, "mail", "<b>42").await;
    complete(&shop, "other", 1, "mail", "43").await;
    complete(&shop, "new", 2, "mail", "<b>42").await;
    shop.schedule("future", 1, job("mail", "<b>42", "1h")).await;
    let operator = shop.person("operator").await;
    let pending = operator.open("triggers?label=customer%3D%3Cb%3E42").await;
    assert_eq!(prefixes(&pending), ["future"]);

    let first = operator.open(pending.href("All")).await;
    assert_eq!(prefixes(&first), [vec!["new"; 2], vec!["old"; 48]].concat());
    first.assert_shows(&["At least 50 triggers", "Page 1 has searched as far as 2027-02-13 12:00"], &[]);
    let last = operator.open(first.href("Next page")).await;
    assert_eq!(prefixes(&last), ["old"; 2]);
    last.assert_shows(&["customer=<b>42", "future were not searched"], &["unfinished", "may be missing", "Change all"]);
    assert!(!last.html.contains("<b>"));
    assert_eq!(prefixes(&operator.open(first.href("Search them")).await), ["future"]);
    let with_end = operator.open(&format!("{}&to=2028-01-01+00:00", first.url)).await;
    with_end.assert_shows(&["future-0"], &["not searched"]);
    let bulk = operator.open(with_end.href("Change all")).await.get_form("bulk").with("action", "cancel");
    operator.submit(&bulk).await.assert_shows(&["This changes 1 trigger"], &["old-", "new-"]);

    let search = "triggers?label=customer%3D44&state=UNSPECIFIED";
    operator.open(search).await.assert_shows(&["No trigger matches"], &["may be missing"]);
    operator.open(&format!("{search}&order=newest")).await.assert_shows(&["part that was searched"], &["No trigger m"]);
    keep(&shop, "push", "NONE").await;
    complete(&shop, "lost", 1, "push", "44").await;
    let none = ["No trigger matches", "0 triggers"];
    operator.open(search).await.assert_shows(&["may be missing", "push: ended triggers keep no labels"], &none);
    operator.open("trigger?id=lost-0").await.assert_shows(&["Labels (not kept)"], &[]);
    keep(&shop, "push", "LABELS").await;
    operator.open(search).await.assert_shows(&["push: triggers that ended before 2027-02-13 12:04"], &["No trigger m"]);

    for topic in (1..=6).map(|number| format!("sms{number}")) {
        keep(&shop, &topic, "NONE").await;
        complete(&shop, &topic, 1, &topic, "44").await;
    }
    operator.open(search).await.assert_shows(&["sms4: ended", "Other topics with missing labels: 2"], &["sms5: ended"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn failures_outlast_a_requeue_and_running_work_names_its_executor() {
    let shop = Shop::start().await;
    shop.schedule("job", 1, job("mail", "42", "0s")).await;
    for round in 1..=12 {
        shop.work("mail", 1, json!({ "fail": { "error": format!("<b>error {round}.") } })).await;
        shop.world.advance(60).await;
        shop.api("POST dead-letters/job-0/requeue", json!({})).await;
    }
    let poll = json!({ "executor": "mailer-7", "topics": ["mail"], "max": 1, "wait": "0.2s" });
    until(async || shop.api("POST work/poll", poll.clone()).await["deliveries"].get(0).cloned()).await;
    shop.schedule("waiting", 1, job("mail", "42", "0s")).await;

    let operator = shop.person("operator").await;
    let list = operator.open("triggers?topic=mail&state=RUNNING").await;
    list.assert_shows(&["job-0 Running", "mailer-7, at least since 2027-02-13 12:12"], &["waiting-0", "Change all"]);
    let page = operator.open(list.href("job-0")).await;
    let first = "12:00 KST Dead letter 1 test 0 ms <b>error 1. 2027-02-13 12:01 KST Requeued 2027-02-13 12:03 KST Dead";
    let last =
        "12:12 KST Requeued 2027-02-13 12:12 KST Fired 2027-02-13 12:12 KST Running 1 mailer-7 Failures not kept 2";
    page.assert_shows(&[first, last], &["Run again"]);
    assert!(!page.html.contains("<b>"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trigger_runs_again_once_for_each_form_if_its_payload_was_kept() {
    let shop = Shop::start().await;
    keep(&shop, "mail", "FULL").await;
    complete(&shop, "job", 1, "mail", "42").await;
    let operator = shop.person("operator").await;
    operator.open("topic?topic=mail").await.assert_shows(&["History level full"], &[]);
    let page = operator.open("trigger?id=job-0").await;
    page.assert_shows(&["Payload hello"], &[]);
    let form = operator.open(page.href("Run again")).await.post_form("run-again");
    let copy = operator.submit(&form).await;
    copy.assert_shows(&["{job-0}-again-", "customer=42", "Payload hello"], &["Run again"]);
    shop.work("mail", 1, json!({ "success": {} })).await;
    // A further field makes the node run the form again, as another node would.
    assert_eq!(operator.submit(&form.and("again", "yes")).await.url, copy.url);

    let form = operator.open(page.href("Run again")).await.post_form("run-again");
    operator.submit(&form.clone().with("generation", "1")).await.assert_shows(&["changed meanwhile"], &[]);
    keep(&shop, "mail", "LABELS").await;
    operator.open(&page.url).await.assert_shows(&["It was not kept", "customer=42"], &["Run again", "hello"]);
    operator.submit(&form).await.assert_shows(&["The payload was not kept"], &[]);
    operator.open("triggers?topic=mail&state=UNSPECIFIED").await.assert_shows(&["2 triggers"], &[]);
    operator.submit(&form.and("lang", "ko")).await.assert_shows(&["페이로드가 보관되지 않았습니다"], &[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_series_shows_its_last_result_and_leads_to_its_runs() {
    let shop = Shop::start().await;
    shop.api("PATCH topics/mail", json!({ "limits": { "retention": "3600s" } })).await;
    let mut series = json!({ "cron": "0 0 1 1 *", "timeZone": "Asia/Seoul", "trigger": { "topic": "mail" } });
    shop.api("PUT series/yearly", series.clone()).await;
    let operator = shop.person("operator").await;
    let list = operator.open("series").await;
    list.assert_shows(&["Active No scheduled run yet"], &[]);
    let new_form = async || operator.open(list.href("Run now")).await.post_form("series-run");

    let form = new_form().await;
    let first = operator.submit(&form).await;
    first.assert_shows(&["The run has started"], &[]);
    let skipped = operator.submit(&new_form().await).await;
    skipped.assert_shows(&["Nothing was started"], &[]);
    assert_eq!(skipped.href("Open"), first.url);
    shop.work("mail", 1, json!({ "retry": { "error": "busy", "retryAfter": "30s" } })).await;
    assert_eq!(operator.open("series").await.href("Retrying"), first.url);
    shop.advance_between_polls("mail", 60).await;
    shop.work("mail", 1, json!({ "fail": { "error": "broken" } })).await;
    assert_eq!(operator.submit(&form.and("again", "yes")).await.url, first.url);
    assert_eq!(operator.open("series").await.href("Dead letter"), first.url);

    shop.world.advance(60).await;
    let second = operator.submit(&new_form().await).await;
    shop.work("mail", 1, json!({ "success": {} })).await;
    assert_eq!(operator.open("series").await.href("Completed"), second.url);
    let runs = operator.open(list.href("yearly")).await;
    let urls: Vec<_> = runs.links.iter().map(|(_, url)| url).filter(|url| url.starts_with("trigger?")).collect();
    assert_eq!(urls, [&second.url, &first.url]);
    shop.world.advance(2 * 3_600).await;
    operator.until_shows("series", "Past its retention").await;

    series["overlap"] = json!("OVERLAP_BUFFER_ONE");
    shop.api("PUT series/yearly", series).await;
    for notice in ["The run has started", "starts when this one has ended"] {
        operator.submit(&new_form().await).await.assert_shows(&[notice], &[]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_error_of_a_topic_names_the_executor_that_reported_it() {
    let shop = Shop::start().await;
    shop.schedule("job", 1, job("mail", "42", "0s")).await;
    let poll = json!({ "executor": "mailer-7", "topics": ["mail"], "max": 1, "wait": "0.2s" });
    let delivery = until(async || shop.api("POST work/poll", poll.clone()).await["deliveries"].get(0).cloned()).await;
    let mut outcome = json!({ "retry": { "error": "no access to order 1234567", "retryAfter": "30s" } });
    for field in ["id", "generation", "attempt", "token"] {
        outcome[field] = delivery[field].clone();
    }
    shop.api("POST work/complete", json!({ "executor": "mailer-7", "outcomes": [outcome] })).await;
    for outcome in [json!({ "retry": { "error": "busy", "retryAfter": "30s" } }), json!({ "success": {} })] {
        shop.advance_between_polls("mail", 60).await;
        shop.work("mail", 1, outcome).await;
    }

    let operator = shop.person("operator").await;
    for (error, executor) in [("no access", "mailer-7"), ("busy", "test")] {
        let page = operator.until_shows("topic?topic=mail", &format!("job-0 {executor}")).await;
        let row = page.html.split("<tr").find(|row| row.contains(error)).unwrap();
        assert!(row.contains(&format!(">{executor}<")), "{row}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_audit_log_finds_who_cancelled_a_job() {
    let shop = Shop::start().await;
    shop.schedule("job", 2, job("mail", "42", "1h")).await;
    let operator = shop.person("operator").await;
    for id in ["job-0", "job-1"] {
        let page = operator.open(&format!("trigger-change?id={id}&action=cancel")).await;
        operator.submit(&page.post_form("trigger-change")).await;
    }
    let form = operator.open("audit").await.get_form("audit");
    let found = operator.submit(&form.clone().with("words", "JOB-1 abort")).await;
    found.assert_shows(&["operator Abort", "id=job-1"], &["job-0", "operator Get", "SignIn"]);
    operator.submit(&form.with("words", "job-2")).await.assert_shows(&["No entry matches"], &["Next page"]);

    let linked = operator.open(operator.open("trigger?id=job-1").await.href("who cancelled")).await;
    linked.assert_shows(&["operator Abort", "id=job-1"], &["job-0"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rule_of_a_series_leads_to_the_days_of_its_calendars() {
    let shop = Shop::start().await;
    shop.api("PUT calendars/office", json!({ "days": [{ "date": "2027-12-31", "name": "Year-end" }] })).await;
    let mut series = json!({ "cron": "0 0 * * *", "timeZone": "Asia/Seoul", "trigger": { "topic": "mail" } });
    series["calendars"] = json!(["office", "kr-holidays"]);
    shop.api("PUT series/daily", series).await;
    let operator = shop.person("operator").await;
    let calendars = operator.open(operator.open("series").await.href("office")).await;
    calendars.assert_shows(&["office Date Name 2027-12-31 Year-end", "kr-holidays", "2027-03-01"], &[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_result_names_an_unused_topic_or_namespace() {
    let shop = Shop::start().await;
    shop.schedule("welcome", 1, job("mail", "42", "1h")).await;
    shop.api("PATCH /v1/namespaces/outlet/topics/mail", json!({ "limits": { "retention": "86400s" } })).await;
    let operator = shop.person("operator").await;
    for screen in ["triggers", "dead-letters"] {
        let page = operator.open(&format!("{screen}?topic=mial")).await;
        page.assert_shows(&[r#"The namespace default has no topic "mial"."#], &["Namespaces with"]);
    }
    for url in ["triggers?topic=mail&state=COMPLETED", "dead-letters", "trigger?id=nothing", "audit?ns=mall&words=x-y"]
    {
        operator.open(url).await.assert_shows(&[], &["has no topic"]);
    }
    let unused = "The namespace mall has no topics.";
    for url in ["triggers?", "trigger?id=welcome-0&", "dead-letters?", "series?", "topic?topic=mail&", "gift?id=g&"] {
        let page = operator.open(&format!("{url}ns=mall")).await;
        page.assert_shows(&[unused, "Namespaces with topics: default, outlet."], &[]);
    }
    let team = shop.person("team").await;
    team.open("triggers").await.assert_shows(&[unused, "Namespaces with topics: outlet."], &[]);
    shop.person("tenant").await.open("triggers").await.assert_shows(&[unused], &["Namespaces with"]);

    let settings = team.open("topic?topic=mail&ns=outlet").await;
    settings.assert_shows(&["An ended trigger keeps the retention that was set when it ended"], &["has no topic"]);
    team.open("triggers?lang=ko").await.assert_shows(&["네임스페이스 mall에는 토픽이 없습니다."], &[]);
}
