//! Import: warnings before scheduling, corrected campaigns, and messages in both languages.

use base64::Engine;
use serde_json::Value::Null;
use serde_json::{Value, json};

use super::person::{Form, Page, Person};
use super::shop::Shop;
use crate::support::until;

/// Returns a filled form for the topic `campaign.sms`.
async fn form(person: &Person, campaign: &str, file: &str) -> Form {
    let form = person.open("import").await.post_form("import");
    form.with("campaign", campaign).with("topic", "campaign.sms").with_file(file)
}

/// Returns the value of the button that has this text.
#[track_caller]
fn button(page: &Page, text: &str) -> String {
    let mut buttons = page.html.split("name=\"checked\" value=\"").skip(1).filter_map(|rest| rest.split_once('"'));
    let found = buttons.find(|(_, rest)| rest.split('<').next().is_some_and(|label| label.contains(text)));
    found.unwrap_or_else(|| panic!("no button {text:?}: {}", page.text)).0.to_owned()
}

/// Checks a file, and presses a button. Like a browser, it sends each request with a new request id.
async fn import(person: &Person, form: Form, text: &str) -> Page {
    let checked = person.submit(&form).await;
    let request = checked.post_form("import");
    person.submit(&form.with("request", request.value("request")).with("checked", &button(&checked, text))).await
}

fn result_file(page: &Page) -> String {
    let content = page.href("(CSV)").strip_prefix("data:text/csv;base64,").expect("a file");
    String::from_utf8(base64::engine::general_purpose::STANDARD.decode(content).expect("base64")).expect("text")
}

async fn states(shop: &Shop, ids: &[&str]) -> Vec<String> {
    let mut states = Vec::new();
    for id in ids {
        let trigger = shop.api(&format!("GET triggers/{id}"), Null).await;
        let text = |value: &Value| value.as_str().unwrap_or_default().trim_start_matches("TRIGGER_STATE_").to_owned();
        states.push(format!("{} {}", text(&trigger["state"]), text(&trigger["labels"]["campaign"])).trim().to_owned());
    }
    states
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_would_deliver_nothing_causes_a_warning() {
    let shop = Shop::start().await;
    for topic in ["campaign.sms", "campaign.idle", "campaign.stopped", "campaignxmail", "campaign.ssm"] {
        shop.schedule(topic, 1, json!({ "topic": topic, "when": { "after": "0s" } })).await;
    }
    shop.api("POST topics/campaign.stopped/pause", json!({})).await;
    shop.work("campaign.sms", 1, json!({ "success": {} })).await;
    let person = shop.person("marketer").await;
    for (topic, present, absent) in [
        ("campaign.sms", &["Schedule 1 trigger"][..], &["Check the topic"][..]),
        ("campaign.smss", &["never been used", "Did you mean campaign.sms?", "Schedule 1 trigger"], &[]),
        ("campaign.mail", &["never been used"], &["campaignxmail"]),
        ("campaign.idle", &["Check the topic", "No executor"], &["never been used", "Did you mean"]),
        ("campaign.ssm", &["No executor", "Did you mean campaign.sms?"], &[]),
        ("campaign.ssmm", &["never been used"], &["Did you mean campaign.ssm?"]),
        ("campaign.stopped", &["is paused"], &[]),
        ("campaignxmail", &["may not use the topic campaignxmail"], &["Schedule 1 trigger", "Check the topic"]),
    ] {
        let form = form(&person, "spring", "id,due\n1,2027-03-01 10:00").await.with("topic", topic);
        person.submit(&form).await.assert_shows(present, absent);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrected_file_replaces_only_the_rows_that_were_not_sent() {
    let shop = Shop::start().await;
    let person = shop.person("marketer").await;
    let wrong = "id,due\nsent,2027-02-13 11:00\na,2027-03-01 22:00\nb,2027-03-01 22:00";
    let first = form(&person, "spring", wrong).await.with("allow-past", "yes");
    import(&person, first, "Schedule 3").await.assert_shows(&["Scheduled 3 triggers."], &[]);
    shop.work("campaign.sms", 1, json!({ "success": {} })).await;

    let file = "id,due\nsent,2027-03-01 10:00\na,2027-03-01 10:00\nb,2027-03-01 10:00\nnew,2027-03-01 10:00";
    let corrected = async || form(&person, "again", file).await.with("topic", "campaign.mms").with("skip-wrong", "yes");
    let page = person.submit(&corrected().await).await;
    page.assert_shows(&["cancel that campaign", "already fired with another topic"], &["Cancelled before"]);
    let cancel = person.open(page.href("Cancel the campaign spring")).await.post_form("bulk");
    person.submit(&cancel.with("reason", "wrong hour")).await.assert_shows(&["Cancelled 2"], &[]);

    // The ordinary button leaves cancelled rows alone, and so does one that named others.
    let page = person.submit(&corrected().await).await;
    page.assert_shows(&["Cancelled before: 2 rows"], &[]);
    let (only_new, all) = (button(&page, "only the new"), button(&page, "the new and the cancelled"));
    let page = person.submit(&corrected().await.with("checked", &format!("{only_new}-1"))).await;
    page.assert_shows(&["Nothing is scheduled yet"], &[]);
    person.submit(&corrected().await.with("checked", &only_new)).await.assert_shows(&["Scheduled 1 trigger."], &[]);
    let ids = ["sent", "a", "b", "new"];
    assert_eq!(states(&shop, &ids).await, ["COMPLETED", "CANCELLED", "CANCELLED", "SCHEDULED again"]);

    let page = person.submit(&corrected().await.with("checked", &all)).await;
    page.assert_shows(&["Scheduled 2 triggers."], &[]);
    assert_eq!(page.href("Show progress"), "campaigns?ns=default&name=again&topic=campaign.mms");
    assert_eq!(states(&shop, &ids).await, ["COMPLETED", "SCHEDULED again", "SCHEDULED again", "SCHEDULED again"]);
    let restarted = shop.api("GET triggers/a", Null).await;
    assert_eq!([&restarted["topic"], &restarted["due"]], ["campaign.mms", "2027-03-01T01:00:00Z"]);

    // A repeat after an unknown outcome changes nothing.
    let page = person.submit(&corrected().await.with("checked", &all)).await;
    page.assert_shows(&["Scheduled 0 triggers.", "Existing 3"], &[]);
    assert_eq!(shop.api("GET triggers/a", Null).await, restarted);

    // Nor does it undo a later cancellation.
    shop.api("POST triggers/a/cancel", json!({})).await;
    let page = person.submit(&corrected().await.with("checked", &all)).await;
    page.assert_shows(&["Nothing is scheduled yet"], &[]);
    assert_eq!(states(&shop, &["a"]).await, ["CANCELLED"]);

    // The same content can be repeated again, once for each confirmation.
    let again = corrected().await.with("checked", &button(&page, "Schedule 1 trigger again"));
    person.submit(&again).await.assert_shows(&["Scheduled 1 trigger."], &[]);
    shop.api("POST triggers/a/cancel", json!({})).await;
    person.submit(&again).await.assert_shows(&["Nothing is scheduled yet"], &[]);
    import(&person, corrected().await, "Schedule 1 trigger again").await;
    assert_eq!(states(&shop, &["a"]).await, ["SCHEDULED again"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_that_has_fired_names_the_way_to_send_it() {
    let shop = Shop::start().await;
    let person = shop.person("marketer").await;
    let row = async |id: &str, due: &str| {
        form(&person, "spring", &format!("id,due\n{id},{due}")).await.with("allow-past", "yes")
    };
    let (past, later) = ("2027-02-13 11:00", "2027-03-01 10:00");
    for (id, outcome, advice) in [
        ("sent", json!({ "success": {} }), "To send it again, enter a ‘Prefix for ids’"),
        ("failed", json!({ "fail": { "error": "no" } }), "keep only the failed rows"),
    ] {
        import(&person, row(id, past).await, "Schedule 1").await;
        shop.work("campaign.sms", 1, outcome).await;
        person.submit(&row(id, later).await).await.assert_shows(&[advice], &["Schedule 1"]);
        let page = person.submit(&row(id, past).await).await;
        assert_eq!(page.text.contains("Failed before: 1 row"), id == "failed", "{}", page.text);
        let page = import(&person, row(id, later).await.with("id-prefix", "again-"), "Schedule 1").await;
        page.assert_shows(&["Scheduled 1 trigger."], &[]);
    }

    // A mistyped topic is noticed after the due time.
    import(&person, row("stuck", past).await.with("topic", "campaign.ssm"), "Schedule 1").await;
    until(async || (states(&shop, &["stuck"]).await == ["FIRED spring"]).then_some(())).await;
    person.submit(&row("stuck", later).await).await.assert_shows(&["cancel its campaign"], &[]);
    shop.api("POST triggers/stuck/abort", json!({})).await;
    import(&person, row("stuck", later).await, "Schedule 1 trigger again").await;
    assert_eq!(states(&shop, &["stuck"]).await, ["SCHEDULED spring"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_are_in_the_persons_language_and_name_the_fields() {
    let shop = Shop::start().await;
    let person = shop.person("marketer").await;
    let new_york = "id,due,zone\n1,2027-03-14 02:30,America/New_York\n2,2027-11-07 01:30,America/New_York";
    let cases = [
        ("", "The file is empty.", "파일이 비어 있습니다."),
        ("%PDF-1", "The file is a PDF file", "읽을 수 없는 형식(PDF)"),
        ("PK\x03\x04", "The file is damaged", "파일이 손상되었거나"),
        ("id,name\n1,김", "or a ‘Default due time’", "‘기본 발송일시’를 입력해야"),
        ("id,due,방문\n1,2027-03-01,18:00", "entering time=방문 in ‘Map columns’", "입력하세요: time=방문"),
        ("id,due,tz\n1,2027-03-01 10:00,UTC", "entering zone=tz", "입력하세요: zone=tz"),
        ("id,날짜,행사\n1,2027-08-01,음력", "enter lunar=행사", "lunar=행사"),
        ("id,due\n1,03/04/2027", "choose the ‘Order of dates’", "‘날짜 순서’를 선택하세요"),
        ("id,due\n1,2020-01-01 10:00", "‘Fire past times at once’", "‘지난 시각은 바로 발동’"),
        ("id,due,,x\n1,2027-03-01 10:00,a,b", "in ‘Leave out columns’", "‘제외할 열’ 칸에"),
        (
            "id,due,phone\n1,2027-03-01 10:00,010-12",
            "expected a phone number",
            "전화번호를 입력하세요. (입력값: \"010-12\")",
        ),
        (
            "id,due\n1,2027-03-01\n2,2027-03-01 00:00",
            "‘Default time of day’: 2.",
            "‘기본 발송 시각’을 입력하세요. 해당하는 행: 2.",
        ),
        (
            new_york,
            "that much later: 2 (2027-03-14 03:30 EDT).",
            "늦춰서 발동합니다. 해당하는 행: 2 (2027-03-14 03:30 EDT).",
        ),
        (
            new_york,
            "the first time: 3 (2027-11-07 01:30 EDT).",
            "첫 번째에 발동합니다. 해당하는 행: 3 (2027-11-07 01:30 EDT).",
        ),
    ];
    for (language, foreign) in [("en", "니다"), ("ko", "expected")] {
        let labels = person.open(&format!("import?lang={language}")).await.text;
        for (file, english, korean) in cases {
            let page = person.submit(&form(&person, "spring", file).await).await;
            page.assert_shows(&[if language == "en" { english } else { korean }], &["--", foreign]);
            let mut named = page.text.split('‘').skip(1).filter_map(|rest| Some(rest.split_once('’')?.0));
            assert_eq!(named.find(|name| !labels.contains(name)), None, "{file}");
        }
    }
    let page = person.submit(&form(&person, "spring", "id,due\na,2027-03-01 (화) 10:00").await).await;
    let file = result_file(&page);
    assert!(
        file.contains("행,ID,결과,발송일시,설명") && file.contains(r#"2,"=""a""",잘못됨,,"=""due: 날짜와 요일이 맞지"#),
        "{file}"
    );
}
