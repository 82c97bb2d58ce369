//! The fake providers in a child process, so that a load test can measure their processor time separately.
//!
//! The child is the running program, with [`ROLE`] as its first argument. Parent and child exchange lines of JSON.

use std::io::{BufRead, BufReader, BufWriter, Write};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{ChildStdin, ChildStdout};
use std::sync::mpsc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use fakes::solapi::Limits;
use fakes::toss::{Ledger, NewPayment};
use fakes::{Fakes, Options};
use harness::process::{Process, Program};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

/// The first argument that makes a program call [`serve`].
pub const ROLE: &str = "gift-providers";
/// The argument that switches the providers' rate limits off.
const UNLIMITED: &str = "unlimited";
/// The maximum number of queued lines. When the queue is full, the providers delay their responses.
const LINES_MAX: usize = 65_536;
/// The size of the buffers on both ends of the child's output.
const BUFFER_BYTES: usize = 256 << 10;
/// The timeout of requests to the child.
const WITHIN: Duration = Duration::from_secs(30);

/// The child process. Dropping this kills it.
#[derive(Debug)]
pub struct ProviderProcess {
    pub process: Process,
    /// The address of Toss Payments.
    pub toss: SocketAddr,
    /// The address of SOLAPI.
    pub solapi: SocketAddr,
    requests: Requests,
}

/// A message that arrived on a phone.
#[derive(Debug, Serialize, Deserialize)]
pub struct Arrival {
    /// Microseconds since the Unix epoch, by the clock of the machine.
    pub at_us: i64,
    /// The phone number, as it is dialled in Korea.
    pub to: String,
    /// The title, or empty for a text message. The fake shows the id of an unknown template as the title.
    pub title: String,
    /// The URL of its button or in its text, or empty if it has none.
    pub link: String,
}

#[derive(Debug, Serialize, Deserialize)]
enum Request {
    Addresses,
    Pay { order: String, won: u64, is_declined: bool },
    Ledger { limit: usize },
    Searches,
    UnknownIds,
}

/// A line from the child. All but arrivals are responses, in the order of their requests.
#[derive(Debug, Serialize, Deserialize)]
enum Event {
    Addresses { toss: SocketAddr, solapi: SocketAddr },
    Payment(Result<String, String>),
    Ledger(Ledger),
    Searches(u64),
    UnknownIds(u64),
    Arrival(Arrival),
}

/// The child's input, and the queue of callers that wait for a response. One lock keeps both in the same order.
#[derive(Debug)]
struct Requests(Mutex<(ChildStdin, mpsc::Sender<oneshot::Sender<Event>>)>);

impl ProviderProcess {
    /// Starts the child, and waits until it listens. A thread calls `arrived` for every delivered message.
    pub async fn start(log_in: &Path, is_unlimited: bool, arrived: impl Fn(Arrival) + Send + 'static) -> Result<Self> {
        let mut process = Process::start(Program {
            name: "providers".into(),
            log: log_in.join("providers.log"),
            binary: std::env::current_exe()?,
            arguments: [ROLE].into_iter().chain(is_unlimited.then_some(UNLIMITED)).map(Into::into).collect(),
            environment: Vec::new(),
            piped: true,
        })?;
        let (stdin, stdout) = process.pipes().context("the providers have no pipes")?;
        let (callers, waiting) = mpsc::channel();
        std::thread::spawn(move || listen(stdout, &waiting, arrived));
        let requests = Requests(Mutex::new((stdin, callers)));
        let Ok(Event::Addresses { toss, solapi }) = requests.call(&Request::Addresses).await else {
            bail!("the providers did not start: {}", process.log_tail(5));
        };
        Ok(Self { process, toss, solapi, requests })
    }

    /// Simulates a customer who pays for an order in the browser. Returns the payment key for the merchant to confirm.
    /// With `is_declined`, the card company will decline the payment.
    pub async fn pay(&self, order: &str, won: u64, is_declined: bool) -> Result<String> {
        match self.requests.call(&Request::Pay { order: order.to_owned(), won, is_declined }).await? {
            Event::Payment(key) => key.map_err(|reason| anyhow!("payment of {order}: {reason}")),
            other => bail!("expected a payment, got {other:?}"),
        }
    }

    /// Returns the payment provider's totals, with the newest `limit` payments.
    pub async fn ledger(&self, limit: usize) -> Result<Ledger> {
        match self.requests.call(&Request::Ledger { limit }).await? {
            Event::Ledger(ledger) => Ok(ledger),
            other => bail!("expected a ledger, got {other:?}"),
        }
    }

    /// Returns the number of searches of SOLAPI's message list so far.
    pub async fn searches(&self) -> Result<u64> {
        match self.requests.call(&Request::Searches).await? {
            Event::Searches(count) => Ok(count),
            other => bail!("expected the number of searches, got {other:?}"),
        }
    }

    /// Returns how often a delivery check has asked SOLAPI for a message that it does not have.
    pub async fn unknown_ids(&self) -> Result<u64> {
        match self.requests.call(&Request::UnknownIds).await? {
            Event::UnknownIds(count) => Ok(count),
            other => bail!("expected the number of unknown ids, got {other:?}"),
        }
    }
}

impl Requests {
    async fn call(&self, request: &Request) -> Result<Event> {
        let line = serde_json::to_string(request)? + "\n";
        let (caller, response) = oneshot::channel();
        {
            let (stdin, callers) = &mut *self.0.lock();
            callers.send(caller).ok().context("the providers have exited")?;
            stdin.write_all(line.as_bytes()).context("write to the providers")?;
        }
        let response = tokio::time::timeout(WITHIN, response).await.context("no response from the providers")?;
        response.context("the providers have exited")
    }
}

/// Reads the child's output until it exits.
fn listen(stdout: ChildStdout, waiting: &mpsc::Receiver<oneshot::Sender<Event>>, arrived: impl Fn(Arrival)) {
    for line in BufReader::with_capacity(BUFFER_BYTES, stdout).lines().map_while(Result::ok) {
        match serde_json::from_str(&line) {
            Ok(Event::Arrival(arrival)) => arrived(arrival),
            Ok(response) => {
                if let Ok(caller) = waiting.try_recv() {
                    // The caller may have timed out.
                    drop(caller.send(response));
                }
            }
            Err(_) => {}
        }
    }
}

/// Runs the child's side until standard input ends.
pub async fn serve(arguments: &[String]) -> Result<()> {
    let fakes = Fakes::start(Options::default()).await?;
    if arguments != [UNLIMITED] {
        fakes.solapi().limit(Limits { send_calls: Some(100), read_calls: Some(20), ..Limits::default() });
    }
    let (events, outbox) = mpsc::sync_channel(LINES_MAX);
    // The thread is not joined: open connections may keep the inbox's listener alive after the parent has gone.
    std::thread::spawn(move || write(&outbox));
    let arrivals = events.clone();
    fakes.inbox().listen(move |message| {
        let button = message.links.first().map(|link| link.url.as_str());
        let link = button.or_else(|| message.body.split_whitespace().find(|word| word.starts_with("http")));
        drop(arrivals.send(Event::Arrival(Arrival {
            at_us: message.at.as_microsecond(),
            to: message.to.clone(),
            title: message.title.clone().unwrap_or_default(),
            link: link.unwrap_or_default().to_owned(),
        })));
    });
    let (toss, solapi) = (fakes.addr_of(fakes::toss::NAME), fakes.addr_of(fakes::solapi::NAME));
    let (payments, messages) = (fakes.toss().clone(), fakes.solapi().clone());
    let responding = tokio::task::spawn_blocking(move || {
        for line in std::io::stdin().lock().lines() {
            events.send(match serde_json::from_str(&line?)? {
                Request::Addresses => Event::Addresses { toss, solapi },
                Request::Pay { order, won, is_declined } => {
                    let decline = is_declined.then(|| "REJECT_CARD_PAYMENT".to_owned());
                    let key = payments.pay_as(NewPayment { decline, ..NewPayment::new(&order, won) });
                    Event::Payment(key.map_err(|error| error.to_string()))
                }
                Request::Ledger { limit } => Event::Ledger(payments.ledger(limit)),
                Request::Searches => Event::Searches(messages.searches()),
                Request::UnknownIds => Event::UnknownIds(messages.unknown_ids()),
            })?;
        }
        anyhow::Ok(())
    });
    responding.await??;
    fakes.shutdown().await;
    Ok(())
}

/// Writes lines in large chunks, and flushes as soon as no more arrive.
fn write(outbox: &mpsc::Receiver<Event>) -> std::io::Result<()> {
    let mut out = BufWriter::with_capacity(BUFFER_BYTES, std::io::stdout().lock());
    loop {
        match outbox.recv_timeout(Duration::from_millis(2)) {
            Ok(event) => {
                serde_json::to_writer(&mut out, &event)?;
                out.write_all(b"\n")?;
            }
            Err(mpsc::RecvTimeoutError::Timeout) => out.flush()?,
            Err(mpsc::RecvTimeoutError::Disconnected) => return out.flush(),
        }
    }
}
