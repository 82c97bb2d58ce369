//! Fake payment and message providers. Each serves the documented API of one provider, and has a switch that makes it
//! slow, failing or unreachable. Tests start them in their own process; demos can run the program `bosingak-fakes`.
//!
//! ```no_run
//! # async fn example() -> anyhow::Result<()> {
//! use fakes::switches::{Mode, Reach, Switch};
//!
//! let fakes = fakes::Fakes::start(fakes::Options::default()).await?;
//! let key = fakes.toss().pay("order-0001", 10_000)?;
//! fakes.switches().set(Switch::new(fakes::toss::NAME, Mode::Timeout).reach(Reach::Next(1))).await?;
//! println!("confirm {key} at {}", fakes.url_of(fakes::toss::NAME));
//! fakes.shutdown().await;
//! # Ok(())
//! # }
//! ```
//!
//! The shared port, [`Fakes::addr`], serves the HTTP APIs of all providers and these control routes:
//!
//! | route | |
//! |---|---|
//! | `GET /fake/health` | `ok` |
//! | `GET /fake/switches` | the setting of every switch, and how many calls it has seen |
//! | `POST /fake/switches` | sets a switch: [`switches::Setting`] |
//! | `POST /fake/rates` | [`rates`]: switches the rate limits of Slack and FCM off or on |
//! | `POST /fake/toss/payments`, `GET /fake/toss/ledger` | [`toss`] |
//! | `POST /fake/solapi/…`, `/fake/fcm/…`, `/fake/smtp/…` | [`solapi`], [`fcm`], [`smtp`] |
//! | `GET /inbox`, `GET /inbox/{address}`, `GET /fake/messages` | [`inbox`]: the delivered messages |
//!
//! Each provider also has its own port ([`Fakes::addr_of`]), which is closed while its switch is set to `refuse`.
//!
//! # Invariants
//!
//! - The fakes listen only on loopback, and keep all state in memory.
//! - Switches select calls by counting, not at random, so runs are repeatable.
//!
//! # Modules, in reading order
//!
//! - `provider`: the parts of an HTTP provider. To add one, write a function that returns a [`Provider`], and call it
//!   in [`Fakes::start`].
//! - [`switches`]: fault injection.
//! - [`toss`]: the payment provider.
//! - [`solapi`], [`fcm`], [`slack`], [`smtp`]: message providers. They deliver to the [`inbox`].
//! - [`rates`]: their rate limits.
//! - `clock`: the providers' adjustable time.
//! - `control`: the common control routes.
//! - `port`: the server behind each port.

mod clock;
mod control;
pub mod fcm;
pub mod inbox;
mod port;
mod provider;
pub mod rates;
pub mod slack;
pub mod smtp;
pub mod solapi;
pub mod switches;
pub mod toss;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

pub use clock::Clock;
use fcm::Fcm;
use inbox::Inbox;
use port::{Port, Service};
pub use provider::Provider;
use rates::Rates;
use smtp::Smtp;
use solapi::Solapi;
use switches::Switches;
use toss::Toss;

/// The reason why the fakes did not start.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The host is not a loopback address. The control routes have no authentication, so they must not be exposed.
    #[error("host: {0} is not a loopback address; the fakes listen only on loopback")]
    NotLoopback(IpAddr),
    /// Binding failed, usually because the port is in use.
    #[error("cannot listen on {address}: {source}")]
    Listen { address: SocketAddr, source: std::io::Error },
}

/// The addresses and credentials of the fakes.
#[derive(Clone, Debug)]
pub struct Options {
    /// A loopback address. Default: 127.0.0.1.
    pub host: IpAddr,
    /// The shared port. The providers get the following ports, in the order of [`Fakes::providers`]. With 0, the
    /// default, the system chooses all ports.
    pub port: u16,
    /// The merchant's secret key at Toss Payments. Default: [`toss::SECRET_KEY`].
    pub toss_secret_key: String,
}

impl Default for Options {
    fn default() -> Self {
        Options { host: Ipv4Addr::LOCALHOST.into(), port: 0, toss_secret_key: toss::SECRET_KEY.to_owned() }
    }
}

/// The running fakes. They serve until they are shut down or dropped.
pub struct Fakes {
    addr: SocketAddr,
    providers: Vec<(&'static str, SocketAddr)>,
    switches: Switches,
    toss: Toss,
    solapi: Solapi,
    inbox: Inbox,
    rates: Rates,
    stop: CancellationToken,
    serving: JoinSet<()>,
}

impl Fakes {
    /// Starts all fakes, and returns when they listen.
    pub async fn start(options: Options) -> Result<Fakes, Error> {
        if !options.host.is_loopback() {
            return Err(Error::NotLoopback(options.host));
        }
        let toss = Toss::new(&options.toss_secret_key);
        let inbox = Inbox::default();
        let solapi = Solapi::new(inbox.clone());
        let rates = Rates::new(inbox.clock().clone());
        let fcm = Fcm::new(inbox.clone(), rates.clone());
        let providers = vec![toss.provider(), solapi.provider(), fcm.provider(), slack::provider(&inbox, &rates)];
        let switches = Switches::new(providers.iter().map(|provider| provider.name).chain([smtp::NAME]));
        let stop = CancellationToken::new();
        let mut serving = JoinSet::new();
        let mut everything = control::router(switches.clone()).merge(inbox.router()).merge(rates.control());
        let mut addresses: Vec<(&'static str, SocketAddr)> = Vec::new();
        // The providers use the ports after the shared one. If that is 0, the system chooses all of them.
        let port_of = |index: usize| if options.port == 0 { 0 } else { options.port.saturating_add(index as u16 + 1) };
        for (index, provider) in providers.into_iter().enumerate() {
            let api = provider.switched(&switches);
            let listener = listen(SocketAddr::new(options.host, port_of(index))).await?;
            let address = local(&listener)?;
            let port_control = switches.port_control(provider.name);
            let service = Service::Http(api.clone().fallback(control::unknown));
            let port = Port::new(listener, address, service, stop.clone());
            serving.spawn(port.serve(port_control));
            addresses.push((provider.name, address));
            everything = everything.merge(api).merge(provider.control);
        }
        let relay = Smtp::new(switches.clone(), inbox.clone());
        let listener = listen(SocketAddr::new(options.host, port_of(addresses.len()))).await?;
        let address = local(&listener)?;
        everything = everything.merge(relay.control());
        serving.spawn(
            Port::new(listener, address, Service::Smtp(relay), stop.clone()).serve(switches.port_control(smtp::NAME)),
        );
        addresses.push((smtp::NAME, address));
        let listener = listen(SocketAddr::new(options.host, options.port)).await?;
        let addr = local(&listener)?;
        let service = Service::Http(everything.fallback(control::unknown));
        let port = Port::new(listener, addr, service, stop.clone());
        serving.spawn(port.serve(switches::PortControl::always_open()));
        Ok(Fakes { addr, providers: addresses, switches, toss, solapi, inbox, rates, stop, serving })
    }

    /// Returns the shared address, which serves all HTTP routes.
    pub fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Returns the name and own address of every provider. All use HTTP except [`smtp`].
    pub fn providers(&self) -> &[(&'static str, SocketAddr)] {
        &self.providers
    }

    /// Returns a provider's own address. Panics if the name is unknown.
    pub fn addr_of(&self, provider: &str) -> SocketAddr {
        let found = self.providers.iter().find(|(name, _)| *name == provider);
        found.unwrap_or_else(|| panic!("no provider {provider:?} among {:?}", self.providers)).1
    }

    /// Returns a provider's own address as a base URL without a trailing slash. Panics if the name is unknown.
    pub fn url_of(&self, provider: &str) -> String {
        format!("http://{}", self.addr_of(provider))
    }

    pub fn switches(&self) -> &Switches {
        &self.switches
    }

    /// Returns a handle that controls the fake Toss Payments directly.
    pub fn toss(&self) -> &Toss {
        &self.toss
    }

    /// Returns a handle that controls the fake SOLAPI directly.
    pub fn solapi(&self) -> &Solapi {
        &self.solapi
    }

    /// Returns the rate limits of Slack and FCM.
    pub fn rates(&self) -> &Rates {
        &self.rates
    }

    /// Returns the clock of the message providers.
    pub fn clock(&self) -> &Clock {
        self.inbox.clock()
    }

    /// Returns the delivered messages.
    pub fn inbox(&self) -> &Inbox {
        &self.inbox
    }

    /// Closes all ports and connections, including those with a request in flight, and waits until they are closed.
    pub async fn shutdown(mut self) {
        self.stop.cancel();
        while self.serving.join_next().await.is_some() {}
    }
}

async fn listen(address: SocketAddr) -> Result<TcpListener, Error> {
    TcpListener::bind(address).await.map_err(|source| Error::Listen { address, source })
}

fn local(listener: &TcpListener) -> Result<SocketAddr, Error> {
    listener.local_addr().map_err(|source| Error::Listen { address: SocketAddr::from(([127, 0, 0, 1], 0)), source })
}
