//! The user's choices for an import.

use std::collections::BTreeMap;

use input::date_formats::DateOrder;
use jiff::SignedDuration;

use super::columns::Field;
use crate::message::Audience;
use crate::spreadsheet::ReadOptions;

pub struct ImportSettings {
    pub read_options: ReadOptions<Field>,
    /// The values of fields that a row leaves empty. It must have a value for [`Field::Zone`].
    pub defaults: BTreeMap<Field, String>,
    /// Prepended to the id of each row.
    pub id_prefix: String,
    /// With `None`, an ambiguous date such as `01/02/2027` is an error.
    pub date_order: Option<DateOrder>,
    /// The time of day for dates that have none.
    pub default_time_of_day: Option<SignedDuration>,
    /// Whether the errors of rows are worded for the CLI or the console, and in which language.
    pub audience: Audience,
}

impl ImportSettings {
    /// Returns the due time of rows that have none.
    pub(super) fn default_due(&self) -> Option<&str> {
        self.defaults.get(&Field::Due).map(String::as_str)
    }
}

/// Parses the order of the parts of a date.
pub fn parse_date_order(text: &str) -> Result<DateOrder, &'static str> {
    match text.to_lowercase().as_str() {
        "ymd" => Ok(DateOrder::YearMonthDay),
        "dmy" => Ok(DateOrder::DayMonthYear),
        "mdy" => Ok(DateOrder::MonthDayYear),
        _ => Err("expected ymd, dmy or mdy"),
    }
}
