//! `sale put` replaces all settings of a sale. This module finds those that a put removes or resets only because it
//! leaves them out.

use std::fmt;

use clap::{Args, Command};
use proto::sale::v1::Sale;
use serde_json::Value;

use super::settings::{ItemOptions, SaleOptions};
use crate::common::failure::Failure;
use crate::common::omissions::{self, Omission, OmissionRules};

/// Fields have their JSON names here, and defaults are JSON values.
const OMISSION_RULES: OmissionRules = OmissionRules {
    response_only_fields: &[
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
    messages_absent_if_empty: &["cancelTerms"],
};

/// The settings whose option has another name than their field.
const OPTIONS_BY_PATH: &[(&str, &str)] = &[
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

/// The settings that protect money or stock. Dropping one from a sale that has orders or waiting users needs a
/// confirmation. Do not add a setting that is already released, because a put that worked before would then fail.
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

/// The settings that the user wrote explicitly, as options or in a JSON file.
pub(super) enum ExplicitSettings {
    Options(Vec<&'static str>),
    File(Value),
}

/// A setting that a put leaves out.
pub(super) struct OmittedSetting {
    text: String,
    /// A sale that is in use loses this setting only after a confirmation.
    pub(super) needs_confirmation_if_in_use: bool,
}

/// Returns the settings that `stored` has and `request` leaves out.
pub(super) fn find_omitted_settings(
    stored: &Sale,
    request: &Sale,
    explicit: &ExplicitSettings,
) -> Result<Vec<OmittedSetting>, Failure> {
    let all_omissions = omissions::find_omissions(&without_derived(stored.clone(), request), request, &OMISSION_RULES)?;
    Ok(all_omissions.iter().filter_map(|omission| explicit.describe_omission(omission)).collect())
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

impl ExplicitSettings {
    /// Describes an omission, unless the put sets the default on purpose.
    fn describe_omission(&self, omission: &Omission) -> Option<OmittedSetting> {
        let item_id = omission.item_id.as_deref();
        let path = omission.path.as_str();
        let field = path.split('.').next().unwrap_or(path);
        // A part of an item's safeguard, such as `cancelTerms.feeWon`, is a safeguard too, unless a file names the
        // enclosing field.
        let inherits_safeguard =
            item_id.is_some() && !(matches!(self, ExplicitSettings::File(_)) && self.mentions(item_id, field));
        let is_safeguard = SAFEGUARDS.contains(&path) || (inherits_safeguard && SAFEGUARDS.contains(&field));
        if self.mentions(item_id, path) || (path == "validUntil" && self.mentions(item_id, "validDays")) {
            return None;
        }
        let option = option_for(path).filter(|_| matches!(self, ExplicitSettings::Options(_)));
        let option = option.map(|option| format!(" ({option})")).unwrap_or_default();
        Some(OmittedSetting { text: format!("{omission}{option}"), needs_confirmation_if_in_use: is_safeguard })
    }

    /// Returns whether the user wrote this setting explicitly, even if with its default value.
    pub(super) fn mentions(&self, item_id: Option<&str>, path: &str) -> bool {
        match self {
            // The stock and the line's size cannot be left out by accident: `--stock` is required without seats, and a
            // missing `--line` is reported as the omission of the whole `line`.
            ExplicitSettings::Options(_) if matches!(path, "stock" | "line.activeMax") => true,
            ExplicitSettings::Options(options) => {
                option_for(path).is_some_and(|option| options.contains(&option.as_str()))
            }
            ExplicitSettings::File(file) => has_path(file, item_id, path),
        }
    }
}

/// Returns the option of a setting, if it has one.
fn option_for(path: &str) -> Option<String> {
    if let Some((_, option)) = OPTIONS_BY_PATH.iter().find(|(other, _)| *other == path) {
        return Some((*option).to_owned());
    }
    let command = ItemOptions::augment_args(SaleOptions::augment_args(Command::new("put")));
    let mut names = command.get_arguments().filter_map(|argument| argument.get_long());
    names
        .find(|name| name.replace('-', "").eq_ignore_ascii_case(&path.replace('.', "")))
        .map(|name| format!("--{name}"))
}

/// Returns whether the sale in a file, or one of its items, has a field. A `null` counts for all fields within it.
fn has_path(file: &Value, item_id: Option<&str>, path: &str) -> bool {
    let object = match item_id {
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

impl fmt::Display for OmittedSetting {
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
        let sale = |value: &Value| crate::common::json::to_message::<Sale>(value.clone()).expect("a sale");
        let found =
            find_omitted_settings(&sale(stored), &sale(file), &ExplicitSettings::File(file.clone())).expect("compared");
        found.iter().map(|one| format!("{}{one}", if one.needs_confirmation_if_in_use { "!" } else { "" })).collect()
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
        let at = "2028-01-01T00:00:00Z";
        let local = "2028-01-01T09:00 Asia/Seoul";
        let stored = json!({ "items": [{ "id": "a", "stock": 3, "startsAt": at, "validUntil": at }] });
        let item = json!({ "id": "a", "seats": [{ "seatsPerRow": 3 }], "startsAt": local, "validDays": 9 });
        assert_eq!(omitted(&stored, &json!({ "items": [item] })), [""; 0]);
    }
}
