//! Checks that the help is complete and that its examples are valid.

use super::*;

/// Returns all subcommands at any depth, each with its path.
pub(super) fn all_subcommands_with_paths(command: &Command) -> Vec<(String, &Command)> {
    let mut found = Vec::new();
    for child in command.get_subcommands().filter(|child| child.get_name() != "help") {
        let name = child.get_name();
        found.push((name.to_owned(), child));
        found.extend(
            all_subcommands_with_paths(child).into_iter().map(|(path, command)| (format!("{name} {path}"), command)),
        );
    }
    found
}

/// Splits a line into words as a shell does. It understands quotes, but no escapes.
fn words(line: &str) -> Vec<String> {
    let (mut words, mut word, mut quote) = (Vec::new(), String::new(), None);
    for character in line.chars().chain([' ']) {
        match (quote, character) {
            (None, '"' | '\'') => quote = Some(character),
            (None, ' ') => words.push(std::mem::take(&mut word)),
            (Some(open), _) if open == character => quote = None,
            _ => word.push(character),
        }
    }
    assert_eq!(quote, None, "a quote is not closed: {line}");
    words
}

#[test]
fn the_definitions_are_consistent() {
    command_with_help().debug_assert();
}

#[test]
fn every_example_is_a_valid_command() {
    let mut root = command_with_help();
    for line in EXAMPLES.lines().filter(|line| !line.is_empty()) {
        for call in words(line).split(|word| word == "|") {
            assert_eq!(call[0], "bosingak", "{line}");
            let arguments = call.iter().take_while(|word| !matches!(word.as_str(), "<" | ">"));
            if let Err(error) = root.try_get_matches_from_mut(arguments) {
                panic!("{line}\n{error}");
            }
        }
    }
}

#[test]
fn every_command_shows_an_example() {
    for (path, command) in all_subcommands_with_paths(&command_with_help()) {
        let shown = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        assert!(shown.contains(&format!("bosingak {path}")), "add an example of `{path}` to src/help/examples.txt");
    }
}

#[test]
fn every_top_level_command_is_in_one_group() {
    let root = command_with_help();
    let mut defined: Vec<&str> = root.get_subcommands().map(Command::get_name).collect();
    let mut grouped: Vec<&str> = COMMAND_NAMES_BY_HEADING.iter().flat_map(|(_, names)| names.iter().copied()).collect();
    defined.sort_unstable();
    grouped.sort_unstable();
    assert_eq!(grouped, defined, "update GROUPS in src/help/mod.rs");
}

#[test]
fn every_command_and_argument_is_described() {
    for (path, command) in all_subcommands_with_paths(&command_with_help()) {
        assert!(command.get_about().is_some(), "{path}");
        for argument in command.get_arguments() {
            assert!(argument.get_help().is_some(), "{path}: {}", argument.get_id());
        }
    }
}

#[test]
fn global_options_have_their_own_heading() {
    for line in ["bosingak -h", "bosingak trigger list -h"] {
        let help =
            command_with_help().try_get_matches_from(line.split(' ')).expect_err("help ends the parsing").to_string();
        let (own, global) = help.split_once("\nGlobal options:\n").expect(line);
        assert!(global.contains("--address") && !own.contains("--address") && !global.contains("--limit"), "{help}");
    }
}
