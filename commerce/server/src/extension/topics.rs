//! The built-in topics of commerce.

use std::ops::ControlFlow;

use commerce_rules::keys::{self, PRODUCT, SALE, SHOP};
use commerce_rules::notification::Channel;
use commerce_rules::triggers;
use node::extension::{BuiltInTopic, BuiltInTopics, BusinessBits};
use proto::calls::Request;
use proto::gift::v1::{BatchBeginSendRequest, BeginSendRequest, GetLinkRequest, ReportMailRequest};
use scheduler::store::{Read, StoreError};

const PRODUCTS: BusinessBits = 1;
const SALES: BusinessBits = 2;
const SHOPS: BusinessBits = 4;

const PAYMENT: BuiltInTopic = BuiltInTopic {
    reserved_by: PRODUCTS | SALES,
    result_type: Some("bosingak.payment.v1.PaymentOutcome"),
    ..BuiltInTopic::new("")
};
const REFUND: BuiltInTopic =
    BuiltInTopic { result_type: Some("bosingak.payment.v1.RefundOutcome"), ..PAYMENT.with_target_secs(600) };
/// A message about a gift may contain its link, the recipient's secret URL.
const MESSAGE: BuiltInTopic = BuiltInTopic {
    reserved_by: PRODUCTS,
    calls: &[GetLinkRequest::METHOD],
    ..BuiltInTopic::new("").with_target_secs(60)
};
const GIFT: BuiltInTopic = BuiltInTopic { result_type: Some("bosingak.gift.*"), ..MESSAGE };
const SEND_CALLS: &[&str] =
    &[GetLinkRequest::METHOD, BeginSendRequest::METHOD, BatchBeginSendRequest::METHOD, ReportMailRequest::METHOD];

pub(super) const TOPICS: BuiltInTopics = BuiltInTopics(&[
    BuiltInTopic { name: triggers::PAYMENT_CONFIRM_TOPIC, ..PAYMENT },
    BuiltInTopic { name: triggers::PAYMENT_QUERY_TOPIC, ..PAYMENT },
    BuiltInTopic { name: triggers::PAYMENT_REFUND_TOPIC, ..REFUND },
    BuiltInTopic { name: triggers::PARTIAL_REFUND_TOPIC, ..REFUND },
    BuiltInTopic { name: triggers::GIFT_SEND_TOPIC, calls: SEND_CALLS, ..GIFT },
    // Every sent gift is checked at its provider, which limits the rate. After 150,000 gifts, that takes 7 minutes.
    BuiltInTopic { name: triggers::GIFT_SEND_CHECK_TOPIC, ..GIFT.with_target_secs(3_600) },
    BuiltInTopic { name: Channel::Kakao.notification_topic(), ..MESSAGE },
    BuiltInTopic { name: Channel::Sms.notification_topic(), ..MESSAGE },
    BuiltInTopic { name: Channel::Email.notification_topic(), ..MESSAGE },
    BuiltInTopic { name: Channel::Push.notification_topic(), ..MESSAGE },
    BuiltInTopic { name: Channel::Operator.notification_topic(), reserved_by: PRODUCTS | SHOPS, calls: &[], ..MESSAGE },
    // Released behaviour: callers' own topics with these prefixes get the same targets and names of executors.
    BuiltInTopic::new("gift.*").with_target_secs(60),
    BuiltInTopic::new("notify.*").with_target_secs(60),
    BuiltInTopic::new("payment.*"),
]);

pub(super) fn businesses_with_records(rows: &dyn Read, namespace: &str) -> Result<BusinessBits, StoreError> {
    let mut businesses = 0;
    for (table, business) in [(PRODUCT, PRODUCTS), (SALE, SALES), (SHOP, SHOPS)] {
        if has_row(rows, table, namespace)? {
            businesses |= business;
        }
    }
    Ok(businesses)
}

fn has_row(rows: &dyn Read, table: u8, namespace: &str) -> Result<bool, StoreError> {
    let (from, to) = keys::namespace_range(table, namespace);
    let mut has_row = false;
    rows.scan(&from, &to, &mut |_, _| {
        has_row = true;
        ControlFlow::Break(())
    })?;
    Ok(has_row)
}

#[cfg(test)]
mod tests {
    use scheduler::time::Delay;

    use super::*;

    #[test]
    fn apply_knows_every_topic_as_built_in() {
        let names = TOPICS.0.iter().map(|row| row.name).filter(|name| !name.ends_with('*'));
        for topic in names.chain([triggers::INTERNAL_TOPIC, triggers::REMOTE_STEP_TOPIC, business::series::TIMER_TOPIC])
        {
            assert!(scheduler::record::is_built_in_topic(topic), "{topic}");
        }
    }

    #[test]
    fn the_checks_after_a_large_midnight_may_take_longer_than_its_gifts() {
        let target = |topic| TOPICS.find(topic).and_then(|row| row.lateness_target).expect("a target");
        assert_eq!(target("gift.send"), Delay::from_secs(60));
        // SOLAPI's default limit allows about 350 checks a second.
        assert!(target("gift.find") > Delay::from_secs(1_000_000 / 350));
    }

    #[test]
    fn topics_have_their_released_targets_and_reservations() {
        for (topics, target_secs, reserved_by) in [
            ("payment.confirm payment.query", None, 3),
            ("payment.refund payment.refund-part", Some(600), 3),
            ("gift.send notify.kakao notify.sms notify.email notify.push", Some(60), 1),
            ("gift.find", Some(3_600), 1),
            ("notify.operator", Some(60), 5),
            ("gift.wrap notify.users operator.alert bosingak.series", Some(60), 0),
            ("bosingak.internal", Some(600), 0),
            ("payment.refunds operator.report bosingak.remote gifts mail", None, 0),
        ] {
            for topic in topics.split(' ') {
                let target = TOPICS.find(topic).and_then(|row| row.lateness_target);
                assert_eq!(target, target_secs.map(Delay::from_secs), "{topic}");
                assert_eq!(TOPICS.businesses_using(topic), reserved_by, "{topic}");
            }
        }
    }

    #[test]
    fn calls_and_results_need_their_released_topics() {
        let result = |name| TOPICS.allowing_result(&format!("bosingak.{name}"));
        for (topics, expected) in [
            (TOPICS.allowing_call("GetLink"), "gift.send gift.find notify.kakao notify.sms notify.email notify.push"),
            (TOPICS.allowing_call("BeginSend"), "gift.send"),
            (TOPICS.allowing_call("BatchBeginSend"), "gift.send"),
            (TOPICS.allowing_call("ReportMail"), "gift.send"),
            (TOPICS.allowing_call("ReportProviderError"), "any"),
            (result("payment.v1.PaymentOutcome"), "payment.confirm payment.query"),
            (result("payment.v1.RefundOutcome"), "payment.refund payment.refund-part"),
            (result("gift.v1.SendLater"), "gift.send gift.find"),
            (result("notification.v1.Told"), "any"),
        ] {
            assert_eq!(topics.unwrap_or(vec!["any"]).join(" "), expected);
        }
    }
}
