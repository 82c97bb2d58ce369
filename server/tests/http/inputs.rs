//! Input as people type, copy and save it. Each table row is a request that differs in one field, with its result.

use proto::gift::v1::GiftState;
use proto::product::v1::{GetProductRequest, PutProductRequest};
use reqwest::Method;
use serde_json::{Value, json};
use unicode_normalization::UnicodeNormalization;

use crate::http::gifts::{gift, with};
use crate::http::support::{Answer, TRIGGERS, in_an_hour};
use crate::support::{after, within};
use crate::world::{World, reservation};

const ROOT: &str = "/v1/namespaces/default";
const GIFTS: &str = "/v1/namespaces/default/gifts";
const FAMILY: &str = "👨\u{200d}👩\u{200d}👧\u{200d}👦";

/// Returns the text in decomposed form (NFD), as macOS writes it.
fn nfd(text: &str) -> String {
    text.nfd().collect()
}

/// Returns the status, the first rejected field and the expected value, as one text.
fn refusal(answer: &Answer) -> String {
    let part = |name: &str| answer.json["errors"][0][name].as_str().unwrap_or_default();
    format!("{} {}: {}", answer.status, part("field"), part("expected"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gift_is_stored_in_one_form() {
    let (_world, http) = World::start().await.with_http().await;
    let (phone, long) = ("+821012345678", format!("{}\n", "가".repeat(48)).repeat(10) + &"나".repeat(10));
    let rows = [
        ("/sender/phone", json!("0507-1234-5678"), "+8250712345678"),
        ("/recipient/phone", json!("\u{202d}010-1234-5678\u{202c}"), phone),
        ("/recipient/phone", json!("010\u{a0}1234\u{2011}5678\r\n"), phone),
        ("/sender/phone", json!("０１０－１２３４－５６７８"), phone),
        ("/recipient/email", json!("\u{200b}lee＠example.com "), "lee@example.com"),
        ("/sender/email", json!(null), ""),
        ("/recipient/name", json!(nfd(&"각".repeat(60))), &"각".repeat(60)),
        ("/recipient/name", json!("👍🏽".repeat(60)), &"👍🏽".repeat(60)),
        ("/sender/name", json!(format!("\u{3000}보신{FAMILY} ")), &format!("보신{FAMILY}")),
        ("/sender/name", json!("\u{3164}\u{200b}\u{2800}"), ""),
        ("/message", json!(nfd(&long)), &long),
        ("/message", json!(long.replace('\n', "\r\n")), &long),
        ("/message", json!("❤\u{fe0f}".repeat(500)), &"❤\u{fe0f}".repeat(500)),
        ("/recipient/language", json!("ko-KR"), "ko"),
        ("/sender/language", json!("EN_us"), "en"),
        ("/recipient/timeZone", json!("America/Buenos_Aires "), "America/Buenos_Aires"),
        ("/recipient/timeZone", json!(null), "Asia/Seoul"),
    ];
    for (number, (field, given, stored)) in rows.into_iter().enumerate() {
        let answer = http.post(GIFTS, with(gift(&format!("gift-{number}")), field, given.clone())).await;
        assert_eq!(answer.json["gift"].pointer(field), Some(&json!(stored)), "{given}: {}", refusal(&answer));
    }
    for (number, amount) in
        [json!(4500.0), json!("4,500"), json!("₩４,５００"), json!("4500원")].into_iter().enumerate()
    {
        let answer = http.post(GIFTS, with(gift(&format!("paid-{number}")), "/payment/amountWon", amount)).await;
        assert_eq!(answer.json["payment"]["capturedWon"], 4_500, "{}", refusal(&answer));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejection_names_the_cause_and_an_example() {
    let (_world, http) = World::start().await.with_http().await;
    for (field, given, said) in [
        ("/recipient/email", json!("weird..email@example.com"), "kim@example.com"),
        ("/recipient/email", json!("kim@example..com"), "kim@example.com"),
        ("/sender/email", json!("kim@@example.com"), "kim@example.com"),
        ("/recipient/phone", json!("010-1234-567"), "8 digits after 010"),
        ("/recipient/phone", json!("1012345678"), "010-1234-5678"),
        ("/recipient/timeZone", json!("GMT+9"), "did you mean Asia/Seoul?"),
        ("/recipient/timeZone", json!("서울"), "did you mean Asia/Seoul?"),
        ("/recipient/timeZone", json!("GMT-5"), "expected an IANA name"),
        ("/recipient/timeZone", json!("뉴욕"), "expected an IANA name"),
        ("/message", json!("👍🏽".repeat(501)), "500 characters, got 501"),
        ("/recipient/name", json!(format!("a{}", "\u{301}".repeat(300))), "240 code points"),
        ("/send/time", json!("09"), "09:30"),
        ("/send/time", json!("0930"), "09:30"),
        ("/send/time", json!("24:01"), "09:30"),
        ("/send/date", json!("2027/02/14"), "2027-02-14"),
        ("/payment/amountWon", json!(4500.5), "such as 4500"),
        ("/payment/amountWon", json!("4.500"), "such as 4500"),
    ] {
        let found = refusal(&http.post(GIFTS, with(gift("gift-1"), field, given)).await);
        assert!(
            found.starts_with(&format!("400 {}: ", field[1..].replace('/', "."))) && found.contains(said),
            "{field}: {found}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dates_are_in_the_zone_of_the_recipient() {
    let (world, http) = World::start().await.with_http().await;
    let rows = [
        ("Asia/Seoul", json!({ "date": "2027-03-02", "time": "24:00" }), "2027-03-02T15:00:00Z"),
        ("Asia/Seoul", json!({ "at": "2027-03-02T15:00:00Z" }), "2027-03-02T15:00:00Z"),
        ("Asia/Seoul", json!({ "local": { "dateTime": "2027-02-13 12:30" } }), "2027-02-13T03:30:00Z"),
        ("America/Santiago", json!({ "date": "2027-09-05" }), "2027-09-05T04:00:00Z"),
        ("Africa/Cairo", json!({ "date": "2027-04-30" }), "2027-04-29T22:00:00Z"),
        // Vancouver has not changed its clocks in winter since 2026. Older zone data lacks this change.
        ("America/Vancouver", json!({ "date": "2027-02-15", "time": "09:00" }), "2027-02-15T16:00:00Z"),
    ];
    for (number, (zone, send, at)) in rows.into_iter().enumerate() {
        let body = with(with(gift(&format!("gift-{number}")), "/send", send), "/recipient/timeZone", json!(zone));
        let answer = http.post(GIFTS, body).await;
        assert_eq!(answer.json["gift"]["sendAt"], at, "{zone}: {}", refusal(&answer));
    }
    // A local date follows the recipient's time zone. A timestamp does not.
    for (id, at) in [("gift-0", "2027-03-03T05:00:00Z"), ("gift-1", "2027-03-02T15:00:00Z")] {
        let moved =
            http.patch(&format!("{GIFTS}/{id}"), json!({ "recipient": { "timeZone": "America/New_York" } })).await;
        assert_eq!(moved.json["gift"]["sendAt"], at);
    }
    // Two concurrent edits do not undo each other, in either order.
    let path = format!("{GIFTS}/gift-0");
    for (day, zone, at) in [("10", "UTC", "10T00"), ("11", "Asia/Seoul", "10T15"), ("12", "UTC", "12T00")] {
        tokio::join!(
            http.patch(&path, json!({ "send": { "date": format!("2027-03-{day}") } })),
            http.patch(&path, json!({ "recipient": { "timeZone": zone } }))
        );
        assert_eq!(http.get(&path).await.json["sendAt"], format!("2027-03-{at}:00:00Z"));
    }
    assert_eq!(http.post(&format!("{path}/cancel"), json!({ "senderId": null })).await.status, 200);
    let late = http.patch(&format!("{GIFTS}/gift-2"), json!({ "message": "" })).await.json.to_string();
    assert!(late.contains("can only be changed until an hour before it is sent"), "{late}");
    // The plus sign of an offset arrives as a space.
    let day = http
        .get(&format!("{ROOT}/gift-search?sendFrom=2027-03-03T00:00:00+09:00&sendTo=2027-03-03T14:00:00+09:00"))
        .await;
    assert_eq!(ids(&day.json["gifts"]), ["gift-1"]);
    world.advance(20).await;
    for path in ["triggers?dueFrom=", "reconciliation?asOf="] {
        assert_eq!(http.get(&format!("{ROOT}/{path}2027-02-13T00:00:00+09:00")).await.status, 200, "{path}");
    }
}

pub fn ids(list: &Value) -> Vec<&str> {
    list.as_array().unwrap().iter().map(|one| one["id"].as_str().unwrap()).collect()
}

/// The client accepts messages of up to 4 MiB, like the gRPC clients of most languages.
#[tokio::test(flavor = "multi_thread")]
async fn a_page_of_the_largest_gifts_fits_a_client() {
    use futures::StreamExt;
    use proto::gift::v1::{ListGiftsRequest, ReserveRequest};
    let world = World::start().await;
    let reserve = async |number| {
        let request =
            ReserveRequest { message: "👩🏽\u{200d}🚀".repeat(500), ..reservation(&format!("gift-{number}")) };
        world.gifts().reserve(request).await.unwrap();
    };
    futures::stream::iter(0..550).for_each_concurrent(20, reserve).await;
    let mut request = ListGiftsRequest { sender_id: "kim".into(), page_size: 1_000, ..Default::default() };
    let first = world.gifts().list_gifts(request.clone()).await.unwrap().into_inner();
    request.page_token = first.next_page_token;
    let second = world.gifts().list_gifts(request).await.unwrap().into_inner();
    assert_eq!((first.gifts.len() + second.gifts.len(), &*second.next_page_token), (550, ""));
    let client = crate::sale::client(&world.one).await;
    assert_eq!(client.search_all_gifts(Default::default()).map(Result::unwrap).count().await, 550);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_may_use_another_spelling() {
    let (world, http) = World::start().await.with_http().await;
    world.put_product("tea", 4_500).await;
    within(world.gifts().reserve(reservation("gift-1"))).await.unwrap();
    for (field, given, status) in [
        ("/recipient/phone", "01033334444", 200),
        ("/recipient/timeZone", "Asia/Seoul", 200),
        ("/recipient/language", "ko", 200),
        ("/recipient/name", &nfd("이종각"), 200),
        ("/send/time", "00:00", 200),
        ("/payment/provider", "toss", 200),
        ("/recipient/phone", "01033334445", 409),
        ("/sender/id", "lee", 409),
        ("/message", "안녕", 409),
        ("/productId", "tea", 409),
        ("/send/time", "00:01", 409),
        ("/payment/paymentKey", "another", 409),
        ("/payment/amountWon", "4501", 409),
    ] {
        assert_eq!(http.post(GIFTS, with(gift("gift-1"), field, json!(given))).await.status, status, "{field} {given}");
    }
    for (jitter, status) in [(None, 201), (Some(0), 200), (Some(1), 409)] {
        assert_eq!(
            http.post(TRIGGERS, with(in_an_hour("c"), "/retry", json!({ "jitterPercent": jitter }))).await.status,
            status
        );
    }
    // The gRPC request leaves out the namespace.
    let first = world.one.scheduler().schedule(after("a", "t", std::time::Duration::from_secs(3_600))).await.unwrap();
    let generation = json!(first.into_inner().generation.to_string());
    for (priority, expected) in
        [(json!(null), &generation), (json!("normal"), &generation), (json!("high"), &Value::Null)]
    {
        assert_eq!(
            &http.post(TRIGGERS, with(in_an_hour("a"), "/priority", priority)).await.json["generation"],
            expected
        );
    }
    for (time, policy, status) in [("00:00", None, 201), ("00:00:00", Some("compatible"), 200), ("00:00:01", None, 409)]
    {
        let local = json!({ "dateTime": format!("2027-03-01T{time}"), "timeZone": "Asia/Seoul", "policy": policy });
        assert_eq!(http.post(TRIGGERS, with(in_an_hour("b"), "/when", json!({ "local": local }))).await.status, status);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unambiguous_json_is_accepted() {
    let (world, http) = World::start().await.with_http().await;
    let (tea, product) = (format!("{ROOT}/products/tea"), json!({ "name": "차", "brand": "별", "priceWon": 1 }));
    for (field, given, stored) in [
        ("/name", json!(nfd(&"찻".repeat(100))), json!("찻".repeat(100))),
        ("/brand", json!("🇰🇷".repeat(60)), json!("🇰🇷".repeat(60))),
        ("/priceWon", json!(4.5e3), json!(4_500)),
        ("/validDays", json!(31.0), json!(31)),
        ("/remindHour", json!("11"), json!(11)),
        ("/onSale", json!("true"), json!(true)),
        ("/onSale", json!(null), json!(false)),
        ("/imageUrl", json!(null), json!("")),
        ("/imageUrl", json!(" https://img.example/a.png\n"), json!("https://img.example/a.png")),
        ("/remindDays", json!([3.0]), json!([3])),
        ("/remindDays", json!(null), json!([3, 1])),
        ("/remindDays", json!([]), json!([])),
    ] {
        let answer = http.put(&tea, with(product.clone(), field, given)).await;
        assert_eq!(answer.json.pointer(field), Some(&stored), "{field}: {}", refusal(&answer));
    }
    let client = crate::sale::client(&world.one).await;
    let read = client.send(GetProductRequest { id: "tea".into(), ..Default::default() }).await.unwrap().product;
    assert_eq!(
        client.put_product(PutProductRequest { product: read, ..Default::default() }).await.unwrap().remind_days,
        [0_u32; 0]
    );
    // Java sends 0 for an `int` that was not set.
    let zero = http.put(&format!("{ROOT}/products/cake"), with(product, "/validDays", json!(0))).await;
    assert_eq!((zero.status, &zero.json["validDays"]), (200, &json!(30)), "{zero:?}");

    let (shop, sale) = (format!("{ROOT}/shops/insa"), format!("{ROOT}/sales/noon"));
    http.put(&shop, json!({ "name": nfd("인사점") })).await;
    let items = json!([{ "id": "a", "name": nfd("쿠폰"), "stock": "1,000" }]);
    http.put(
        &sale,
        json!({ "opensAt": "2027-03-01 Asia/Seoul", "closesAt": "2027-03-01 24:00 Asia/Seoul", "items": items }),
    )
    .await;
    for (path, field, stored) in
        [(&tea, "/remindDays", json!([])), (&shop, "/name", json!("인사점")), (&sale, "/items/0/name", json!("쿠폰"))]
    {
        let sent_back = http.put(path, http.get(path).await.json).await;
        assert_eq!(sent_back.json.pointer(field), Some(&stored), "{path}: {}", refusal(&sent_back));
    }
    let rows = [
        ("/shardKey", json!(null)),
        ("/payloadText", json!(null)),
        ("/payload", json!("aGVsbG8=")),
        ("/labels", json!([])),
        ("/labels", json!({ "a": null })),
        ("/retry", json!([])),
    ];
    for (id, (field, given)) in rows.into_iter().enumerate() {
        let answer = http.post(TRIGGERS, with(in_an_hour(&id.to_string()), field, given)).await;
        assert_eq!(answer.status, 201, "{}", refusal(&answer));
    }
    for (retry, jitter) in
        [(json!({ "jitterPercent": 0 }), 0), (json!({ "maxAttempts": 2 }), 0), (json!({ "jitterPercent": 5 }), 5)]
    {
        let topic = http.patch(&format!("{ROOT}/topics/t"), json!({ "limits": { "retry": retry } })).await;
        assert_eq!(topic.json["limits"]["retry"]["jitterPercent"], jitter, "{}", refusal(&topic));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_body_is_read_as_it_was_saved_or_its_fault_is_named() {
    let (_world, http) = World::start().await.with_http().await;
    let put = async |kind: &str, encoding: &str, body: &[u8]| {
        let request = http.request(Method::PUT, &format!("{ROOT}/shops/insa")).body(body.to_vec());
        http.send(
            request.header("content-type", format!("application/json{kind}")).header("content-encoding", encoding),
        )
        .await
    };
    let (marked, cp949) = ("\u{feff}{\"name\": \"가\"}\r\n", b"{\"name\": \"\xb0\xa1\"}");
    let utf16: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (kind, body) in [
        ("", marked.as_bytes()),
        ("", &utf16),
        ("; charset=euc-kr", cp949),
        ("; Charset=\"MS949\"", cp949),
        ("", "{\u{a0}\"name\":\"가\"}".as_bytes()),
    ] {
        let answer = put(kind, "identity", body).await;
        assert_eq!(answer.json["name"], "가", "{kind}: {}", refusal(&answer));
    }
    for (encoding, body, said) in [
        ("identity", &cp949[..], "400 body: expected UTF-8"),
        ("identity", br#"{"name": "\ud83c"}"#, "400 name: expected whole characters, got half of an emoji"),
        ("identity", b"'{id:order-1}'", "begins with '{id:order-1}'"),
        ("br", b"\x0b\x00", "415 Content-Encoding: expected gzip or no compression, got br"),
    ] {
        let found = refusal(&put("", encoding, body).await);
        assert!(found.contains(said), "{found}");
    }
    http.post(TRIGGERS, in_an_hour("a")).await;
    let cancel = http.posting(&format!("{TRIGGERS}/a/cancel"), json!([]));
    assert_eq!(http.send(cancel.header("idempotency-key", "3f2b8c1e-7d4a-4e6b-9c2d-5a1f0e8b7c6d")).await.status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn links_forms_and_codes_are_read_as_they_were_copied() {
    let (world, http) = World::start().await.with_http().await;
    let message = "👍🏽".repeat(500);
    http.post(
        GIFTS,
        with(with(gift("gift-1"), "/message", json!(message)), "/recipient/timeZone", json!("Asia/Macao")),
    )
    .await;
    http.post(GIFTS, gift("gift-2")).await;
    world.advance(86_400).await;
    world.until_state("gift-1", GiftState::Sent).await;
    let token = world.token("gift-1");
    for path in ["/g/@/", "/g/@.", "/g/@)", "/g/@%0A", "/g/@에서", "//g/@", "/g//@"] {
        let page = within(http.request(Method::GET, &path.replace('@', &token)).send()).await.unwrap();
        assert!(page.text().await.unwrap().contains(&message), "{path}");
    }
    let mut nonce = String::new();
    for copied in ["@\n", "<https://gift.test/g/@/?lang=en>"] {
        let opened = http.post(&format!("{ROOT}/links/open"), json!({ "token": copied.replace('@', &token) })).await;
        nonce = opened.json["nonce"].as_str().expect(copied).to_owned();
    }
    for (name, contact, status) in [
        ("하나", "０１０－５５５５－６６６６", 200),
        ("하나", "\u{202d}010-1234-5678", 200),
        ("하나", "0507-1234-5678", 422),
        ("하나", "02-123-4567", 422),
        (&nfd(&"각".repeat(60)), "hana＠example.com", 200),
        ("하나", "hana..park@example.com", 422),
        ("하나", "010-1234-567", 422),
        ("\u{3164}", "010-5555-6666", 422),
    ] {
        let form = form_urlencoded::Serializer::new(String::new())
            .extend_pairs([("nonce", &*nonce), ("name", name), ("contact", contact)])
            .finish();
        let request = http
            .request(Method::POST, &format!("/g/{token}/transfer"))
            .header("content-type", "application/x-www-form-urlencoded");
        assert_eq!(within(request.body(form).send()).await.unwrap().status(), status, "{name} {contact}");
    }
    let accepted = http.post(&format!("{ROOT}/links/accept"), json!({ "token": token, "nonce": nonce })).await;
    let code = accepted.json["code"].as_str().unwrap();
    let wide = code
        .chars()
        .map(|c| if c == ' ' { '\u{3000}' } else { char::from_u32(u32::from(c) + 0xfee0).unwrap() })
        .collect();
    for typed in [
        format!("{code}\r\n"),
        format!("\u{feff}{code}\t\u{a0}"),
        code.replace(' ', "–"),
        code.replace(' ', "\n"),
        wide,
    ] {
        let body = json!({ "code": typed, "shop": nfd("인사점"), "terminal": null, "requestId": "till-1" });
        let used = http.post(&format!("{ROOT}/redeem"), body).await;
        assert_eq!(used.json["gift"]["state"], "GIFT_STATE_USED", "{typed:?}: {}", refusal(&used));
        // Voucher calls parse the code the same way, and find no voucher with it.
        assert_eq!(http.post(&format!("{ROOT}/vouchers/get"), json!({ "code": typed })).await.status, 404);
    }
    let short = refusal(&http.post(&format!("{ROOT}/redeem"), json!({ "code": "423JR1YX0TDW4ES", "shop": "a" })).await);
    assert!(short.contains("* ~ $ ="), "{short}");
    assert_eq!(ids(&http.get(&format!("{ROOT}/gift-search?shop=인사점")).await.json["gifts"]), ["gift-1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_succeeds_although_a_newer_rule_rejects_it() {
    let world = World::start().await;
    world.gifts().reserve(reservation("abc")).await.unwrap();
    let world =
        World::open(world.one.stop().await, crate::world::NOON_BEFORE, |config| config.gift_id_length_min = 6).await;
    world.get("abc").await;
    assert!(world.gifts().reserve(reservation("abc")).await.unwrap().into_inner().replayed);
    assert_eq!(world.gifts().reserve(reservation("abd")).await.unwrap_err().code(), tonic::Code::InvalidArgument);
}
