//! Opens the ports of a node.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use warlock_paxos::Span;

use super::RunError;
use crate::http::HttpServer;
use crate::process::clock;
use crate::tls::Certificates;

/// How long the previous process may take to release a port.
const PORT_PATIENCE: Span = Span::from_millis(1000);

/// Ports are opened before anything else, so that a wrong address changes nothing on disk.
pub(super) struct Listeners {
    pub(super) client: TcpListener,
    pub(super) peer: tokio::net::TcpListener,
    pub(super) http: HttpServer,
    /// What all three show to TLS clients.
    pub(super) certificates: Arc<Certificates>,
}

/// Opens the port of a setting. Retries briefly: a process that was just killed may still hold it.
pub(super) async fn listen<T>(
    setting: &'static str,
    address: SocketAddr,
    bind: impl AsyncFn(SocketAddr) -> io::Result<T>,
) -> Result<T, RunError> {
    let began = clock::now();
    loop {
        match bind(address).await {
            Err(error)
                if error.kind() == io::ErrorKind::AddrInUse
                    && clock::now().since(began) < PORT_PATIENCE => {}
            bound => return bound.map_err(|error| RunError::Listen { setting, address, error }),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
