//! The form of an import. The error messages of the crate `tables` quote the labels of its fields, so keep them equal.

use node::error::Error;
use tables::import::columns::{self, Field};
use tables::import::{ImportSettings, parse_date_order};
use tables::message::LocalizedMessage;
use tables::spreadsheet::{ReadOptions, cell};

use crate::cache;
use crate::context::Cx;
use crate::view::{Form, Input, Page, Reply, Section};

/// The length to which messages are cut, because one may quote a column header of any length.
pub const MESSAGE_CHARS_MAX: usize = 2_000;
/// The limit on an option that applies to every row.
const OPTION_BYTES_MAX: usize = 255;
/// The fields of the form, without the file.
const OPTION_FIELDS: [&str; 11] = [
    "campaign",
    "topic",
    "at",
    "time",
    "date-order",
    "id-prefix",
    "sheet",
    "column",
    "ignore-column",
    "skip-wrong",
    "allow-past",
];

/// Returns the page with the form, and below it the `result` of a dry run or an import.
pub fn page(cx: &Cx, result: Option<Section>) -> Reply {
    let api_key_topics = allowed_topics(cx);
    let topic = api_key_topics.first().filter(|topic| !topic.ends_with('*')).map_or("", String::as_str);
    let zone = cx.zone_name();
    let allowed = api_key_topics.join(", ");
    let date_orders = [
        ("", cx.t("자동", "Detect")),
        ("ymd", cx.t("연, 월, 일", "Year, month, day")),
        ("dmy", cx.t("일, 월, 연", "Day, month, year")),
        ("mdy", cx.t("월, 일, 연", "Month, day, year")),
    ];
    let advanced_fields = vec![
        cx.field("at", cx.t("기본 발송일시", "Default due time"))
            .with_placeholder("YYYY-MM-DD HH:MM")
            .hint(cx.t("날짜가 없는 행에 적용됩니다.", "For rows without a date.")),
        cx.field("time", cx.t("기본 발송 시각", "Default time of day"))
            .with_placeholder("09:30")
            .hint(cx.t("날짜만 있는 행에 적용됩니다.", "For dates without a time.")),
        cx.select_field("date-order", cx.t("날짜 순서", "Order of dates"), &date_orders),
        cx.field("id-prefix", cx.t("ID 접두사", "Prefix for ids")).with_placeholder("spring-").hint(cx.t(
            "접두사가 바뀌면 이미 보낸 행도 다시 보냅니다.",
            "With a new prefix, rows that were sent are sent again.",
        )),
        cx.field("sheet", cx.t("시트", "Sheet")),
        cx.field("column", cx.t("열 지정", "Map columns"))
            .with_input_type(Input::Lines)
            .with_placeholder(cx.t("due=행사일", "due=Event day")),
        cx.field("ignore-column", cx.t("제외할 열", "Leave out columns")).with_input_type(Input::Lines),
        cx.checkbox("skip-wrong", "yes", cx.t("잘못된 행은 건너뛰기", "Skip wrong rows")),
        cx.checkbox("allow-past", "yes", cx.t("지난 시각은 바로 발동", "Fire past times at once")),
    ];
    // The form has no hidden fields.
    let form = cx.new_post_form("import", &[], cx.t("파일 검사", "Check file")).with_fields_in_row().fields([
        cx.field("file", cx.t("파일", "File"))
            .with_input_type(Input::File)
            .required()
            .hint(cx.t("CSV 또는 Excel, 100,000행까지", "CSV or Excel, up to 100,000 rows")),
        cx.field("campaign", cx.t("캠페인 이름", "Campaign name"))
            .required()
            .hint(cx.t("나중에 이 이름으로 취소하거나 옮깁니다.", "You cancel or shift it by this name.")),
        cx.field_with_default("topic", cx.t("토픽", "Topic"), topic).hint(if api_key_topics.is_empty() {
            tr!(cx, "토픽이 없는 행에 적용됩니다.", "For rows without a topic.")
        } else {
            tr!(cx, "토픽이 없는 행에 적용됩니다. 허용: {allowed}", "For rows without a topic. Allowed: {allowed}")
        }),
    ]);
    // `more` is a collapsed group of fields. The result appears without leaving the page, so the file stays chosen.
    let form = Form { more: Some((cx.t("추가 옵션", "More options"), advanced_fields)), is_in_place: true, ..form };
    let note = tr!(
        cx,
        "id(주문번호)와 due(발송일시) 열이 필요하고, 나머지 열은 페이로드가 됩니다. 시각은 {zone} 기준입니다.",
        "It needs the columns id and due. The other columns become the payload. Times are read in {zone}.",
    );
    let progress = cx.link_if_permitted(cx.t("캠페인 진행 상황", "Progress of campaigns"), "campaigns", &[]);
    let change = cx.link_if_permitted(
        cx.t("캠페인 취소 또는 옮기기", "Cancel or shift a campaign"),
        "bulk",
        &[("topic", topic), ("label", "campaign=")],
    );
    let upload =
        Section::new(cx.t("스프레드시트에서 트리거 예약", "Schedule triggers from a spreadsheet"), vec![form.into()])
            .note(note);
    let sections = [upload].into_iter().chain(result).collect();
    Page::new(cx.t("가져오기", "Import"), sections).actions([progress, change]).into()
}

/// Returns the names and prefixes of the topics that the person's API key lists. Empty if it does not restrict topics.
pub fn allowed_topics(cx: &Cx) -> &[String] {
    cx.signed_in_caller
        .as_ref()
        .and_then(|caller| caller.api_key_scope())
        .map(|scope| &scope.topics[..])
        .unwrap_or_default()
}

/// Returns a message in the person's language, with a final period.
pub fn translate_message(cx: &Cx, message: &LocalizedMessage) -> String {
    let text = message.sentence(cx.audience());
    let short = input::text::truncate_to_code_points(&text, MESSAGE_CHARS_MAX);
    if short.len() < text.len() { format!("{short}...") } else { text }
}

pub fn read_campaign(cx: &Cx) -> Result<String, Error> {
    let campaign = cx.read_required_text("campaign")?;
    if campaign.len() > OPTION_BYTES_MAX {
        return Err(cx.invalid_field("campaign", "더 짧은 이름을 입력하세요.", "Enter a shorter name."));
    }
    Ok(campaign)
}

pub fn read_settings(cx: &Cx) -> Result<ImportSettings, Error> {
    if let Some(name) = ["topic", "at", "id-prefix"].into_iter().find(|name| cx.param(name).len() > OPTION_BYTES_MAX) {
        return Err(cx.invalid_field(name, "더 짧게 입력하세요.", "Enter a shorter text."));
    }
    let optional_text =
        |name: &str| Some(input::text::normalize_single_line(cx.param(name))).filter(|text| !text.is_empty());
    let lines = |name: &str| {
        cx.param(name)
            .lines()
            .map(input::text::normalize_single_line)
            .filter(|line| !line.is_empty())
            .collect::<Vec<_>>()
    };
    let columns: Result<_, _> =
        lines("column").iter().map(|line| columns::parse_mapping(line.trim_matches('"'))).collect();
    let time = |text: String| {
        cell::parse_time_of_day(&text)
            .ok_or_else(|| cx.invalid_field("time", "09:30과 같이 입력하세요.", "Enter a time such as 09:30."))
    };
    let defaults = [
        (Field::Topic, optional_text("topic")),
        (Field::Due, optional_text("at")),
        (Field::Zone, Some(cx.zone_name().to_owned())),
    ];
    if !cx.param("id-prefix").bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(cx.invalid_field(
            "id-prefix",
            "공백 없는 영문과 숫자로 입력하세요.",
            "Enter ASCII characters without spaces.",
        ));
    }
    Ok(ImportSettings {
        read_options: ReadOptions {
            sheet: optional_text("sheet"),
            column_mappings: columns
                .map_err(|error| Error::invalid("column", translate_message(cx, &error)).translated())?,
            ignored_headers: lines("ignore-column"),
        },
        defaults: defaults.into_iter().filter_map(|(field, value)| Some((field, value?))).collect(),
        id_prefix: cx.param("id-prefix").to_owned(),
        date_order: parse_date_order(cx.param("date-order")).ok(),
        default_time_of_day: optional_text("time").map(time).transpose()?,
        audience: cx.audience(),
    })
}

/// Returns a hash of the file and the options, which shows whether they have changed since the dry run.
pub fn file_and_options_hash(cx: &Cx) -> String {
    // `ns` and `zone` select the namespace and the time zone.
    let values = OPTION_FIELDS.iter().chain(&["ns", "zone"]).map(|name| cx.param(name).as_bytes());
    hex::encode(cache::hash_parts(values.chain([&cx.uploaded_file.sha256[..]])))
}

/// Returns the token that a confirm button sends as the parameter `checked`.
///
/// A *restart* schedules a row again whose trigger was cancelled. With an empty `restarts_fingerprint`, the button
/// schedules only the new rows. With the fingerprint of the cancelled rows, it schedules those too.
pub fn confirmation_token(input_hash: &str, restarts_fingerprint: &str) -> String {
    if restarts_fingerprint.is_empty() { input_hash.to_owned() } else { format!("{input_hash}-{restarts_fingerprint}") }
}

/// Returns the fingerprint of the cancelled rows from the pressed button's [`confirmation_token`]: `Some("")` if only
/// the new rows were confirmed, and `None` in a dry run. Fails if the file or the options have changed.
pub fn confirmed_restarts_fingerprint<'a>(cx: &'a Cx, input_hash: &str) -> Result<Option<&'a str>, Error> {
    let (dry_run_hash, restarts) = cx.param("checked").split_once('-').unwrap_or((cx.param("checked"), ""));
    if cx.has_non_empty_param("checked") && dry_run_hash != input_hash {
        return Err(cx.invalid_field(
            "file",
            "검사한 뒤에 파일이나 옵션이 바뀌었습니다. 다시 검사하세요.",
            "The file or the options have changed since the check. Check again.",
        ));
    }
    Ok(cx.has_non_empty_param("checked").then_some(restarts))
}
