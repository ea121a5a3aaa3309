//! Opens the ports of a node.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use warlock_paxos::Span;

use super::RunError;
use crate::http::HttpServer;
use crate::process::clock;
use crate::resp::{self, SocketFile, SocketFileError};
use crate::settings::Settings;
use crate::tls::Certificates;

/// How long the previous process may take to release a port.
const PORT_PATIENCE: Span = Span::from_millis(1000);

/// Ports are opened before anything else, so that a wrong address changes nothing on disk.
pub(super) struct Listeners {
    pub(super) client: resp::Listeners,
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

/// Opens `client.unix_socket`, with the same patience, if it is set and its place is as
/// `in_data_dir` says. A socket in there has to wait until the directory has been created.
pub(super) async fn listen_locally(
    settings: &Settings,
    in_data_dir: bool,
) -> Result<Option<SocketFile>, RunError> {
    let is_due = |path: &&String| Path::new(path).starts_with(&settings.data_dir) == in_data_dir;
    let Some(path) = settings.client.unix_socket.as_ref().filter(is_due) else { return Ok(None) };
    let began = clock::now();
    loop {
        match SocketFile::open(path, settings.client.unix_socket_mode) {
            Err(SocketFileError::InUse) if clock::now().since(began) < PORT_PATIENCE => {}
            opened => return opened.map(Some).map_err(|it| RunError::Socket(path.clone(), it)),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
