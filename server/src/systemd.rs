//! Readiness for units with `Type=notify`: one datagram, as sd_notify(3) describes it.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// Notifies the service manager, if there is one, that the node has started.
pub fn notify_ready() {
    if let Some(socket) = std::env::var_os("NOTIFY_SOCKET")
        && !socket.is_empty()
        && let Err(error) = send(&socket, b"READY=1\n")
    {
        tracing::warn!(%error, ?socket, "cannot notify systemd that the node is ready");
    }
}

fn send(socket: &OsStr, message: &[u8]) -> io::Result<()> {
    let address = match socket.as_bytes() {
        #[cfg(target_os = "linux")]
        [b'@', name @ ..] => <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(socket)?,
    };
    UnixDatagram::unbound()?.send_to_addr(message, &address).map(drop)
}
