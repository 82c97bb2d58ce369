//! The settings of a sale that the console changes: their fields, values and limits.

use std::ops::RangeInclusive;

use input::number::format_with_commas;
use node::error::Error;
use proto::sale::v1::{Item, Sale};

use crate::context::Cx;
use crate::format::{OptionalTime, duration_ms};
use crate::view::{Field, Input};

pub const TITLE_CHARS_MAX: usize = 100;
pub const STOCK_RANGE: RangeInclusive<u32> = 0..=10_000_000;
const DESCRIPTION_CHARS_MAX: usize = 1_000;
const REJOIN_RANGE: RangeInclusive<u32> = 0..=10;
const RUNNING_MINUTES_RANGE: RangeInclusive<u32> = 0..=30 * 24 * 60;

/// A setting of a sale, or of the item with this index.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SaleSetting {
    Stock(usize),
    OpensAt,
    ClosesAt,
    Title,
    CloseWhenSoldOut,
    /// How often a user who was admitted, and did not order in time, may rejoin the waiting line.
    RejoinMax,
    /// Only users who were admitted from the waiting line may see the seats.
    RestrictReads,
    Description(usize),
    /// The length of the performance.
    RunningTime(usize),
}

impl SaleSetting {
    /// Returns the settings in the form of a sale, or in that of one of its items.
    pub fn all_in_form(sale: &Sale, item: Option<usize>) -> Vec<SaleSetting> {
        if let Some(item) = item {
            return vec![SaleSetting::Description(item), SaleSetting::RunningTime(item)];
        }
        // Seats determine the stock of their item.
        let stocks = (0..sale.items.len()).filter(|index| sale.items[*index].seats.is_empty()).map(SaleSetting::Stock);
        let waiting_line_settings = sale.line.iter().flat_map(|_| [SaleSetting::RejoinMax, SaleSetting::RestrictReads]);
        let general_settings =
            [SaleSetting::OpensAt, SaleSetting::ClosesAt, SaleSetting::Title, SaleSetting::CloseWhenSoldOut];
        stocks.chain(general_settings).chain(waiting_line_settings).collect()
    }

    pub fn can_open_or_close_sale(self) -> bool {
        matches!(self, SaleSetting::OpensAt | SaleSetting::ClosesAt | SaleSetting::CloseWhenSoldOut)
    }

    /// Returns the name of the form field. It has no dots, because errors are matched to fields by the last part of a
    /// dotted path.
    pub fn field_name(self, sale: &Sale) -> String {
        String::from(match self {
            SaleSetting::Stock(index) => return format!("stock-{}", sale.items[index].id.replace('.', ":")),
            SaleSetting::OpensAt => "opens_at",
            SaleSetting::ClosesAt => "closes_at",
            SaleSetting::Title => "title",
            SaleSetting::CloseWhenSoldOut => "close_when_sold_out",
            SaleSetting::RejoinMax => "rejoin_max",
            SaleSetting::RestrictReads => "restrict_reads",
            SaleSetting::Description(_) => "description",
            SaleSetting::RunningTime(_) => "duration",
        })
    }

    pub fn label(self, cx: &Cx, sale: &Sale) -> String {
        String::from(match self {
            SaleSetting::Stock(index) => {
                return format!("{}: {}", cx.t("전체 수량", "Stock"), item_name(&sale.items[index]));
            }
            SaleSetting::OpensAt => cx.t("시작", "Opens"),
            SaleSetting::ClosesAt => cx.t("종료", "Closes"),
            SaleSetting::Title => cx.t("제목", "Title"),
            SaleSetting::CloseWhenSoldOut => cx.t("매진되면 자동 종료", "Close when sold out"),
            SaleSetting::RejoinMax => cx.t("시간 초과 시 재대기 횟수", "Rejoins after a timeout"),
            SaleSetting::RestrictReads => cx.t("입장한 고객에게만 좌석 공개", "Show seats only after admission"),
            SaleSetting::Description(_) => cx.t("설명", "Description"),
            SaleSetting::RunningTime(_) => cx.t("공연 시간 (분)", "Running time (minutes)"),
        })
    }

    /// Returns the value as the field holds it. It is the same in both languages.
    pub fn stored_value_as_input(self, cx: &Cx, sale: &Sale) -> String {
        let flag = |is_set: bool| String::from(if is_set { "yes" } else { "no" });
        match self {
            SaleSetting::Stock(index) => format_with_commas(sale.items[index].stock.into()),
            SaleSetting::OpensAt => cx.format_time_for_input(sale.opens_at),
            SaleSetting::ClosesAt => cx.format_time_for_input(sale.closes_at),
            SaleSetting::Title => sale.title.clone(),
            SaleSetting::CloseWhenSoldOut => flag(sale.close_when_sold_out),
            SaleSetting::RejoinMax => sale.line.as_ref().map_or(0, |line| line.rejoin_max).to_string(),
            SaleSetting::RestrictReads => flag(sale.line.as_ref().is_some_and(|line| line.restrict_reads)),
            SaleSetting::Description(index) => sale.items[index].description.clone(),
            SaleSetting::RunningTime(index) => match duration_ms(sale.items[index].duration) / 60_000 {
                0 => String::new(),
                minutes => format_with_commas(minutes),
            },
        }
    }

    /// Returns the value as a person reads it.
    pub fn display_value(self, cx: &Cx, sale: &Sale) -> String {
        match (self, self.stored_value_as_input(cx, sale)) {
            (SaleSetting::OpensAt, _) => cx.format_time(sale.opens_at),
            (SaleSetting::ClosesAt, _) => cx.format_time(sale.closes_at),
            (SaleSetting::CloseWhenSoldOut | SaleSetting::RestrictReads, flag) => {
                if flag == "yes" { cx.t("예", "Yes") } else { cx.t("아니요", "No") }.to_owned()
            }
            (_, text) if text.is_empty() => cx.t("(없음)", "(none)").to_owned(),
            (_, text) => text,
        }
    }

    /// Returns the time that this setting holds, if it is one.
    pub fn time_value(self, sale: &Sale) -> OptionalTime {
        match self {
            SaleSetting::OpensAt => sale.opens_at,
            SaleSetting::ClosesAt => sale.closes_at,
            _ => None,
        }
    }

    /// Returns the form field, without an initial value. The caller must fill in the sale's current value.
    pub fn field(self, cx: &Cx, sale: &Sale) -> Field {
        let name = self.field_name(sale);
        let label = self.label(cx, sale);
        let field = cx.field(&name, &label);
        match self {
            // `None` is the initial time.
            SaleSetting::OpensAt | SaleSetting::ClosesAt => cx.time_field(&name, &label, None).required(),
            SaleSetting::Stock(_) | SaleSetting::RejoinMax => field.required(),
            SaleSetting::Title | SaleSetting::RunningTime(_) => field,
            // `Lines` is a text area.
            SaleSetting::Description(_) => field.with_input_type(Input::Lines),
            // A browser always sends a drop-down list, unlike a checkbox. So a missing parameter never means "no".
            SaleSetting::CloseWhenSoldOut | SaleSetting::RestrictReads => {
                cx.select_field(&name, &label, &[("no", cx.t("아니요", "No")), ("yes", cx.t("예", "Yes"))])
            }
        }
    }

    /// Checks the field's input, and writes it into the sale.
    pub fn apply_input_to(self, cx: &Cx, sale: &mut Sale) -> Result<(), Error> {
        let name = &self.field_name(sale);
        match self {
            SaleSetting::Stock(index) => sale.items[index].stock = required_number_in_range(cx, name, STOCK_RANGE)?,
            SaleSetting::OpensAt => (sale.opens_at, sale.opens_at_local) = (cx.read_required_time(name)?, None),
            SaleSetting::ClosesAt => (sale.closes_at, sale.closes_at_local) = (cx.read_required_time(name)?, None),
            SaleSetting::Title => {
                sale.title =
                    check_length(cx, name, input::text::normalize_single_line(cx.param(name)), TITLE_CHARS_MAX)?
            }
            SaleSetting::CloseWhenSoldOut => sale.close_when_sold_out = cx.param(name) == "yes",
            SaleSetting::RejoinMax => {
                sale.line.get_or_insert_default().rejoin_max = required_number_in_range(cx, name, REJOIN_RANGE)?
            }
            SaleSetting::RestrictReads => sale.line.get_or_insert_default().restrict_reads = cx.param(name) == "yes",
            SaleSetting::Description(index) => {
                let text =
                    check_length(cx, name, input::text::normalize_multiline(cx.param(name)), DESCRIPTION_CHARS_MAX)?;
                items_of_same_show(sale, index).for_each(|item| item.description.clone_from(&text));
            }
            SaleSetting::RunningTime(index) => {
                let minutes = if cx.has_non_empty_param(name) {
                    required_number_in_range(cx, name, RUNNING_MINUTES_RANGE)?
                } else {
                    0
                };
                let duration =
                    (minutes > 0).then(|| prost_types::Duration { seconds: i64::from(minutes) * 60, nanos: 0 });
                items_of_same_show(sale, index).for_each(|item| item.duration = duration);
            }
        }
        Ok(())
    }
}

pub fn item_name(item: &Item) -> &str {
    if item.name.is_empty() { &item.id } else { &item.name }
}

/// Returns an item and the other items of the same show (performance). They are its price classes, and must agree on
/// the description and the running time.
fn items_of_same_show(sale: &mut Sale, index: usize) -> impl Iterator<Item = &mut Item> {
    let id = sale.items[index].id.clone();
    let show = sale.items[index].show.clone();
    sale.items.iter_mut().filter(move |item| item.id == id || !show.is_empty() && item.show == show)
}

pub fn required_number_in_range(cx: &Cx, name: &str, range: RangeInclusive<u32>) -> Result<u32, Error> {
    let min = format_with_commas((*range.start()).into());
    let max = format_with_commas((*range.end()).into());
    let expected = tr!(cx, "{min}부터 {max}까지의 정수를 입력하세요.", "Enter a whole number from {min} to {max}.");
    cx.read_required_number(name)
        .ok()
        .filter(|number| range.contains(number))
        .ok_or_else(|| Error::invalid(name, expected).translated())
}

pub fn check_length(cx: &Cx, name: &str, text: String, chars_max: usize) -> Result<String, Error> {
    if input::text::grapheme_count(&text) <= chars_max {
        return Ok(text);
    }
    let max = format_with_commas(chars_max as u64);
    Err(Error::invalid(name, tr!(cx, "{max}자 이내로 입력하세요.", "Write at most {max} characters.")).translated())
}
