//! `bosingak sale put`: creates or replaces a sale, from a file or with one item from options.

use std::path::{Path, PathBuf};

use clap::Args;
use proto::sale::v1::{Item, PutSaleRequest, Sale};

use super::omissions::{ExplicitSettings, find_omitted_settings};
use super::settings::{ItemOptions, SaleOptions};
use super::show_prices::{free_items_joining_priced_shows, missing_price_error};
use super::update::print_server_and_reopening_warnings;
use crate::common::failure::{Failure, none_if_not_found};
use crate::common::output::Format;
use crate::common::{ConfirmOption, Context, omissions, text_file};

#[derive(Args)]
#[command(
    mut_arg("opens", |arg| arg.required_unless_present("file")),
    mut_arg("closes", |arg| arg.required_unless_present("file")),
    mut_arg("stock", |arg| arg.required_unless_present_any(["file", "seats", "seats_file"]))
)]
pub struct PutOptions {
    /// The id of the sale: 1 to 24 characters of `[A-Za-z0-9_-]`.
    id: String,
    /// The sale in JSON, as `sale get -o json` prints it; - is standard input.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["item", "SaleOptions", "ItemOptions"])]
    file: Option<PathBuf>,
    /// The id of the sale's only item.
    #[arg(long, value_name = "ID", required_unless_present = "file")]
    item: Option<String>,
    #[command(flatten)]
    sale_options: SaleOptions,
    #[command(flatten)]
    item_options: ItemOptions,
    /// Fails if the sale has another version.
    #[arg(long, default_value_t = 0, hide_default_value = true, value_name = "VERSION")]
    expected: u64,
    /// Fails if the sale exists with other settings.
    #[arg(long, conflicts_with = "expected")]
    create_only: bool,
    /// Removes the settings that are left out without asking, even if the sale has orders.
    // This is not a `ConfirmOption`, which assumes yes if the environment variable `CI` is set. A deployment script
    // that omits the price would then give tickets away.
    #[arg(short, long)]
    yes: bool,
}

pub(super) async fn run(context: &Context, options: PutOptions) -> Result<Sale, Failure> {
    let PutOptions { expected, create_only, yes, .. } = options;
    let (sale, explicit_settings) = build_sale(options, context.out.format)?;
    let before = none_if_not_found(super::get_sale(&context.client, &sale.id).await)?.unwrap_or_default();
    if !create_only {
        check_prices_are_stated(&before, &sale, &explicit_settings)?;
    }
    // A put replaces the whole sale, so it drops the stored settings that it leaves out.
    let omitted = if create_only { Vec::new() } else { find_omitted_settings(&before, &sale, &explicit_settings)? };
    let update_hint = "`bosingak sale update`, which changes only what it names";
    let dropped_settings =
        omissions::confirm_dropping_if_interactive(ConfirmOption::new(yes), context.out.format, &omitted, update_hint)?;
    // A confirmation holds only for the version that was shown, so the put must then expect that version.
    let mut expected_version = dropped_settings.version_to_require(expected, before.version);
    if !dropped_settings.is_confirmed_at_prompt
        && !yes
        && is_in_use(&before)
        && omitted.iter().any(|setting| setting.needs_confirmation_if_in_use)
    {
        let lost = omissions::join_with_commas(&omitted);
        let message = format!("the sale is in use, and this put leaves out {lost}; nothing was changed");
        let hint = format!("{update_hint}, or the same with --yes to remove them");
        return Err(Failure::usage("--yes", message, hint));
    }
    if expected_version == 0 && is_in_use(&before) && (yes || needs_version(&before, &sale)) {
        // The change is explicit or confirmed, and the server accepts it only with the version.
        expected_version = before.version;
    }
    if !create_only {
        super::postponement::ask_to_confirm_postponement(ConfirmOption::new(yes), context.out.format, &before, &sale)?;
    }
    let request = PutSaleRequest { sale: Some(sale), expected_version, create_only, ..Default::default() };
    let after = context.client.send(request).await?.sale.unwrap_or_default();
    dropped_settings.warn_unless_confirmed(context.out.format);
    print_server_and_reopening_warnings(context, &before, &after);
    Ok(after)
}

/// Returns whether the sale has orders, or users in its line.
fn is_in_use(sale: &Sale) -> bool {
    let mut results = sale.items.iter().filter_map(|item| item.results.as_ref());
    results.any(|results| results.completed + results.pending + results.failed + results.cancelled > 0)
        || sale.line.as_ref().is_some_and(|line| line.waiting + line.offered + line.active > 0)
}

fn check_prices_are_stated(before: &Sale, after: &Sale, explicit: &ExplicitSettings) -> Result<(), Failure> {
    for item in free_items_joining_priced_shows(before, after) {
        if !explicit.mentions(Some(item.id.as_str()), "priceWon") {
            return Err(missing_price_error(item));
        }
    }
    Ok(())
}

/// Returns whether a change removes a price or the line, or adds a free item to a show that has prices.
fn needs_version(before: &Sale, after: &Sale) -> bool {
    let had_price = |id: &str| before.items.iter().any(|old| old.id == id && old.price_won > 0);
    let removes_price = after.items.iter().any(|new| new.price_won == 0 && had_price(&new.id));
    let removes_line = before.line.is_some() && after.line.is_none();
    removes_price || removes_line || !free_items_joining_priced_shows(before, after).is_empty()
}

/// Returns the sale that the options describe, and the settings that they name.
fn build_sale(mut options: PutOptions, format: Format) -> Result<(Sale, ExplicitSettings), Failure> {
    if let Some(file) = &options.file {
        let (parsed, explicit_settings) = from_file(file)?;
        return Ok((Sale { id: options.id, ..parsed }, explicit_settings));
    }
    let mut item = Item { id: options.item.unwrap_or_default(), ..Item::default() };
    options.item_options.load_seats_file(format)?;
    options.item_options.apply(&mut item)?;
    let mut sale = Sale { id: options.id, items: vec![item], ..Sale::default() };
    options.sale_options.apply(&mut sale)?;
    Ok((
        sale,
        ExplicitSettings::Options(
            [options.sale_options.explicit_options(), options.item_options.explicit_options()].concat(),
        ),
    ))
}

fn from_file(file: &Path) -> Result<(Sale, ExplicitSettings), Failure> {
    let usage_error = |error: String| Failure::usage("--file", error, "what `bosingak sale get ID -o json` prints");
    let text = text_file::read(file).map_err(usage_error)?;
    let document = protojson::Document::parse(&text).map_err(|error| usage_error(error.to_string()))?;
    let text = document.json().to_string();
    let sale = protojson::parse(&text).map_err(|error| usage_error(error.to_string()))?;
    Ok((sale, ExplicitSettings::File(serde_json::from_str(&text).map_err(|error| usage_error(error.to_string()))?)))
}

#[cfg(test)]
mod tests {
    use proto::sale::v1::{Line, Results};

    use super::*;

    fn parsed(options: &str) -> (Sale, ExplicitSettings) {
        let line =
            format!("put s --item a --stock 1 --opens 2027-01-01T00:00:00Z --closes 2028-01-01T00:00:00Z {options}");
        build_sale(crate::common::option_names::parse_options(line.split_whitespace()), Format::Table).expect(options)
    }

    #[test]
    fn a_safeguard_is_lost_only_if_its_option_is_left_out() {
        for (old, new, expected) in [
            ("--price 5 --line 2", "", &["--price", "--line"][..]),
            ("--price 5 --line 2", "--price 6 --line 3", &[]),
            ("--price 5", "--price 0", &[]),
            ("--price 5 --gift-card", "--price 5", &["--gift-card"]),
            ("--providers wallet --topic t --approval-topic a", "", &["--topic", "--providers", "--approval-topic"]),
            ("--show s --starts 2028-01-01T00:00:00Z --refund 7=90", "", &["--starts", "--refund", "--show"]),
            ("--free-days 0 --fee 1 --not-cancellable", "--fee 0", &["--free-days", "--not-cancellable"]),
            ("--fee 1", "--not-cancellable", &["--fee"]),
            ("--valid-days 90", "", &["--valid-days"]),
            ("--valid-days 30", "", &[]),
            ("--valid-until 2029-01-01T00:00:00Z", "--valid-days 30", &[]),
            ("--off-sale", "", &["--off-sale"]),
            ("--off-sale", "--on-sale", &[]),
            ("--close-when-sold-out --rejection-topic t", "", &["--close-when-sold-out", "--rejection-topic"]),
            ("--line 2 --line-restrict-reads", "--line 2", &["--line-restrict-reads"]),
            ("--name n --title t --user-limit 4", "", &[]),
        ] {
            let (after, given) = parsed(new);
            let omitted = find_omitted_settings(&parsed(old).0, &after, &given).expect("compared");
            let lost: Vec<_> = omitted
                .iter()
                .filter(|setting| setting.needs_confirmation_if_in_use)
                .map(ToString::to_string)
                .collect();
            let is_expected = lost.iter().zip(expected).all(|(text, option)| text.contains(option));
            assert!(is_expected && lost.len() == expected.len(), "{old} -> {new}: {lost:?}");
        }
    }

    #[test]
    fn any_other_setting_is_reported_with_its_option_unless_that_is_given() {
        for (option, value) in [
            ("--title", "t"),
            ("--name", "n"),
            ("--user-limit", "4"),
            ("--description", "d"),
            ("--duration", "2h"),
            ("--close-when-sold-out", ""),
            ("--rejection-topic", "t"),
            ("--line-rejoin", "2"),
            ("--line-restrict-reads", ""),
        ] {
            let (stored, same) = parsed(&format!("--line 9 {option} {value}"));
            let (bare, given) = parsed("--line 9");
            let lost = omissions::join_with_commas(&find_omitted_settings(&stored, &bare, &given).expect("compared"));
            assert!(lost.ends_with(&format!("({option})")) && !lost.contains(", "), "{option}: {lost}");
            assert!(find_omitted_settings(&stored, &stored, &same).expect("compared").is_empty(), "{option}");
        }
        let (explicit, given) = parsed("--user-limit 1 --line 6000");
        assert!(
            find_omitted_settings(&parsed("--user-limit 4 --line 9").0, &explicit, &given)
                .expect("compared")
                .is_empty()
        );
    }

    #[test]
    fn a_put_states_the_price_of_an_item_that_joins_a_priced_show() {
        let (mut stored, _) = parsed("--show sat --price 5");
        stored.items[0].id = "adult".into();
        let (sale, given) = parsed("--show sat --yes");
        assert!(check_prices_are_stated(&stored, &sale, &given).is_err());

        let (sale, given) = parsed("--show sat --price 0");
        assert!(check_prices_are_stated(&stored, &sale, &given).is_ok());
        assert!(needs_version(&stored, &sale));
    }

    #[test]
    fn a_sale_is_in_use_from_its_first_order_or_waiting_user() {
        let with = |results, waiting| Sale {
            items: vec![Item { results: Some(results), ..Item::default() }],
            line: Some(Line { waiting, ..Line::default() }),
            ..Sale::default()
        };
        assert!(!is_in_use(&with(Results { requests: 1, ..Results::default() }, 0)));
        assert!(is_in_use(&with(Results { pending: 1, ..Results::default() }, 0)));
        assert!(is_in_use(&with(Results::default(), 1)));
    }

    #[test]
    fn a_file_may_be_one_that_was_printed_or_written_by_hand() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let read = |text: &str| {
            std::fs::write(file.path(), text).expect("written");
            from_file(file.path()).map(|(sale, _)| sale)
        };
        let by_hand =
            "\u{feff}{\"opensAt\": \"2027-03-01 12:00 Asia/Seoul\", \"items\": [{\"id\": \"a\", \"stock\": 5}]}";
        let sale = read(by_hand).expect("read");
        assert_eq!(
            (sale.items[0].stock, sale.opens_at_local.clone().expect("local").date_time.as_str()),
            (5, "2027-03-01T12:00")
        );
        assert_eq!(read(&protojson::to_proto_json(&sale).expect("shown").to_string()).expect("read again"), sale);
        for (text, expected) in [
            ("{", "--file: expected JSON"),
            ("{\"stok\": 5}", "--file: stok: no such field"),
            ("[1]", "expected an object"),
        ] {
            let failure = read(text).expect_err(expected);
            assert!(failure.message().contains(expected), "{}", failure.message());
        }
    }
}
