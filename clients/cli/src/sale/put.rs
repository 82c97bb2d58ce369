//! `bosingak sale put`: a sale from a file, or with one item from options.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use prost_types::Timestamp;
use proto::sale::v1::{GiftCardTerms, Item, Line, RefundStep, Sale, SeatBlock};
use proto::v1::{LocalTime, when::When};

use super::seats;
use crate::failure::Failure;
use crate::{duration, json, money, text_file, when};

/// What a sale is: from a file, or one item by options.
#[derive(Args)]
pub struct PutOptions {
    /// 1 to 24 characters of [A-Za-z0-9_-].
    id: String,
    /// The sale in JSON, as `sale get -o json` prints it; - is standard input. For sales with several items.
    #[arg(long, value_name = "FILE", conflicts_with_all = [
        "item", "stock", "opens", "closes", "user_limit", "valid_days", "valid_until", "price", "topic", "seats", "seats_file", "starts",
        "gift_card", "line",
    ])]
    file: Option<PathBuf>,
    /// Id of its only item.
    #[arg(long, value_name = "ID", required_unless_present = "file")]
    item: Option<String>,
    /// As people read it.
    #[arg(long, default_value = "", hide_default_value = true, requires = "item")]
    name: String,
    /// Units there are in all.
    #[arg(long, value_name = "UNITS", value_parser = units, required_unless_present_any = ["file", "seats", "seats_file"])]
    stock: Option<u32>,
    /// Named seats: 50 for the seats 1 to 50, or A:10x20 for section A with 10 rows of 20. Several blocks are separated by commas.
    #[arg(long, value_name = "BLOCKS", value_delimiter = ',', value_parser = seats::block, conflicts_with = "stock")]
    seats: Vec<SeatBlock>,
    /// The blocks as CSV, with the columns section, rows, seats per row and, if you need it, first row.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["stock", "seats"])]
    seats_file: Option<PathBuf>,
    /// Units that one user can have.
    #[arg(long, default_value_t = 1, value_name = "UNITS")]
    user_limit: u32,
    /// When it opens: "2027-03-01T12:00 Asia/Seoul", or RFC 3339 as in 2027-03-01T03:00:00Z.
    #[arg(long, value_name = "TIME", required_unless_present = "file")]
    opens: Option<String>,
    /// When it closes.
    #[arg(long, value_name = "TIME", required_unless_present = "file")]
    closes: Option<String>,
    /// Days that vouchers can be used, the day of issue not counted; 30 unless said.
    #[arg(long, default_value_t = 0, hide_default_value = true, value_name = "DAYS", conflicts_with = "valid_until")]
    valid_days: u32,
    /// Until when vouchers can be used.
    #[arg(long, value_name = "TIME")]
    valid_until: Option<String>,
    /// What a unit costs, in won. Orders have to be paid then.
    #[arg(long, default_value_t = 0, hide_default_value = true, value_name = "WON", value_parser = money::parse)]
    price: u64,
    /// How long the units of an order are held until it is paid, as in 90s or 5m; 5 minutes unless said.
    #[arg(long, value_name = "LENGTH", value_parser = duration::parse, requires = "price")]
    pay_within: Option<Duration>,
    /// Topic of the triggers that tell your business of every order when it changes.
    #[arg(long, default_value = "", hide_default_value = true, value_name = "TOPIC")]
    topic: String,
    /// When the show begins. From then on nothing is sold or refunded.
    #[arg(long, value_name = "TIME")]
    starts: Option<String>,
    /// What a cancellation gives back, as days before the show and percent: 10=100,7=90,1=70.
    #[arg(long, value_name = "STEPS", value_delimiter = ',', value_parser = refund_step, requires = "starts")]
    refund: Vec<RefundStep>,
    /// Each voucher is a gift card whose balance is the price.
    #[arg(long, requires = "price")]
    gift_card: bool,
    /// Gives the sale a waiting line that lets so many users in at a time.
    #[arg(long, value_name = "USERS", value_parser = clap::value_parser!(u32).range(1..))]
    line: Option<u32>,
    /// Only if this is still its version.
    #[arg(long, default_value_t = 0, hide_default_value = true, value_name = "VERSION")]
    pub(super) expected: u64,
}

/// What was said, as the server takes it.
pub(super) fn sale(options: PutOptions) -> Result<Sale, Failure> {
    if let Some(file) = &options.file {
        let read = from_file(file)?;
        return Ok(Sale { id: options.id, ..read });
    }
    let (opens_at, opens_at_local) = time("--opens", options.opens.as_deref())?;
    let (closes_at, closes_at_local) = time("--closes", options.closes.as_deref())?;
    let (valid_until, valid_until_local) = time("--valid-until", options.valid_until.as_deref())?;
    let (starts_at, starts_at_local) = time("--starts", options.starts.as_deref())?;
    let item = Item {
        id: options.item.unwrap_or_default(),
        name: options.name,
        stock: options.stock.unwrap_or_default(),
        user_limit: options.user_limit,
        valid_days: options.valid_days,
        valid_until,
        valid_until_local,
        price_won: options.price,
        pay_within: options.pay_within.map(duration::proto),
        topic: options.topic,
        seats: options.seats_file.as_deref().map_or(Ok(options.seats), seats::from_file)?,
        starts_at,
        starts_at_local,
        refund_steps: options.refund,
        gift_card: options.gift_card.then(GiftCardTerms::default),
        ..Item::default()
    };
    let items = vec![item];
    let line = options.line.map(|active_max| Line { active_max, ..Line::default() });
    Ok(Sale { id: options.id, opens_at, opens_at_local, closes_at, closes_at_local, items, line, ..Sale::default() })
}

fn units(text: &str) -> Result<u32, &'static str> {
    input::number::whole(text)
        .and_then(|units| units.try_into().ok())
        .ok_or("expected a whole number such as 1000 or 1,000")
}

fn from_file(file: &Path) -> Result<Sale, Failure> {
    let wrong = |error: String| Failure::usage("--file", error, "what `bosingak sale get ID -o json` prints");
    let text = text_file::read(file).map_err(wrong)?;
    let value = protojson::object(&text).map_err(|error| wrong(error.to_string()))?;
    json::message(value.into()).map_err(wrong)
}

/// A moment, or a local time with its zone.
pub(super) fn time(argument: &str, text: Option<&str>) -> Result<(Option<Timestamp>, Option<LocalTime>), Failure> {
    Ok(match text.map(|text| when::with_zone(argument, text)).transpose()? {
        Some(When::At(at)) => (Some(at), None),
        Some(When::Local(local)) => (None, Some(local)),
        Some(When::After(_)) | None => (None, None),
    })
}

/// `7=90`.
fn refund_step(text: &str) -> Result<RefundStep, String> {
    let step = text.split_once('=').and_then(|(days, percent)| {
        let (days, percent) = (days.trim().trim_end_matches('d'), percent.trim().trim_end_matches('%'));
        Some(RefundStep { days_before: days.parse().ok()?, percent: percent.parse().ok()? })
    });
    step.ok_or_else(|| "expected days before the show and a percentage, such as 7=90".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_may_be_one_that_was_printed_or_written_by_hand() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let read = |text: &str| {
            std::fs::write(file.path(), text).expect("written");
            from_file(file.path())
        };
        let by_hand =
            "\u{feff}{\"opensAt\": \"2027-03-01 12:00 Asia/Seoul\", \"items\": [{\"id\": \"a\", \"stock\": 5}]}";
        let sale = read(by_hand).expect("read");
        assert_eq!(
            (sale.items[0].stock, sale.opens_at_local.clone().expect("local").date_time.as_str()),
            (5, "2027-03-01T12:00")
        );
        assert_eq!(read(&json::value(&sale).expect("shown").to_string()).expect("read again"), sale);
        for (text, said) in [
            ("{", "--file: expected JSON"),
            ("{\"stok\": 5}", "--file: stok: no such field"),
            ("[1]", "expected an object"),
        ] {
            let failure = read(text).expect_err(said);
            assert!(failure.message().contains(said), "{}", failure.message());
        }
    }
}
