//! Gifts in numbers, for operators.

use domain::gift::{self, Gift, SendWork, State};
use domain::triggers::GIFT_SEND;
use prost::Message;
use proto::gift::v1;
use scheduler::read::{self, ListQuery};
use scheduler::record::Topic;
use scheduler::reply::Outcome;
use scheduler::store::{Read, StoreError};
use scheduler::time::{Delay, Timestamp};

use crate::calls::Anywhere;
use crate::convert::moment_of;
use crate::error::Error;
use crate::node::Node;
use crate::pages::{Page, next_page};
use crate::scrape;
use crate::services::{Call, Services};
use crate::validate::Violations;

/// Gifts that are read at a time.
const CHUNK: usize = 1_000;
/// Refused gifts are looked for among so many that are sent next, within this time.
const NEXT: (usize, Delay) = (200, Delay::from_secs(600));

impl Anywhere<v1::SummarizeGiftsRequest> for Services {
    async fn anywhere(
        &self,
        namespace: &str,
        message: v1::SummarizeGiftsRequest,
        call: Call,
    ) -> Result<v1::SummarizeGiftsResponse, Error> {
        let mut v = Violations::new();
        let from = message.send_from.map_or(0, |at| moment_of(&mut v, "send_from", &at).as_millis());
        let to = message.send_to.map_or(u64::MAX, |at| moment_of(&mut v, "send_to", &at).as_millis());
        let mut at = Page::read(&mut v, "page_token", &message.page_token, self.node.partitions().len());
        v.finish(())?;
        crate::read_index::catch_up(&self.node, call).await;
        let (mut summary, reserve) = (v1::SummarizeGiftsResponse::default(), call.left() / 2);
        while let Some(partition) = self.node.partitions().get(at.partition as usize) {
            if call.left() < reserve {
                summary.next_page_token = next_page(&at);
                break;
            }
            let now = partition.log_time();
            let gifts = partition.read_local(|rows| gift::list(rows, namespace, &at.after, CHUNK))?;
            gifts
                .iter()
                .filter(|gift| (from..to).contains(&gift.send_at))
                .for_each(|gift| count(&mut summary, gift, now));
            match gifts.get(CHUNK - 1) {
                Some(last) => at.after.clone_from(&last.id),
                None => at = Page { partition: at.partition + 1, after: String::new() },
            }
        }
        Ok(summary)
    }
}

fn count(summary: &mut v1::SummarizeGiftsResponse, gift: &Gift, now: Timestamp) {
    let states = || gift.events.iter().rev().map(gift::Event::state);
    // A refund follows every end but one, and does not say which.
    let state = states().find(|state| *state != State::Refunded).unwrap_or(gift.state());
    let was_paid = gift.sending.is_some() || states().any(|state| state == State::Reserved);
    *match state {
        State::Reserved if gift.send_at > now.as_millis() => &mut summary.due,
        State::Reserved | State::Sending => &mut summary.waiting,
        State::Sent | State::Accepted | State::Used | State::Expired => &mut summary.sent,
        State::SendUnknown => &mut summary.unknown,
        State::Failed if was_paid => &mut summary.failed,
        State::Unspecified | State::PendingPayment | State::Cancelled | State::Failed | State::Refunded => {
            &mut summary.cancelled
        }
    } += 1;
}

/// Why no provider took them, for the gifts of this topic that are tried again next.
pub(crate) fn refused(rows: &dyn Read, topic: &Topic, now: Timestamp) -> Result<Vec<String>, StoreError> {
    let mut troubles = Vec::new();
    if topic.name != GIFT_SEND {
        return Ok(troubles);
    }
    let query = ListQuery {
        namespace: topic.namespace.clone(),
        topic: Some(topic.name.clone()),
        states: vec![Outcome::Scheduled],
        due_from: Some(now),
        due_to: Some(now.after(NEXT.1)),
        limit: NEXT.0,
        ..ListQuery::default()
    };
    for view in read::list(rows, &query, None)?.items {
        let Some(Ok(work)) = view.content.map(|trigger| SendWork::decode(trigger.payload)) else { continue };
        let gift = gift::get(rows, &topic.namespace, &work.gift)?;
        troubles.extend(gift.filter(|gift| gift.state() == State::Sending).map(|gift| gift.trouble));
    }
    Ok(troubles)
}

pub(crate) fn figures(page: &mut scrape::Page, node: &Node) {
    page.counter("bosingak_gifts_total", "Gifts whose sending ended in this state; every node reports every partition");
    for partition in node.partitions() {
        for topic in partition.feed().topics().iter().filter(|topic| topic.name == GIFT_SEND) {
            for (state, count) in
                partition.find_local(|rows| gift::send_outcomes(rows, &topic.namespace)).unwrap_or_default()
            {
                let (number, namespace) = (partition.number().to_string(), topic.namespace.clone());
                page.value(
                    &[("namespace", namespace), ("partition", number), ("state", state.name().into())],
                    count as f64,
                );
            }
        }
    }
}
