//! `bosingakd-next`: the same program, built with features that are only for tests.

#[path = "main.rs"]
mod program;

fn main() -> std::process::ExitCode {
    program::main()
}
