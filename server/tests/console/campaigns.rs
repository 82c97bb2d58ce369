//! The progress of campaigns, in the API and on its screen.

use proto::v1::ListCampaignsRequest;
use proto::v1::namespace_service_client::NamespaceServiceClient;
use serde_json::{Value, json};

use super::shop::Shop;
use crate::support::{all_pages, until};

fn member(topic: &str, campaign: &str, after: &str) -> Value {
    json!({ "topic": topic, "labels": { "campaign": campaign }, "when": { "after": after } })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_campaign_shows_its_progress_until_its_retention_has_passed() {
    let shop = Shop::start().await;
    let (operator, marketer) = (shop.person("operator").await, shop.person("marketer").await);
    marketer.until_shows("campaigns", "There are no campaigns").await;
    shop.schedule("now", 10, member("campaign.mail", "<b>봄 & 여름", "0s")).await;
    shop.schedule("later", 5, member("campaign.mail", "<b>봄 & 여름", "3600s")).await;
    shop.world.advance(1).await;
    shop.schedule("other", 1, member("payroll", "secret", "3600s")).await;
    let list = operator.open("campaigns").await;
    list.assert_shows(&["No executor is connected for the topic payroll"], &[]);
    assert!(list.text.find("secret") < list.text.find("봄") && !list.html.contains("<b>"), "{}", list.text);
    let list = marketer.open("campaigns").await;
    list.assert_shows(&["Nothing sent yet 0% 0 0 15 0", "No executor"], &["secret", "payroll"]);
    let url = list.href("봄 & 여름");

    shop.work("campaign.mail", 7, json!({ "success": {} })).await;
    shop.work("campaign.mail", 3, json!({ "fail": { "error": "no" } })).await;
    let page = operator.open(url).await;
    page.assert_shows(&["7 of 15 sent (46%)", "Sent 7", "Failed 3", "Waiting 5", "In progress"], &["cannot be sent"]);
    operator.open(page.href("Waiting")).await.assert_shows(&["later-4"], &["now-", "other-"]);
    operator.open(page.href("Sent")).await.assert_shows(&["7 triggers", "now-"], &["later-"]);
    operator.open(page.href("Failed")).await.assert_shows(&["now-"], &["later-"]);
    shop.api("POST topics/campaign.mail/pause", json!({})).await;
    let page = marketer.open(url).await;
    page.assert_shows(&["The topic campaign.mail is paused"], &[]);
    assert!(page.links.iter().all(|(_, href)| !href.starts_with("trigger") && !href.starts_with("topic")));
    assert_eq!(marketer.open(page.href("Cancel or shift")).await.status, 200);

    for number in 0..5 {
        shop.api(&format!("POST triggers/later-{number}/cancel"), json!({})).await;
    }
    let letters = shop.api("GET dead-letters", Value::Null).await;
    for letter in letters["triggers"].as_array().expect("a list") {
        shop.api(&format!("POST dead-letters/{}/drop", letter["id"].as_str().expect("an id")), json!({})).await;
    }
    let ended = ["7 of 10 sent (70%)", "including 3 dropped", "Cancelled 5", "Partly failed"];
    marketer.open(url).await.assert_shows(&ended, &["cannot be sent", "Cancel or shift"]);
    marketer.open(&format!("{url}&lang=ko")).await.assert_shows(&["10건 중 7건 발송 완료", "일부 실패"], &["Sent"]);
    shop.world.advance(7 * 86_400 - 60).await;
    // The first sign-in has expired.
    let operator = shop.person("operator").await;
    operator.open(url).await.assert_shows(&ended, &[]);
    shop.world.advance(120).await;
    operator.until_shows(url, "No campaign matches").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_have_whole_sums() {
    let shop = Shop::start().await;
    let client = NamespaceServiceClient::new(shop.world.one.channel.clone());
    until(async || client.clone().list_campaigns(ListCampaignsRequest::default()).await.ok()).await;
    let mut expected = Vec::new();
    for (topic, number) in ["a", "b"].into_iter().flat_map(|topic| (1..=6).map(move |number| (topic, number))) {
        shop.schedule(&format!("{topic}{number}"), number, member(topic, &format!("c{number}"), "60s")).await;
        expected.push(format!("{topic} c{number} {number}"));
    }
    for page_size in [1, 5, 12] {
        let found = all_pages(async |page_token| {
            let request = ListCampaignsRequest { page_size, page_token, ..Default::default() };
            let page = client.clone().list_campaigns(request).await.expect("listed").into_inner();
            assert!(!page.campaigns.is_empty());
            (page.campaigns, page.next_page_token)
        });
        let found: Vec<_> = found.await.iter().map(|it| format!("{} {} {}", it.topic, it.name, it.waiting)).collect();
        assert_eq!(found, expected);
    }
    let reader = shop.person("reader").await;
    reader.open("campaigns?name=c2").await.assert_shows(&["c2 a", "c2 b"], &["c3"]);
    reader.open("campaigns?name=c2&topic=b").await.assert_shows(&["0 of 2 sent"], &["Cancel or shift"]);
    assert_eq!(reader.open("campaigns?topic=no+name").await.get_form("campaigns").value("topic"), "no name");

    // The padding of a typed name is ignored, but a link leads to exactly its own campaign.
    let operator = shop.person("operator").await;
    operator.open("campaigns?name=c2%E2%80%8B&topic=b").await.assert_shows(&["0 of 2 sent"], &[]);
    shop.schedule("blank", 7, member("c", "c2 ", "60s")).await;
    let list = operator.open("campaigns?topic=c").await;
    list.assert_shows(&["c2 c Nothing sent yet 0% 0 0 7 0", "Newest first", "disappears after the retention"], &[]);
    let (_, href) = list.links.iter().find(|(_, href)| href.contains("name=")).expect("the name is a link");
    let campaign = operator.open(href).await;
    campaign.assert_shows(&["0 of 7 sent"], &[]);
    let change = operator.open(campaign.href("Cancel or shift")).await.get_form("bulk");
    operator.submit(&change.with("action", "cancel")).await.assert_shows(&["Cancel 7 triggers"], &[]);
}
