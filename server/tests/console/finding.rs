//! Finding a job: the search box, the tabs, a job's page, the results of a series, and what an inspector sees.

use serde_json::{Value, json};

use super::person::{Page, Person};
use super::shop::Shop;
use super::triggers::prefixes;
use crate::support::until;

fn job(topic: &str, after: &str, labels: Value) -> Value {
    json!({ "topic": topic, "labels": labels, "payloadText": "hello", "when": { "after": after } })
}

async fn search(person: &Person, text: &str) -> Page {
    person.submit(&person.open("header").await.get_form("search").with("q", text)).await
}

fn is_live(page: &Page) -> bool {
    !page.html.contains("data-refresh=\"\"")
}

#[tokio::test(flavor = "multi_thread")]
async fn one_box_finds_an_id_a_topic_a_series_or_labels() {
    let shop = Shop::start().await;
    shop.schedule("sent", 2, job("mail", "0s", json!({ "customer": "42", "name": "김 보신" }))).await;
    shop.schedule("other", 1, job("mail", "0s", json!({ "customer": "42" }))).await;
    shop.work("mail", 3, json!({ "success": {} })).await;
    shop.schedule("customer=7", 1, job("mail", "1h", json!({ "customer": "42" }))).await;
    shop.api("PUT series/nightly", json!({ "every": "86400s", "trigger": { "topic": "settle" } })).await;
    shop.api("PATCH /v1/namespaces/outlet/topics/mail", json!({})).await;
    let operator = shop.person("operator").await;
    for (text, url) in [
        ("\u{200b} sent-0 ", "trigger?ns=default&id=sent-0"),
        ("customer=7-0", "trigger?ns=default&id=customer%3D7-0"),
        ("mail", "topic?ns=default&topic=mail"),
        ("nightly", "series-results?ns=default&id=nightly"),
        ("", "triggers?ns=default"),
    ] {
        assert_eq!(search(&operator, text).await.url, url);
    }

    shop.api("PUT series/mail", json!({ "every": "86400s", "trigger": { "topic": "mail" } })).await;
    let choice = search(&operator, "mail").await;
    assert_eq!(choice.href("Topic mail"), "topic?ns=default&topic=mail");
    assert_eq!(choice.href("Series mail"), "series-results?ns=default&id=mail");

    let sent = search(&operator, "customer=42").await;
    assert_eq!(search(&operator, "42").await.href("customer=42"), sent.url);
    assert_eq!(prefixes(&sent).len(), 3);
    assert!(!is_live(&sent) && !is_live(&operator.open(sent.href("Not ended")).await));
    assert_eq!(prefixes(&operator.open(sent.href("Not ended")).await), ["customer=7"]);
    assert_eq!(prefixes(&operator.open(sent.href("name=김 보신")).await), ["sent"; 2]);

    let both = search(&operator, "customer=42, name=\"김 보신\"").await;
    assert_eq!(prefixes(&both), ["sent"; 2]);
    assert_eq!(both.get_form("search").value("q"), "customer=42 name=\"김 보신\"");
    assert_eq!(prefixes(&operator.submit(&both.get_form("triggers")).await), ["sent"; 2]);
    assert_eq!(operator.open("triggers?label=a%3D1&label=a%3D2").await.status, 400);

    for text in ["<b>nothing", "customer=43"] {
        let empty = search(&operator, text).await;
        empty.assert_shows(&["Search another namespace outlet"], &[]);
        assert_eq!(operator.open(empty.href("outlet")).await.get_form("search").value("q"), text);
        assert!(!empty.html.contains("<b>"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_label_is_found_by_the_text_that_was_stored() {
    let shop = Shop::start().await;
    let decomposed = "\u{1100}\u{1175}\u{11b7}";
    let names = [("composed", "김", "김 "), ("decomposed", decomposed, decomposed), ("spaced", "김 ", "\"김 \"")];
    for (prefix, stored, _) in names {
        shop.schedule(prefix, 1, job("mail", "0s", json!({ "name": stored }))).await;
    }
    shop.work("mail", 3, json!({ "success": {} })).await;
    let operator = shop.person("operator").await;
    for (prefix, _, typed) in names {
        let found = search(&operator, &format!("name={typed}")).await;
        assert_eq!(prefixes(&found), [prefix]);
        assert_eq!(prefixes(&operator.open(found.href("name=")).await), [prefix]);
        assert_eq!(prefixes(&operator.submit(&found.get_form("triggers")).await), [prefix]);
        assert_eq!(prefixes(&operator.submit(&found.get_form("search")).await), [prefix]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_bulk_change_reaches_beyond_its_list() {
    let shop = Shop::start().await;
    shop.schedule("failing", 1, job("mail", "0s", json!({}))).await;
    shop.work("mail", 1, json!({ "retry": { "error": "busy", "retryAfter": "600s" } })).await;
    let operator = shop.person("operator").await;
    operator.open("triggers?topic=mail").await.assert_shows(&["Change all"], &[]);
    let list = operator.open("triggers?topic=mail&state=RETRYING").await;
    assert_eq!(prefixes(&list), ["failing"]);
    let forced = operator.open("bulk?topic=mail&state=RETRYING&action=cancel").await;
    assert_eq!(forced.status, 400, "{}", forced.text);
    forced.assert_shows(&[], &["Cancel 1 trigger"]);

    let preview = operator.submit(&operator.open(list.href("Change all")).await.get_form("bulk")).await;
    let done = operator.submit(&preview.post_form("bulk").with("reason", "repaired")).await;
    done.assert_shows(&["Retrying 1 trigger now"], &[]);
}

/// Fails if the link of the list, the form of the filter or the confirmation loses one of the labels.
#[tokio::test(flavor = "multi_thread")]
async fn a_bulk_change_by_two_labels_reaches_only_the_jobs_with_both() {
    let shop = Shop::start().await;
    for (prefix, count, labels) in [
        ("both", 2, json!({ "a": "1", "b": "2" })),
        ("first", 1, json!({ "a": "1" })),
        ("second", 1, json!({ "b": "2" })),
        ("other", 1, json!({ "a": "1", "b": "3" })),
    ] {
        shop.schedule(prefix, count, job("mail", "1h", labels)).await;
    }
    let operator = shop.person("operator").await;
    let first_label_cleared = operator.open("bulk?label=&label=b%3D2&action=cancel").await;
    first_label_cleared.assert_shows(&["Cancel 3 triggers"], &[]);

    let list = operator.open("triggers?label=a%3D1&label=b%3D2").await;
    let filter = operator.open(list.href("Change all that match")).await.get_form("bulk");
    let preview = operator.submit(&filter.with("action", "cancel")).await;
    preview.assert_shows(&["Cancel 2 triggers"], &[]);
    let done = operator.submit(&preview.post_form("bulk").with("reason", "wrong list")).await;
    done.assert_shows(&["Cancelled 2 triggers"], &[]);

    let scheduled = operator.open("triggers?topic=mail&state=SCHEDULED").await;
    let mut left = prefixes(&scheduled);
    left.sort_unstable();
    assert_eq!(left, ["first", "other", "second"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_count_of_a_tab_is_the_length_of_its_list() {
    let shop = Shop::start().await;
    for (prefix, count, outcome) in [
        ("done", 1, json!({ "success": {} })),
        ("again", 2, json!({ "retry": { "error": "HTTP 503\n\tat Mailer.send", "retryAfter": "600s" } })),
        ("dead", 3, json!({ "fail": { "error": "no balance" } })),
    ] {
        shop.schedule(prefix, count, job("mail", "0s", json!({}))).await;
        shop.work("mail", count, outcome).await;
    }
    shop.schedule("busy", 1, job("mail", "0s", json!({}))).await;
    let poll = json!({ "executor": "mailer-7", "topics": ["mail"], "max": 1, "wait": "0.2s" });
    until(async || shop.api("POST work/poll", poll.clone()).await["deliveries"].get(0).cloned()).await;
    shop.api("PATCH topics/push", json!({})).await;
    shop.api("POST topics/push/pause", json!({})).await;
    shop.schedule("held", 4, job("push", "0s", json!({}))).await;

    let operator = shop.person("operator").await;
    for (filter, counts) in [("", [7, 1, 2, 3]), ("topic=push", [4, 0, 0, 0])] {
        let names = ["Not ended", "Running", "Retrying", "Dead letters"];
        let tabs: Vec<_> = names.iter().zip(counts).map(|(name, count)| format!("{name} {count}")).collect();
        let page = operator.until_shows(&format!("triggers?{filter}"), &(tabs.join(" ") + " Completed All")).await;
        for (tab, count) in tabs.iter().zip(counts) {
            let list = operator.open(page.href(tab)).await;
            assert_eq!((prefixes(&list).len(), is_live(&list)), (count, true), "{tab}: {}", list.text);
        }
    }
    for filter in ["label=a%3D1", "from=2027-01-01+00:00", "blocked=yes", "error=x"] {
        let page = operator.open(&format!("triggers?{filter}")).await;
        page.assert_shows(&["Not ended Running Retrying Dead letters Completed All"], &[]);
    }
    let retrying = operator.open("triggers?state=RETRYING").await;
    retrying.assert_shows(&["again-0 Retrying mail retry in 10 minutes 1× HTTP 503"], &["Mailer.send"]);
    let listed = shop.api("GET triggers?retrying=true&withTotal=true", Value::Null).await;
    assert_eq!((listed["triggers"].as_array().unwrap().len(), &listed["total"]["count"]), (2, &json!("2")));

    let page = operator.open(retrying.href("again-0")).await;
    page.assert_shows(&["Cancel trigger Last error HTTP 503 at Mailer.send It is retried"], &[]);
    assert!(page.html.contains("HTTP 503\n\tat Mailer.send</pre>"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_series_shows_its_runs_and_the_dates_that_it_left_out() {
    let shop = Shop::start().await;
    let series = json!({ "cron": "30 2 * * *", "timeZone": "Asia/Seoul", "trigger": { "topic": "settle" } });
    shop.api("PUT series/nightly", series).await;
    shop.api("POST series/nightly/exclude", json!({ "localTime": "2027-02-15" })).await;
    shop.api("PATCH topics/settle", json!({})).await;
    for (days, outcome) in [(1, json!({ "fail": { "error": "deadlock\nfound" } })), (2, json!({ "success": {} }))] {
        shop.advance_between_polls("settle", days * 86_400).await;
        shop.work("settle", 1, outcome).await;
    }
    let operator = shop.person("operator").await;
    let list = operator.until_shows("series", "settle 1").await;
    let page = operator.open(list.href("nightly")).await;
    let results = [
        "2027-02-16 02:30 KST Completed 0 ms",
        "2027-02-15 02:30 KST Left out excluded",
        "2027-02-14 02:30 KST Dead letter 0 ms 1× deadlock",
    ];
    page.assert_shows(&[&results.join(" "), "Next 2027-02-17 02:30 KST · 2027-02-18", "7 days"], &["found"]);
    assert!(!is_live(&page));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_inspector_sees_every_screen_of_jobs_without_an_action() {
    let shop = Shop::start().await;
    shop.api("PUT series/nightly", json!({ "every": "86400s", "trigger": { "topic": "mail" } })).await;
    for (prefix, outcome) in [("dead", "fail"), ("again", "retry")] {
        shop.schedule(prefix, 1, job("mail", "0s", json!({ "customer": "42" }))).await;
        shop.work("mail", 1, json!({ outcome: { "error": "no balance", "retryAfter": "600s" } })).await;
    }
    // The second key asks right after the first, while the panels are cached.
    for (key, sees_content) in [("inspector", true), ("helpdesk", false)] {
        let person = shop.person(key).await;
        let mut unvisited = vec!["tonight?ns=default".to_owned()];
        let mut pages = std::collections::BTreeMap::new();
        while let Some(url) = unvisited.pop() {
            // Filters and times make endless combinations.
            let is_plain = ["lang=", "remember=", "from=", "to=", "#"].iter().all(|part| !url.contains(part));
            if is_plain && !pages.contains_key(&url) {
                let page = person.open(&url).await;
                assert!(page.status == 200 && !page.html.contains("data-failed"), "{key} {url}: {}", page.text);
                assert!(page.forms.iter().all(|form| !form.is_post || form.action == "sign-out"), "{url}");
                unvisited.extend(page.links.iter().map(|(_, url)| url.clone()));
                pages.insert(url, page);
            }
        }
        for screen in ["tonight", "topic", "trigger", "triggers", "dead-letters"] {
            let mut texts = pages.iter().filter(|(url, _)| url.starts_with(&format!("{screen}?"))).peekable();
            assert!(texts.peek().is_some(), "{screen}");
            assert_eq!(texts.any(|(_, page)| page.html.contains("no balance")), sees_content, "{key} {screen}");
        }
        assert_eq!(pages.values().any(|page| page.html.contains("hello")), sees_content);
        for screen in ["pause", "bulk", "trigger-change", "selected", "series-run", "audit", "customers", "import"] {
            assert_eq!(person.open(screen).await.status, 403, "{screen}");
        }
    }
}
