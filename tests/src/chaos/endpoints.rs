//! How the clients of the load reach the nodes.

use std::fs;
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};
use warlock_support::client::Client;

use crate::{Http, Transport};

/// A client gives a node this long, which is longer than a node under chaos gives itself.
const PATIENCE: Duration = Duration::from_millis(2500);

/// A connection to a node, plain or with TLS.
pub(super) type Connection = Client<Box<dyn Transport>>;

/// The PEM files of a client. Each connection reads them again, so they can be renewed.
#[derive(Clone, Debug, Default)]
pub struct Certificates {
    /// The authorities to trust.
    pub ca: PathBuf,
    /// A certificate that logs the client in, and its key.
    pub identity: PathBuf,
}

/// The client addresses of some nodes, and the certificates if they require TLS.
#[derive(Clone, Debug)]
pub(super) struct Endpoints {
    addresses: Vec<SocketAddr>,
    certificates: Option<Certificates>,
}

impl Endpoints {
    pub(super) const fn plain(addresses: Vec<SocketAddr>) -> Self {
        Self { addresses, certificates: None }
    }

    pub(super) const fn secured(addresses: Vec<SocketAddr>, certificates: Certificates) -> Self {
        Self { addresses, certificates: Some(certificates) }
    }

    pub(super) fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Each node by itself.
    pub(super) fn each(&self) -> Vec<Self> {
        let alone = |address: &SocketAddr| Self { addresses: vec![*address], ..self.clone() };
        self.addresses.iter().map(alone).collect()
    }

    /// Connects to the node at this position.
    pub(super) fn connect(&self, position: usize) -> io::Result<Connection> {
        let address = self.addresses[position];
        let stream = TcpStream::connect_timeout(&address, PATIENCE)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.set_write_timeout(Some(PATIENCE))?;
        let Some(Certificates { ca, identity }) = &self.certificates else {
            return Ok(Client::over(Box::new(stream)));
        };
        let (ca, identity) = (fs::read_to_string(ca)?, fs::read_to_string(identity)?);
        let mut config = Http::tls_config(&ca, Some(&identity))?;
        config.alpn_protocols.clear();
        let session = ClientConnection::new(Arc::new(config), ServerName::from(address.ip()));
        Ok(Client::over(Box::new(StreamOwned::new(session.map_err(io::Error::other)?, stream))))
    }
}
