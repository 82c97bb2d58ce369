//! The options of `bosingak import`.

use std::path::{Path, PathBuf};

use input::date_formats::DateOrder;
use jiff::SignedDuration;
use tables::import::columns::{self, Field};
use tables::import::{ImportSettings, ImportTable, due, parse_date_order};
use tables::message::Audience;
use tables::spreadsheet::{FILE_MIB_MAX, ReadOptions, cell};

use crate::common::failure::Failure;
use crate::common::text_file;
use crate::scheduling::trigger::list::parse_label;

const DEFAULTS_HEADING: &str = "Defaults for empty or missing cells";

#[derive(clap::Args)]
pub struct ImportOptions {
    /// A CSV file or a workbook with the columns id and due; - is standard input. The rows are triggers if a topic is
    /// given, and gifts if a product is given. Each gift also needs a sender, its own payment key, and a phone number
    /// or e-mail address.
    pub file: PathBuf,
    /// Checks every row and changes nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// Imports the valid rows even if others are invalid. By default, one invalid row stops the whole import.
    #[arg(long)]
    pub skip_wrong: bool,
    /// Accepts triggers whose due time has passed. They fire at once.
    #[arg(long)]
    pub allow_past: bool,
    /// The file for the result of each row (default: NAME.result.csv next to the input, and none in a dry run or for
    /// standard input).
    #[arg(long, value_name = "FILE")]
    result: Option<PathBuf>,
    /// The sheet to read from a workbook.
    #[arg(long, value_name = "NAME")]
    sheet: Option<String>,
    /// Maps a field to a column, as in due=행사일. lunar=HEADER names a column that marks lunar dates, and other=HEADER
    /// one that does not concern the due date. Can be repeated.
    #[arg(long = "column", value_name = "FIELD=HEADER", value_parser = parse_column)]
    pub columns: Vec<(Field, String)>,
    /// Leaves out a column. One without a header has a name such as "column C". Can be repeated.
    #[arg(long = "ignore-column", value_name = "HEADER")]
    ignored: Vec<String>,
    /// A prefix for every id, such as spring-.
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true, value_parser = parse_prefix)]
    pub id_prefix: String,
    /// The order of the parts in dates such as 03/04/2027 and 27.03.04: ymd, dmy or mdy.
    #[arg(long, value_name = "ORDER", value_parser = parse_date_order)]
    pub date_order: Option<DateOrder>,
    /// A label for every trigger, as in campaign=spring. Can be repeated.
    #[arg(short = 'l', long = "label", value_name = "KEY=VALUE", value_parser = parse_label)]
    pub labels: Vec<(String, String)>,
    /// The topic of the triggers.
    #[arg(long, help_heading = DEFAULTS_HEADING, conflicts_with_all = ["product", "sender", "sender_name", "message"])]
    pub topic: Option<String>,
    /// The due time, as in "2027-02-14 09:30".
    #[arg(long, help_heading = DEFAULTS_HEADING, value_name = "TIME")]
    pub at: Option<String>,
    /// The time of day for dates that have none, as in 09:30 (default: 00:00).
    #[arg(long, help_heading = DEFAULTS_HEADING, value_name = "TIME", value_parser = parse_time)]
    pub time: Option<SignedDuration>,
    /// The time zone of the dates and times.
    #[arg(long, help_heading = DEFAULTS_HEADING, default_value = input::time::DEFAULT_ZONE, value_parser = parse_zone)]
    zone: String,
    /// The product of the gifts.
    #[arg(long, help_heading = DEFAULTS_HEADING, value_name = "ID")]
    pub product: Option<String>,
    /// The sender's id in your system.
    #[arg(long, help_heading = DEFAULTS_HEADING, value_name = "ID")]
    sender: Option<String>,
    /// The sender's name.
    #[arg(long, help_heading = DEFAULTS_HEADING, value_name = "NAME")]
    sender_name: Option<String>,
    /// The message to the recipients.
    #[arg(long, help_heading = DEFAULTS_HEADING, value_name = "TEXT")]
    message: Option<String>,
}

impl ImportOptions {
    pub fn read_spreadsheet(&self) -> Result<ImportTable, String> {
        Ok(ImportTable::read(&text_file::read_bytes(&self.file, FILE_MIB_MAX)?, &self.settings())?)
    }

    pub fn settings(&self) -> ImportSettings {
        let defaults = [
            (Field::Topic, &self.topic),
            (Field::Due, &self.at),
            (Field::Product, &self.product),
            (Field::SenderId, &self.sender),
            (Field::SenderName, &self.sender_name),
            (Field::Message, &self.message),
        ];
        let defaults = defaults.into_iter().filter_map(|(field, value)| Some((field, value.clone()?)));
        ImportSettings {
            read_options: ReadOptions {
                sheet: self.sheet.clone(),
                column_mappings: self.columns.clone(),
                ignored_headers: self.ignored.clone(),
            },
            defaults: defaults.chain([(Field::Zone, self.zone.clone())]).collect(),
            id_prefix: self.id_prefix.clone(),
            date_order: self.date_order,
            default_time_of_day: self.time,
            // Words the errors of rows for the CLI.
            audience: Audience::Cli,
        }
    }

    pub fn result_file_path(&self) -> Result<Option<PathBuf>, Failure> {
        let has_default_file = !self.dry_run && self.file != Path::new("-");
        let path = self.result.clone().or_else(|| has_default_file.then(|| self.file.with_extension("result.csv")));
        let canonical = |path: &PathBuf| path.canonicalize().ok();
        if path.as_ref().and_then(canonical).is_some_and(|path| Some(path) == canonical(&self.file)) {
            // The arguments are the option, what is wrong with it, and a hint on what to give instead.
            return Err(Failure::usage("--result", "is the file to import", "another name"));
        }
        Ok(path)
    }
}

fn parse_column(text: &str) -> Result<(Field, String), String> {
    Ok(columns::parse_mapping(text)?)
}

fn parse_time(text: &str) -> Result<SignedDuration, &'static str> {
    cell::parse_time_of_day(text).ok_or("expected a time of day such as 09:30")
}

fn parse_zone(text: &str) -> Result<String, &'static str> {
    due::parse_zone(text).map(|_| text.to_owned()).ok_or("expected a time zone such as Asia/Seoul")
}

fn parse_prefix(text: &str) -> Result<String, &'static str> {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_graphic());
    is_plain.then(|| text.to_owned()).ok_or("expected ASCII characters without blanks")
}
