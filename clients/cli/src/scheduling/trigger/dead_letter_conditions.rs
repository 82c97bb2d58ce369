//! The options that select dead letters by their error and their time.

use clap::builder::NonEmptyStringValueParser;
use proto::v1::DeadLetterFilter;

use crate::common::failure::Failure;
use crate::common::when;

// An empty text is rejected, because an unset shell variable would otherwise select every dead letter.
#[derive(clap::Args, Debug, Default)]
pub struct DeadLetterConditions {
    /// Only dead letters whose error contains this text, in upper or lower case.
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    error: Option<String>,
    /// Only dead letters whose error is in this group, as `dead-letter summary` prints it.
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    error_group: Option<String>,
    /// Only dead letters that died at or after this date or time. The default time zone is Asia/Seoul.
    #[arg(long, value_name = "TIME")]
    died_from: Option<String>,
    /// Only dead letters that died before this date or time. The default time zone is Asia/Seoul.
    #[arg(long, value_name = "TIME")]
    died_to: Option<String>,
}

impl DeadLetterConditions {
    /// Returns `None` if no option was given.
    pub fn to_proto(&self) -> Result<Option<DeadLetterFilter>, Failure> {
        // `--died` is the common prefix of the options `--died-from` and `--died-to`.
        let [died_from, died_to] = when::parse_period("--died", self.died_from.as_deref(), self.died_to.as_deref())?;
        let filter = DeadLetterFilter {
            error_contains: self.error.clone().unwrap_or_default(),
            error_group: self.error_group.clone().unwrap_or_default(),
            died_from,
            died_to,
        };
        Ok(Some(filter).filter(|filter| *filter != DeadLetterFilter::default()))
    }
}
