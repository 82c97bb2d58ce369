//! The values of `--output`.

/// Form of what is printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// For people: columns, relative times.
    Table,
    /// One document, the message of the protocol in camelCase.
    Json,
    /// One object per line for lists and watches, else one line.
    Jsonl,
}
