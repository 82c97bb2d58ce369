//! `bosingak import` against a real node.

use std::path::{Path, PathBuf};

use e2e::cli::{Printed, bosingak};
use proto::v1::GetRequest;
use rig::{Options, World};
use serde_json::Value;

/// In a spreadsheet, 14 February 2033 is the number 48,624.
const CLEAN: &str =
    "id,due,name,phone\n1,2033-02-14 15:30,고객 하나,010-1234-5678\n2,2033-03-20 09:00,고객 둘,010-2222-3333\n";

struct Desk {
    world: World,
    directory: tempfile::TempDir,
}

impl Desk {
    fn file(&self) -> PathBuf {
        self.directory.path().join("list.csv")
    }

    async fn import(&self, content: impl AsRef<[u8]>, options: &str) -> Printed {
        let file = self.file();
        std::fs::write(&file, content).unwrap();
        let words: Vec<&str> = ["import", file.to_str().unwrap()].into_iter().chain(options.split(' ')).collect();
        bosingak(&self.world, &words).await
    }

    /// Imports a file, and returns the exit code and the result of each row.
    async fn results(&self, content: impl AsRef<[u8]>, options: &str) -> (i32, String) {
        let said = self.import(content, &format!("{options} -o json")).await;
        let answer: Value = serde_json::from_str(&said.out).unwrap_or_else(|_| panic!("{options}: {}", said.error));
        let rows = answer["rows"].as_array().unwrap().iter();
        (said.code, rows.map(|row| row["result"].as_str().unwrap()).collect::<Vec<_>>().join(", "))
    }

    /// Returns the due time and the payload of a trigger.
    async fn trigger(&self, id: &str) -> Option<(String, String)> {
        let found = self.world.client().get(GetRequest { id: id.into(), ..GetRequest::default() }).await.ok()?;
        Some((found.due?.to_string(), String::from_utf8(found.payload.to_vec()).unwrap()))
    }
}

fn repository(path: &str) -> Vec<u8> {
    std::fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_are_imported_as_spreadsheets_save_them() {
    let world = World::start(Options { nodes: 1, executors: 1, ..Options::default() }).await.expect("started");
    let desk = Desk { world, directory: tempfile::tempdir().unwrap() };
    the_manual_works(&desk).await;
    every_form_gives_the_same_triggers(&desk).await;
    mistakes_are_named(&desk).await;
    lunar_dates_are_converted(&desk).await;
    nothing_happens_twice(&desk).await;
    gifts_are_paid_once(&desk).await;
    desk.world.end().await.expect("ends");
}

async fn the_manual_works(desk: &Desk) {
    let page = String::from_utf8(repository("docs/guides/import.md")).unwrap();
    let mut printed = String::new();
    for line in page.lines().filter_map(|line| line.strip_prefix("bosingak import docs/samples/campaign.csv ")) {
        let said = desk.import(repository("docs/samples/campaign.csv"), line.split('#').next().unwrap().trim()).await;
        assert_eq!(said.code, 0, "{line}: {}{}", said.out, said.error);
        printed = said.out;
    }
    assert!(printed.lines().take(2).all(|line| page.contains(line)), "{printed}");
    let (due, payload) = desk.trigger("spring-2").await.unwrap();
    assert!(due == "2030-03-01T05:00:00Z" && page.contains(&payload), "{due} {payload}");
}

async fn every_form_gives_the_same_triggers(desk: &Desk) {
    let utf16: Vec<u8> =
        format!("\u{feff}{}", CLEAN.replace(',', "\t")).encode_utf16().flat_map(u16::to_le_bytes).collect();
    let forms: [(Vec<u8>, &str); 8] = [
        (CLEAN.into(), ""),
        (utf16, ""),
        (repository("tests/e2e/tests/gift/lists/cp949.csv"), ""),
        (repository("tests/e2e/tests/gift/lists/typed.xlsx"), ""),
        (repository("tests/e2e/tests/gift/lists/two-sheets.xlsx"), " --sheet February"),
        ("sep=;\rPhone;Name;ID;Due;\r1012345678;고객 하나;1;48624,64583;\r;;;;\r821022223333;고객 둘;2;20.03.2033 9:00;".into(), ""),
        ("id, due, name, phone\n1, 2/14/33 3:30 PM, \"고객 하나\", '01012345678\nid, due, name, phone\n2, 3/20/33 9 am, 고객 둘, 010 2222 3333".into(), " --date-order mdy"),
        ("No,행사일,성명,연락처\n1,2033-02-14T06:30Z,고객 하나,010.1234.5678\n2,2033-03-20 00:00 UTC,고객 둘,+82 10-2222-3333".into(), " --column id=no --column due=행사일"),
    ];
    for (number, (content, options)) in forms.into_iter().enumerate() {
        let said = desk.import(content, &format!("--topic t --id-prefix form{number}-{options}")).await;
        assert!(
            said.code == 0 && said.out.starts_with("triggers: 2 scheduled\n"),
            "{number}: {}{}",
            said.out,
            said.error
        );
        for (row, due, payload) in [
            (1, "2033-02-14T06:30:00Z", r#"{"name":"고객 하나","phone":"+821012345678"}"#),
            (2, "2033-03-20T00:00:00Z", r#"{"name":"고객 둘","phone":"+821022223333"}"#),
        ] {
            assert_eq!(
                desk.trigger(&format!("form{number}-{row}")).await,
                Some((due.into(), payload.into())),
                "{number}"
            );
        }
    }
}

async fn mistakes_are_named(desk: &Desk) {
    let changed = |from: &str, to: &str| CLEAN.replace(from, to).into_bytes();
    for (content, cause) in [
        (Vec::new(), "it is empty"),
        (b"id,due\n".to_vec(), "expected rows below the header"),
        (b"\xd0\xcf\x11\xe0".to_vec(), "save it as xlsx"),
        (b"PK\x03\x04 broken".to_vec(), "cannot be read as xlsx"),
        (repository("tests/e2e/tests/gift/lists/two-sheets.xlsx"), r#"["February", "Formulas"] with --sheet"#),
        (changed("id,", "no,"), "expected a column id"),
        (changed("due", "due (UTC)"), "confirm it with --column"),
        (changed("name", "연락처"), "both mean phone"),
        (changed("\n2,", "\n1,"), "row 3, wrong: id: expected another id than that of row 2"),
        (changed("\n2,", "\n1.23457E+11,"), "the spreadsheet rounded them"),
        (changed("2033-03-20", "03/04/2033"), "--date-order"),
        (changed("15:30", "15:30쯤"), "in place of \"15:30쯤\""),
        (changed("2033-03-20", "2023-03-20"), "the time has passed"),
        (changed("2033-03-20", "2303-03-20"), "more than ten years"),
        (changed("010-2222-3333", "1.02222E+09"), "the spreadsheet rounded them"),
        (changed("010-2222-3333", "010-2222-333"), "row 3, wrong: phone: expected a phone number"),
        (changed("고객 둘", "#N/A"), "the spreadsheet's error #N/A"),
        (changed("고객 둘", "고객, 둘"), "more cells than the header"),
        (changed("고객 하나", "\"고객 하나"), "a quotation mark is not closed"),
        (format!("{CLEAN}합계,,2명,").into(), "it holds sums"),
        (b"id,date,time\n1,2033-02-14,\n".to_vec(), "time: expected a time such as 09:30, got an empty cell"),
    ] {
        let said = desk.import(content, "--topic t").await;
        assert!(
            said.code == 2 && (said.out.contains(cause) || said.error.contains(cause)),
            "{cause}: {}{}",
            said.out,
            said.error
        );
    }
    let said =
        desk.import(repository("tests/e2e/tests/gift/lists/two-sheets.xlsx"), "--topic t --sheet Formulas").await;
    assert!(said.out.contains("name: the formula has no result"), "{}", said.out);
    assert_eq!((desk.trigger("1").await, desk.trigger("2").await), (None, None));
}

async fn lunar_dates_are_converted(desk: &Desk) {
    let mixed = "id,date,time\nlunar,음 2030.8.15,09:00\nsolar,2030.8.15,09:00\n";
    let missing = desk.import(mixed.replace("음 2030.8", "음 2030.윤8"), "--topic t").await;
    assert!(missing.code == 2 && missing.out.contains("2030 has no leap month"), "{}{}", missing.out, missing.error);
    assert_eq!(desk.results(mixed, "--topic t").await, (0, "scheduled, scheduled".into()));
    assert_eq!(desk.results(mixed, "--topic t").await, (0, "existing, existing".into()));
    let header = "id,발송일(음력)\nheader,2030-01-01 09:00\n";
    assert_eq!(desk.results(header, "--topic t --column due=발송일(음력)").await, (0, "scheduled".into()));
    for (id, day) in [("lunar", "2030-09-12"), ("solar", "2030-08-15"), ("header", "2030-02-03")] {
        assert_eq!(desk.trigger(id).await.expect(id).0, format!("{day}T00:00:00Z"), "{id}");
    }
}

async fn nothing_happens_twice(desk: &Desk) {
    let (half, past) = (CLEAN.replace("3333", ""), "id,due\npast,2020-01-01\n");
    let other = CLEAN.replace("15:30", "15:31").replace("고객 둘", "고객 셋");
    for (content, options, code, results) in [
        (CLEAN, "--topic t --dry-run", 0, "ready, ready"),
        (half.as_str(), "--topic t", 2, "not sent, wrong"),
        (half.as_str(), "--topic t --skip-wrong", 5, "scheduled, wrong"),
        (CLEAN, "--topic t --dry-run", 0, "existing, ready"),
        (past, "--topic t --allow-past", 0, "scheduled"),
        (past, "--topic t", 0, "existing"),
        (CLEAN, "--topic t", 0, "existing, scheduled"),
        (other.as_str(), "--topic t --dry-run", 2, "wrong, wrong"),
    ] {
        assert_eq!(desk.results(content, options).await, (code, results.into()), "{content} {options}");
    }
    assert_eq!(
        std::fs::read_to_string(desk.file().with_extension("result.csv")).unwrap(),
        "\u{feff}row,id,result,due,detail\r\n\
         2,\"=\"\"1\"\"\",existing,2033-02-14 15:30 Asia/Seoul,\"=\"\"SCHEDULED\"\"\"\r\n\
         3,\"=\"\"2\"\"\",scheduled,2033-03-20 09:00 Asia/Seoul,\r\n"
    );
    assert_eq!(bosingak(&desk.world, &["trigger", "cancel", "1"]).await.code, 0);
    assert_eq!(desk.results(CLEAN, "--topic t").await, (5, "cancelled, existing".into()));
}

async fn gifts_are_paid_once(desk: &Desk) {
    let world = &desk.world;
    world.put_on_sale("coffee", "별다방", "아메리카노", 4_500).await.unwrap();
    let day = jiff::tz::offset(9)
        .to_datetime(world.clock().now().await.unwrap() + jiff::SignedDuration::from_hours(72))
        .date();
    let [one, two] = ["gift-one", "gift-two"].map(|id| world.pay(id, 4_500).unwrap().payment_key);
    let list = format!(
        "주문번호,발송일,받는 사람,휴대폰,금액(원),결제 키,메시지\ngift-one,{day},고객 하나,1012345678,\"4,500\",{one},\"두 줄,\r\n축하해요\"\n\
         gift-two,{day},고객 둘,010-2222-3333,,{two},\ngift-unpaid,{day},고객 셋,010-2222-4444,,never-paid,\n"
    );
    let options = "--product coffee --sender shop --message 고맙습니다";
    for (from, to, cause) in [
        ("4,500", "4,000", "coffee costs 4,500 won"),
        ("never-paid", one.as_str(), "a payment that no other row has"),
        ("010-2222-4444", "02-123-4567", "a mobile number"),
        ("010-2222-4444", "", "a phone number, or an e-mail address"),
        (day.to_string().as_str(), "2020-01-01", "10 minutes to 366 days"),
    ] {
        let said = desk.import(list.replace(from, to), options).await;
        assert!(said.code == 2 && said.out.contains(cause), "{cause}: {}{}", said.out, said.error);
    }
    assert!(desk.import(&list, "--product tea --sender shop").await.out.contains("no product has the id \"tea\""));
    assert_eq!(desk.results(&list, options).await, (5, "reserved, reserved, failed".into()));
    assert_eq!(desk.results(&list, options).await, (5, "existing, existing, failed".into()));
    assert_eq!(desk.results(list.replace("3333", "3334"), options).await, (2, "existing, wrong, failed".into()));
    let (one, two) = (world.gift("gift-one").await.unwrap(), world.gift("gift-two").await.unwrap());
    assert_eq!((one.message.as_str(), two.message.as_str()), ("두 줄,\n축하해요", "고맙습니다"));
    assert_eq!(one.recipient.unwrap().phone, "+821012345678");
    assert_eq!(one.send_at.unwrap().to_string(), format!("{}T15:00:00Z", day.yesterday().unwrap()));
    assert_eq!(world.books().await.unwrap().theirs, (9_000, 0));
    assert_eq!(bosingak(world, &["gift", "cancel", "gift-two"]).await.code, 0);
    world.until_state("gift-two", proto::gift::v1::GiftState::Refunded).await.unwrap();
    assert_eq!(desk.results(&list, options).await, (5, "existing, cancelled, failed".into()));
}
