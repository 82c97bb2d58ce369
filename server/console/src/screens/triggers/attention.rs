//! The page Attention: dead letters, open parents, and the gifts and orders that need manual review. An *open* parent
//! still accepts children, and cannot fire until it is closed.

use futures::future::{OptionFuture, join};
use input::number::format_with_commas;
use node::call::CallContext;
use node::concurrent::try_join_all;
use node::error::Error;
use node::health::open_parents;
use proto::gift::v1::{Gift, ListAttentionRequest};
use proto::sale::v1::{ListOrdersRequest, Order};
use proto::v1::{ListTopicsRequest, Topic, Trigger};

use super::{filter, trigger_links};
use crate::context::Cx;
use crate::view::{Block, Cell, Link, PAGE_SIZE, Page, ScreenResult};

pub async fn show(cx: &Cx) -> ScreenResult {
    // "settle" is the screen on which an operator resolves a manual review.
    let reviews =
        OptionFuture::from(cx.may_open_screen("settle").then(|| join(gifts_to_review(cx), orders_to_review(cx))));
    let topics_and_parents = async {
        let topics = list_topics(cx).await;
        // An open parent is blocked, so search only if some trigger is. A successful list of topics also proves that
        // the person may see the namespace.
        let has_blocked = topics.iter().flatten().any(|topic| topic.counts.is_some_and(|counts| counts.blocked > 0));
        (
            topics.map(|topics| dead_letters_by_topic(cx, &topics)),
            OptionFuture::from(has_blocked.then(|| open_parent_table(cx))).await,
        )
    };
    let ((topics, parents), reviews) = tokio::join!(topics_and_parents, reviews);
    let mut sections = vec![
        cx.section_or_error(cx.t("토픽별 데드 레터", "Dead letters by topic"), topics)
            .note(cx.t(
                "재시도를 모두 쓰거나 영구 실패한 트리거",
                "Triggers that ran out of attempts or failed permanently",
            ))
            .actions([cx.link_if_permitted(
                cx.t("오류별, 시각별로 보기", "Show by error and time"),
                "dead-letters",
                &[],
            )]),
    ];
    if let Some(parents) = parents {
        let listed_max = open_parents::LISTED_MAX;
        sections.push(cx.section_or_error(cx.t("열려 있는 부모 트리거", "Open parents"), parents).note(tr!(
            cx,
            "한 시간이 지나도 마감되지 않은 부모 트리거 (오래된 순으로 {listed_max}개까지)",
            "Parents that were not closed within an hour: the oldest {listed_max}"
        )));
    }
    if let Some((gifts, orders)) = reviews {
        sections.push(cx.section_or_error(cx.t("검토가 필요한 선물", "Gifts that need review"), gifts));
        sections.push(cx.section_or_error(cx.t("검토가 필요한 주문", "Orders that need review"), orders));
    }
    Ok(cx.auto_refreshing_page(Page::new(cx.t("검토", "Attention"), sections)))
}

async fn list_topics(cx: &Cx) -> Result<Vec<Topic>, Error> {
    let topics = cx.call_unaudited(ListTopicsRequest::default()).await?.topics;
    // `unconfirmed` lists the partitions that did not answer. Without them, the counts would be too low.
    if let Some(partition) = topics.iter().find_map(|topic| topic.unconfirmed.first()) {
        return Err(Error::NoQuorum { partition: *partition, reason: "its leader did not answer".into() });
    }
    Ok(topics)
}

fn dead_letters_by_topic(cx: &Cx, topics: &[Topic]) -> Vec<Block> {
    let row = |topic: &Topic| {
        let name = topic.name.as_str();
        let count = topic.counts.map(|counts| counts.dead_lettered).filter(|count| *count > 0)?;
        let params = [("topic", name)];
        Some([
            cx.topic_cell(name),
            Cell::NumberLink(Link::new(format_with_commas(count), cx.url("dead-letters", &params)).with_bad_tone()),
            Cell::row_action_buttons(name, filter::requeue_and_drop_links(cx, &params)),
        ])
    };
    let headers = [cx.t("토픽", "Topic"), cx.t("데드 레터", "Dead letters"), cx.t("작업", "Actions")];
    let empty = cx.t("데드 레터가 있는 토픽이 없습니다.", "No topic has dead letters.");
    vec![Block::table(cx.t("토픽", "Topics"), headers, topics.iter().filter_map(row), empty)]
}

/// No API call lists open parents, so their ids come directly from the node. Each is then read with the person's API
/// key.
async fn open_parent_table(cx: &Cx) -> Result<Vec<Block>, Error> {
    let node = cx.node();
    let ids =
        open_parents::find_long_unclosed(node, &cx.namespace, CallContext::with_timeout(node.config().call_timeout))
            .await?;
    let lookups: Vec<_> = ids.iter().map(|id| trigger_links::find_trigger(cx, id)).collect();
    let parents = try_join_all(lookups).await?;
    let row = |parent: &Trigger| {
        let counts = parent.child_counts.filter(|counts| !counts.closed)?;
        let pending = cx.url("triggers", &[("label", &format!("parent={}", parent.id))]);
        Some([
            trigger_links::linked_id_cell(cx, &parent.id),
            cx.topic_cell(&parent.topic),
            Cell::NoWrap(cx.format_relative_time(parent.created)),
            Cell::number(counts.total),
            Cell::NumberLink(Link::new(format_with_commas(counts.pending.into()), pending)),
            Cell::row_action_buttons(&parent.id, [trigger_links::close_parent_link(cx, parent)]),
        ])
    };
    let headers = [
        "ID",
        cx.t("토픽", "Topic"),
        cx.t("생성", "Created"),
        cx.t("자식", "Children"),
        cx.t("미완료", "Pending"),
        cx.t("작업", "Actions"),
    ];
    let empty = cx.t("한 시간 넘게 열려 있는 부모 트리거가 없습니다.", "No parent has been open for an hour.");
    Ok(vec![Block::table(cx.t("부모 트리거", "Parents"), headers, parents.iter().flatten().filter_map(row), empty)])
}

/// Returns the link to a list's next page. Each list has its own URL parameter, `token_param`, for its page token.
fn show_more_link(cx: &Cx, token_param: &str, token: &str) -> Block {
    Block::links([cx
        .link_if_permitted(cx.t("더 보기", "Show more"), "attention", &[(token_param, token)])
        .filter(|_| !token.is_empty())])
}

async fn gifts_to_review(cx: &Cx) -> Result<Vec<Block>, Error> {
    let request = |page_token, page_size| ListAttentionRequest { page_size, page_token, ..Default::default() };
    let (gifts, next_token) = cx
        .read_items_across_pages((cx.param("gifts").into(), PAGE_SIZE), request, |page| {
            (page.gifts, page.next_page_token)
        })
        .await?;
    let headers = [cx.t("선물", "Gift"), cx.t("상태", "State"), cx.t("원인", "Problem"), cx.t("작업", "Actions")];
    let empty = cx.t("검토가 필요한 선물이 없습니다.", "No gift needs review.");
    Ok(vec![
        Block::table(cx.t("선물", "Gifts"), headers, gifts.iter().map(|gift| gift_row(cx, gift)), empty),
        show_more_link(cx, "gifts", &next_token),
    ])
}

fn gift_row(cx: &Cx, gift: &Gift) -> [Cell; 4] {
    let settle = cx.link_if_permitted(cx.t("처리", "Settle"), "settle", &[("id", &gift.id)]);
    [
        cx.linked_id_cell(&gift.id, "gift", &[("id", &gift.id)]),
        cx.state_badge(gift.state()),
        Cell::Text(cx.translate_event(&gift.trouble)),
        Cell::row_action_buttons(&gift.id, [settle]),
    ]
}

async fn orders_to_review(cx: &Cx) -> Result<Vec<Block>, Error> {
    let request =
        |page_token, page_size| ListOrdersRequest { attention: true, page_size, page_token, ..Default::default() };
    let (orders, next_token) = cx
        .read_items_across_pages((cx.param("orders").into(), PAGE_SIZE), request, |page| {
            (page.orders, page.next_page_token)
        })
        .await?;
    let headers = [cx.t("주문", "Order"), cx.t("상태", "State"), cx.t("원인", "Problem"), cx.t("작업", "Actions")];
    let empty = cx.t("검토가 필요한 주문이 없습니다.", "No order needs review.");
    Ok(vec![
        Block::table(cx.t("주문", "Orders"), headers, orders.iter().map(|order| order_row(cx, order)), empty),
        show_more_link(cx, "orders", &next_token),
    ])
}

fn order_row(cx: &Cx, order: &Order) -> [Cell; 4] {
    // `SALE=ORDER` is the id of the order's payment, which the screen "settle" takes.
    let id = format!("{}={}", order.sale_id, order.id);
    let problem = Cell::Text(cx.translate_event(order.events.last().map_or("", |event| &event.what)));
    let settle = cx.link_if_permitted(cx.t("처리", "Settle"), "settle", &[("id", &id)]);
    [
        cx.linked_id_cell(&id, "order", &[("sale", &order.sale_id), ("id", &order.id)]),
        cx.state_badge(order.state()),
        problem,
        Cell::row_action_buttons(&id, [settle]),
    ]
}
