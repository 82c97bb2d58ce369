//! The search for customers, and the forms of gifts and orders.

use std::collections::BTreeSet;

use proto::gift::v1::{self as gift, GiftState, Party};
use serde_json::Value::Null;
use serde_json::json;

use super::person::{Page, Person};
use super::sales::elsewhere;
use super::shop::Shop;
use crate::world::{any, party, reservation};

/// Starts a shop with the sent gifts `coffee-1` and `coffee-2`, and the gift `lost-1`, whose sending has no result.
async fn with_gifts() -> Shop {
    let shop = Shop::start().await;
    shop.world.work().await;
    shop.world.put_product("coffee", 4_500).await;
    let unknown = gift::SendUnknown { gift: "lost-1".into(), round: 1, error: "cut off".into(), turn: 0 };
    shop.world.script.lock().sends.insert("lost-1".into(), Some(any("bosingak.gift.v1.SendUnknown", &unknown)));
    let recipient = Some(Party { email: "Lee@example.com".into(), ..party("", "이종각", "010-5555-6666") });
    for request in
        [gift::ReserveRequest { recipient, ..reservation("coffee-1") }, reservation("coffee-2"), reservation("lost-1")]
    {
        shop.world.gifts().reserve(request).await.expect("reserved");
    }
    shop.world.until_midnight_less(0).await;
    for (id, state) in
        [("coffee-1", GiftState::Sent), ("coffee-2", GiftState::Sent), ("lost-1", GiftState::SendUnknown)]
    {
        shop.world.until_state(id, state).await;
    }
    shop
}

/// Places an order of a coupon, and returns its code.
async fn order(shop: &Shop, sale: &str, id: &str, user: &str) -> String {
    shop.api(&format!("PUT sales/{sale}"), crate::sale::open(10)).await;
    let placed =
        shop.api(&format!("POST sales/{sale}/orders"), json!({ "id": id, "itemId": "coupon", "userId": user })).await;
    placed["order"]["vouchers"][0]["code"].as_str().expect("a code").to_owned()
}

async fn search(person: &Person, text: &str) -> Page {
    person.submit(&person.open("customers").await.post_form("customers").with("search", text)).await
}

fn found(page: &Page) -> String {
    let is_result = |url: &str| url.starts_with("gift?") || url.starts_with("order?");
    let mut ids: Vec<_> = page.links.iter().filter(|(_, url)| is_result(url)).map(|(text, _)| text.trim()).collect();
    ids.sort_unstable();
    ids.join(" ")
}

/// Returns the ids that the audit log names as shown to the key `support`, once for each search.
async fn audited_ids(shop: &Shop) -> Vec<String> {
    let mut ids = Vec::new();
    for entry in shop.audit_entries("ShowRecords").await {
        assert_eq!([&entry["keyId"], &entry["address"]], ["support", "127.0.0.1"]);
        let subject = entry["subject"].as_str().expect("text");
        let listed = subject.strip_prefix("call=SearchCustomers namespace=default ids=").expect(subject);
        ids.extend(listed.split(',').map(String::from));
    }
    ids
}

fn full_width(text: &str) -> String {
    text.chars().filter_map(|c| char::from_u32(if c == ' ' { 0x3000 } else { u32::from(c) + 0xfee0 })).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn one_box_finds_whatever_a_customer_reads_out() {
    let shop = with_gifts().await;
    let (token, other) = (shop.world.token("coffee-1"), shop.world.token("coffee-2"));
    let nonce = shop.api("POST links/open", json!({ "token": other })).await["nonce"].take();
    let accepted = shop.api("POST links/accept", json!({ "token": other, "nonce": nonce })).await;
    let code = accepted["code"].as_str().expect("a code");
    let coupon = order(&shop, "spring", "order-77", "park").await;
    order(&shop, "autumn", "order-77", "Park").await;
    let (park, before) = (shop.person("support").await, shop.world.get("coffee-1").await);

    let grouped = commerce_rules::gifticon::format_in_groups(code);
    let secrets = [
        (code.to_owned(), "coffee-2"),
        (grouped.replace(' ', "–").to_lowercase(), "coffee-2"),
        (full_width(&grouped), "coffee-2"),
        (format!("코드: {grouped}."), "coffee-2"),
        (token.clone(), "coffee-1"),
        (format!("https://gift.test/g/{token}?lang=ko"), "coffee-1"),
        (format!("선물이 왔어요? https://gift.test/g/{token} 에서 받으세요"), "coffee-1"),
        (format!("gift.test/g/{} {}", &token[..9], &token[9..]), "coffee-1"),
        (coupon.to_lowercase(), "spring=order-77"),
    ];
    for (text, expected) in &secrets {
        let page = search(&park, text).await;
        assert_eq!(found(&page), *expected, "{text}");
        assert!([text, code, &token, &coupon].iter().all(|secret| !page.html.contains(*secret)), "{text}");
    }
    assert_eq!(audited_ids(&shop).await, secrets.map(|(_, id)| id));
    for (text, expected, is_similar) in [
        ("lee@example.com", "coffee-1", false),
        (" LEE @ Example.com.", "coffee-1", false),
        (&full_width("lee@example.com"), "coffee-1", false),
        ("010 5555 6666", "coffee-1", false),
        ("order-77", "autumn=order-77 spring=order-77", false),
        ("spring＝order-77", "spring=order-77", false),
        ("주문번호: SPRING = ORDER 77", "spring=order-77", true),
        ("Coffee 2", "coffee-2", true),
        // These are two users.
        ("park", "spring=order-77", false),
        ("Park", "autumn=order-77", false),
        ("lee@example.org", "", false),
        ("https://gift.test/g/AAAAAAAAAAAAAAAAAAAAAAAA", "", false),
        ("이종각", "", false),
    ] {
        let page = search(&park, text).await;
        assert_eq!(
            (page.status, &*found(&page), page.text.contains("similar id")),
            (200, expected, is_similar),
            "{text}"
        );
    }
    let mistyped = format!("{}{}", if code.starts_with('7') { '8' } else { '7' }, &code[1..]);
    search(&park, &mistyped).await.assert_shows(&["it has a typing error"], &[]);
    assert_eq!(shop.world.get("coffee-1").await, before);
    assert_eq!(found(&search(&shop.person("tenant").await, code).await), "");

    let audit = shop.person("operator").await.open("audit").await;
    audit.assert_shows(&["SearchCustomers"], &[code, &token, &coupon, "example", "FindGifts", "OpenGift"]);
    for url in ["gift?id=coffee-1", "order?sale=spring&id=order-77"] {
        assert!(park.open(url).await.html.contains("id=\"refreshes\""), "{url} is live");
    }
    let revealed = park.submit(&park.open("gift?id=coffee-1").await.post_form("gift")).await;
    assert!(revealed.text.contains("이종각") && !revealed.html.contains("id=\"refreshes\""), "{}", revealed.text);
    park.open("gift?id=coffee-1&lang=ko").await.assert_shows(&["발송됨 (카카오톡)"], &["SMS", "KAKAO"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_result_says_that_it_is_incomplete_and_continues() {
    let shop = with_gifts().await;
    let reserve = async |number: u32| {
        let recipient = Some(Party { email: "many@example.com".into(), ..party("", "이종각", "") });
        let send = Some(crate::world::on("2027-03-01"));
        let request = gift::ReserveRequest { recipient, send, ..reservation(&format!("many-{number}")) };
        shop.world.gifts().reserve(request).await.expect("reserved");
    };
    futures::future::join_all((0..205).map(reserve)).await;
    let park = shop.person("support").await;
    let mut page = search(&park, "many@example.com").await;
    page.assert_shows(&["The search is incomplete"], &[]);
    let mut count = found(&page).split_whitespace().count();
    while page.text.contains("Search further") {
        let further = page.post_form("customers");
        assert!(!further.value("page").contains("many-"), "a token must not show where the search has stopped");
        page = park.submit(&further).await;
        count += found(&page).split_whitespace().count();
    }
    page.assert_shows(&[], &["incomplete"]);
    assert_eq!(count, 205);
    let expected: BTreeSet<_> = (0..205).map(|number| format!("many-{number}")).collect();
    assert_eq!(BTreeSet::from_iter(audited_ids(&shop).await), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_export_form_needs_a_reason_and_the_audit_log_keeps_it() {
    let shop = Shop::start().await;
    order(&shop, "spring", "order-77", "park").await;
    let lee = shop.person("marketer").await;
    let page = lee.open(lee.open("sale?id=spring").await.href("Download orders")).await;
    page.assert_shows(&["Download the orders of spring"], &["order-77"]);
    let form = |reason: &str| page.post_form("orders.csv").with("reason", reason);
    for (rejected, status) in [
        (form(" "), 400),
        (form(&"x".repeat(201)), 400),
        (form("typo").with("id", "sprnig"), 404),
        (form("forged").with("csrf", ""), 403),
    ] {
        let answer = lee.submit(&rejected).await;
        assert_eq!((answer.status, answer.html.contains("order-77")), (status, false), "{}", answer.text);
    }
    for _ in 0..2 {
        assert!(lee.submit(&form("3월 정산")).await.html.contains("order-77"));
    }
    // A link cannot give a reason in the person's name.
    let linked = lee.open("orders.csv?id=spring&reason=link").await;
    linked.assert_shows(&["Download the orders of spring"], &["order-77"]);
    let entries = shop.audit_entries("ExportOrders").await;
    assert_eq!(entries.len(), 2, "{entries:?}");
    let shown = shop.audit_entries("ShowRecords").await;
    let subjects: Vec<_> = shown.iter().map(|entry| &entry["subject"]).collect();
    assert_eq!(subjects, ["call=ExportOrders namespace=default ids=spring=order-77"; 2]);
    assert_eq!(
        ["keyId", "subject", "reason", "outcome"].map(|field| &entries[1][field]),
        ["marketer", "namespace=default sale_id=spring", "3월 정산", "OK"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn forms_are_safe_to_repeat_and_keep_the_changes_of_colleagues() {
    let shop = with_gifts().await;
    let kim = shop.person("operator").await;
    let open = async |url: &str| kim.open(url).await.post_form(url.split('?').next().expect("a screen"));

    let correct =
        async |phone| open("gift-change?id=coffee-1&action=correct").await.with("phone", phone).with("reason", "typo");
    let (first, second) = (correct("010-7777-0001").await, correct("010-7777-0002").await);
    kim.submit(&first.clone().with("phone", "7777")).await.assert_shows(&["such as 010-1234-5678"], &["expected"]);
    kim.submit(&first.clone().with("phone", "02-123-4567")).await.assert_shows(&["Enter a mobile number"], &[]);
    for form in [first.clone(), elsewhere(&first)] {
        kim.submit(&form).await.assert_shows(&["The number is corrected"], &[]);
    }
    let page = kim.submit(&second).await;
    page.assert_shows(&["changed meanwhile"], &[]);
    assert_eq!(page.post_form("gift-change").value("phone"), "010-7777-0002");
    kim.submit(&correct("010-7777-0001").await).await.assert_shows(&["has this number already"], &["expected"]);
    let gift = shop.world.get("coffee-1").await;
    assert_eq!(gift.events.iter().filter(|event| event.what.contains("corrected")).count(), 1);
    assert_eq!(gift.recipient.expect("a recipient").phone, "+821077770001");

    let refund = open("gift-change?id=coffee-2&action=refund").await.with("reason", "mistake");
    for form in [refund.clone(), elsewhere(&refund)] {
        kim.submit(&form).await.assert_shows(&["the refund has begun"], &[]);
    }

    let findings = kim.open("settle?id=lost-1").await.forms;
    let finding = |name: &str| findings.iter().find(|form| form.value("finding") == name).expect("a form").clone();
    for form in [finding("sent"), elsewhere(&finding("sent"))] {
        kim.submit(&form).await.assert_shows(&["The finding is recorded"], &[]);
    }
    kim.submit(&finding("not-sent")).await.assert_shows(&["changed meanwhile"], &[]);

    order(&shop, "spring", "order-1", "park").await;
    let pass = async |to| open("order-reissue?sale=spring&id=order-1").await.with("user_id", to).with("reason", "gift");
    let (first, second) = (pass("friend").await, pass("stranger").await);
    for form in [first.clone(), elsewhere(&first)] {
        kim.submit(&form).await.assert_shows(&["Reissued"], &[]);
    }
    kim.submit(&second).await.assert_shows(&["changed meanwhile"], &[]);
    assert_eq!(shop.api("GET sales/spring/orders/order-1", Null).await["vouchers"][0]["holderId"], "friend");
    let refused = shop.person("support").await.open("order-cancel?sale=spring&id=order-1&quote=yes&lang=ko").await;
    refused.assert_shows(&["다른 사용자에게 양도"], &["voucher"]);
}

/// Starts a shop with the paid order `order-1` of three coupons for 12,000 won each. Returns the order too.
async fn with_three_coupons() -> (Shop, serde_json::Value) {
    let shop = Shop::start().await;
    shop.world.work().await;
    let mut sale = crate::sale::open(10);
    sale["items"][0]["userLimit"] = json!(3);
    sale["items"][0]["priceWon"] = json!(12_000);
    shop.api("PUT sales/spring", sale).await;
    shop.api("POST sales/spring/orders", json!({ "id": "order-1", "itemId": "coupon", "userId": "park", "units": 3 }))
        .await;
    let payment = json!({ "paymentKey": "key-of-spring=order-1", "amountWon": 36_000 });
    let paid = shop.api("POST sales/spring/orders/order-1/pay", payment).await;
    (shop, paid["order"].clone())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_voucher_of_a_searched_code_is_marked_and_selected() {
    let (shop, order) = with_three_coupons().await;
    let code = order["vouchers"][1]["code"].as_str().expect("a code");
    let kim = shop.person("support").await;
    let page = kim.open(search(&kim, code).await.href("spring=order-1")).await;
    page.assert_shows(&["2 · searched code"], &["1 · searched code", "3 · searched code", code]);
    let form = kim.open(page.href("Reissue or pass on")).await.post_form("order-reissue");
    assert_eq!(form.value("voucher"), "2");
    assert_eq!(kim.open(page.href("Cancel order")).await.get_form("order-cancel").value("unit"), "2");

    // Without a search, and if the code's voucher cannot be reissued, the person must choose.
    shop.api("POST sales/spring/orders/order-1/cancel", json!({ "vouchers": [2] })).await;
    for url in ["order-reissue?sale=spring&id=order-1", page.href("Reissue or pass on")] {
        let form = kim.open(url).await.post_form("order-reissue");
        assert_eq!(form.value("voucher"), "");
        assert_eq!(kim.submit(&form.with("reason", "leaked")).await.status, 400);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_timeline_shows_each_refund() {
    let (shop, _) = with_three_coupons().await;
    shop.world.work_on("payment.refund-part").await;
    for number in [1, 2] {
        shop.api("POST sales/spring/orders/order-1/cancel", json!({ "vouchers": [number] })).await;
        crate::support::until(async || {
            let payment = shop.api("GET payments/spring=order-1", Null).await;
            (payment["refundedWon"] == number * 12_000).then_some(())
        })
        .await;
    }
    let page = shop.person("support").await.open("order?sale=spring&id=order-1").await;
    let text: String = page.text.split_whitespace().collect();
    assert_eq!((text.matches("Refund12,000").count(), text.contains("Refund24,000")), (2, false), "{}", page.text);
}
