//! Finds the settings of a sale that a put removes or resets only because it leaves them out.

use std::fmt;

use clap::{Args, Command};
use proto::sale::v1::Sale;
use serde_json::Value;

use super::settings::{ItemOptions, SaleOptions};
use crate::common::failure::Failure;
use crate::common::omissions::{self, Omission, Rules};

const RULES: Rules = Rules {
    ignored: &[
        "state",
        "version",
        "availability",
        "warnings",
        "unknownPayments",
        "unknownSince",
        "free",
        "held",
        "sold",
        "used",
        "spentWon",
        "results",
        "waiting",
        "offered",
        "active",
        "entered",
    ],
    defaults: &[
        ("keepDays", "1827"),
        ("activeMax", "6000"),
        ("activeFor", r#""300s""#),
        ("waitingMax", "110000"),
        ("userLimit", "1"),
        ("onSale", "true"),
        ("payWithin", r#""300s""#),
        ("approveWithin", r#""60s""#),
        ("fullWithinDays", "7"),
        ("spentPercent", "60"),
        ("expiredPercent", "90"),
    ],
    groups: &["cancelTerms"],
};

/// The settings whose option has another name than their field.
const OPTIONS: &[(&str, &str)] = &[
    ("line.activeMax", "--line"),
    ("line.rejoinMax", "--line-rejoin"),
    ("priceWon", "--price"),
    ("onSale", "--off-sale"),
    ("startsAt", "--starts"),
    ("refundSteps", "--refund"),
    ("cancelTerms.freeDays", "--free-days"),
    ("cancelTerms.feeWon", "--fee"),
    ("cancelTerms.notCancellable", "--not-cancellable"),
];

/// The settings that protect money or stock. Add no setting of a release: a put that has worked would then fail.
const SAFEGUARDS: &[&str] = &[
    "line",
    "line.restrictReads",
    "closeWhenSoldOut",
    "rejectionTopic",
    "priceWon",
    "providers",
    "giftCard",
    "topic",
    "approvalTopic",
    "show",
    "startsAt",
    "refundSteps",
    "cancelTerms",
    "validDays",
    "validUntil",
    "onSale",
];

/// The settings that a put names.
pub(super) enum Given {
    Options(Vec<&'static str>),
    File(Value),
}

/// A setting that a put leaves out.
pub(super) struct Omitted {
    text: String,
    /// A sale that is in use loses this setting only after a confirmation.
    pub(super) is_safeguard: bool,
}

/// Returns the settings that `stored` has and `request` leaves out.
pub(super) fn find(stored: &Sale, request: &Sale, given: &Given) -> Result<Vec<Omitted>, Failure> {
    let found = omissions::find(&without_derived(stored.clone(), request), request, &RULES)?;
    Ok(found.iter().filter_map(|omission| given.omitted(omission)).collect())
}

/// Clears the values that follow from other settings, and those that the request gives in another way.
fn without_derived(mut stored: Sale, request: &Sale) -> Sale {
    for old in &mut stored.items {
        let Some(new) = request.items.iter().find(|new| new.id == old.id) else { continue };
        let default_days = if old.gift_card.is_some() { 365 } else { 30 };
        if old.valid_days == default_days || new.valid_until.is_some() || new.valid_until_local.is_some() {
            old.valid_days = 0;
        }
        if new.valid_days != 0 {
            old.valid_until = None;
        }
        if !new.seats.is_empty() {
            old.stock = 0;
        }
    }
    stored
}

impl Given {
    /// Describes an omission, unless the put sets the default on purpose.
    fn omitted(&self, omission: &Omission) -> Option<Omitted> {
        let (item, path) = (omission.item.as_deref(), omission.path.as_str());
        let field = path.split('.').next().unwrap_or(path);
        // A file that has an item's terms may leave out their parts.
        let is_part = item.is_some() && !(matches!(self, Given::File(_)) && self.names(item, field));
        let is_safeguard = SAFEGUARDS.contains(&path) || (is_part && SAFEGUARDS.contains(&field));
        if self.names(item, path) || (path == "validUntil" && self.names(item, "validDays")) {
            return None;
        }
        let option = option(path).filter(|_| matches!(self, Given::Options(_)));
        let option = option.map(|option| format!(" ({option})")).unwrap_or_default();
        Some(Omitted { text: format!("{omission}{option}"), is_safeguard })
    }

    fn names(&self, item: Option<&str>, path: &str) -> bool {
        match self {
            // These two are compared only if their options were given.
            Given::Options(_) if matches!(path, "stock" | "line.activeMax") => true,
            Given::Options(options) => option(path).is_some_and(|option| options.contains(&option.as_str())),
            Given::File(file) => has_path(file, item, path),
        }
    }
}

/// Returns the option of a setting, if it has one.
fn option(path: &str) -> Option<String> {
    if let Some((_, option)) = OPTIONS.iter().find(|(other, _)| *other == path) {
        return Some((*option).to_owned());
    }
    let command = ItemOptions::augment_args(SaleOptions::augment_args(Command::new("put")));
    let mut names = command.get_arguments().filter_map(|argument| argument.get_long());
    names
        .find(|name| name.replace('-', "").eq_ignore_ascii_case(&path.replace('.', "")))
        .map(|name| format!("--{name}"))
}

/// Returns whether the sale in a file, or one of its items, has a field. A `null` counts for all fields within it.
fn has_path(file: &Value, item: Option<&str>, path: &str) -> bool {
    let object = match item {
        Some(id) => file["items"].as_array().and_then(|items| items.iter().find(|item| item["id"] == id)),
        None => Some(file),
    };
    let value = path.split('.').fold(object, |object, field| match object? {
        Value::Null => object,
        object => {
            let mut members = object.as_object()?.iter();
            members.find(|(key, _)| key.replace('_', "").eq_ignore_ascii_case(field)).map(|(_, value)| value)
        }
    });
    value.is_some()
}

impl fmt::Display for Omitted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns the omissions of a file. Safeguards are marked with `!`.
    fn omitted(stored: &Value, file: &Value) -> Vec<String> {
        let sale = |value: &Value| crate::common::json::message::<Sale>(value.clone()).expect("a sale");
        let found = find(&sale(stored), &sale(file), &Given::File(file.clone())).expect("compared");
        found.iter().map(|one| format!("{}{one}", if one.is_safeguard { "!" } else { "" })).collect()
    }

    #[test]
    fn a_file_removes_a_setting_only_by_naming_it() {
        let stored = json!({
            "line": { "activeMax": 6000, "waitingMax": 9, "waiting": 3 },
            "items": [{ "id": "a", "userLimit": 1 }, { "id": "b", "priceWon": 5, "cancelTerms": { "freeDays": 0 } }],
        });
        let free_days = "cancelTerms.freeDays=0 of \"b\"";
        for (file, expected) in [
            (
                json!({ "items": [{ "id": "b", "cancelTerms": null }] }),
                &["the item \"a\"", "!priceWon=\"5\" of \"b\"", "!line"][..],
            ),
            (
                json!({ "line": {}, "items": [{ "id": "a" }, { "id": "b", "price_won": 0, "cancelTerms": {} }] }),
                &[free_days, "line.waitingMax=9"],
            ),
            (json!({ "line": null, "items": stored["items"] }), &[]),
        ] {
            assert_eq!(omitted(&stored, &file), expected, "{file}");
        }
    }

    #[test]
    fn a_setting_that_is_given_in_another_form_is_not_omitted() {
        let (at, local) = ("2028-01-01T00:00:00Z", "2028-01-01T09:00 Asia/Seoul");
        let stored = json!({ "items": [{ "id": "a", "stock": 3, "startsAt": at, "validUntil": at }] });
        let item = json!({ "id": "a", "seats": [{ "seatsPerRow": 3 }], "startsAt": local, "validDays": 9 });
        assert_eq!(omitted(&stored, &json!({ "items": [item] })), [""; 0]);
    }
}
