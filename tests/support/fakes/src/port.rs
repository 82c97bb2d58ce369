//! A small server around hyper that can close its port for a while, and reset a connection in the middle of a request.
//! Ordinary servers offer neither.

use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::response::Response;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tower::ServiceExt;

use crate::smtp::Smtp;
use crate::switches::{HangUp, PortControl};

/// The maximum number of open connections per port. Further ones wait to be accepted.
const CONNECTIONS_MAX: usize = 4_096;
/// The delay before retrying a failed bind or accept. Another process may take the port while it is closed.
const BIND_AGAIN: Duration = Duration::from_millis(100);

/// The protocol that a port serves.
#[derive(Clone)]
pub(crate) enum Service {
    Http(Router),
    Smtp(Smtp),
}

impl Service {
    async fn connection(self, stream: TcpStream, closing: CancellationToken) {
        match self {
            Service::Http(router) => connection(stream, router, closing).await,
            Service::Smtp(relay) => {
                closing.run_until_cancelled(relay.serve(stream)).await;
            }
        }
    }
}

pub(crate) struct Port {
    listener: Option<TcpListener>,
    address: SocketAddr,
    service: Service,
    stop: CancellationToken,
    places: Arc<Semaphore>,
    connections: JoinSet<()>,
    /// Cancelled when the port closes. Connections then end after their current request.
    closing: CancellationToken,
}

impl Port {
    pub(crate) fn new(listener: TcpListener, address: SocketAddr, service: Service, stop: CancellationToken) -> Self {
        Port {
            listener: Some(listener),
            address,
            service,
            closing: stop.child_token(),
            stop,
            places: Arc::new(Semaphore::new(CONNECTIONS_MAX)),
            connections: JoinSet::new(),
        }
    }

    /// Serves until `stop` is cancelled, then drops all connections.
    pub(crate) async fn serve(mut self, mut control: PortControl) {
        let stop = self.stop.clone();
        stop.run_until_cancelled(self.serve_on(&mut control)).await;
    }

    async fn serve_on(&mut self, control: &mut PortControl) {
        loop {
            let open = *control.wanted.borrow_and_update();
            match (open, self.listener.take()) {
                (true, None) => match TcpListener::bind(self.address).await {
                    Ok(listener) => self.listener = Some(listener),
                    Err(error) => {
                        tracing::warn!(address = %self.address, %error, "cannot bind the port; retrying");
                        tokio::time::sleep(BIND_AGAIN).await;
                        continue;
                    }
                },
                (true, listener) => self.listener = listener,
                (false, listener) => {
                    drop(listener);
                    self.closing.cancel();
                    self.closing = self.stop.child_token();
                }
            }
            control.actual.send_replace(open);
            match self.listener.take() {
                Some(listener) => {
                    self.accept(&listener, control).await;
                    self.listener = Some(listener);
                }
                None => changed(control).await,
            }
        }
    }

    /// Accepts connections until the switch changes.
    async fn accept(&mut self, listener: &TcpListener, control: &mut PortControl) {
        loop {
            while self.connections.try_join_next().is_some() {}
            let next = async {
                let place = self.places.clone().acquire_owned().await;
                (listener.accept().await, place)
            };
            let (accepted, place) = tokio::select! {
                () = changed(control) => return,
                next = next => next,
            };
            match accepted {
                Ok((stream, _)) => {
                    let serving = self.service.clone().connection(stream, self.closing.clone());
                    self.connections.spawn(async move {
                        serving.await;
                        drop(place);
                    });
                }
                // Either this one connection failed, or the process has run out of file descriptors.
                Err(error) => {
                    tracing::warn!(address = %self.address, %error, "a connection was not accepted");
                    tokio::time::sleep(BIND_AGAIN).await;
                }
            }
        }
    }
}

/// Waits for the switch to change. Never returns for a port without a switch, whose sender has been dropped.
async fn changed(control: &mut PortControl) {
    if control.wanted.changed().await.is_err() {
        std::future::pending::<()>().await;
    }
}

async fn connection(stream: TcpStream, router: Router, closing: CancellationToken) {
    let reset = Arc::new(AtomicBool::new(false));
    let io = TokioIo::new(Resettable { stream, reset: reset.clone() });
    let service = service_fn(move |request: hyper::Request<Incoming>| {
        let (router, reset) = (router.clone(), reset.clone());
        async move {
            let response = answer(router, request).await;
            if response.extensions().get::<HangUp>().is_some() {
                reset.store(true, Ordering::Relaxed);
                return Err(io::Error::from(io::ErrorKind::ConnectionReset));
            }
            Ok(response)
        }
    });
    let mut serving = pin!(http1::Builder::new().serve_connection(io, service));
    // A connection error matters only to the client.
    tokio::select! {
        _ = serving.as_mut() => {}
        () = closing.cancelled() => {
            serving.as_mut().graceful_shutdown();
            let _ = serving.await;
        }
    }
}

async fn answer(router: Router, request: hyper::Request<Incoming>) -> Response {
    match router.oneshot(request.map(Body::new)).await {
        Ok(response) => response,
        Err(never) => match never {},
    }
}

/// A connection that sends a TCP reset when it is dropped, if `reset` is set.
struct Resettable {
    stream: TcpStream,
    reset: Arc<AtomicBool>,
}

impl Drop for Resettable {
    fn drop(&mut self) {
        if self.reset.load(Ordering::Relaxed)
            && let Err(error) = rustix::net::sockopt::set_socket_linger(&self.stream, Some(Duration::ZERO))
        {
            tracing::warn!(%error, "cannot reset the connection");
        }
    }
}

impl AsyncRead for Resettable {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Resettable {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // After an orderly shutdown the connection could no longer be reset.
        if self.reset.load(Ordering::Relaxed) {
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
