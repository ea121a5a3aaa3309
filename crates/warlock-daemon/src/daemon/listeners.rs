//! Opens the ports of a node.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustix::io::Errno;
use rustix::net::{self, AddressFamily, SocketFlags, SocketType, sockopt};
use warlock_paxos::Span;
use warlock_runtime::gateway::GatewayServer;
use warlock_runtime::http::HttpServer;
use warlock_runtime::process::clock;
use warlock_runtime::resp::{self, SocketFile, SocketFileError};
use warlock_runtime::tls::Certificates;
use warlock_settings::{ClientSettings, Listen, Settings};

use super::RunError;

/// How long the previous process may take to release a port.
const PORT_PATIENCE: Span = Span::from_millis(1000);

/// Ports are opened before anything else, so that a wrong address changes nothing on disk.
pub(super) struct Listeners {
    pub(super) client: resp::Listeners,
    pub(super) peer: tokio::net::TcpListener,
    pub(super) http: HttpServer,
    pub(super) gateway: Option<GatewayServer>,
    pub(super) etcd: Option<TcpListener>,
    /// What all of them show to TLS clients.
    pub(super) certificates: Arc<Certificates>,
}

/// Opens the port of a setting. `[::]` takes both families, and on a kernel without IPv6 the other.
pub(super) async fn listen<T>(
    setting: &'static str,
    address: SocketAddr,
    bind: impl AsyncFn(SocketAddr) -> io::Result<T>,
) -> Result<T, RunError> {
    match listen_at(setting, address, &bind).await {
        Err(RunError::Listen { error, .. })
            if address.ip() == Ipv6Addr::UNSPECIFIED && is_lacking(&error) =>
        {
            listen_at(setting, (Ipv4Addr::UNSPECIFIED, address.port()).into(), bind).await
        }
        opened => opened,
    }
}

/// Whether the machine lacks the address, or its family.
fn is_lacking(error: &io::Error) -> bool {
    let lacking = [Errno::ADDRNOTAVAIL, Errno::AFNOSUPPORT, Errno::PROTONOSUPPORT];
    Errno::from_io_error(error).is_some_and(|it| lacking.contains(&it))
}

/// Retries briefly: a process that was just killed may still hold the port.
async fn listen_at<T>(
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

/// Opens the addresses of `client.listen`, except for optional ones that the machine lacks.
pub(super) async fn listen_for_clients(
    client: &ClientSettings,
) -> Result<Vec<TcpListener>, RunError> {
    let has_four = client.addresses().any(|address| address.is_ipv4());
    let bind = async |address: SocketAddr| match has_four && address.is_ipv6() {
        true => bind_only_six(address),
        false => TcpListener::bind(address),
    };
    let mut opened = vec![listen("client.listen", client.listen, bind).await?];
    for &Listen { address, is_optional } in &client.listen_further {
        match listen_at("client.listen", address, bind).await {
            Err(RunError::Listen { error, .. }) if is_optional && is_lacking(&error) => {
                tracing::info!(%address, %error, "an optional address of client.listen is skipped");
            }
            listener => opened.push(listener?),
        }
    }
    Ok(opened)
}

/// Starts the gateway, if `gateway.listen` is set, and has `http` show its metrics.
pub(super) async fn start_gateway(
    settings: &Settings,
    certificates: &Arc<Certificates>,
    http: &HttpServer,
) -> Result<Option<GatewayServer>, RunError> {
    let Some(address) = settings.gateway.listen else { return Ok(None) };
    let bind = async |address| TcpListener::bind(address);
    let listener = listen("gateway.listen", address, bind).await?;
    let mut of_app = None;
    if let Some((port, _)) = settings.gateway.port_of_app {
        of_app = Some(listen("gateway.port_of_app", (address.ip(), port).into(), bind).await?);
    }
    let gateway = GatewayServer::start(listener, of_app, settings, Arc::clone(certificates))?;
    http.show_gateway(gateway.statistics());
    Ok(Some(gateway))
}

pub(super) async fn listen_for_etcd(settings: &Settings) -> Result<Option<TcpListener>, RunError> {
    let Some(address) = settings.etcd.listen else { return Ok(None) };
    listen("etcd.listen", address, async |address| TcpListener::bind(address)).await.map(Some)
}

/// By default `[::]` also takes the port of every IPv4 address.
fn bind_only_six(address: SocketAddr) -> io::Result<TcpListener> {
    let socket =
        net::socket_with(AddressFamily::INET6, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    sockopt::set_ipv6_v6only(&socket, true)?;
    sockopt::set_socket_reuseaddr(&socket, true)?;
    net::bind(&socket, &address)?;
    // The front end lengthens the queue.
    net::listen(&socket, 128)?;
    Ok(socket.into())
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

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use warlock_settings::Layers;
    use warlock_support::ports::free_address;

    use super::*;

    #[tokio::test]
    async fn only_the_wildcard_falls_back_on_a_kernel_without_ipv6() {
        let bind = async |address: SocketAddr| match address {
            SocketAddr::V4(_) => Ok(address.to_string()),
            SocketAddr::V6(_) => Err(Errno::AFNOSUPPORT.into()),
        };
        let opened = async |text: &str| listen("peer.listen", text.parse().unwrap(), bind).await;
        assert_eq!(opened("[::]:7379").await.unwrap(), "0.0.0.0:7379");
        assert!(opened("[::1]:7379").await.is_err());
    }

    #[tokio::test]
    async fn only_an_optional_address_may_be_missing() {
        let at = |ip: IpAddr, is_optional| Listen { address: (ip, 0).into(), is_optional };
        let [first, second] = [(); 2].map(|()| free_address().unwrap().ip());
        let foreign = IpAddr::from([192, 0, 2, 1]);
        let mut layers = Layers::default();
        layers.stand_alone();
        let mut client = layers.settings().unwrap().client;
        client.listen = (first, 0).into();
        client.listen_further = vec![at(foreign, true), at(second, true)];
        let opened = listen_for_clients(&client).await.unwrap();
        let ips = opened.iter().map(|it| it.local_addr().unwrap().ip());
        assert!(ips.eq([first, second]));
        client.listen_further = vec![at(foreign, false)];
        assert!(listen_for_clients(&client).await.is_err());
    }
}
