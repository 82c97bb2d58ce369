//! The options that `sale put` and `sale update` share. Each option changes one setting and leaves the others alone.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use prost_types::Timestamp;
use proto::sale::v1::{Item, RefundStep, Sale, SeatBlock};
use proto::v1::{LocalTime, when::When};

use super::{seats, seats_file};
use crate::common::failure::Failure;
use crate::common::format::Format;
use crate::common::{duration, money, when};

/// Settings of the whole sale.
#[derive(Args, Default, PartialEq)]
pub struct SaleOptions {
    /// The name of the sale that users see.
    #[arg(long, value_name = "TEXT")]
    title: Option<String>,
    /// The opening time: "2027-03-01T12:00 Asia/Seoul", or RFC 3339 as in 2027-03-01T03:00:00Z.
    #[arg(long, value_name = "TIME")]
    opens: Option<String>,
    /// The closing time, in the same form as --opens.
    #[arg(long, value_name = "TIME")]
    closes: Option<String>,
    /// Gives the sale a waiting line that admits this many users at a time.
    #[arg(long, value_name = "USERS", value_parser = clap::value_parser!(u32).range(1..))]
    line: Option<u32>,
    /// Sends a user whose active time expires to the end of the line, at most this many times: 0 to 10.
    #[arg(long = "line-rejoin", value_name = "TIMES")]
    rejoin_max: Option<u32>,
    /// Lets only users who have entered through the line read dates and seats.
    #[arg(long)]
    line_restrict_reads: bool,
    /// Closes the sale as soon as no unit is free or held.
    #[arg(long)]
    close_when_sold_out: bool,
    /// The topic that gets the orders that were rejected as sold out or over the limit, up to 100 in each trigger.
    #[arg(long, value_name = "TOPIC")]
    rejection_topic: Option<String>,
}

/// Settings of an item.
#[derive(Args, Default, PartialEq)]
pub struct ItemOptions {
    /// The name of the item that users see.
    #[arg(long)]
    name: Option<String>,
    /// A text about the show or the item, of up to 1,000 characters.
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
    /// The total number of units, including those that are sold.
    #[arg(long, value_name = "UNITS", value_parser = parse_units)]
    stock: Option<u32>,
    /// Named seats: 50 for the seats 1 to 50, or A:10x20 for section A with 10 rows of 20. Commas separate blocks.
    #[arg(long, value_name = "BLOCKS", value_delimiter = ',', value_parser = seats::parse_block)]
    #[arg(conflicts_with = "stock")]
    seats: Vec<SeatBlock>,
    /// The blocks as CSV or a workbook, with the columns section, rows, seats per row and, optionally, first row.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["stock", "seats"])]
    seats_file: Option<PathBuf>,
    /// The sheet to read from the workbook of --seats-file.
    #[arg(long, value_name = "NAME", requires = "seats_file")]
    sheet: Option<String>,
    /// The number of units that one user can have: 1 to 100. A new item has 1.
    #[arg(long, value_name = "UNITS")]
    user_limit: Option<u32>,
    /// Accepts orders for the item, as a new item does.
    #[arg(long)]
    on_sale: bool,
    /// Rejects orders for the item.
    #[arg(long, conflicts_with = "on_sale")]
    off_sale: bool,
    /// The days that vouchers are valid after the day of issue, or after the day of the show. A new item has 30, and a
    /// gift card 365.
    #[arg(long, value_name = "DAYS", conflicts_with = "valid_until")]
    valid_days: Option<u32>,
    /// The time at which all vouchers expire, in the same form as --opens. It must not be before the sale closes.
    #[arg(long, value_name = "TIME")]
    valid_until: Option<String>,
    /// The price of a unit, in won. With 0, orders need no payment.
    #[arg(long, value_name = "WON", value_parser = money::parse)]
    price: Option<u64>,
    /// How long an unpaid order holds its units, as in 90s or 5m. A new item has 5 minutes.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pay_within: Option<Duration>,
    /// Accepts only these payment providers: toss, wallet.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    providers: Vec<String>,
    /// Makes each voucher a gift card whose balance is the price.
    #[arg(long)]
    gift_card: bool,
    /// The topic of the triggers that notify your business when an order changes or a voucher is used.
    #[arg(long, value_name = "TOPIC")]
    topic: Option<String>,
    /// Holds every order until an executor of this topic approves or rejects it.
    #[arg(long, value_name = "TOPIC")]
    approval_topic: Option<String>,
    /// How long an order without a price waits for approval. A new item has 1 minute.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    approve_within: Option<Duration>,
    /// Makes the item a price class of this show. The items of a show need the same start and user limit, which counts
    /// across them. Two items have either the same seats or no row in common.
    #[arg(long, value_name = "ID")]
    show: Option<String>,
    /// The start of the show. From then on nothing is sold, and users cannot cancel.
    #[arg(long, value_name = "TIME")]
    starts: Option<String>,
    /// The running time of the show, as in 150m.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    duration: Option<Duration>,
    /// The refund of a cancellation, as days before the show and percent: 10=100,7=90,1=70. After the last step, users
    /// cannot cancel. Needs --starts.
    #[arg(long, value_name = "STEPS", value_delimiter = ',', value_parser = parse_refund_step)]
    refund: Vec<RefundStep>,
    /// Makes a cancellation free for this many days after the day of the order. The last refund step and the start
    /// of the show still end all cancellations.
    #[arg(long, value_name = "DAYS")]
    free_days: Option<u32>,
    /// The minimum cancellation fee per unit after the free days, in won.
    #[arg(long, value_name = "WON", value_parser = money::parse)]
    fee: Option<u64>,
    /// Allows only the seller to cancel after the free days.
    #[arg(long)]
    not_cancellable: bool,
}

impl SaleOptions {
    pub(super) fn apply(&self, sale: &mut Sale) -> Result<(), Failure> {
        set_if_given(&mut sale.title, &self.title);
        if self.opens.is_some() {
            (sale.opens_at, sale.opens_at_local) = parse_absolute_or_local_time("--opens", self.opens.as_deref())?;
        }
        if self.closes.is_some() {
            (sale.closes_at, sale.closes_at_local) = parse_absolute_or_local_time("--closes", self.closes.as_deref())?;
        }
        if let Some(active_max) = self.line {
            sale.line.get_or_insert_default().active_max = active_max;
        }
        if self.rejoin_max.is_some() || self.line_restrict_reads {
            let option = if self.line_restrict_reads { "--line-restrict-reads" } else { "--line-rejoin" };
            let no_line = || Failure::usage(option, "the sale has no line", "the same with --line USERS");
            let line = sale.line.as_mut().ok_or_else(no_line)?;
            set_if_given(&mut line.rejoin_max, &self.rejoin_max);
            line.restrict_reads |= self.line_restrict_reads;
        }
        sale.close_when_sold_out |= self.close_when_sold_out;
        set_if_given(&mut sale.rejection_topic, &self.rejection_topic);
        Ok(())
    }

    /// Returns the names of the options that were given, among those whose value may equal the default. The request
    /// alone cannot show whether such a setting was chosen or left out.
    pub(super) fn explicit_options(&self) -> Vec<&'static str> {
        let options = [
            ("--title", self.title.is_some()),
            ("--line-rejoin", self.rejoin_max.is_some()),
            ("--rejection-topic", self.rejection_topic.is_some()),
        ];
        options.into_iter().filter_map(|(option, is_given)| is_given.then_some(option)).collect()
    }
}

impl ItemOptions {
    /// Reads `--seats-file`. Call it once before `apply`, which may run several times: standard input can be read only
    /// once.
    pub(super) fn load_seats_file(&mut self, format: Format) -> Result<(), Failure> {
        if let Some(path) = self.seats_file.take() {
            self.seats = seats_file::read(&path, self.sheet.take().as_deref(), format)?;
        }
        Ok(())
    }

    /// Returns whether the options give an item its units. Call `load_seats_file` first.
    pub(super) fn has_stock(&self) -> bool {
        self.stock.is_some() || !self.seats.is_empty()
    }

    /// Rejects a 0 that could be meant as "no limit", but which the server would replace with its default.
    pub(super) fn reject_zeros(&self) -> Result<(), Failure> {
        for (option, value) in [("--user-limit", self.user_limit), ("--valid-days", self.valid_days)] {
            if value == Some(0) {
                return Err(Failure::usage(
                    option,
                    "expected at least 1",
                    "a high number: this limit cannot be removed",
                ));
            }
        }
        Ok(())
    }

    pub(super) fn apply(&self, item: &mut Item) -> Result<(), Failure> {
        if self.stock.is_some() && !item.seats.is_empty() {
            // The server would ignore the stock.
            let message = format!("the stock of {:?} is the number of its seats", item.id);
            return Err(Failure::usage("--stock", message, "--seats with all its blocks, and the new ones"));
        }
        set_if_given(&mut item.name, &self.name);
        set_if_given(&mut item.description, &self.description);
        item.duration = self.duration.map(duration::to_proto).or(item.duration);
        set_if_given(&mut item.stock, &self.stock);
        set_list_if_given(&mut item.seats, &self.seats);
        set_if_given(&mut item.user_limit, &self.user_limit);
        set_if_given(&mut item.price_won, &self.price);
        set_list_if_given(&mut item.providers, &self.providers);
        set_if_given(&mut item.topic, &self.topic);
        set_if_given(&mut item.approval_topic, &self.approval_topic);
        set_if_given(&mut item.show, &self.show);
        if self.on_sale || self.off_sale {
            item.on_sale = Some(self.on_sale);
        }
        if self.gift_card {
            item.gift_card.get_or_insert_default();
        }
        self.apply_cancel_terms(item);
        self.apply_times(item)
    }

    fn apply_cancel_terms(&self, item: &mut Item) {
        set_list_if_given(&mut item.refund_steps, &self.refund);
        if self.free_days.is_some() || self.fee.is_some() || self.not_cancellable {
            let terms = item.cancel_terms.get_or_insert_default();
            terms.free_days = self.free_days.or(terms.free_days);
            set_if_given(&mut terms.fee_won, &self.fee);
            terms.not_cancellable |= self.not_cancellable;
        }
    }

    fn apply_times(&self, item: &mut Item) -> Result<(), Failure> {
        if self.starts.is_some() {
            (item.starts_at, item.starts_at_local) = parse_absolute_or_local_time("--starts", self.starts.as_deref())?;
        }
        if self.valid_days.is_some() || self.valid_until.is_some() {
            item.valid_days = self.valid_days.unwrap_or_default();
            (item.valid_until, item.valid_until_local) =
                parse_absolute_or_local_time("--valid-until", self.valid_until.as_deref())?;
        }
        // The server accepts `pay_within` only with a price, and `approve_within` only with an approval topic and no
        // price. So a stored timeout is dropped when it no longer applies.
        let has_price = item.price_won > 0;
        let needs_only_approval = !has_price && !item.approval_topic.is_empty();
        item.pay_within = self.pay_within.map(duration::to_proto).or(item.pay_within.filter(|_| has_price));
        item.approve_within =
            self.approve_within.map(duration::to_proto).or(item.approve_within.filter(|_| needs_only_approval));
        Ok(())
    }

    /// Like [`SaleOptions::explicit_options`], for the options of an item.
    pub(super) fn explicit_options(&self) -> Vec<&'static str> {
        let options = [
            ("--name", self.name.is_some()),
            ("--description", self.description.is_some()),
            ("--user-limit", self.user_limit.is_some()),
            ("--off-sale", self.on_sale || self.off_sale),
            ("--valid-days", self.valid_days.is_some()),
            ("--price", self.price.is_some()),
            ("--pay-within", self.pay_within.is_some()),
            ("--topic", self.topic.is_some()),
            ("--approval-topic", self.approval_topic.is_some()),
            ("--approve-within", self.approve_within.is_some()),
            ("--show", self.show.is_some()),
            ("--fee", self.fee.is_some()),
        ];
        options.into_iter().filter_map(|(option, is_given)| is_given.then_some(option)).collect()
    }
}

fn set_if_given<T: Clone>(field: &mut T, given: &Option<T>) {
    if let Some(value) = given {
        field.clone_from(value);
    }
}

fn set_list_if_given<T: Clone>(field: &mut Vec<T>, given: &[T]) {
    if !given.is_empty() {
        *field = given.to_vec();
    }
}

/// Parses a timestamp, or a local time with its zone. At most one of the two results is set.
pub(super) fn parse_absolute_or_local_time(
    argument: &str,
    text: Option<&str>,
) -> Result<(Option<Timestamp>, Option<LocalTime>), Failure> {
    Ok(match text.map(|text| when::parse_with_zone(argument, text)).transpose()? {
        Some(When::At(at)) => (Some(at), None),
        Some(When::Local(local)) => (None, Some(local)),
        Some(When::After(_)) | None => (None, None),
    })
}

fn parse_units(text: &str) -> Result<u32, &'static str> {
    input::number::parse_whole(text)
        .and_then(|units| units.try_into().ok())
        .ok_or("expected a whole number such as 1000 or 1,000")
}

/// Parses `7=90`.
fn parse_refund_step(text: &str) -> Result<RefundStep, String> {
    let step = text.split_once('=').and_then(|(days, percent)| {
        let days = days.trim().trim_end_matches('d');
        let percent = percent.trim().trim_end_matches('%');
        Some(RefundStep { days_before: days.parse().ok()?, percent: percent.parse().ok()? })
    });
    step.ok_or_else(|| "expected days before the show and a percentage, such as 7=90".to_owned())
}
