//! Finds the settings that a put removes or resets only because it leaves them out.

use proto::sale::v1::{GiftCardTerms, Item, Line, Sale};
use serde_json::Value;

/// The settings that a put names.
pub(super) enum Given {
    Options(Vec<&'static str>),
    File(Value),
}

/// A setting: its description, its option if it has one, its field in JSON, and a test.
type Setting<Test> = (&'static str, &'static str, &'static str, Test);
/// A setting that protects money or stock. The test returns whether it is set.
type Safeguard<T> = Setting<fn(&T) -> bool>;
/// Any other setting. The test returns whether it has changed.
type Detail<T> = Setting<fn(&T, &T) -> bool>;

const SALE_SAFEGUARDS: &[Safeguard<Sale>] = &[("the waiting line", "--line", "line", |sale| sale.line.is_some())];

const ITEM_SAFEGUARDS: &[Safeguard<Item>] = &[
    ("the price", "--price", "priceWon", |item| item.price_won > 0),
    ("the providers", "--providers", "providers", |item| !item.providers.is_empty()),
    ("the gift card", "--gift-card", "giftCard", |item| item.gift_card.is_some()),
    ("the gift card terms", "", "giftCard", |item| item.gift_card.as_ref().is_some_and(has_own_terms)),
    ("the topic", "--topic", "topic", |item| !item.topic.is_empty()),
    ("the approval topic", "--approval-topic", "approvalTopic", |item| !item.approval_topic.is_empty()),
    ("the show", "--show", "show", |item| !item.show.is_empty()),
    ("the start", "--starts", "startsAt", |item| item.starts_at.is_some() || item.starts_at_local.is_some()),
    ("the refund steps", "--refund", "refundSteps", |item| !item.refund_steps.is_empty()),
    ("the free days", "--free-days", "cancelTerms", |item| item.cancel_terms.is_some_and(|it| it.free_days.is_some())),
    ("the cancellation fee", "--fee", "cancelTerms", |item| item.cancel_terms.is_some_and(|it| it.fee_won > 0)),
    ("the ban on cancelling", "--not-cancellable", "cancelTerms", |item| {
        item.cancel_terms.is_some_and(|it| it.not_cancellable)
    }),
    ("the validity", "--valid-days", "validDays", has_own_validity),
    ("the off-sale state", "--off-sale", "onSale", |item| item.on_sale == Some(false)),
];

const SALE_DETAILS: &[Detail<Sale>] = &[
    ("the title", "--title", "title", |old, new| old.title != new.title),
    ("the retention of orders", "", "keepDays", |old, new| old.keep_days != new.keep_days),
    ("the other settings of the line", "", "line", |old, new| {
        let others = |line: &Line| (line.opens_at, line.active_for, line.waiting_max);
        old.line.as_ref().zip(new.line.as_ref()).is_some_and(|(old, new)| others(old) != others(new))
    }),
];

const ITEM_DETAILS: &[Detail<Item>] = &[
    ("the name", "--name", "name", |old, new| old.name != new.name),
    ("the user limit", "--user-limit", "userLimit", |old, new| old.user_limit != new.user_limit),
    ("the time to pay", "--pay-within", "payWithin", |old, new| {
        old.pay_within.zip(new.pay_within).is_some_and(|(old, new)| old != new)
    }),
    ("the time to approve", "--approve-within", "approveWithin", |old, new| {
        old.approve_within.zip(new.approve_within).is_some_and(|(old, new)| old != new)
    }),
];

/// Describes the safeguards that `before` has and `request` leaves out.
pub(super) fn safeguards(before: &Sale, request: &Sale, given: &Given) -> Vec<String> {
    let mut lost = given.omitted(None, SALE_SAFEGUARDS, |is_set| is_set(before) && !is_set(request));
    for (old, new) in before.items.iter().filter_map(|old| Some((old, item(request, &old.id)?))) {
        lost.extend(given.omitted(Some(&old.id), ITEM_SAFEGUARDS, |is_set| is_set(old) && !is_set(new)));
    }
    lost
}

/// Describes the other settings that a put has reset, and the items that it has removed.
pub(super) fn details(before: &Sale, after: &Sale, given: &Given) -> Vec<String> {
    let mut lost = given.omitted(None, SALE_DETAILS, |has_changed| has_changed(before, after));
    for old in &before.items {
        match item(after, &old.id) {
            Some(new) => lost.extend(given.omitted(Some(&old.id), ITEM_DETAILS, |has_changed| has_changed(old, new))),
            None => lost.push(format!("the item {:?}", old.id)),
        }
    }
    lost
}

impl Given {
    /// Describes the lost settings of the sale, or of one item, that the put does not name.
    fn omitted<T>(&self, item: Option<&str>, settings: &[Setting<T>], is_lost: impl Fn(&T) -> bool) -> Vec<String> {
        let of = item.map(|id| format!(" of {id:?}")).unwrap_or_default();
        let describe = |(what, option, field, _): &Setting<T>| {
            let (is_named, name) = match self {
                Given::Options(options) => (options.contains(option), option),
                Given::File(file) => (has_field(file, item, field), field),
            };
            let name = if name.is_empty() { field } else { name };
            (!is_named).then(|| format!("{what}{of} ({name})"))
        };
        settings.iter().filter(|setting| is_lost(&setting.3)).filter_map(describe).collect()
    }
}

/// Returns whether the sale in a file, or one of its items, has a field, even if its value is `null`.
fn has_field(file: &Value, item: Option<&str>, field: &str) -> bool {
    let object = match item {
        Some(id) => file["items"].as_array().and_then(|items| items.iter().find(|item| item["id"] == id)),
        None => Some(file),
    };
    let mut keys = object.and_then(Value::as_object).into_iter().flat_map(|object| object.keys());
    keys.any(|key| key.replace('_', "").eq_ignore_ascii_case(field))
}

fn item<'a>(sale: &'a Sale, id: &str) -> Option<&'a Item> {
    sale.items.iter().find(|item| item.id == id)
}

// The server fills in defaults, which sale.proto states. Leaving out a default loses nothing.

fn has_own_validity(item: &Item) -> bool {
    let default_days = if item.gift_card.is_some() { 365 } else { 30 };
    item.valid_until.is_some() || item.valid_until_local.is_some() || ![0, default_days].contains(&item.valid_days)
}

fn has_own_terms(card: &GiftCardTerms) -> bool {
    let defaults = [(card.full_within_days, 7), (card.spent_percent, 60), (card.expired_percent, 90)];
    defaults.into_iter().any(|(value, default)| value.is_some_and(|value| value != default))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn sale(value: &Value) -> Sale {
        crate::common::json::message(value.clone()).expect("a sale")
    }

    #[test]
    fn a_file_removes_a_safeguard_only_by_naming_it() {
        let before = sale(&json!({ "line": {}, "items": [{ "id": "a" }, { "id": "b", "priceWon": 5 }] }));
        for (file, expected) in [
            (json!({ "items": [{ "id": "b" }] }), &["the waiting line (line)", "the price of \"b\" (priceWon)"][..]),
            (
                json!({ "line": {}, "items": [{ "id": "a", "priceWon": 0 }, { "id": "b" }] }),
                &["the price of \"b\" (priceWon)"],
            ),
            (json!({ "line": null, "items": [{ "id": "b", "price_won": 0 }] }), &[]),
        ] {
            assert_eq!(safeguards(&before, &sale(&file), &Given::File(file.clone())), expected, "{file}");
        }
    }

    #[test]
    fn other_settings_that_were_reset_are_reported() {
        let before = json!({ "title": "t", "items": [{ "id": "a", "name": "n", "userLimit": 4 }, { "id": "b" }] });
        let after = json!({ "items": [{ "id": "a", "userLimit": 1 }] });
        let lost = details(&sale(&before), &sale(&after), &Given::Options(vec!["--name"]));
        assert_eq!(lost, ["the title (--title)", "the user limit of \"a\" (--user-limit)", "the item \"b\""]);
    }
}
