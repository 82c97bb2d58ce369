//! The history of a gift or an order: its events, messages and payment in one table.

use proto::notification::v1::{News, Notification, NotificationState};
use proto::payment::v1::Payment;

use crate::context::Cx;
use crate::format::{OptionalTime, from_proto_time, join_details};
use crate::view::{Block, Cell, Section, Tone};

/// A time, what happened, and its details.
pub type TimelineEvent = (OptionalTime, Cell, String);

pub fn section(cx: &Cx, mut events: Vec<TimelineEvent>, payment: Option<&Payment>) -> Section {
    if let Some(payment) = payment {
        let details = format!("{} {}", cx.format_won(payment.captured_won), payment_method(cx, payment));
        // The sort is stable. So among events of the same time, this puts the payment after the first event, and before
        // those that the payment has caused.
        events.insert(events.len().min(1), (payment.captured_at, cx.badge(Tone::Good, "결제", "Payment"), details));
        events.extend(refund_events(cx, payment));
    }
    events.retain(|(at, ..)| at.is_some());
    events.sort_by_key(|(at, ..)| from_proto_time(*at));
    let rows = events.into_iter().map(|(at, badge, details)| [cx.time_cell(at), badge, Cell::Text(details)]);
    let title = cx.t("이력", "Timeline");
    let headers = [cx.t("시각", "Time"), cx.t("구분", "Event"), cx.t("내용", "Details")];
    Section::new(title, vec![Block::table(title, headers, rows, cx.t("이력이 없습니다.", "There are no events."))])
}

/// Returns an event for each refund. Those that the payment does not list share one.
fn refund_events(cx: &Cx, payment: &Payment) -> Vec<TimelineEvent> {
    let refunds = &payment.completed_refunds;
    let mut events = Vec::new();
    let listed_won: u64 = refunds.iter().map(|refund| refund.amount_won).sum();
    if payment.refunded_won > listed_won {
        let at = refunds.first().map_or(payment.refunded_at, |oldest| oldest.at);
        let sum = cx.format_won(payment.refunded_won - listed_won);
        events.push((at, cx.badge(Tone::Good, "이전 환불", "Earlier refunds"), tr!(cx, "합계 {sum}", "{sum} in all")));
    }
    for refund in refunds {
        events.push((refund.at, cx.badge(Tone::Good, "환불", "Refund"), cx.format_won(refund.amount_won)));
    }
    events
}

/// Returns the payment method. Toss Payments names it in Korean.
fn payment_method<'a>(cx: &Cx, payment: &'a Payment) -> &'a str {
    match payment.method.as_str() {
        _ if payment.provider == "wallet" => cx.t("지갑", "wallet"),
        "카드" => cx.t("카드", "card"),
        "간편결제" => cx.t("간편결제", "payment app"),
        "계좌이체" => cx.t("계좌이체", "bank transfer"),
        "가상계좌" => cx.t("가상계좌", "virtual account"),
        "휴대폰" => cx.t("휴대폰", "phone bill"),
        other => other,
    }
}

pub fn notification_event(cx: &Cx, notification: &Notification) -> TimelineEvent {
    let badge = match notification.state() {
        NotificationState::Told => cx.badge(Tone::Good, "알림 발송", "Message sent"),
        NotificationState::Moot => cx.badge(Tone::Muted, "알림 생략", "Message dropped"),
        NotificationState::Dead => cx.badge(Tone::Bad, "알림 실패", "Message failed"),
        _ => cx.badge(Tone::Warning, "알림 대기", "Message waiting"),
    };
    // `News` is the kind of the notification.
    let kind_name = match notification.news() {
        News::Reserved => cx.t("예약 안내", "Reservation"),
        News::Sent => cx.t("발송 안내", "Gift sent"),
        News::Received => cx.t("수락 안내", "Gift accepted"),
        News::Failed => cx.t("실패 안내", "Gift failed"),
        // Both carry the gift's secret URL. `PassOn` asks the sender to forward it to a recipient who has no address.
        // `Arrived` goes to the recipient, after a transfer or when the URL is sent again.
        News::PassOn | News::Arrived => cx.t("선물 링크", "Link to the gift"),
        News::Refunded => cx.t("환불 안내", "Refund"),
        News::ExpiresSoon => cx.t("만료 예정 안내", "Expiry reminder"),
        News::Withdrawn => cx.t("회수 안내", "Gift withdrawn"),
        News::Declined => cx.t("결제 거절 안내", "Payment declined"),
        News::Attention | News::TerminalLocked | News::Unspecified => cx.t("운영자 알림", "Alert for operators"),
    };
    // `ways` lists the channels that may be tried, each with an address.
    let route =
        notification.ways.iter().find(|route| route.channel == notification.channel).or(notification.ways.first());
    let translated_error = cx.translate_event(&notification.last_error);
    let parts = [
        kind_name,
        // The addressee's masked name.
        &notification.to,
        route.map_or("", |route| cx.channel_name(route.channel())),
        route.map_or("", |route| &route.address),
        &translated_error,
    ];
    (notification.ended.or(notification.created), badge, join_details(parts))
}
