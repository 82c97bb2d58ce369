//! The values of `--output`.

/// The output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// Text with columns and relative times.
    Table,
    /// One JSON document: the protocol message, in camelCase.
    Json,
    /// One JSON object per line for lists and watches, and a single line otherwise.
    Jsonl,
}
