//! Ports that stay bound between the starts of a node, so that its addresses never change.

use std::net::TcpListener;
use std::os::fd::OwnedFd;

use server::start::Listeners;
use tokio::net::TcpSocket;

/// The client port and the peer port of each of three nodes.
pub struct Ports([[TcpListener; 2]; 3]);

impl Ports {
    pub fn bind() -> Ports {
        Ports([(); 3].map(|()| [bind(), bind()]))
    }

    pub fn member(&self, node: u64) -> raft::Member {
        let [endpoint, peer_endpoint] = self.0[node as usize - 1].each_ref().map(address);
        raft::Member { node, client_endpoint: endpoint, peer_endpoint }
    }

    pub fn listeners(&self, node: u64) -> Listeners {
        let listen = |port: &TcpListener| tokio::net::TcpListener::from_std(port.try_clone().unwrap()).unwrap();
        let [client, peers] = &self.0[node as usize - 1];
        let client = TcpSocket::from_std_stream(OwnedFd::from(client.try_clone().unwrap()).into());
        Listeners { client, peers: listen(peers), admin: listen(&bind()) }
    }
}

pub fn bind() -> TcpListener {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    listener
}

pub fn address(listener: &TcpListener) -> String {
    listener.local_addr().unwrap().to_string()
}
