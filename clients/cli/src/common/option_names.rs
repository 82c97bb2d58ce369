//! Translates the API's field names in an error into the options of the command that the user ran.

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};
use client::FieldViolation;

/// The endings of a field's name that its option lacks, as in `rate_per_second` and `--rate`.
const FIELD_SUFFIXES: [&str; 4] = ["_won", "_percent", "_per_second", "_time"];

/// The arguments of one command, and their values.
pub struct InvokedCommand<'a> {
    command: &'a Command,
    matches: &'a ArgMatches,
}

impl<'a> InvokedCommand<'a> {
    /// Finds the subcommand that was run.
    pub fn new(mut command: &'a Command, mut matches: &'a ArgMatches) -> Self {
        while let Some((child, child_matches)) =
            matches.subcommand().and_then(|(name, matches)| Some((command.find_subcommand(name)?, matches)))
        {
            command = child;
            matches = child_matches;
        }
        InvokedCommand { command, matches }
    }

    /// Returns a violation as `--option: description`. The field keeps its name unless the user gave such an option,
    /// because its value may come from a file.
    pub fn describe_violation(&self, FieldViolation { field, description }: &FieldViolation) -> String {
        let is_given = |arg: &&Arg| self.matches.value_source(arg.get_id().as_str()) == Some(ValueSource::CommandLine);
        let name = self.argument_for_field(field).filter(is_given).map_or_else(|| field.clone(), argument_label);
        // A description has the form `expected X, got Y`. X may name other fields, which are translated too. Y and
        // anything in quotes are the user's own text, and must not change.
        let end = [", got ", "\""].iter().filter_map(|start| description.find(start)).min();
        let (expected, rest) = description.split_at(end.unwrap_or(description.len()));
        if !expected.starts_with("expected") || expected.contains("--") {
            return format!("{name}: {description}");
        }
        let translate = |part: &str| {
            let word = part.trim_end_matches([' ', ',']);
            let arg = self.argument_for_field(word).filter(|_| word.contains('_'));
            arg.map_or_else(|| part.to_owned(), |arg| part.replacen(word, &argument_label(arg), 1))
        };
        format!("{name}: {}{rest}", expected.split_inclusive(' ').map(translate).collect::<String>())
    }

    /// Returns the argument for the last part of a field's path.
    fn argument_for_field(&self, path: &str) -> Option<&'a Arg> {
        let field = path.rsplit('.').next()?;
        // Many nested messages have an id or a name, so the command's argument of that name may be the wrong one.
        if matches!(field, "id" | "name") {
            return None;
        }
        let short_names =
            FIELD_SUFFIXES.iter().filter_map(|unit| field.strip_suffix(unit)).chain(field.strip_prefix("time_"));
        let find_argument = |name: &str| self.command.get_arguments().find(|arg| arg.get_id() == name);
        [field].into_iter().chain(short_names).find_map(find_argument)
    }
}

/// Returns an argument as the help shows it.
fn argument_label(arg: &Arg) -> String {
    arg.get_long().map_or_else(|| arg.get_id().as_str().to_uppercase(), |long| format!("--{long}"))
}

/// Parses a command line that consists of one group of options. The first word is the name of the command.
#[cfg(test)]
pub fn parse_options<T: clap::Args>(words: impl IntoIterator<Item = impl Into<std::ffi::OsString> + Clone>) -> T {
    let matches = T::augment_args(clap::Command::new("test")).try_get_matches_from(words).expect("valid options");
    T::from_arg_matches(&matches).expect("valid options")
}
