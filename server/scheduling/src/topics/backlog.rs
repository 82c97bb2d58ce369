//! ListBacklog: collects the due and unfinished work of each topic from the leaders of all partitions.

use std::collections::BTreeMap;
use std::time::Duration;

use domain::gift::{self, SendWork, State};
use domain::triggers::GIFT_SEND;
use node::call::Call;
use node::error::Error;
use node::leadership::dispatch::Standing;
use node::partition::{Partition, Replica, backlog};
use node::{Node, wire};
use prost::Message;
use proto::v1;
use rpc::calls::AnyNodeHandler;
use scheduler::dispatcher::{Cause, SessionStatus};
use scheduler::lane::{Class, Position};
use scheduler::read::{self, Cursor, ListQuery};
use scheduler::record::{EVERY_NAMESPACE, Topic};
use scheduler::reply::Outcome;
use scheduler::store::{Read, StoreError};
use scheduler::time::{Delay, Timestamp};

use super::counts::{self, Counts};
use super::{TopicHandler, pause};

/// The timeout for the call to a leader.
const WITHIN: Duration = Duration::from_secs(2);

impl AnyNodeHandler<v1::ListBacklogRequest> for TopicHandler {
    async fn handle_on_any_node(
        &self,
        namespace: &str,
        message: v1::ListBacklogRequest,
        call: Call,
    ) -> Result<v1::ListBacklogResponse, Error> {
        if let Some(number) = message.partition {
            let partition = self.node.partition(number)?;
            return match call.forwarded {
                true => self.backlog_here(partition, namespace, &message.topic).await,
                false => self.backlog_at_leader(partition, namespace, &message.topic).await,
            };
        }
        let within = WITHIN.min(call.left() / 2);
        let ask =
            |partition| tokio::time::timeout(within, self.backlog_at_leader(partition, namespace, &message.topic));
        let answers = futures::future::join_all(self.node.partitions().iter().map(ask)).await;
        let (mut topics, mut unconfirmed) = (BTreeMap::new(), Vec::new());
        for (number, answer) in (0..).zip(answers) {
            let Ok(Ok(answer)) = answer else {
                unconfirmed.push(number);
                continue;
            };
            unconfirmed.extend(answer.unconfirmed);
            for part in answer.topics {
                topics
                    .entry((part.namespace.clone(), part.topic.clone()))
                    .and_modify(|sum| add(sum, &part))
                    .or_insert(part);
            }
        }
        Ok(v1::ListBacklogResponse {
            topics: topics.into_values().collect(),
            unconfirmed,
            as_of: Some(wire::moment(self.node.present())),
        })
    }
}

impl TopicHandler {
    pub(crate) async fn backlog_at_leader(
        &self,
        partition: &Partition,
        namespace: &str,
        topic: &str,
    ) -> Result<v1::ListBacklogResponse, Error> {
        let request = v1::ListBacklogRequest {
            namespace: namespace.into(),
            topic: topic.into(),
            partition: Some(partition.number()),
        };
        match self.node.forward_to_leader(partition, &request, Call::within(WITHIN)).await? {
            Some(answer) => Ok(answer),
            None => self.backlog_here(partition, namespace, topic).await,
        }
    }

    async fn backlog_here(
        &self,
        partition: &Partition,
        namespace: &str,
        name: &str,
    ) -> Result<v1::ListBacklogResponse, Error> {
        partition.barrier().await?;
        let partition = &partition.replica()?;
        let is_wanted = |topic: &Topic| {
            [EVERY_NAMESPACE, &topic.namespace].contains(&namespace) && ["", &topic.name].contains(&name)
        };
        let counted = counts::of(partition, is_wanted).await?;
        let standing = backlog::standing(partition).await.ok_or_else(|| partition.not_leader())?;
        let topics = counted.iter().map(|(topic, counts)| of_topic(partition, &standing, topic, counts));
        Ok(v1::ListBacklogResponse {
            topics: topics.collect::<Result<_, _>>()?,
            as_of: Some(wire::moment(partition.present())),
            unconfirmed: Vec::from_iter((!knows_leases(&self.node, &standing)).then_some(partition.number())),
        })
    }
}

fn of_topic(
    partition: &Replica,
    standing: &Standing,
    topic: &Topic,
    counts: &Counts,
) -> Result<v1::TopicBacklog, Error> {
    let now = partition.present();
    let lanes = || standing.status.lanes.iter().filter(|lane| lane.lane.topic() == topic.id);
    let serves = |session: &&SessionStatus| {
        *session.namespace == topic.namespace
            && !session.draining
            && session.subscribed.iter().any(|name| **name == topic.name)
    };
    let outstanding = lanes().map(|lane| lane.held as u64).sum();
    let past_target = lanes().map(|lane| backlog::past_target(partition, standing, lane, now)).max();
    partition.read_local(|rows| {
        let refused = gift_send_errors(rows, topic, now)?;
        Ok(v1::TopicBacklog {
            namespace: topic.namespace.clone(),
            topic: topic.name.clone(),
            waiting: (counts.due + counts.retries_due).saturating_sub(outstanding),
            outstanding,
            retrying: counts.retrying,
            dead_lettered: counts.dead_lettered,
            executors: standing.status.sessions.iter().filter(serves).count() as u32,
            stopped: topic.is_paused() && lanes().any(|lane| lane.cause == Some(Cause::Paused)),
            pause: pause::in_partition(rows, topic)?,
            past_target: past_target.filter(|by| *by > Delay::ZERO).map(wire::delay),
            refused: refused.len() as u64,
            last_error: match refused.into_iter().next() {
                None if counts.retrying > 0 => retry_error(rows, topic)?,
                error => error.unwrap_or_default(),
            },
        })
    })
}

fn retry_error(rows: &dyn Read, topic: &Topic) -> Result<String, StoreError> {
    let query = ListQuery {
        namespace: topic.namespace.clone(),
        topic: Some(topic.name.clone()),
        limit: 1,
        ..ListQuery::default()
    };
    for lane in Class::RETRIES.map(|class| topic.lane(class)) {
        if read::lane_counts(rows, lane)?.0 > 0 {
            let mut page = read::list(rows, &query, Some(Cursor { lane, position: Position::MIN }))?;
            return Ok(page.items.pop().map(|view| view.last_error).unwrap_or_default());
        }
    }
    Ok(String::new())
}

fn add(sum: &mut v1::TopicBacklog, part: &v1::TopicBacklog) {
    sum.waiting += part.waiting;
    sum.outstanding += part.outstanding;
    sum.retrying += part.retrying;
    sum.dead_lettered += part.dead_lettered;
    sum.refused += part.refused;
    sum.executors = sum.executors.min(part.executors);
    sum.stopped &= part.stopped;
    sum.pause = sum.pause.take().or_else(|| part.pause.clone());
    sum.past_target = sum.past_target.into_iter().chain(part.past_target).max_by_key(|by| (by.seconds, by.nanos));
    if sum.last_error.is_empty() {
        sum.last_error.clone_from(&part.last_error);
    }
}

/// Returns whether executors have had time to report their leases to a new leader. Always true on a virtual clock,
/// where that time does not pass by itself.
pub(crate) fn knows_leases(node: &Node, standing: &Standing) -> bool {
    !standing.status.in_grace || node.clock().is_virtual()
}

/// Returns the last provider error of each gift in this topic whose send will be retried soon.
fn gift_send_errors(rows: &dyn Read, topic: &Topic, now: Timestamp) -> Result<Vec<String>, StoreError> {
    let mut errors = Vec::new();
    if topic.name != GIFT_SEND {
        return Ok(errors);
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
        errors.extend(gift.filter(|gift| gift.state() == State::Sending).map(|gift| gift.trouble));
    }
    Ok(errors)
}

/// The search for rejected gifts covers at most this many upcoming sends, due within this time.
const NEXT: (usize, Delay) = (200, Delay::from_secs(600));
