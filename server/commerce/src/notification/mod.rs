//! The handlers of `NotificationService`: they read the notifications of a gift, and retry those that are dead letters.

mod convert;

use domain::gift;
use domain::notification::{self, Notification};
use domain::triggers::{self, ParsedTriggerId, Purpose};
use node::Node;
use node::error::{Error, not_found, unexpected};
use node::validate::Violations;
use proto::notification::v1;
use rpc::calls::{LeaderContext, LeaderHandler};
use scheduler::command::{Kind, Requeue};
use scheduler::read::{self, TriggerView};
use scheduler::reply::{Refusal as Refused, Reply};
use scheduler::store::{Read, StoreError};

use crate::gift::gift_id;

/// The handler of the calls about notifications.
#[derive(Clone)]
pub(crate) struct NotificationHandler {
    pub(crate) node: Node,
}

rpc::handler!(NotificationHandler: NotificationService);

/// A notification, with its trigger while that is retained.
struct Known {
    notification: Notification,
    trigger: Option<TriggerView>,
}

impl LeaderHandler<v1::ListNotificationsRequest> for NotificationHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::ListNotificationsRequest,
    ) -> Result<v1::ListNotificationsResponse, Error> {
        let (id, sender) = (&message.gift_id, &message.sender_id);
        Violations::check(|v| gift_id(v, id))?;
        let found = at.partition.read(|rows| {
            let gift = gift::get(rows, at.namespace, id)?;
            if gift.is_none_or(|gift| !sender.is_empty() && gift.sender().id != *sender) {
                return Ok(None);
            }
            let news = notification::list(rows, at.namespace, id)?.into_iter();
            let known = |notification| with_trigger(rows, at.namespace, id, notification);
            news.map(known).collect::<Result<Vec<Known>, StoreError>>().map(Some)
        });
        let found = found.await?.ok_or_else(|| not_found(at.partition.number(), "gift"))?;
        let notifications = found.into_iter().map(|known| convert::shown(id, known)).collect();
        Ok(v1::ListNotificationsResponse { notifications })
    }
}

impl LeaderHandler<v1::GetNotificationRequest> for NotificationHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::GetNotificationRequest,
    ) -> Result<v1::GetNotificationResponse, Error> {
        let notification = Some(known(at, &named(&message.id)?).await?);
        Ok(v1::GetNotificationResponse { notification })
    }
}

impl LeaderHandler<v1::RetryNotificationRequest> for NotificationHandler {
    async fn handle_on_leader(
        &self,
        at: LeaderContext<'_>,
        message: v1::RetryNotificationRequest,
    ) -> Result<v1::RetryNotificationResponse, Error> {
        let named = named(&message.id)?;
        let mut v = Violations::new();
        v.require(domain::subject::parse_order(&named.subject).is_none(), "id", || {
            "expected a notification of a gift; use `dead-letter requeue` for the event of an order".into()
        });
        let request = v.request_id("request_id", &message.request_id);
        v.finish(())?;
        let requeue = Requeue { namespace: at.namespace.to_owned(), id: message.id, request, ..Requeue::default() };
        match at.partition.decide(Kind::Requeue(requeue)).await {
            Ok(Reply::Moved(_)) => {}
            Ok(other) => return Err(unexpected("Requeue", other)),
            Err(Error::Refused { partition, refusal: Refused::NotFound }) => {
                return Err(not_found(partition, "notification"));
            }
            Err(error) => return Err(error),
        }
        let notification = Some(known(at, &named).await?);
        Ok(v1::RetryNotificationResponse { notification })
    }
}

/// Parses the id of a notification.
fn named(id: &str) -> Result<ParsedTriggerId, Error> {
    let named = triggers::parse(id).filter(|named| named.purpose == Purpose::Notify);
    named.ok_or_else(|| Error::invalid("id", "expected the id of a notification, as ListNotifications returns it"))
}

/// Reads the current state of one notification.
async fn known(at: LeaderContext<'_>, named: &ParsedTriggerId) -> Result<v1::Notification, Error> {
    let found = at
        .partition
        .read(|rows| {
            let news = notification::list(rows, at.namespace, &named.subject)?.into_iter();
            let one = news.into_iter().find(|one| one.number == named.number);
            one.map(|one| with_trigger(rows, at.namespace, &named.subject, one)).transpose()
        })
        .await?;
    let found = found.ok_or_else(|| not_found(at.partition.number(), "notification"))?;
    Ok(convert::shown(&named.subject, found))
}

fn with_trigger(rows: &dyn Read, namespace: &str, gift: &str, notification: Notification) -> Result<Known, StoreError> {
    let id = triggers::id(gift, Purpose::Notify, notification.number);
    let trigger = read::get(rows, namespace, &id)?;
    Ok(Known { notification, trigger })
}
