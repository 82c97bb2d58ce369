//! The lists of triggers and dead letters, their selected rows, and a trigger's page.

use proto::payment::v1::PaymentState;
use serde_json::{Value, json};

use super::person::{Form, Page};
use super::shop::Shop;
use crate::world::reservation;

fn due(topic: &str, after: &str) -> Value {
    json!({ "topic": topic, "when": { "after": after } })
}

fn fail(error: &str) -> Value {
    json!({ "fail": { "error": error } })
}

/// Returns the ids of the triggers that a page links to, without their numbers.
pub fn prefixes(page: &Page) -> Vec<&str> {
    let ids = page.links.iter().filter(|(_, url)| url.starts_with("trigger?"));
    ids.map(|(id, _)| id.split('-').next().unwrap()).collect()
}

/// Returns the URL behind a count of dead letters.
fn figure<'a>(page: &'a Page, count: &str) -> &'a str {
    let found = page.links.iter().find(|(text, url)| text == count && url.starts_with("dead-letters?"));
    &found.unwrap_or_else(|| panic!("no figure {count}: {}", page.text)).1
}

/// Returns the form that a button sends after these rows were checked.
fn select(page: &Page, ids: &[&str], action: &str) -> Form {
    assert!(page.html.contains(&format!("name=\"action\" value=\"{action}\"")), "{action}: {}", page.text);
    let keys = page.html.split("name=\"id\" value=\"").skip(1).map(|rest| rest.split('"').next().unwrap());
    let keys: Vec<_> = keys.filter(|key| key.split_once(' ').is_some_and(|(id, _)| ids.contains(&id))).collect();
    assert_eq!(keys.len(), ids.len(), "{}", page.text);
    keys.into_iter().fold(page.get_form("selected").and("action", action), |form, key| form.and("id", key))
}

async fn state(shop: &Shop, id: &str) -> String {
    let trigger = shop.api(&format!("GET triggers/{id}"), Value::Null).await;
    trigger["state"].as_str().unwrap().trim_start_matches("TRIGGER_STATE_").to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_list_is_in_due_order_and_pages_in_both_directions() {
    let shop = Shop::start().await;
    shop.schedule("morning", 90, due("a.points", "18h")).await;
    shop.schedule("tonight", 20, due("z.coupon", "12h")).await;
    let operator = shop.person("operator").await;
    let first = operator.open("triggers?ns=default").await;
    assert_eq!(prefixes(&first), [vec!["tonight"; 20], vec!["morning"; 30]].concat());
    first.assert_shows(&["110 triggers, earliest first"], &["Previous page", "First page", "Change all"]);
    assert!(first.html.contains("<option value=\"z.coupon\""), "{}", first.html);
    let second = operator.open(first.href("Next page")).await;
    let third = operator.open(second.href("Next page")).await;
    third.assert_shows(&["110 triggers", "First page"], &["Next page"]);
    assert_eq!(prefixes(&third), ["morning"; 10]);
    assert_eq!([third.href("Previous page"), second.href("Previous page")], [&second.url, &first.url]);

    let long = operator.open(&format!("{}{}", second.url, "&before=old".repeat(100))).await;
    assert_eq!(long.href("Next page").matches("before=").count(), 20);
    for wrong in ["page=nothing", "state=LOST", "state=FIRED&error=x", "label=x", "order=x"] {
        let page = operator.open(&format!("triggers?{wrong}")).await;
        assert_eq!((page.status, prefixes(&page).len()), (400, 0), "{wrong}");
    }
    let unknown = operator.open("triggers?topic=typo").await;
    assert_eq!(unknown.get_form("triggers").value("topic"), "typo");

    shop.api("POST triggers/tonight-0/cancel", json!({})).await;
    for (query, bulk) in [
        ("topic=z.coupon", Some("bulk?ns=default&topic=z.coupon&state=OPEN")),
        ("topic=z.coupon&state=SCHEDULED", Some("bulk?ns=default&topic=z.coupon&state=SCHEDULED")),
        ("topic=z.coupon&state=CANCELLED", None),
        ("topic=typo", None),
    ] {
        let page = operator.open(&format!("triggers?{query}")).await;
        let link = page.links.iter().find(|(text, _)| text.contains("Change all"));
        assert_eq!(link.map(|(_, url)| url.as_str()), bulk, "{query}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_action_on_selected_rows_spares_what_has_changed_and_is_safe_to_repeat() {
    let shop = Shop::start().await;
    shop.schedule("job", 6, due("mail", "1h")).await;
    shop.schedule("slow", 2, due("mail", "0s")).await;
    shop.work("mail", 2, json!({ "retry": { "error": "busy", "retryAfter": "600s" } })).await;
    let operator = shop.person("operator").await;
    let postpone = async |id: &str| {
        shop.api(&format!("POST triggers/{id}/reschedule"), json!({ "when": { "after": "2h" } })).await;
    };
    let list = operator.open("triggers?topic=mail").await;
    operator.submit(&select(&list, &[], "cancel")).await.assert_shows(&["First select"], &[]);
    postpone("job-0").await;
    let confirmation = operator.submit(&select(&list, &["job-0", "job-1", "job-2"], "cancel")).await;
    confirmation.assert_shows(&["Cancel 2 triggers", "job-0 It has changed"], &[]);
    postpone("job-1").await;
    let results = operator.submit(&confirmation.post_form("selected")).await;
    results.assert_shows(&["Cancelled 1 trigger.", "job-1 Not changed", "job-2 Changed"], &["Send again"]);
    assert_eq!(results.href("Back to the list"), "triggers?ns=default&topic=mail");
    for (id, expected) in [("job-0", "SCHEDULED"), ("job-1", "SCHEDULED"), ("job-2", "CANCELLED"), ("slow-0", "FIRED")]
    {
        assert_eq!(state(&shop, id).await, expected, "{id}");
    }

    for (id, action, notice) in [
        ("job-3", "cancel", "Cancelled 1 trigger."),
        ("job-4", "run", "Made 1 trigger due now."),
        ("slow-0", "retry", "Made 1 trigger due now."),
        ("slow-1", "cancel", "Cancelled 1 trigger."),
    ] {
        let form = operator.submit(&select(&list, &[id], action)).await.post_form("selected");
        // A further field makes the node run the form again, as another node would.
        for form in [form.clone(), form.and("again", "yes")] {
            let done = operator.submit(&form).await;
            assert!(
                done.url == "triggers?ns=default&topic=mail" && done.text.contains(notice),
                "{action}: {}",
                done.text
            );
        }
    }
    shop.advance_between_polls("mail", 1).await;
    shop.work("mail", 2, json!({ "success": {} })).await;
    for (id, expected) in [("job-4", "COMPLETED"), ("slow-0", "COMPLETED"), ("slow-1", "ABORTED")] {
        assert_eq!(state(&shop, id).await, expected, "{id}");
    }

    let form = operator.submit(&select(&list, &["job-5"], "cancel")).await.post_form("selected");
    let many = (0..60).fold(form.clone(), |form, number| form.and("id", &format!("job-{number} 7")));
    for (form, status) in [(form.clone().with("id", "job-5 0"), 404), (form.with("action", "move"), 404), (many, 400)] {
        assert_eq!(operator.submit(&form).await.status, status);
    }
    assert_eq!(state(&shop, "job-5").await, "SCHEDULED");
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_are_chosen_by_error_and_time_of_death() {
    let shop = Shop::start().await;
    for (prefix, count, error) in [
        ("old", 2, "order 81234567 timed out"),
        ("gone", 3, "<b>gone</b>\n\tfor good"),
        ("outage", 4, "order 99887766 timed out"),
    ] {
        shop.schedule(prefix, count, due("hook", "0s")).await;
        shop.work("hook", count, fail(error)).await;
        shop.world.advance(3_600).await;
    }
    let operator = shop.person("operator").await;
    let attention = operator.until_shows("attention", "hook 9").await;
    let all = operator.open(figure(&attention, "9")).await;
    assert_eq!(prefixes(&all), [vec!["old"; 2], vec!["gone"; 3], vec!["outage"; 4]].concat());
    all.assert_shows(&["order * timed out hook 6 2027-02-13 12:00 KST 2027-02-13 14:00 KST", "9 triggers"], &[]);
    let searched = operator.submit(&all.get_form("dead-letters").with("error", "GONE")).await;
    assert_eq!(prefixes(&searched), ["gone"; 3]);
    operator.open(searched.href("Drop all")).await.assert_shows(&["Drop 3 triggers"], &[]);

    let group = operator.open(figure(&all, "6")).await;
    let outage = operator.submit(&group.get_form("dead-letters").with("died-from", "2027-02-13 12:30")).await;
    assert_eq!(prefixes(&outage), ["outage"; 4]);
    let preview = operator.open(outage.href("Requeue all")).await;
    operator
        .submit(&preview.post_form("bulk").with("reason", "back"))
        .await
        .assert_shows(&["Requeued 4 triggers"], &[]);

    let form = operator.submit(&select(&all, &["old-0", "outage-0"], "drop")).await.post_form("selected");
    assert_eq!(operator.submit(&form).await.status, 400, "a drop needs a reason");
    let left = operator.submit(&form.with("reason", "too old")).await;
    left.assert_shows(&["Dropped 1 trigger.", "old-1"], &["old-0"]);
    let form = operator.submit(&select(&left, &["old-1"], "requeue")).await.post_form("selected");
    assert_eq!(prefixes(&operator.submit(&form).await), ["gone"; 3]);
    assert_eq!(prefixes(&operator.open("triggers?state=DEAD_LETTERED").await), ["gone"; 3]);
    operator.open("trigger?id=old-0").await.assert_shows(&["Dropped"], &["Requeue", "Drop dead letter"]);
    let tenant = shop.person("tenant").await.open("dead-letters?ns=default").await;
    assert_eq!((tenant.status, tenant.text.contains("gone")), (403, false));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_payment_has_a_remedy_instead_of_a_requeue() {
    let shop = Shop::start().await;
    shop.world.put_product("coffee", 4_500).await;
    shop.world.reserve_until_payment_is(PaymentState::InProgress, reservation("g1")).await;
    shop.work("payment.confirm", 1, fail("no answer")).await;
    let operator = shop.person("operator").await;
    operator.until_shows("attention", "Drop all").await.assert_shows(&[], &["Requeue"]);
    let list = operator.open("dead-letters?topic=payment.confirm").await;
    list.assert_shows(&["Some cannot be requeued", "Drop all"], &["Requeue"]);
    let page = operator.open(list.href("bosingak.gift")).await;
    page.assert_shows(&["Settle its gift or order"], &["Requeue"]);
    assert_eq!(page.href("Gift g1"), "gift?ns=default&id=g1");
    let drop = page.href("Drop dead letter");
    let requeue = operator.open(&drop.replace("action=drop", "action=requeue")).await;
    assert!(requeue.text.contains("Settle its gift") && requeue.forms.iter().all(|it| it.action != "trigger-change"));
    let form = operator.open(drop).await.post_form("trigger-change").with("reason", "settled");
    operator.submit(&form).await.assert_shows(&["The dead letter is dropped"], &[]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_triggers_page_shows_its_timeline_its_json_and_its_campaign() {
    let shop = Shop::start().await;
    let payload = r#"{"z":9007199254740993,"a":["<b>"]}"#;
    let mut fields = due("mail", "0s");
    (fields["payloadText"], fields["labels"]) = (json!(payload), json!({ "campaign": "spring" }));
    shop.schedule("job", 1, fields).await;
    let operator = shop.person("operator").await;
    let page = operator.open("trigger?id=job-0").await;
    page.assert_shows(&[r#"{ "z": 9007199254740993, "a": [ "<b>" ] }"#], &["Failed"]);
    assert_eq!(
        [page.href("spring"), page.href("mail")],
        ["campaigns?ns=default&name=spring&topic=mail", "topic?ns=default&topic=mail"]
    );

    let retry = |error: &str| json!({ "retry": { "error": error, "retryAfter": "600s" } });
    for (outcome, shown) in [
        (retry("one"), "12:00 KST Failed 1 test 0 ms one 2027-02-13 12:10 KST Waiting 2"),
        (
            retry("two"),
            "Failed 1 test 0 ms one 2027-02-13 12:20 KST Failed 2 test 0 ms two 2027-02-13 12:30 KST Waiting 3",
        ),
        (json!({ "snooze": { "after": "600s" } }), "Failed 2 test 0 ms two 2027-02-13 12:50 KST Waiting 3 Snoozes 1"),
        (json!({ "success": {} }), "Failed 2 test 0 ms two 2027-02-13 13:00 KST Completed 3 test"),
    ] {
        shop.work("mail", 1, outcome).await;
        operator.open("trigger?id=job-0").await.assert_shows(&[shown], &[]);
        shop.advance_between_polls("mail", 1_200).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_triggers_page_counts_its_expired_leases() {
    let shop = Shop::start().await;
    shop.schedule("job", 1, due("mail", "0s")).await;
    let mut work = shop.world.one.work("doomed", "mail").await;
    futures::future::select_all(work.iter_mut().map(|stream| Box::pin(stream.deliveries()))).await;
    drop(work);
    shop.world.advance(600).await;
    let operator = shop.person("operator").await;
    operator.until_shows("trigger?id=job-0", "Expired leases 1").await;

    shop.work("mail", 1, fail("gone")).await;
    assert_eq!(shop.api("GET triggers/job-0", Value::Null).await["expiredLeases"], 1);
    let page = operator.open("trigger?id=job-0").await;
    page.assert_shows(
        &["Failed 1 doomed", "Dead letter 2 test 0 ms gone Expired leases 1", "It is empty."],
        &["Snoozes", "not kept"],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_repeat_does_not_undo_a_later_pause_or_resume_of_a_series() {
    let shop = Shop::start().await;
    // This node has no replica of the series.
    let id = (0..).map(|number| format!("daily-{number}")).find(|id| shop.world.one.partition_of(id).number() > 0);
    let id = id.unwrap();
    shop.api(&format!("PUT series/{id}"), json!({ "every": "3600s", "trigger": { "topic": "mail" } })).await;
    let state = async || shop.api(&format!("GET series/{id}"), Value::Null).await["status"]["state"].clone();
    let operator = shop.person("operator").await;
    for (action, opposite, wanted) in
        [("pause", "resume", "SERIES_STATE_PAUSED"), ("resume", "pause", "SERIES_STATE_ACTIVE")]
    {
        let form = operator.open(&format!("series-change?id={id}&action={action}")).await.post_form("series-change");
        // An occurrence is not a change.
        shop.world.advance(3_600).await;
        for form in [form.clone(), form.clone().and("again", "soon")] {
            assert_eq!(operator.submit(&form).await.url, "series?ns=default");
            assert_eq!(state().await, wanted);
        }
        shop.api(&format!("POST series/{id}/{opposite}"), json!({})).await;
        let late = operator.submit(&form.and("again", "late")).await;
        late.assert_shows(&["was changed after you opened this form"], &[]);
        assert_ne!(state().await, wanted);
        operator.submit(&late.post_form("series-change")).await;
        assert_eq!(state().await, wanted);
    }
}
