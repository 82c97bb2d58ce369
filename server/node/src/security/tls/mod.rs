//! TLS on the ports of a node and on its connections to other nodes. See docs/operations/tls.md.
//!
//! `certificates` builds the TLS configurations, and `watched` rebuilds them when their files change.

mod certificates;
mod watched;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use client::coalescing::CoalescingStream;
use futures::future::BoxFuture;
use raft::{AcceptedConnection, Connection, PlainTcp, Transport};
use tls::HandshakeError;
use tls::certificate::{node_certificate_name, node_id_of};
use tokio::io::BufReader;
use tokio::net::TcpStream;

use crate::config::{self, Config};
use crate::metrics;
use crate::metrics::gauges::MetricsPage;
use certificates::Certificates;

/// The first byte of a TLS connection. No HTTP request begins with it.
const HANDSHAKE_RECORD: u8 = 0x16;
/// Without a buffer, rustls reads 4 KiB with each system call.
const READ_BUFFER_BYTES: usize = 64 << 10;
const DAY_SECONDS: i64 = 86_400;
const EXPIRY_WARNING_DAYS: i64 = 60;

/// Opens and accepts the connections of a node, according to `tls.mode`.
pub struct Tls {
    certificates: Option<Certificates>,
    allows_plain: bool,
    requires_client_certificates: bool,
    plain_clients: PlainConnectionCounter,
    plain_peers: PlainConnectionCounter,
}

/// The kind of a connection to the client port.
pub enum ClientTransport {
    /// With TLS.
    Secure(Option<MissingCertificate>),
    /// Without TLS, where that is allowed.
    Plain { _count_guard: PlainConnectionCounter },
    /// Without TLS, where TLS is required.
    PlainRejected,
}

/// A request extension that marks a connection without the client certificate that API keys need.
#[derive(Clone, Copy)]
pub struct MissingCertificate;

impl Tls {
    /// Reads the certificates. Fails if a file is unreadable, a key does not match, or other nodes would reject the
    /// certificate.
    pub fn load_certificates(config: &Config) -> Result<Arc<Tls>, config::Error> {
        let section = config.tls.as_ref();
        let certificates = section.map(|section| Certificates::open(config.node_id, section)).transpose();
        Ok(Arc::new(Tls {
            certificates: certificates.map_err(|error| config::Error::Unusable(error.to_string()))?,
            allows_plain: section.is_none_or(|section| section.allows_plaintext),
            requires_client_certificates: section.is_some_and(|section| section.requires_client_certificates),
            plain_clients: PlainConnectionCounter::default(),
            plain_peers: PlainConnectionCounter::default(),
        }))
    }

    /// Applies changed files now. It polls twice, because a change must be seen twice.
    pub fn reload(&self) {
        self.poll_files();
        self.poll_files();
    }

    /// Reads the files. A change takes effect when two calls in a row have seen it, because a certificate and its key
    /// are replaced one after the other.
    pub(crate) fn poll_files(&self) {
        self.certificates.iter().for_each(Certificates::poll_files);
    }

    /// Accepts a connection to the client port. Responses that are ready together are sent in one write.
    pub async fn accept_client(&self, stream: TcpStream) -> io::Result<(Box<dyn Connection>, ClientTransport)> {
        let Some(certificates) = self.certificates_for_handshake(&stream).await? else {
            let transport = if self.allows_plain {
                ClientTransport::Plain { _count_guard: self.plain_clients.register_connection() }
            } else {
                ClientTransport::PlainRejected
            };
            return Ok((Box::new(CoalescingStream::new(stream)), transport));
        };
        // Boxed, so that the future of a plain connection does not include the handshake's state.
        let stream = Box::pin(certificates.configs().client_acceptor.accept(CoalescingStream::new(stream))).await?;
        let lacks_certificate = self.requires_client_certificates && stream.get_ref().1.peer_certificates().is_none();
        Ok((Box::new(stream), ClientTransport::Secure(lacks_certificate.then_some(MissingCertificate))))
    }

    async fn accept_peer(&self, stream: TcpStream) -> io::Result<AcceptedConnection> {
        let Some(certificates) = self.certificates_for_handshake(&stream).await? else {
            if !self.allows_plain {
                return Err(rejection_error("the caller does not use TLS, and tls.mode is \"on\""));
            }
            return Ok(AcceptedConnection {
                stream: Box::new(stream),
                authenticated_node: None,
                transport_drop_guard: Some(Box::new(self.plain_peers.register_connection())),
            });
        };
        let configs = certificates.configs();
        let stream = configs.peer_acceptor.accept(BufReader::with_capacity(READ_BUFFER_BYTES, stream)).await.map_err(
            |error| {
                let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
                cause
                    .map(|cause| {
                        rejection_error(&tls::explain_certificate_rejection(cause, &configs.ca_name_for_errors))
                    })
                    .unwrap_or(error)
            },
        )?;
        let node = node_id_from_certificate(stream.get_ref().1)?;
        Ok(AcceptedConnection { stream: Box::new(stream), authenticated_node: Some(node), transport_drop_guard: None })
    }

    async fn connect_node(&self, node: u64, address: &str) -> io::Result<Box<dyn Connection>> {
        let stream = PlainTcp.connect(node, address).await?;
        let Some(certificates) = &self.certificates else { return Ok(stream) };
        let stream = BufReader::with_capacity(READ_BUFFER_BYTES, stream);
        match certificates.configs().connector.connect(&node_certificate_name(node), stream).await {
            Ok(stream) => {
                // The handshake also accepts a wildcard certificate, which does not identify one node.
                node_id_from_certificate(stream.get_ref().1)?;
                Ok(Box::new(stream))
            }
            // Fall back only if the other node has no TLS, never because of a wrong certificate.
            Err(HandshakeError::NoTls(_)) if self.allows_plain => PlainTcp.connect(node, address).await,
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the certificates if this node has any and the caller begins a TLS handshake.
    async fn certificates_for_handshake(&self, stream: &TcpStream) -> io::Result<Option<&Certificates>> {
        let Some(certificates) = &self.certificates else { return Ok(None) };
        let mut first_byte = [0];
        match stream.peek(&mut first_byte).await? {
            // A load balancer that only probes the port does not count as a plain connection.
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok((first_byte == [HANDSHAKE_RECORD]).then_some(certificates)),
        }
    }

    /// Returns a warning for each changed file that was rejected.
    pub(crate) fn rejections(&self) -> Vec<String> {
        let errors = self.certificates.iter().flat_map(Certificates::reload_errors);
        errors.map(|error| format!("a changed file is not used: {error}")).collect()
    }

    /// Returns the warnings about expiring certificates and plain connections.
    pub(crate) fn warnings_by_option(&self) -> BTreeMap<&'static str, String> {
        let mut warnings = self.expiry_warnings();
        if self.certificates.is_some() && self.allows_plain {
            let open: usize = self.plain_counts().iter().map(|(_, count)| count.open_count()).sum();
            let advice = "set tls.mode = \"on\" when all callers use TLS";
            warnings.insert("tls.mode", format!("plain connections are accepted ({open} open); {advice}"));
        }
        warnings
    }

    /// Returns a warning for each file with a certificate that has expired, or expires soon. A file is named by its
    /// configuration option.
    pub fn expiry_warnings(&self) -> BTreeMap<&'static str, String> {
        let remaining = self.certificates.iter().flat_map(Certificates::seconds_until_expiry);
        let warning = |file: &str, seconds: i64| match seconds.div_euclid(DAY_SECONDS) {
            ..0 => Some(format!("a certificate in {file} has expired; renew it")),
            0 | 1 => Some(format!("a certificate in {file} expires in less than two days; renew it")),
            days @ 2..EXPIRY_WARNING_DAYS => Some(format!("a certificate in {file} expires in {days} days; renew it")),
            _ => None,
        };
        remaining.filter_map(|(file, seconds)| Some((file, warning(file, seconds)?))).collect()
    }

    /// Writes the metrics of certificates and plain connections.
    pub fn write_metrics(&self, page: &mut MetricsPage) {
        page.begin_gauge(
            metrics::CERTIFICATE_REMAINING,
            "Time until a certificate expires, by its option. Labels: file.",
        );
        for (file, seconds) in self.certificates.iter().flat_map(Certificates::seconds_until_expiry) {
            page.add_sample(&[("file", file.into())], seconds as f64);
        }
        page.begin_counter(metrics::PLAINTEXT_CONNECTIONS, "Accepted connections without TLS. Labels: port.");
        for (port, count) in self.plain_counts() {
            page.add_sample(&[("port", port.into())], count.0.load(Ordering::Relaxed) as f64);
        }
        page.begin_gauge(metrics::PLAINTEXT_CONNECTIONS_OPEN, "Open connections without TLS. Labels: port.");
        for (port, count) in self.plain_counts() {
            page.add_sample(&[("port", port.into())], count.open_count() as f64);
        }
    }

    fn plain_counts(&self) -> [(&'static str, &PlainConnectionCounter); 2] {
        [("client", &self.plain_clients), ("peers", &self.plain_peers)]
    }
}

impl Transport for Tls {
    fn connect<'a>(&'a self, node: u64, address: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Connection>>> {
        Box::pin(self.connect_node(node, address))
    }

    fn accept(&self, stream: TcpStream) -> BoxFuture<'_, io::Result<AcceptedConnection>> {
        Box::pin(self.accept_peer(stream))
    }
}

impl std::fmt::Debug for Tls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tls").field("allows_plain", &self.allows_plain).finish_non_exhaustive()
    }
}

fn node_id_from_certificate(session: &rustls::CommonState) -> io::Result<u64> {
    let node = session.peer_certificates().and_then(|chain| node_id_of(chain.first()?));
    node.ok_or_else(|| rejection_error("expected the certificate of one node, for node-N.bosingak.internal"))
}

fn rejection_error(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

/// Counts the connections without TLS on one port. The value is the total so far. Each open connection holds a clone,
/// so the reference count gives the open ones.
#[derive(Clone, Default)]
pub struct PlainConnectionCounter(Arc<AtomicU64>);

impl PlainConnectionCounter {
    /// Counts a connection, which is open until the result is dropped.
    fn register_connection(&self) -> PlainConnectionCounter {
        self.0.fetch_add(1, Ordering::Relaxed);
        self.clone()
    }

    fn open_count(&self) -> usize {
        Arc::strong_count(&self.0) - 1
    }
}
