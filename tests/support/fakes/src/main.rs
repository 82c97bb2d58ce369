//! `bosingak-fakes`: runs the fake providers of the [`fakes`] library as a program, and prints their addresses.

use std::net::IpAddr;

use clap::Parser;
use fakes::{Fakes, Options};
use tokio::signal::unix::{SignalKind, signal};

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Serves fake providers (Toss Payments, SOLAPI, FCM, Slack, an SMTP relay) on loopback until it is interrupted.
///
/// Open http://127.0.0.1:7390/inbox to see the delivered messages. GET /fake/switches shows the injected faults. To
/// make every tenth call to Toss Payments slow:
///
/// `curl http://127.0.0.1:7390/fake/switches -d '{"provider":"toss","mode":"slow","ms":3000,"share":0.1}'`
#[derive(Parser)]
#[command(name = "bosingak-fakes", version)]
struct Args {
    /// Loopback address to listen on.
    #[arg(long, default_value = "127.0.0.1", value_name = "ADDRESS")]
    host: IpAddr,
    /// Shared port for all HTTP routes. Each provider also gets one of the following ports, as printed at startup. With
    /// 0, the system chooses all ports.
    #[arg(long, env = "BOSINGAK_FAKES_PORT", default_value_t = 7390, value_name = "PORT")]
    port: u16,
    /// Merchant's secret key for the fake Toss Payments. It is valid nowhere else.
    #[arg(long, default_value = fakes::toss::SECRET_KEY, value_name = "KEY")]
    toss_secret_key: String,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .with_env_filter(tracing_subscriber::EnvFilter::try_from_env("BOSINGAK_LOG").unwrap_or_else(|_| "info".into()))
        .init();
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let options = Options { host: args.host, port: args.port, toss_secret_key: args.toss_secret_key };
    let fakes = Fakes::start(options).await?;
    println!("fakes http://{}", fakes.addr());
    for (provider, address) in fakes.providers() {
        let scheme = if *provider == fakes::smtp::NAME { "smtp" } else { "http" };
        println!("{provider} {scheme}://{address}");
    }
    tokio::select! {
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    fakes.shutdown().await;
    Ok(())
}
