//! Finds the gifts that no provider has accepted, for the backlog of their topic.

use commerce_rules::gift::{self, SendWork, State};
use commerce_rules::triggers::GIFT_SEND_TOPIC;
use prost::Message;
use scheduler::read::{self, ListQuery};
use scheduler::record::Topic;
use scheduler::reply::TriggerStatus;
use scheduler::store::{Read, StoreError};
use scheduler::time::{Delay, Timestamp};

/// The search for rejected gifts covers at most this many upcoming sends, due within this time.
const SENDS_SEARCHED_MAX: usize = 200;
const SENDS_SEARCHED_AHEAD: Delay = Delay::from_secs(600);

/// Returns the last provider error of each gift in this topic whose send will be retried soon.
pub(super) fn gift_send_errors(rows: &dyn Read, topic: &Topic, now: Timestamp) -> Result<Vec<String>, StoreError> {
    let mut errors = Vec::new();
    if topic.name != GIFT_SEND_TOPIC {
        return Ok(errors);
    }
    let query = ListQuery {
        namespace: topic.namespace.clone(),
        topic: Some(topic.name.clone()),
        states: vec![TriggerStatus::Scheduled],
        due_from: Some(now),
        due_to: Some(now.after(SENDS_SEARCHED_AHEAD)),
        limit: SENDS_SEARCHED_MAX,
        ..ListQuery::default()
    };
    for view in read::list(rows, &query, None)?.items {
        let Some(Ok(work)) = view.content.map(|trigger| SendWork::decode(trigger.payload)) else { continue };
        let gift = gift::get(rows, &topic.namespace, &work.gift)?;
        errors.extend(gift.filter(|gift| gift.state() == State::Sending).map(|gift| gift.trouble));
    }
    Ok(errors)
}
