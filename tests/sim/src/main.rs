//! `bosingak-sim`: runs one seed, a sweep over many seeds, or a search for injected bugs. The library's documentation
//! describes the simulation and its modules.

use std::hash::{BuildHasher, RandomState};
use std::io::Write;
use std::process::ExitCode;

use clap::Parser;
use sim::coverage::Agreement;
use sim::run::{self, Outcome};
use sim::sweep::Sweep;

/// Runs the scheduler on a simulated network, disk and clock, and checks its guarantees.
#[derive(Parser)]
#[command(name = "bosingak-sim", version)]
struct Arguments {
    /// Use the real openraft library for consensus, instead of the simplified Raft.
    #[arg(long)]
    openraft: bool,
    /// Number of seeds to run (default: 3000, or 300 with --openraft).
    #[arg(long, conflicts_with_all = ["seed", "bugs", "bug"])]
    seeds: Option<u64>,
    /// Run only this seed, and print its trace hash and coverage.
    #[arg(long)]
    seed: Option<u64>,
    /// First seed of the sweep (default: random, or 1 with --bugs or --bug). Ignored with --seed.
    #[arg(long)]
    from: Option<u64>,
    /// Inject each known bug in turn, and report how many seeds it takes to detect it. Needs a build with the
    /// planted-bugs feature.
    #[arg(long)]
    bugs: bool,
    /// Inject only this bug. With --seed, run only that seed.
    #[arg(long, value_name = "NAME")]
    bug: Option<String>,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    // A panic inside a run is reported as a violation, so do not print it here.
    std::panic::set_hook(Box::new(|_| {}));
    if arguments.bugs || arguments.bug.is_some() {
        return bugs(&arguments);
    }
    let agreement = arguments.agreement();
    match arguments.seed {
        Some(seed) => one(agreement, seed),
        None => {
            let usual = if arguments.openraft { 300 } else { 3_000 };
            let from = arguments.from.unwrap_or_else(anywhere);
            many(agreement, from, arguments.seeds.unwrap_or(usual))
        }
    }
}

impl Arguments {
    fn agreement(&self) -> Agreement {
        if self.openraft { Agreement::Openraft } else { Agreement::Ideal }
    }
}

/// Returns a random first seed, so that each sweep is likely to try new seeds.
fn anywhere() -> u64 {
    // `RandomState` gets random keys from the operating system in every process.
    RandomState::new().hash_one(()) % 1_000_000_000
}

fn one(agreement: Agreement, seed: u64) -> ExitCode {
    let outcome = run::run_as(agreement, seed);
    say(&format!("seed {seed}: trace {:016x}\n{}", outcome.trace, outcome.coverage));
    report(agreement, &outcome)
}

fn many(agreement: Agreement, first: u64, seeds: u64) -> ExitCode {
    say(&format!("{seeds} seeds from {first} on; --from {first} begins there again"));
    let sweep = Sweep::run(agreement, first, seeds, |outcome| {
        if !outcome.violations.is_empty() {
            report(agreement, outcome);
        }
    });
    let seconds = sweep.took.as_secs_f64();
    let runs = sweep.seeds + sweep.again;
    say(&format!(
        "{} seeds in {seconds:.1} s: {:.0} a minute; {} run twice; {:.0} operations and {:.1} faults a seed",
        sweep.seeds,
        runs as f64 * 60.0 / seconds,
        sweep.again,
        sweep.coverage.operations as f64 / sweep.seeds as f64,
        sweep.coverage.faults as f64 / sweep.seeds as f64,
    ));
    say(&sweep.coverage.to_string());
    let problems = sweep.problems();
    problems.iter().take(40).for_each(|problem| say(&format!("FAILED: {problem}")));
    if problems.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Prints the violations of a run, and the command that replays it.
fn report(agreement: Agreement, outcome: &Outcome) -> ExitCode {
    if outcome.violations.is_empty() {
        return ExitCode::SUCCESS;
    }
    for (promise, detail) in outcome.violations.iter().take(5) {
        say(&format!("seed {}: {promise}: {detail}", outcome.seed));
    }
    let with = if agreement == Agreement::Openraft { "--openraft " } else { "" };
    say(&format!("replay: ./dev sim {with}--seed {}", outcome.seed));
    ExitCode::FAILURE
}

fn bugs(arguments: &Arguments) -> ExitCode {
    use std::time::{Duration, Instant};

    use sim::bugs::{INJECTED, hunt};

    const WITHIN: Duration = Duration::from_secs(120);
    if !scheduler::injected_bugs::ARE_COMPILED_IN {
        say("this build cannot inject bugs: use ./dev sim --bugs");
        return ExitCode::from(2);
    }
    let mut survived = 0;
    let chosen = |name: &str| arguments.bug.as_deref().is_none_or(|bug| bug == name);
    let agreement = arguments.agreement();
    let here = INJECTED.iter().filter(|injected| injected.agreement == agreement);
    if !here.clone().any(|injected| chosen(injected.name)) {
        let names: Vec<&str> = here.map(|injected| injected.name).collect();
        say(&format!("error: --bug: expected one of {}. --openraft selects other bugs", names.join(", ")));
        return ExitCode::from(2);
    }
    for injected in here.filter(|injected| chosen(injected.name)) {
        let began = Instant::now();
        let first = arguments.seed.or(arguments.from).unwrap_or(1);
        let bound = if arguments.seed.is_some() { 1 } else { u64::MAX };
        let kill = hunt(injected, first, |seeds| seeds < bound && began.elapsed() < WITHIN);
        let seconds = began.elapsed().as_secs_f64();
        match kill {
            Some(kill) => {
                let (promise, detail) = &kill.violation;
                let short: String = detail.chars().take(100).collect();
                say(&format!(
                    "{:26} found after {:4} seeds, {seconds:6.2} s, by seed {}: {promise}: {short}",
                    injected.name, kill.seeds, kill.seed
                ));
            }
            None => {
                survived += 1;
                say(&format!("{:26} SURVIVED {seconds:.0} s", injected.name));
            }
        }
    }
    if survived == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn say(line: &str) {
    // Ignore a closed pipe.
    let _ = writeln!(std::io::stdout(), "{line}");
}
