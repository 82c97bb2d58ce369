//! Bulk changes cover exactly their list, and never shift a trigger twice unnoticed.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::shop::Shop;

const SHIFT: &str = "bulk?topic=campaign.mail&action=later&by=72h";

/// Returns the number of scheduled triggers of `campaign.mail` by their due date.
async fn dues(shop: &Shop) -> BTreeMap<String, usize> {
    let page = shop.api("GET triggers?topic=campaign.mail&state=scheduled&pageSize=1000", Value::Null).await;
    let mut counts = BTreeMap::new();
    for trigger in page["triggers"].as_array().unwrap() {
        *counts.entry(trigger["due"].as_str().unwrap()[..10].to_owned()).or_default() += 1;
    }
    counts
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_preview_finishes_an_interrupted_shift_and_warns_of_a_finished_one() {
    let shop = Shop::start().await;
    shop.schedule("mail", 40, json!({ "topic": "campaign.mail", "when": { "at": "2027-03-01T00:00:00Z" } })).await;
    shop.schedule("push", 1, json!({ "topic": "campaign.push", "when": { "at": "2027-03-01T00:00:00Z" } })).await;
    // This trigger cannot be moved past the horizon, which stops the shift in the first partition.
    let far = (0..).map(|number| format!("far-{number}")).find(|id| shop.world.one.partition_of(id).number() == 0);
    let far = far.unwrap();
    shop.api("POST triggers", json!({ "id": far, "topic": "campaign.mail", "when": { "after": "87660h" } })).await;
    let (operator, marketer) = (shop.person("operator").await, shop.person("marketer").await);
    let first = operator.open(SHIFT).await;
    first.assert_shows(&["Shift 41 triggers"], &["unfinished", "already"]);
    operator.submit(&first.post_form("bulk").with("reason", "late")).await;
    shop.api(&format!("POST triggers/{far}/cancel"), json!({})).await;
    assert_eq!(Vec::from_iter(dues(&shop).await.into_keys()), ["2027-03-01", "2027-03-04"]);

    let other = operator.open("bulk?from=2027-02-20+00:00&action=earlier&by=1h").await;
    other.assert_shows(&["An earlier shift is unfinished", "later (campaign.mail)", "Shift 41 triggers"], &[]);
    operator.open("bulk?topic=campaign.push&action=later&by=72h").await.assert_shows(&[], &["unfinished"]);
    let again = marketer.open(SHIFT).await;
    again.assert_shows(&["An earlier shift is unfinished", "Finish that shift"], &["Shift 40 triggers"]);
    marketer.submit(&again.post_form("bulk")).await.assert_shows(&["Shifted 40 triggers"], &[]);
    assert_eq!(dues(&shop).await, BTreeMap::from([("2027-03-04".to_owned(), 40)]));

    let after = operator.open(SHIFT).await;
    after.assert_shows(&["may have been shifted already", "Shift 40 triggers again"], &["unfinished"]);
    operator.submit(&after.post_form("bulk").with("reason", "later still")).await;
    assert_eq!(dues(&shop).await, BTreeMap::from([("2027-03-07".to_owned(), 40)]));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_abandoned_shift_does_not_stand_in_for_a_shift_of_newer_triggers() {
    let shop = Shop::start().await;
    shop.schedule("far", 1, json!({ "topic": "campaign.mail", "when": { "after": "87660h" } })).await;
    let operator = shop.person("operator").await;
    operator.submit(&operator.open(SHIFT).await.post_form("bulk").with("reason", "late")).await;
    shop.world.advance(60).await;
    shop.schedule("mail", 5, json!({ "topic": "campaign.mail", "when": { "at": "2027-03-01T00:00:00Z" } })).await;
    operator.open(SHIFT).await.assert_shows(&["An earlier shift is unfinished"], &["Shift 6 triggers"]);

    shop.api("POST triggers/far-0/cancel", json!({})).await;
    let preview = operator.open(SHIFT).await;
    preview.assert_shows(&["Shift 5 triggers"], &["unfinished", "already"]);
    operator.submit(&preview.post_form("bulk").with("reason", "late")).await;
    assert_eq!(dues(&shop).await, BTreeMap::from([("2027-03-04".to_owned(), 5)]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_covers_only_the_state_the_error_and_the_time_of_its_list() {
    let shop = Shop::start().await;
    shop.schedule("later", 30, json!({ "topic": "hook", "when": { "after": "24h" } })).await;
    for (prefix, count, error) in [("old", 2, "HTTP 503"), ("gone", 3, "HTTP 404"), ("outage", 4, "HTTP 503")] {
        shop.schedule(prefix, count, json!({ "topic": "hook", "when": { "after": "0s" } })).await;
        shop.work("hook", count, json!({ "fail": { "error": error } })).await;
        shop.world.advance(3_600).await;
    }
    let operator = shop.person("operator").await;
    let form = operator.open("bulk?topic=hook&state=DEAD_LETTERED").await.get_form("bulk");
    operator.submit(&form).await.assert_shows(&["Requeue 9 triggers"], &["Cancel"]);
    let wrong = operator.submit(&form.clone().with("action", "cancel")).await;
    assert_eq!((wrong.status, wrong.text.contains("30 triggers")), (400, false), "{}", wrong.text);
    operator.open("bulk?state=DEAD_LETTERED&action=drop").await.assert_shows(&["Drop 9 triggers"], &[]);
    operator.open("bulk?topic=hook&state=COMPLETED").await.assert_shows(&["No bulk change applies"], &["Preview"]);

    let preview = operator.submit(&form.with("error", "503").with("died-from", "2027-02-13 12:30")).await;
    let done = operator.submit(&preview.post_form("bulk").with("reason", "it is back")).await;
    done.assert_shows(&["Requeued 4 triggers"], &[]);
    let left = shop.api("GET dead-letters", Value::Null).await;
    let ids: Vec<_> = left["triggers"].as_array().unwrap().iter().map(|it| it["id"].as_str().unwrap()).collect();
    assert!(ids.len() == 5 && !ids.iter().any(|id| id.starts_with("outage")), "{ids:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancellation_leads_to_the_dead_letters_that_it_leaves() {
    let shop = Shop::start().await;
    shop.schedule("dead", 2, json!({ "topic": "mail", "when": { "after": "0s" } })).await;
    shop.work("mail", 2, json!({ "fail": { "error": "bounced" } })).await;
    let operator = shop.person("operator").await;
    let preview = operator.open("bulk?topic=mail&action=cancel").await;
    preview.assert_shows(&["a requeue would run them: 2 triggers"], &[]);
    let drop = operator.open(preview.href("Drop dead letters")).await;
    operator.submit(&drop.post_form("bulk").with("reason", "wrong")).await;
    operator.open("bulk?topic=mail&action=cancel").await.assert_shows(&[], &["a requeue would run them"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancellation_stops_a_campaign_that_has_begun() {
    let shop = Shop::start().await;
    for (person, state) in [("marketer", ""), ("operator", "SCHEDULED")] {
        shop.schedule(person, 3, json!({ "topic": "campaign.mail", "when": { "after": "0s" } })).await;
        let dependent =
            json!({ "id": format!("log-{{{person}-0}}"), "topic": "log", "dependsOn": [format!("{person}-0")] });
        shop.api("POST triggers", dependent).await;
        let browser = shop.person(person).await;
        let shift = browser.open(&format!("{SHIFT}&state={state}")).await;
        shift.assert_shows(&["left alone: 3 triggers"], &[]);
        browser.open(shift.href("Cancel all instead")).await.assert_shows(&["Cancel 3 triggers"], &[]);

        let preview = browser.open(&format!("bulk?topic=campaign.mail&action=cancel&state={state}")).await;
        preview.assert_shows(&["Cancel 3 triggers", "dependents or descendants: 1 trigger"], &["left alone"]);
        let done = browser.submit(&preview.post_form("bulk").with("reason", "wrong")).await;
        done.assert_shows(&["Cancelled 3 triggers"], &[]);
        assert_eq!(shop.api(&format!("GET triggers/{person}-2"), Value::Null).await["state"], "TRIGGER_STATE_ABORTED");
    }
}
