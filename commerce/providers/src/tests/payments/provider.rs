//! The fixture of the payment tests: the adapter, connected to a fake Toss Payments.

use std::io::Write;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use fakes::switches::Switch;
use fakes::toss::{NAME, NewPayment};
use fakes::{Fakes, Options};
use jiff::SignedDuration;
use rcgen::{CertifiedKey, generate_simple_self_signed};
use rustls::ServerConfig;
use rustls::crypto::ring;
use rustls::pki_types::PrivateKeyDer;
use tempfile::NamedTempFile;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinHandle};
use tokio_rustls::TlsAcceptor;

use crate::payment::{Cancel, CancelOutcome, Confirm, ConfirmOutcome, PaymentProvider, PaymentRef, QueryOutcome};
use crate::toss::{self, Toss};

/// The price of every order.
pub const WON: u64 = 10_000;
/// The adapter's timeout. Tests of timeouts wait this long.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The adapter, and the provider it talks to.
pub struct Shop {
    pub fakes: Fakes,
    pub toss: Box<dyn PaymentProvider>,
    _key: NamedTempFile,
}

impl Shop {
    pub async fn open() -> Shop {
        let fakes = Fakes::start(Options::default()).await.expect("ports");
        let (key, config) = config(fakes.url_of(NAME), fakes::toss::SECRET_KEY);
        let toss = Toss::new(&config).expect("settings are right");
        Shop { fakes, toss: Box::new(toss), _key: key }
    }

    /// Returns a shop, and the confirmation of its order `order-1`.
    pub async fn with_order() -> (Shop, Confirm) {
        let shop = Shop::open().await;
        let confirm = shop.order("order-1");
        (shop, confirm)
    }

    /// Returns settings for this provider, with the file that holds the key.
    pub fn config(&self, secret_key: &str) -> (NamedTempFile, toss::Config) {
        config(self.fakes.url_of(NAME), secret_key)
    }

    /// Returns the confirmation of an order that the customer has authorized.
    pub fn order(&self, order_id: &str) -> Confirm {
        self.order_of(NewPayment::new(order_id, WON))
    }

    pub fn order_of(&self, new: NewPayment) -> Confirm {
        let order_id = new.order_id.clone();
        let payment_key = self.fakes.toss().pay_as(new).expect("a payment");
        confirm(&payment_key, &order_id)
    }

    pub fn refund(&self, of: &Confirm, won: u64, idempotency_key: &str) -> Cancel {
        refund(of, won, idempotency_key)
    }

    pub async fn confirm(&self, request: &Confirm) -> ConfirmOutcome {
        self.toss.confirm(request.clone()).await
    }

    pub async fn query(&self, of: &Confirm) -> QueryOutcome {
        self.toss.query(PaymentRef::Key(of.payment_key.clone())).await
    }

    pub async fn cancel(&self, request: &Cancel) -> CancelOutcome {
        self.toss.cancel(request.clone()).await
    }

    pub async fn switch(&self, switch: Switch) {
        self.fakes.switches().set(switch).await.expect("a switch");
    }

    /// Returns the number of captures and their total.
    pub fn captured(&self) -> (u64, u64) {
        let ledger = self.fakes.toss().ledger(0);
        (ledger.captures, ledger.captured_won)
    }

    /// Returns the number of refunds and their total.
    pub fn refunded(&self) -> (u64, u64) {
        let ledger = self.fakes.toss().ledger(0);
        (ledger.refunds, ledger.refunded_won)
    }

    /// Advances the provider's clock, so that it accepts another refund of the same payment.
    pub fn a_second_passes(&self) {
        self.fakes.toss().clock().advance(SignedDuration::from_secs(1));
    }

    /// Waits for a capture whose caller has timed out.
    pub async fn until_captured(&self, won: u64) {
        let captured = async {
            while self.captured().1 != won {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), captured).await.expect("the provider does what it accepted");
    }
}

pub fn confirm(payment_key: &str, order_id: &str) -> Confirm {
    Confirm {
        payment_key: payment_key.to_owned(),
        order_id: order_id.to_owned(),
        amount_won: WON,
        idempotency_key: format!("{order_id}/1"),
    }
}

pub fn refund(of: &Confirm, won: u64, idempotency_key: &str) -> Cancel {
    Cancel {
        payment_key: of.payment_key.clone(),
        reason: "받는 사람이 거절".to_owned(),
        amount_won: won,
        balance_won: None,
        idempotency_key: idempotency_key.to_owned(),
    }
}

pub fn key_file(secret_key: &str) -> NamedTempFile {
    let mut file = NamedTempFile::new().expect("a file");
    writeln!(file, "{secret_key}").expect("written");
    file
}

fn config(base_url: String, secret_key: &str) -> (NamedTempFile, toss::Config) {
    let key = key_file(secret_key);
    let mut config = toss::Config::new(key.path());
    config.endpoint.base_url = base_url;
    config.endpoint.timeout = TIMEOUT;
    (key, config)
}

/// Returns an adapter whose provider responds to every request with these bytes and then closes the connection.
pub async fn responding_with(answer: String) -> (Toss, JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    let serving = tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            // The adapter may close the connection first.
            let _ = respond(stream, &answer).await;
        }
    });
    let (_key, config) = config(format!("http://{address}"), "test_sk_1");
    (Toss::new(&config).expect("settings are right"), serving)
}

async fn respond(mut stream: TcpStream, answer: &str) -> std::io::Result<()> {
    let mut request = Vec::new();
    while !is_whole(&request) {
        if stream.read_buf(&mut request).await? == 0 {
            return Ok(());
        }
    }
    stream.write_all(answer.as_bytes()).await?;
    stream.shutdown().await
}

/// Returns whether the whole request has arrived. Closing a socket with unread data resets it, which would lose the
/// response.
fn is_whole(request: &[u8]) -> bool {
    let text = String::from_utf8_lossy(request);
    let Some((head, body)) = text.split_once("\r\n\r\n") else { return false };
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    length.is_none_or(|length| length.parse() == Ok(body.len()))
}

/// A TLS proxy in front of a provider, with a self-signed certificate.
pub struct TlsFront {
    address: SocketAddr,
    certificate: NamedTempFile,
    serving: AbortHandle,
}

impl TlsFront {
    pub async fn before(provider: SocketAddr) -> TlsFront {
        let CertifiedKey { cert, signing_key } =
            generate_simple_self_signed(vec!["127.0.0.1".to_owned()]).expect("a certificate");
        let key = PrivateKeyDer::try_from(signing_key.serialize_der()).expect("a key");
        #[expect(deprecated, reason = "ring lacks post-quantum algorithms, but builds without cmake")]
        let config = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_no_client_auth()
            .with_single_cert(vec![cert.der().clone()], key)
            .expect("a configuration");
        let mut certificate = NamedTempFile::new().expect("a file");
        certificate.write_all(cert.pem().as_bytes()).expect("written");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let serving = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let acceptor = acceptor.clone();
                tokio::spawn(async move {
                    // A client that does not trust the certificate closes the connection.
                    let Ok(mut inside) = acceptor.accept(stream).await else { return };
                    let Ok(mut outside) = TcpStream::connect(provider).await else { return };
                    let _ = tokio::io::copy_bidirectional(&mut inside, &mut outside).await;
                });
            }
        });
        TlsFront { address, certificate, serving: serving.abort_handle() }
    }

    pub fn url(&self) -> String {
        format!("https://{}", self.address)
    }

    pub fn ca_file(&self) -> PathBuf {
        self.certificate.path().to_owned()
    }
}

impl Drop for TlsFront {
    fn drop(&mut self) {
        self.serving.abort();
    }
}
