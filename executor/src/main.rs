//! `bosingak-executor`: runs a command or sends an HTTP request for each trigger, or processes the payments and
//! messages of gifts.
//!
//! This file only sets up logging, the client and the exit code. The flags are in [`executor::options`], because
//! `bosingak executor run` shares them, and the libraries have all other code.

use std::io::Write;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Context;
use clap::{CommandFactory, Parser};
use executor::Reloader;
use executor::options::WorkerOptions;
use input::environment::unless_empty;

/// One message causes hundreds of small allocations. With glibc's allocator, they cost executors and fake providers a
/// fifth of their CPU time.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// The version, to which `./dev` appends the commit in an optimized build. Only programs read the variable, so a new
/// commit recompiles no library.
const VERSION: &str = match option_env!("BOSINGAK_BUILD_VERSION") {
    Some(with_commit) => with_commit,
    None => env!("CARGO_PKG_VERSION"),
};

/// Run a command or send an HTTP request for each trigger, or process the payments and messages of gifts and orders.
///
/// Connection problems are logged when they begin and then every minute, and the executor keeps trying. On SIGTERM or
/// SIGINT, it releases the jobs that have not started, finishes the running ones, and exits. A second signal stops the
/// running jobs, as --drain-timeout does. SIGHUP reloads the files of --gift, --header and --sign-key-file.
///
/// Exit codes: 0 after a clean stop; 1 after an error, if work was left unfinished or unreported, or if the executor
/// never connected; 2 for wrong usage. An unusable file, header or metrics port is an error.
#[derive(Parser)]
#[command(name = "bosingak-executor", version = VERSION)]
struct Args {
    /// Addresses of the cluster's nodes, separated by commas [default: those of --access, or `http://127.0.0.1:7300`].
    #[arg(long, env = unless_empty("BOSINGAK_ADDRESS"))]
    address: Option<String>,
    /// Access file with addresses, CA, certificate and API key; see `bosingak setup`.
    #[arg(long, env = unless_empty("BOSINGAK_ACCESS"), value_name = "FILE")]
    access: Option<std::path::PathBuf>,
    /// Namespace whose triggers to process.
    #[arg(short, long, env = unless_empty("BOSINGAK_NAMESPACE"), default_value = "default")]
    namespace: String,
    /// File that contains the API key, as one line of the form ID.SECRET.
    #[arg(long, env = unless_empty("BOSINGAK_API_KEY_FILE"), value_name = "FILE")]
    api_key_file: Option<std::path::PathBuf>,
    #[command(flatten)]
    worker: WorkerOptions,
}

#[tokio::main]
async fn main() -> ExitCode {
    let _flush_logs = logging::start_queue();
    match run_executor(Args::parse()).await {
        Ok(code) => code,
        Err(error) if is_usage_error(&error) => {
            let _ = write!(logging::Stderr, "{}", Args::command().error(clap::error::ErrorKind::InvalidValue, error));
            ExitCode::from(2)
        }
        Err(error) => {
            let _ = writeln!(logging::Stderr, "Error: {error:?}");
            ExitCode::FAILURE
        }
    }
}

/// Returns whether an error is caused by a wrong argument. The service manager does not restart the executor after such
/// an error. So errors of the options that name files and ports do not count, because these can become available later.
fn is_usage_error(error: &anyhow::Error) -> bool {
    let is_permanent = |error: &executor::Error| !["gift", "header", "metrics", "sign_key_file"].contains(&error.field);
    error.is::<client::Error>() || error.downcast_ref::<executor::Error>().is_some_and(is_permanent)
}

async fn run_executor(args: Args) -> anyhow::Result<ExitCode> {
    let run = &args.worker.run;
    if run.exec.is_none() && run.http.is_none() && run.gift.is_none() {
        let kind = clap::error::ErrorKind::MissingRequiredArgument;
        Args::command().error(kind, "one of --exec COMMAND, --http URL and --gift FILE is required").exit();
    }
    logging::init("info,rustls_platform_verifier=off");
    let mut builder = match &args.access {
        Some(path) => {
            client::Client::builder().access(client::Access::read(path).context("--access")?).endpoints(&args.address)
        }
        None => client::Client::builder().endpoints([args.address.as_deref().unwrap_or("http://127.0.0.1:7300")]),
    };
    if let Some(path) = &args.api_key_file {
        let key = input::file::read_text(path).map(|text| input::text::fold_lookalikes_and_trim(&text));
        builder = builder.api_key(key.with_context(|| format!("--api-key-file {}", path.display()))?);
    }
    let client = builder.connect_lazy()?;
    let address = client.endpoints().join(",");
    let builder = args.worker.builder(client, &args.namespace);
    let Some(mut builder) = args.worker.with_handlers(builder)? else {
        // No handler is selected, which is a usage error.
        return Ok(ExitCode::from(2));
    };
    // On SIGHUP, the reloader replaces the handlers with ones that have read their files again.
    let reloader = Reloader::new(args.worker, &mut builder)?;
    // Trouble is a problem that keeps the executor from getting work, such as an unreachable cluster.
    let has_trouble = Arc::new(AtomicBool::new(false));
    let trouble_flag = has_trouble.clone();
    let builder = builder.observe_trouble(move |trouble| trouble_flag.store(trouble.is_some(), Ordering::Relaxed));
    let executor = builder.build()?;
    tracing::info!(name = executor.name(), topics = ?executor.topics(), address, "executor starts");
    // The second argument is a future that requests a shutdown. This one never resolves, so only signals stop the
    // executor.
    let summary = reloader.run(executor, std::future::pending()).await;
    tracing::info!(?summary, "executor ends");
    // The exit code reports work that is `left` for redelivery, and an executor that never connected to any of the
    // `partitions`.
    let never_connected = summary.partitions == 0 && has_trouble.load(Ordering::Relaxed);
    Ok(if summary.left == 0 && !never_connected { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
