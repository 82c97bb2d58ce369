//! Limits the topics that a *marketer*, an API key with that role, sets or removes in a sale: they must be among the
//! key's allowed topics. A topic that stays as it is needs no permission.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use node::call::CallContext;
use node::error::Error;
use node::wire::status::Reason;
use prost::Message;
use proto::sale::v1::{GetSaleRequest, GetSaleResponse, PutSaleRequest, Sale};
use rpc::auth::caller::Caller;
use rpc::calls::{CallHandler, decode_request};

use crate::sale::omissions::check_omissions;

/// A version that no sale has. A request that expects it succeeds only if it changes nothing.
const IMPOSSIBLE_VERSION: u64 = u64::MAX;

/// A use of a topic: the id of the item (empty for the sale itself), the name of its field, and the topic.
type TopicUse<'a> = (&'a str, &'a str, &'a str);

/// "set" or "remove", and the use that a request would set or remove.
type TopicChange<'a> = (&'static str, TopicUse<'a>);

/// Answers `PutSale` for a marketer.
///
/// The request is compared with the stored sale, and then applies only to that version. So the leader needs no
/// knowledge of the API key. If the sale changes in between, the comparison is repeated.
pub(crate) async fn put_sale_as_marketer(
    calls: &[Arc<CallHandler>],
    caller: &Caller,
    message: Bytes,
    call: CallContext,
) -> Result<Bytes, Error> {
    let get = CallHandler::find::<GetSaleRequest>(calls);
    let put = CallHandler::find::<PutSaleRequest>(calls);
    let request: PutSaleRequest = decode_request(message)?;
    let sale_id = request.sale.as_ref().map(|sale| sale.id.clone()).unwrap_or_default();
    let get_request = GetSaleRequest { namespace: request.namespace.clone(), sale_id, ..Default::default() };
    let get_request = Bytes::from(get_request.encode_to_vec());
    loop {
        let stored = match get.answer_without_caller_check(get_request.clone(), call).await {
            Ok(response) => GetSaleResponse::decode(response).map_err(|error| Error::Internal(error.to_string()))?.sale,
            // PutSale reports an invalid id with the name of its own field.
            Err(error) if Reason::NotFound.matches(&error) || Reason::InvalidField.matches(&error) => None,
            Err(error) => return Err(error),
        };
        let (conditional_request, topic_changes) = pin_version_and_diff_topics(&request, stored.as_ref());
        topic_changes.into_iter().try_for_each(|change| check_change(caller, change))?;
        // The leader would take the pinned version for the caller's own.
        check_omissions(&request, stored.as_ref())?;
        let was_changed_meanwhile = |error: &Error| {
            Reason::VersionMismatch.matches(error) && request.expected_version == 0
                || Reason::AlreadyExists.matches(error) && !request.create_only
        };
        match put.answer_without_caller_check(conditional_request.encode_to_vec().into(), call).await {
            Err(error) if was_changed_meanwhile(&error) && !call.time_left().is_zero() => {}
            answer => return answer,
        }
    }
}

fn check_change(caller: &Caller, (verb, (item, field, topic)): TopicChange<'_>) -> Result<(), Error> {
    caller.check_marketer_topic(topic).map_err(|denial| {
        // The request has not been validated yet.
        let [item, topic] = [item, topic].map(|name| input::text::truncate_to_code_points(name, 64));
        let sale_or_item = if item.is_empty() { "the sale".to_owned() } else { format!("the item {item:?}") };
        Error::TopicDenied {
            why: format!("the request would {verb} the {field} {topic:?} of {sale_or_item}, but {denial}"),
        }
    })
}

/// Returns the request with a precondition that the sale is still `stored`, and the topics that it would set or remove.
/// An `expected_version` of 0 means any version.
fn pin_version_and_diff_topics<'a>(
    request: &'a PutSaleRequest,
    stored: Option<&'a Sale>,
) -> (PutSaleRequest, Vec<TopicChange<'a>>) {
    let version = stored.map_or(0, |sale| sale.version);
    let is_stale = ![0, version].contains(&request.expected_version);
    // The caller's own precondition fails. The leader still decides the response, but must not change the sale.
    if is_stale || request.create_only && stored.is_some() {
        return (PutSaleRequest { expected_version: IMPOSSIBLE_VERSION, ..request.clone() }, Vec::new());
    }
    let before = topic_uses(stored);
    let after = topic_uses(request.sale.as_ref());
    let set = after.difference(&before).map(|topic_use| ("set", *topic_use));
    let changed = set.chain(before.difference(&after).map(|topic_use| ("remove", *topic_use))).collect();
    (PutSaleRequest { expected_version: version, create_only: stored.is_none(), ..request.clone() }, changed)
}

fn topic_uses(sale: Option<&Sale>) -> BTreeSet<TopicUse<'_>> {
    let items = sale.into_iter().flat_map(|sale| &sale.items);
    let of_items = items
        .flat_map(|item| [(&*item.id, "topic", &*item.topic), (&*item.id, "approval_topic", &*item.approval_topic)]);
    let of_sale = sale.map(|sale| ("", "rejection_topic", &*sale.rejection_topic));
    of_items.chain(of_sale).filter(|(.., topic)| !topic.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use proto::sale::v1::Item;

    use super::*;

    /// Returns a sale of version 7. Each item is its id, its topic and its approval topic.
    fn sale(items: &[[&str; 3]]) -> Sale {
        let item = |[id, topic, approval_topic]: [String; 3]| Item { id, topic, approval_topic, ..Item::default() };
        Sale {
            version: 7,
            items: items.iter().map(|fields| item(fields.map(String::from))).collect(),
            ..Sale::default()
        }
    }

    #[test]
    fn only_changed_topics_are_checked() {
        let stored = sale(&[["a", "events", "check"], ["b", "", ""]]);
        for (items, expected) in [
            (&[["b", "", ""], ["a", "events", "check"]][..], &[][..]),
            (&[["a", "events", "check"], ["c", "", ""]], &[]),
            (&[["a", "mail", "check"]], &["set mail", "remove events"]),
            (&[["a", "events", ""]], &["remove check"]),
            (&[["a", "events", "check"], ["b", "events", ""]], &["set events"]),
            (&[["a", "", "events"]], &["set events", "remove check", "remove events"]),
            (&[["b", "", ""]], &["remove check", "remove events"]),
        ] {
            let request = PutSaleRequest { sale: Some(sale(items)), ..Default::default() };
            let changed = pin_version_and_diff_topics(&request, Some(&stored)).1.into_iter();
            let changed: Vec<String> = changed.map(|(verb, (.., topic))| format!("{verb} {topic}")).collect();
            assert_eq!(changed, expected, "{items:?}");
        }
    }

    #[test]
    fn the_rejection_topic_is_checked_too() {
        let with = |topic: &str| Sale { rejection_topic: topic.into(), ..sale(&[]) };
        let (request, stored) = (PutSaleRequest { sale: Some(with("mail")), ..Default::default() }, with("missed"));
        let expected = [("set", ("", "rejection_topic", "mail")), ("remove", ("", "rejection_topic", "missed"))];
        assert_eq!(pin_version_and_diff_topics(&request, Some(&stored)).1, expected);
    }

    #[test]
    fn a_request_changes_only_the_version_that_it_was_compared_with() {
        let stored = sale(&[]);
        for ((expected_version, create_only), stored, expected) in [
            ((0, false), Some(&stored), (7, false)),
            ((7, false), Some(&stored), (7, false)),
            // An operator could create this version after the comparison.
            ((8, false), Some(&stored), (IMPOSSIBLE_VERSION, false)),
            ((0, true), Some(&stored), (IMPOSSIBLE_VERSION, true)),
            ((0, false), None, (0, true)),
            ((1, false), None, (IMPOSSIBLE_VERSION, false)),
        ] {
            let (sent, _) = pin_version_and_diff_topics(
                &PutSaleRequest { expected_version, create_only, ..Default::default() },
                stored,
            );
            assert_eq!((sent.expected_version, sent.create_only), expected, "{expected_version} {create_only}");
        }
    }
}
