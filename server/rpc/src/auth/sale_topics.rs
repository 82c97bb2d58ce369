//! Limits the topics that a marketer sets or removes in a sale. A topic that stays as it is needs no permission.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use node::call::Call;
use node::error::Error;
use node::wire::status::Reason;
use prost::Message;
use proto::calls::Request;
use proto::sale::v1::{GetSaleRequest, GetSaleResponse, PutSaleRequest, Sale};

use super::caller::Caller;
use crate::calls::{Served, decoded};

/// A version that no sale has. A request that expects it succeeds only if it changes nothing.
const NO_VERSION: u64 = u64::MAX;

/// A use of a topic: the id of the item (empty for the sale itself), the name of its field, and the topic.
type Use<'a> = (&'a str, &'a str, &'a str);

/// "set" or "remove", and the use that a request would set or remove.
type Change<'a> = (&'static str, Use<'a>);

/// Answers `PutSale` for a marketer.
///
/// The request is compared with the stored sale, and then applies only to that version. So the leader needs no
/// knowledge of the key. If the sale changes in between, the comparison is repeated.
pub(crate) async fn put(calls: &[Arc<Served>], caller: &Caller, message: Bytes, call: Call) -> Result<Bytes, Error> {
    let served = |path| calls.iter().find(|served| served.call.path == path).expect("every call has a handler");
    let (get, put) = (served(GetSaleRequest::CALL.path), served(PutSaleRequest::CALL.path));
    let request: PutSaleRequest = decoded(message)?;
    let sale_id = request.sale.as_ref().map(|sale| sale.id.clone()).unwrap_or_default();
    let read = GetSaleRequest { namespace: request.namespace.clone(), sale_id, ..Default::default() };
    let read = Bytes::from(read.encode_to_vec());
    loop {
        let stored = match get.answer(read.clone(), call).await {
            Ok(found) => GetSaleResponse::decode(found).map_err(|error| Error::Internal(error.to_string()))?.sale,
            // PutSale reports an invalid id with the name of its own field.
            Err(error) if Reason::NotFound.is_of(&error) || Reason::InvalidField.is_of(&error) => None,
            Err(error) => return Err(error),
        };
        let (conditional, changed) = compare(&request, stored.as_ref());
        changed.into_iter().try_for_each(|change| check(caller, change))?;
        let is_overtaken = |error: &Error| {
            Reason::VersionMismatch.is_of(error) && request.expected_version == 0
                || Reason::AlreadyExists.is_of(error) && !request.create_only
        };
        match put.answer(conditional.encode_to_vec().into(), call).await {
            Err(error) if is_overtaken(&error) && !call.left().is_zero() => {}
            answer => return answer,
        }
    }
}

fn check(caller: &Caller, (verb, (item, field, topic)): Change<'_>) -> Result<(), Error> {
    caller.check_campaign_topic(topic).map_err(|limit| {
        // The request has not been validated yet.
        let [item, topic] = [item, topic].map(|name| input::text::cut(name, 64));
        let owner = if item.is_empty() { "the sale".to_owned() } else { format!("the item {item:?}") };
        Error::Forbidden { why: format!("the request would {verb} the {field} {topic:?} of {owner}, but {limit}") }
    })
}

/// Returns the request in a form that can change nothing but `stored`, and the topics that it would set or remove.
fn compare<'a>(request: &'a PutSaleRequest, stored: Option<&'a Sale>) -> (PutSaleRequest, Vec<Change<'a>>) {
    let version = stored.map_or(0, |sale| sale.version);
    let is_stale = ![0, version].contains(&request.expected_version);
    if is_stale || request.create_only && stored.is_some() {
        return (PutSaleRequest { expected_version: NO_VERSION, ..request.clone() }, Vec::new());
    }
    let (before, after) = (topics(stored), topics(request.sale.as_ref()));
    let set = after.difference(&before).map(|it| ("set", *it));
    let changed = set.chain(before.difference(&after).map(|it| ("remove", *it))).collect();
    (PutSaleRequest { expected_version: version, create_only: stored.is_none(), ..request.clone() }, changed)
}

fn topics(sale: Option<&Sale>) -> BTreeSet<Use<'_>> {
    let items = sale.into_iter().flat_map(|sale| &sale.items);
    let named = items.flat_map(|it| [(&*it.id, "topic", &*it.topic), (&*it.id, "approval_topic", &*it.approval_topic)]);
    let of_sale = sale.map(|sale| ("", "rejection_topic", &*sale.rejection_topic));
    named.chain(of_sale).filter(|(.., topic)| !topic.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use proto::sale::v1::Item;

    use super::*;

    /// Returns a sale of version 7. Each item is its id, its topic and its approval topic.
    fn sale(items: &[[&str; 3]]) -> Sale {
        let item = |[id, topic, approval_topic]: [String; 3]| Item { id, topic, approval_topic, ..Item::default() };
        Sale { version: 7, items: items.iter().map(|it| item(it.map(String::from))).collect(), ..Sale::default() }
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
            let changed = compare(&request, Some(&stored)).1.into_iter();
            let changed: Vec<String> = changed.map(|(verb, (.., topic))| format!("{verb} {topic}")).collect();
            assert_eq!(changed, expected, "{items:?}");
        }
    }

    #[test]
    fn the_rejection_topic_is_checked_too() {
        let with = |topic: &str| Sale { rejection_topic: topic.into(), ..sale(&[]) };
        let (request, stored) = (PutSaleRequest { sale: Some(with("mail")), ..Default::default() }, with("missed"));
        let expected = [("set", ("", "rejection_topic", "mail")), ("remove", ("", "rejection_topic", "missed"))];
        assert_eq!(compare(&request, Some(&stored)).1, expected);
    }

    #[test]
    fn a_request_changes_only_the_version_that_it_was_compared_with() {
        let stored = sale(&[]);
        for ((expected_version, create_only), stored, expected) in [
            ((0, false), Some(&stored), (7, false)),
            ((7, false), Some(&stored), (7, false)),
            // An operator could create this version after the comparison.
            ((8, false), Some(&stored), (NO_VERSION, false)),
            ((0, true), Some(&stored), (NO_VERSION, true)),
            ((0, false), None, (0, true)),
            ((1, false), None, (NO_VERSION, false)),
        ] {
            let (sent, _) = compare(&PutSaleRequest { expected_version, create_only, ..Default::default() }, stored);
            assert_eq!((sent.expected_version, sent.create_only), expected, "{expected_version} {create_only}");
        }
    }
}
