//! The progress of campaigns: their list, and the page of one.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use input::number::format_with_commas;
use proto::v1::{Campaign, CampaignTopic, ListCampaignsRequest};

use crate::context::Cx;
use crate::format::from_proto_time;
use crate::search_text::{format_label, quote_if_needed, unquote};
use crate::view::{Block, Cell, Figure, Link, Notice, NoticeLine, Page, ScreenResult, Section, Tone};

/// The number of campaigns on a page. It is large, because only a list of one page can be sorted by age.
const PAGE_SIZE: u32 = 200;

pub async fn show(cx: &Cx) -> ScreenResult {
    // A rejected filter form is shown again with its error, and without results.
    if cx.form_error.is_some() {
        return Ok(list_page(cx, Vec::new()).into());
    }
    let name = unquote(cx.param("name"));
    let topic = input::text::fold_lookalikes_and_trim(cx.param("topic"));
    let request = ListCampaignsRequest {
        name: name.to_owned(),
        topic,
        page_size: PAGE_SIZE,
        page_token: cx.param("page").into(),
        ..Default::default()
    };
    let mut response = cx.call(request).await?;
    let is_single_page = response.next_page_token.is_empty() && !cx.has_non_empty_param("page");
    if let [only] = &response.campaigns[..]
        && is_single_page
        && !name.is_empty()
    {
        return Ok(cx.auto_refreshing_page(campaign_page(cx, only, &response.topics)));
    }
    let order = if is_single_page {
        response.campaigns.sort_by_key(|campaign| Reverse(from_proto_time(campaign.created)));
        cx.t("최근에 등록한 순서입니다.", "Newest first.")
    } else {
        cx.t(
            "캠페인이 많아 토픽과 이름 순으로 표시합니다.",
            "There are many campaigns, so they are ordered by topic and name.",
        )
    };
    let next = cx.next_page_link(&response.next_page_token, &["name", "topic"]);
    let cancel_or_shift =
        cancel_or_shift_link(cx, name, cx.param("topic")).filter(|_| !name.is_empty() && response.campaigns.is_empty());
    let blocks = undeliverable_warning(cx, &response.campaigns, &response.topics).into_iter();
    let note = Block::Text(format!("{order} {}", retention_note(cx)));
    let blocks = blocks.chain([table(cx, &response.campaigns), Block::links([next, cancel_or_shift]), note]);
    Ok(cx.auto_refreshing_page(list_page(cx, vec![Section::new("", blocks.collect()).refresh_id("campaigns")])))
}

/// Returns a sentence about the reason why a topic's work cannot be delivered, if there is one.
pub fn undeliverable_reason(cx: &Cx, topic: &str, topics: &[CampaignTopic]) -> Option<String> {
    match topics.iter().find(|known| known.name == topic) {
        Some(known) if known.paused => Some(tr!(
            cx,
            "{topic} 토픽이 일시 중지되어 있습니다. 운영자가 재개할 때까지 아무것도 발송되지 않습니다.",
            "The topic {topic} is paused. Nothing is sent until an operator resumes it.",
        )),
        Some(known) if known.has_executor => None,
        _ => Some(tr!(
            cx,
            "{topic} 토픽을 처리하는 실행기가 연결되어 있지 않습니다. 실행기가 연결될 때까지 아무것도 발송되지 않습니다.",
            "No executor is connected for the topic {topic}. Nothing is sent until one connects.",
        )),
    }
}

fn list_page(cx: &Cx, results: Vec<Section>) -> Page {
    let fields = [cx.field("name", cx.t("캠페인 이름", "Campaign name")), cx.field("topic", cx.t("토픽", "Topic"))];
    // The form reloads the screen `campaigns`, and has no hidden fields.
    let form = cx.new_filter_form("campaigns", &[], cx.t("찾기", "Find")).fields(fields).with_fields_in_row();
    let sections = [Section::new("", vec![Block::Form(form)]).refresh_id("filter")].into_iter().chain(results);
    Page::new(cx.t("캠페인", "Campaigns"), sections.collect()).actions([cx.link_if_permitted(
        cx.t("새 캠페인 가져오기", "Import a campaign"),
        "import",
        &[],
    )])
}

fn table(cx: &Cx, campaigns: &[Campaign]) -> Block {
    let headers = [
        cx.t("캠페인", "Campaign"),
        cx.t("토픽", "Topic"),
        cx.t("상태", "State"),
        cx.t("발송률", "Progress"),
        cx.t("발송 완료", "Sent"),
        cx.t("실패", "Failed"),
        cx.t("대기", "Waiting"),
        cx.t("취소", "Cancelled"),
        cx.t("등록 시각", "Created"),
    ];
    let empty = match cx.has_non_empty_param("name") || cx.has_non_empty_param("topic") {
        true => {
            cx.t("일치하는 캠페인이 없습니다. 이름은 정확히 입력하세요.", "No campaign matches. Enter the whole name.")
        }
        false => cx.t("캠페인이 없습니다.", "There are no campaigns."),
    };
    Block::table(
        cx.t("캠페인", "Campaigns"),
        headers,
        campaigns.iter().map(|campaign| campaign_row(cx, campaign)),
        empty,
    )
}

fn campaign_row(cx: &Cx, campaign: &Campaign) -> [Cell; 9] {
    let Campaign { name, topic, .. } = campaign;
    let count = |count, tone, link: Option<Link>| {
        link.map_or_else(
            || cx.count_cell_highlighted_if_nonzero(count, tone),
            |link| Cell::NumberLink(Link { tone, ..link }),
        )
    };
    let (percent, done, total) = sent_progress(campaign);
    let page = cx.link_if_permitted(name, "campaigns", &[("name", &quote_if_needed(name)), ("topic", topic)]);
    [
        page.map_or_else(|| Cell::Id(name.clone()), Cell::Link),
        cx.topic_cell(topic),
        state_badge(cx, campaign),
        if total == 0 { Cell::text("–") } else { Cell::Progress { text: format!("{percent}%"), done, total } },
        cx.count_cell_highlighted_if_nonzero(campaign.completed, Tone::Plain),
        count(campaign.failed, Tone::Bad, failed_link(cx, campaign)),
        count(campaign.waiting, Tone::Plain, waiting_link(cx, campaign)),
        cx.count_cell_highlighted_if_nonzero(campaign.cancelled, Tone::Plain),
        cx.time_cell(campaign.created),
    ]
}

fn campaign_page(cx: &Cx, campaign: &Campaign, topics: &[CampaignTopic]) -> Page {
    let Campaign { name, topic, .. } = campaign;
    let (percent, done, total) = sent_progress(campaign);
    let sent = format_with_commas(done);
    let all = format_with_commas(total);
    let text = tr!(cx, "{all}건 중 {sent}건 발송 완료 ({percent}%)", "{sent} of {all} sent ({percent}%)");
    // `failed` includes the dead letters that were dropped (discarded); `dead_lettered` counts those that remain.
    let dropped = match campaign.failed.saturating_sub(campaign.dead_lettered) {
        0 => String::new(),
        count => {
            let count = format_with_commas(count);
            tr!(cx, "폐기 {count}건 포함", "including {count} dropped")
        }
    };
    let figures = Block::figures([
        Figure::new(cx.t("발송 완료", "Sent"), format_with_commas(campaign.completed)).link(trigger_list_link(
            cx,
            campaign,
            campaign.completed,
            "COMPLETED",
        )),
        Figure::new(cx.t("실패", "Failed"), format_with_commas(campaign.failed))
            .remark(dropped)
            .link(failed_link(cx, campaign)),
        Figure::new(cx.t("대기", "Waiting"), format_with_commas(campaign.waiting)).link(waiting_link(cx, campaign)),
        Figure::new(cx.t("취소", "Cancelled"), format_with_commas(campaign.cancelled)),
    ]);
    let facts = Block::non_empty_facts([
        (cx.t("상태", "State"), state_badge(cx, campaign)),
        (cx.t("토픽", "Topic"), cx.topic_cell(topic)),
        (cx.t("등록 시각", "Created"), Cell::NoWrap(cx.format_long_time(campaign.created))),
    ]);
    let cancel_or_shift = cancel_or_shift_link(cx, name, topic).filter(|_| campaign.waiting > 0);
    let blocks = undeliverable_warning(cx, std::slice::from_ref(campaign), topics).into_iter();
    let blocks = blocks.chain((total > 0).then_some(Block::Progress { text, done, total }));
    let blocks = blocks.chain([figures, facts, Block::links([cancel_or_shift])]).collect();
    let section = Section::new(cx.t("진행 상황", "Progress"), blocks).note(retention_note(cx)).refresh_id("campaign");
    Page::new(tr!(cx, "캠페인 {name}", "Campaign {name}"), vec![section]).actions([cx.link_if_permitted(
        cx.t("모든 캠페인", "All campaigns"),
        "campaigns",
        &[],
    )])
}

/// Returns a notice about the topics in which these campaigns wait and nothing is delivered.
fn undeliverable_warning(cx: &Cx, campaigns: &[Campaign], topics: &[CampaignTopic]) -> Option<Block> {
    let waiting: BTreeSet<&str> =
        campaigns.iter().filter(|campaign| campaign.waiting > 0).map(|campaign| campaign.topic.as_str()).collect();
    let line = |topic| {
        let link = cx.link_if_permitted(cx.t("토픽 보기", "Show topic"), "topic", &[("topic", topic)]);
        Some(NoticeLine::new(undeliverable_reason(cx, topic, topics)?, link))
    };
    let lines: Vec<NoticeLine> = waiting.into_iter().filter_map(line).collect();
    let title = cx.t("대기 중인 작업을 발송할 수 없습니다", "Waiting work cannot be sent");
    (!lines.is_empty()).then(|| Notice::new(Tone::Warning, title, lines).into())
}

/// Returns the percentage that was sent (rounded down), the number sent, and the total without cancelled triggers.
fn sent_progress(campaign: &Campaign) -> (u64, u64, u64) {
    let total = campaign.completed + campaign.failed + campaign.waiting;
    (campaign.completed * 100 / total.max(1), campaign.completed, total)
}

fn state_badge(cx: &Cx, campaign: &Campaign) -> Cell {
    match (campaign.waiting, campaign.completed, campaign.failed) {
        (0, 0, 0) => cx.badge(Tone::Muted, "취소됨", "Cancelled"),
        (0, _, 0) => cx.badge(Tone::Good, "완료", "Finished"),
        (0, 0, _) => cx.badge(Tone::Bad, "실패", "Failed"),
        (0, _, _) => cx.badge(Tone::Warning, "일부 실패", "Partly failed"),
        (_, 0, 0) => cx.badge(Tone::Plain, "발송 전", "Nothing sent yet"),
        _ => cx.badge(Tone::Info, "진행 중", "In progress"),
    }
}

fn retention_note(cx: &Cx) -> &'static str {
    cx.t(
        "끝난 캠페인은 토픽의 보관 기간이 지나면 사라집니다.",
        "A campaign that has ended disappears after the retention of its topic.",
    )
}

fn waiting_link(cx: &Cx, campaign: &Campaign) -> Option<Link> {
    trigger_list_link(cx, campaign, campaign.waiting, "").filter(|_| campaign.waiting > 0)
}

/// Returns the link to the campaign's dead letters. That list leaves out dropped ones.
fn failed_link(cx: &Cx, campaign: &Campaign) -> Option<Link> {
    trigger_list_link(cx, campaign, campaign.failed, "DEAD_LETTERED").filter(|_| campaign.dead_lettered > 0)
}

/// Returns `count` as a link to the campaign's triggers. An empty `state` selects those that have not ended.
fn trigger_list_link(cx: &Cx, campaign: &Campaign, count: u64, state: &str) -> Option<Link> {
    let label = format_label("campaign", &campaign.name);
    cx.link_if_permitted(
        format_with_commas(count),
        "triggers",
        &[("topic", &campaign.topic), ("label", &label), ("state", state)],
    )
}

/// Returns the link to the bulk change that cancels the campaign's triggers, or moves their due times by a duration.
fn cancel_or_shift_link(cx: &Cx, name: &str, topic: &str) -> Option<Link> {
    let params = [("topic", topic), ("label", &format_label("campaign", name))];
    cx.link_if_permitted(cx.t("이 캠페인 취소 또는 옮기기", "Cancel or shift this campaign"), "bulk", &params)
}
