//! `bosingak sale update`: changes the named settings of a sale and keeps all others.
//!
//! A *show* is a performance, whose items share its seats.

use clap::{Args, ValueEnum};
use client::{Client, Reason};
use proto::sale::v1::{Item, PutSaleRequest, Sale, SaleState};

use super::postponement;
use super::settings::{ItemOptions, SaleOptions};
use super::show_prices::{free_items_joining_priced_shows, missing_price_error};
use crate::common::failure::Failure;
use crate::common::output::warn;
use crate::common::table::escape_controls;
use crate::common::{ConfirmOption, Context, timestamp};

/// The maximum number of attempts while other callers change the sale concurrently.
const ATTEMPTS_MAX: u32 = 10;

#[derive(Args)]
pub struct UpdateOptions {
    /// The id of the sale.
    id: String,
    /// The items to change, separated by commas. Not needed if the sale has only one.
    #[arg(long, value_name = "IDS", value_delimiter = ',')]
    item: Vec<String>,
    /// Adds the items of --item that the sale does not have.
    #[arg(long, requires = "item")]
    add: bool,
    /// Changes all items of this show.
    #[arg(long, value_name = "SHOW", conflicts_with_all = ["item", "add"])]
    of_show: Option<String>,
    #[command(flatten)]
    sale_options: SaleOptions,
    #[command(flatten)]
    item_options: ItemOptions,
    /// Removes these settings, separated by commas.
    #[arg(long, value_name = "SETTINGS", value_delimiter = ',')]
    remove: Vec<OptionalSetting>,
    #[command(flatten)]
    confirm: ConfirmOption,
}

/// The optional settings, named like their options.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum OptionalSetting {
    Title,
    Line,
    LineRejoin,
    LineRestrictReads,
    CloseWhenSoldOut,
    RejectionTopic,
    Name,
    Description,
    Seats,
    ValidUntil,
    Price,
    Providers,
    GiftCard,
    Topic,
    ApprovalTopic,
    Show,
    Starts,
    Duration,
    Refund,
    FreeDays,
    Fee,
    NotCancellable,
}

pub(super) async fn run(context: &Context, mut options: UpdateOptions) -> Result<Sale, Failure> {
    if !options.changes_items() && options.sale_options == SaleOptions::default() && options.remove.is_empty() {
        // The arguments are the invalid part of the command line, the problem, and a hint on what to type.
        return Err(Failure::usage("sale update", "no setting to change is named", "--stock 200, or --remove line"));
    }
    options.item_options.load_seats_file(context.out.format)?;
    if options.confirm.can_prompt_user(context.out.format) {
        let before = super::get_sale(&context.client, &options.id).await?;
        let mut after = before.clone();
        options.apply(&mut after)?;
        postponement::ask_to_confirm_postponement(options.confirm, context.out.format, &before, &after)?;
    }
    let (before, after) = read_modify_write(&context.client, &options.id, |sale| options.apply(sale)).await?;
    print_server_and_reopening_warnings(context, &before, &after);
    Ok(after)
}

/// Reads a sale, edits it, and stores it unless another caller has changed it since. Starts again in that case, and
/// after an unknown outcome, so `edit` must be idempotent. Returns the sale before and after.
pub(super) async fn read_modify_write(
    client: &Client,
    id: &str,
    edit: impl Fn(&mut Sale) -> Result<(), Failure>,
) -> Result<(Sale, Sale), Failure> {
    let mut attempts = 0;
    loop {
        let before = super::get_sale(client, id).await?;
        let mut sale = before.clone();
        edit(&mut sale)?;
        if sale == before {
            return Ok((before, sale));
        }
        attempts += 1;
        let request = PutSaleRequest { expected_version: before.version, sale: Some(sale), ..Default::default() };
        let may_retry =
            |error: &client::Error| error.is_retryable() || error.reason() == Some(&Reason::VersionMismatch);
        match client.send(request).await {
            Err(error) if attempts < ATTEMPTS_MAX && may_retry(&error) => {}
            response => return Ok((before, response?.sale.unwrap_or_default())),
        }
    }
}

/// Prints the server's warnings about a change, and warns if it has reopened the sale.
pub(super) fn print_server_and_reopening_warnings(context: &Context, before: &Sale, after: &Sale) {
    after.warnings.iter().for_each(|warning| warn(context.out.format, &escape_controls(warning)));
    let new_state = match (before.state(), after.state()) {
        (SaleState::Closed, SaleState::Open) => "is open again".to_owned(),
        (SaleState::Closed, SaleState::Scheduled) => {
            format!("opens again {}", timestamp::format_relative(after.opens_at))
        }
        _ => return,
    };
    warn(context.out.format, &format!("the sale was closed, and {new_state}; `bosingak sale close` closes it"));
}

impl UpdateOptions {
    fn changes_items(&self) -> bool {
        // The empty sale is a dummy: `remove_from_sale` returns false for a setting of items.
        let is_item_setting = |setting: &OptionalSetting| !setting.remove_from_sale(&mut Sale::default());
        self.item_options != ItemOptions::default() || self.remove.iter().any(is_item_setting)
    }

    fn apply(&self, sale: &mut Sale) -> Result<(), Failure> {
        for setting in &self.remove {
            setting.remove_from_sale(sale);
        }
        self.sale_options.apply(sale)?;
        // A 0 could be meant as "no limit", but the server would replace it with its default.
        self.item_options.reject_zeros()?;
        if !self.changes_items() && self.item.is_empty() && self.of_show.is_none() {
            return Ok(());
        }
        let before = sale.clone();
        for id in &self.item {
            if self.add && sale.items.iter().all(|item| item.id != *id) {
                if !self.item_options.has_stock() {
                    let message = format!("the new item {id:?} needs a stock");
                    return Err(Failure::usage("--add", message, "the same with --stock, --seats or --seats-file"));
                }
                sale.items.push(Item { id: id.clone(), ..Item::default() });
            }
        }
        let item_ids = match (&self.of_show, &sale.items[..]) {
            (Some(show), _) => super::item_ids_of_show(sale, "--of-show", show)?,
            (None, [only]) if self.item.is_empty() => vec![only.id.clone()],
            (None, _) => super::validate_item_ids(sale, &self.item)?,
        };
        for item in sale.items.iter_mut().filter(|item| item_ids.contains(&item.id)) {
            self.remove.iter().for_each(|setting| setting.remove_from_item(item));
            self.item_options.apply(item)?;
        }
        match free_items_joining_priced_shows(&before, sale).first() {
            Some(item) if !self.states_price() => Err(missing_price_error(item)),
            _ => Ok(()),
        }
    }

    fn states_price(&self) -> bool {
        self.item_options.explicit_options().contains(&"--price") || self.remove.contains(&OptionalSetting::Price)
    }
}

impl OptionalSetting {
    /// Removes a setting of the whole sale. Returns false for a setting of items.
    fn remove_from_sale(self, sale: &mut Sale) -> bool {
        match self {
            OptionalSetting::Title => sale.title.clear(),
            OptionalSetting::Line => sale.line = None,
            // `rejoin_max` is how often a user whose time to order expires is queued again. `restrict_reads` shows
            // dates and seats only to admitted users.
            OptionalSetting::LineRejoin => sale.line.iter_mut().for_each(|line| line.rejoin_max = 0),
            OptionalSetting::LineRestrictReads => sale.line.iter_mut().for_each(|line| line.restrict_reads = false),
            OptionalSetting::CloseWhenSoldOut => sale.close_when_sold_out = false,
            OptionalSetting::RejectionTopic => sale.rejection_topic.clear(),
            _ => return false,
        }
        true
    }

    fn remove_from_item(self, item: &mut Item) {
        match self {
            OptionalSetting::Title
            | OptionalSetting::Line
            | OptionalSetting::LineRejoin
            | OptionalSetting::LineRestrictReads
            | OptionalSetting::CloseWhenSoldOut
            | OptionalSetting::RejectionTopic => {}
            OptionalSetting::Description => item.description.clear(),
            OptionalSetting::Duration => item.duration = None,
            OptionalSetting::Name => item.name.clear(),
            OptionalSetting::Seats => item.seats.clear(),
            OptionalSetting::ValidUntil => {
                item.valid_until = None;
                item.valid_until_local = None;
            }
            OptionalSetting::Price => item.price_won = 0,
            OptionalSetting::Providers => item.providers.clear(),
            OptionalSetting::GiftCard => item.gift_card = None,
            OptionalSetting::Topic => item.topic.clear(),
            OptionalSetting::ApprovalTopic => item.approval_topic.clear(),
            OptionalSetting::Show => item.show.clear(),
            OptionalSetting::Starts => {
                item.starts_at = None;
                item.starts_at_local = None;
            }
            // Refund steps set the refund by the time of a cancellation. Without them, the full price is refunded.
            // `free_days` is the period of free cancellation after an order.
            OptionalSetting::Refund => item.refund_steps.clear(),
            OptionalSetting::FreeDays => item.cancel_terms.iter_mut().for_each(|terms| terms.free_days = None),
            OptionalSetting::Fee => item.cancel_terms.iter_mut().for_each(|terms| terms.fee_won = 0),
            OptionalSetting::NotCancellable => {
                item.cancel_terms.iter_mut().for_each(|terms| terms.not_cancellable = false)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn stored() -> Value {
        json!({
            "title": "Tour",
            "closesAt": "2027-03-01T03:00:00Z",
            "closesAtLocal": { "dateTime": "2027-03-01T12:00", "timeZone": "Asia/Seoul" },
            "line": { "activeMax": 10, "waitingMax": 500, "rejoinMax": 1 },
            "rejectionTopic": "missed",
            "items": [
                { "id": "a", "stock": 5, "priceWon": 900, "payWithin": "60s", "validDays": 30, "show": "sat",
                  "cancelTerms": { "freeDays": 1, "feeWon": 100 } },
                { "id": "b", "seats": [{ "seatsPerRow": 3 }], "show": "sat" },
                { "id": "c", "approvalTopic": "check", "approveWithin": "60s", "description": "Tea" },
            ],
        })
    }

    fn updated(options: &str) -> Result<Sale, Failure> {
        let mut sale = crate::common::json::to_message(stored()).expect("a sale");
        crate::common::option_names::parse_options::<UpdateOptions>(format!("update s {options}").split(' '))
            .apply(&mut sale)?;
        Ok(sale)
    }

    #[test]
    fn only_the_named_settings_change() {
        for (options, changes) in [
            ("--item a --stock 200", json!({ "/items/0/stock": 200 })),
            ("--line 20", json!({ "/line/activeMax": 20 })),
            ("--line-rejoin 2 --line-restrict-reads", json!({ "/line/rejoinMax": 2, "/line/restrictReads": true })),
            ("--close-when-sold-out", json!({ "/closeWhenSoldOut": true })),
            ("--rejection-topic other", json!({ "/rejectionTopic": "other" })),
            ("--remove rejection-topic,line-rejoin", json!({ "/rejectionTopic": null, "/line/rejoinMax": 0 })),
            (
                "--item b --description Act --duration 2m",
                json!({ "/items/1/description": "Act", "/items/1/duration": "120s" }),
            ),
            ("--item c --remove description", json!({ "/items/2/description": null })),
            ("--remove line,title", json!({ "/line": null, "/title": null })),
            ("--closes 2028-01-01T00:00:00Z", json!({ "/closesAt": "2028-01-01T00:00:00Z", "/closesAtLocal": null })),
            ("--of-show sat --user-limit 4", json!({ "/items/0/userLimit": 4, "/items/1/userLimit": 4 })),
            ("--item a,c --off-sale", json!({ "/items/0/onSale": false, "/items/2/onSale": false })),
            ("--item a --fee 50", json!({ "/items/0/cancelTerms/feeWon": 50 })),
            ("--item a --remove free-days", json!({ "/items/0/cancelTerms/freeDays": null })),
            ("--item b --remove seats --stock 9", json!({ "/items/1/seats": null, "/items/1/stock": 9 })),
            // Settings that the server would reject together with the new ones are removed too.
            ("--item a --remove price", json!({ "/items/0/priceWon": 0, "/items/0/payWithin": null })),
            ("--item c --price 5", json!({ "/items/2/priceWon": 5, "/items/2/approveWithin": null })),
            (
                "--item a --valid-until 2029-01-01T00:00:00Z",
                json!({ "/items/0/validUntil": "2029-01-01T00:00:00Z", "/items/0/validDays": 0 }),
            ),
        ] {
            let mut expected = stored();
            for (pointer, value) in changes.as_object().expect("an object") {
                let (parent, field) = pointer.rsplit_once('/').expect("a pointer");
                expected.pointer_mut(parent).expect(pointer)[field] = value.clone();
            }
            assert_eq!(Ok(updated(options).expect(options)), crate::common::json::to_message(expected), "{options}");
        }
    }

    #[test]
    fn a_zero_that_would_reset_a_setting_is_rejected() {
        for option in ["--user-limit", "--valid-days"] {
            let failure = updated(&format!("--item a {option} 0")).expect_err(option);
            assert!(failure.message().starts_with(option), "{}", failure.message());
        }
    }

    #[test]
    fn a_setting_that_would_have_no_effect_is_an_error() {
        let failure = updated("--remove line --line-rejoin 1").expect_err("no line");
        assert!(failure.message().starts_with("--line-rejoin"), "{}", failure.message());
    }

    #[test]
    fn an_item_that_joins_a_priced_show_needs_its_price_stated() {
        for options in ["--item d --add --stock 7 --show sat", "--item c --show sat"] {
            let failure = updated(options).expect_err(options);
            assert!(failure.message().starts_with("--price"), "{}", failure.message());
            updated(&format!("{options} --price 0")).expect("a free item");
            updated(&format!("{options} --price 500")).expect("a price");
        }
        updated("--item d --add --stock 7 --show sun").expect("a show without prices");
        updated("--item b --name Baby").expect("a free item that the show already has");
    }

    #[test]
    fn an_item_is_added_only_on_request() {
        let sale = updated("--item d --add --stock 7").expect("added");
        assert_eq!(sale.items[3..], [Item { id: "d".into(), stock: 7, ..Item::default() }]);
        for (options, message) in [
            ("--item d --stock 7", "no item \"d\""),
            ("--stock 7", "a, b, c"),
            ("--of-show sun --stock 7", "no show \"sun\""),
            ("--item b --stock 7", "number of its seats"),
            ("--item d --add --price 7", "needs a stock"),
        ] {
            let failure = updated(options).expect_err(options);
            assert!(failure.message().contains(message), "{}", failure.message());
        }
    }
}
