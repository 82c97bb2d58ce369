//! The program `bosingak-chaos`. It parses the arguments, starts a run or the drills, and maps the result to an exit
//! code. The library has the module map.

use std::process::ExitCode;

use chaos::arguments::Arguments;
use chaos::outcome::Conclusion;
use chaos::run::{self, Ground};
use clap::Parser;

/// The exit code for invalid arguments, or for a run that could not start or finish.
const EXIT_USAGE: u8 = 2;
/// The exit code for a machine that does not allow namespaces, TUN or loop devices.
const EXIT_NOT_PERMITTED: u8 = 3;

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if !arguments.dir.is_dir() {
        eprintln!("error: --dir {}: expected an existing directory", arguments.dir.display());
        return EXIT_USAGE.into();
    }
    if let Err(error) = arguments.check() {
        eprintln!("error: {error}");
        return EXIT_USAGE.into();
    }
    if let Some(runbooks) = &arguments.drill {
        return match until_signal(chaos::drill::run(runbooks, &arguments.dir)) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                eprintln!("error: {error}");
                ExitCode::FAILURE
            }
        };
    }
    // This must precede the first thread, because a thread stays in the network namespace in which it starts.
    let ground = match Ground::prepare(&arguments) {
        Ok(ground) => ground,
        Err(error) => {
            eprintln!("error: this platform does not permit network namespaces, TUN devices and loop devices: {error}");
            return EXIT_NOT_PERMITTED.into();
        }
    };
    if arguments.is_permitted {
        return ExitCode::SUCCESS;
    }
    let is_proven =
        if arguments.sick_node { run_sick_node(&arguments, &ground) } else { run_faults(&arguments, ground) };
    match is_proven {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error}");
            EXIT_USAGE.into()
        }
    }
}

/// Prints the outcome of a run, and returns whether it is proven.
fn run_faults(arguments: &Arguments, ground: Ground) -> harness::Result<bool> {
    let outcome = until_signal(run::run(arguments, ground))?;
    if let Some(file) = &arguments.report {
        std::fs::write(file, format!("{:#}\n", outcome.json()))?;
    }
    print!("{outcome}");
    Ok(outcome.conclusion() == Conclusion::Proven)
}

/// Like [`run_faults`], for `--sick-node`.
fn run_sick_node(arguments: &Arguments, ground: &Ground) -> harness::Result<bool> {
    let run = chaos::sick_node::run(arguments, ground);
    let report = until_signal(async { run.await.map_err(|error| harness::Error(format!("{error:#}"))) })?;
    print!("\n{report}");
    Ok(report.is_proven())
}

fn until_signal<T>(work: impl Future<Output = harness::Result<T>>) -> harness::Result<T> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    runtime.block_on(async {
        let mut interrupted = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::interrupt())?;
        let mut terminated = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
        // A signal drops this future, which removes its processes, mounts and namespaces.
        let ran = std::pin::pin!(work);
        tokio::select! {
            outcome = ran => outcome,
            _ = interrupted.recv() => Err(harness::Error::new("interrupted; nothing is left running")),
            _ = terminated.recv() => Err(harness::Error::new("terminated; nothing is left running")),
        }
    })
}
