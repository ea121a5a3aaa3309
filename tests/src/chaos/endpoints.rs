//! How the clients of the load reach the nodes.

use std::fs;
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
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
    /// A certificate that logs the client in, and its key. Without one, the path is empty.
    pub identity: PathBuf,
}

/// The client addresses of some nodes, and the certificates if they require TLS.
#[derive(Clone, Debug)]
pub(super) struct Endpoints {
    addresses: Vec<SocketAddr>,
    certificates: Option<Certificates>,
}

impl Endpoints {
    pub(super) const fn new(
        addresses: Vec<SocketAddr>,
        certificates: Option<Certificates>,
    ) -> Self {
        Self { addresses, certificates }
    }

    pub(super) fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Each node by itself.
    pub(super) fn each(&self) -> Vec<Self> {
        let alone = |address: &SocketAddr| Self { addresses: vec![*address], ..self.clone() };
        self.addresses.iter().map(alone).collect()
    }

    pub(super) fn tls(&self) -> io::Result<Option<ClientConfig>> {
        let Some(Certificates { ca, identity }) = &self.certificates else { return Ok(None) };
        let has_identity = !identity.as_os_str().is_empty();
        let identity = has_identity.then(|| fs::read_to_string(identity)).transpose()?;
        Http::tls_config(&fs::read_to_string(ca)?, identity.as_deref()).map(Some)
    }

    /// Connects to the node at this position.
    pub(super) fn connect(&self, position: usize) -> io::Result<Connection> {
        let address = self.addresses[position];
        let stream = TcpStream::connect_timeout(&address, PATIENCE)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.set_write_timeout(Some(PATIENCE))?;
        let Some(mut config) = self.tls()? else { return Ok(Client::over(Box::new(stream))) };
        config.alpn_protocols.clear();
        let session = ClientConnection::new(Arc::new(config), ServerName::from(address.ip()));
        Ok(Client::over(Box::new(StreamOwned::new(session.map_err(io::Error::other)?, stream))))
    }
}
