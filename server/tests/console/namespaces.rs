//! The menu of namespaces, the first visit, and the screens of commerce for a team without it.

use serde_json::json;

use super::shop::Shop;

#[tokio::test(flavor = "multi_thread")]
async fn every_link_and_form_keeps_the_namespace() {
    let shop = Shop::start().await;
    shop.schedule("job", 1, json!({ "topic": "mail", "labels": { "a": "1" }, "when": { "after": "1h" } })).await;
    // Without a namespace, a URL opens `mall` for this key.
    let person = shop.person("mixed").await;
    for screen in ["tonight?", "triggers?", "trigger?id=job-0&", "topic?topic=mail&", "series?", "attention?", "pause?"]
    {
        let page = person.open(&format!("{screen}ns=default")).await;
        for (text, url) in page.links.iter().filter(|(text, url)| text != "mall" && !url.starts_with('#')) {
            assert!(url.contains("ns=default"), "{screen}: {text} leads to {url}");
        }
        assert!(page.forms.iter().all(|form| form.value("ns") == "default"), "{screen}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_bare_address_opens_the_last_choice_or_a_namespace_with_topics() {
    let shop = Shop::start().await;
    shop.api("PATCH /v1/namespaces/outlet/topics/mail", json!({})).await;
    for (key, namespace) in [("operator", "outlet"), ("team", "outlet"), ("tenant", "mall")] {
        assert_eq!(shop.person(key).await.open("").await.url, format!("tonight?ns={namespace}"));
    }
    let person = shop.person("team").await;
    let list = person.open("triggers?ns=outlet&label=a%3D1&state=COMPLETED").await;
    let staging = person.open(list.href("staging")).await;
    assert_eq!(staging.url, "triggers?ns=staging&remember=yes&label=a%3D1&state=COMPLETED");
    assert_eq!(person.open("").await.url, "tonight?ns=staging");
    person.open("tonight").await.assert_shows(&["Namespace mall"], &[]);
    // A form must not reappear for another namespace's work.
    assert_eq!(person.open("pause?ns=outlet").await.href("mall"), "tonight?ns=mall&remember=yes");

    let tenant = shop.person("tenant").await;
    tenant.cookies.lock().insert("bosingak-namespace".into(), "staging".into());
    assert_eq!(tenant.open("").await.url, "tonight?ns=mall");
}

#[tokio::test(flavor = "multi_thread")]
async fn commerce_steps_back_in_a_namespace_without_products_or_sales() {
    let shop = Shop::start().await;
    let coffee = json!({ "name": "커피", "brand": "별다방", "priceWon": 4_500, "onSale": true });
    shop.api("PUT /v1/namespaces/mall/products/coffee", coffee).await;
    shop.api("PUT /v1/namespaces/outlet/sales/spring", crate::sale::open(1)).await;
    let operator = shop.person("operator").await;
    operator.open("tonight?ns=default").await.assert_shows(&["More Sales Customers"], &["Gifts of today"]);
    operator.open("sales?ns=default").await.assert_shows(&["Attention Sales", "More Customers"], &[]);
    for namespace in ["mall", "outlet"] {
        operator.open(&format!("tonight?ns={namespace}")).await.assert_shows(&["Gifts of today"], &["More"]);
    }
    shop.person("marketer").await.open("import?ns=default").await.assert_shows(&["Sales Import"], &["More Sales"]);
}
