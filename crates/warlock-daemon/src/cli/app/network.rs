//! Where a machine of a local app listens, and how it finds the others.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use warlock_apps::local::discovery::{Record, Responder};
use warlock_resp::text::escape;

use super::machine::Machine;
use super::{AppOptions, POLL, REPORTED_EVERY, complain};
use crate::cli::Failure;

const HTTP_PORT: u16 = 80;

/// Distance between the ports of clients, peers, HTTP and the gateway.
const PORT_SPAN: u16 = 100;

/// How long a new app listens for one with the same name. The query is repeated after a second.
const LISTENING: Duration = Duration::from_millis(1500);

const CONNECT_PATIENCE: Duration = Duration::from_millis(500);

/// Addresses of other machines that are remembered.
const CANDIDATES_MAX: usize = 32;

/// How the interfaces of containers, virtual machines and tunnels begin.
const VIRTUAL: [&str; 9] =
    ["docker", "br-", "virbr", "vmnet", "vboxnet", "cni", "tun", "wg", "tailscale"];

/// The addresses of this machine.
pub(super) struct Place {
    pub(super) ip: IpAddr,
    pub(super) client_port: u16,
    /// That of the app.
    pub(super) port: u16,
    /// The one at which devices open the app by an IP address, unless it is taken.
    pub(super) port_by_address: Option<u16>,
    /// The operator has chosen `ip`, so it does not follow the network.
    is_fixed: bool,
}

/// Finds a machine that serves the app.
pub(super) struct Finder {
    responder: Option<Responder>,
    /// Peer addresses, the next one to try first.
    candidates: Vec<String>,
    /// The last record from each peer address, the newest last.
    announced: Vec<(Record, SocketAddr)>,
}

impl Place {
    /// A machine that joins must use the port of the others, because the name moves among them.
    pub(super) fn choose(options: &AppOptions, is_founder: bool) -> Result<Self, Failure> {
        let ip = options.address.map_or_else(own_address, Ok)?;
        if ip.is_unspecified() || TcpListener::bind((ip, 0)).is_err() {
            return Err(Failure::usage(&format!("--address {ip} is no address of this machine")));
        }
        let mut place = Self {
            ip,
            client_port: options.base_port,
            port: options.port.unwrap_or(HTTP_PORT),
            port_by_address: None,
            is_fixed: options.address.is_some(),
        };
        if let Err(error) = TcpListener::bind(place.gateway())
            && options.port.is_none()
            && is_founder
        {
            place.port = options.base_port + 3 * PORT_SPAN;
            complain(&format!(
                "port {HTTP_PORT} cannot be used ({error}), so the app has {}",
                place.port
            ));
        }
        let port = place.port;
        TcpListener::bind(place.gateway()).map_err(|error| {
            let is_low = error.kind() == io::ErrorKind::PermissionDenied;
            let remedy = if is_low { "use sudo" } else { "stop what uses it" };
            format!("port {port} cannot be used: {error}; {remedy}, or pass --port on all machines")
        })?;
        for address in [place.local(place.client_port), place.peer(), place.http()] {
            let taken = |error| {
                format!("{address} cannot be used: {error}; pass --base-port on all machines")
            };
            TcpListener::bind(address).map_err(taken)?;
        }
        let further = options.base_port.checked_add(4 * PORT_SPAN).filter(|it| *it != port);
        place.port_by_address =
            further.filter(|it| TcpListener::bind((place.gateway().ip(), *it)).is_ok());
        if place.port_by_address.is_none() {
            let port = u32::from(options.base_port) + 4 * u32::from(PORT_SPAN);
            complain(&format!("port {port} cannot be used, so the app opens only by name here"));
        }
        Ok(place)
    }

    /// The address that the network has given this machine in place of its own, if it has.
    pub(super) fn new_address(&self) -> Option<IpAddr> {
        let is_gone = !self.is_fixed && TcpListener::bind((self.ip, 0)).is_err();
        is_gone.then(own_address)?.ok()
    }

    /// Whether other machines can reach it.
    pub(super) const fn is_on_network(&self) -> bool {
        !self.ip.is_loopback()
    }

    /// A port as programs on this machine reach it, which need no login there.
    pub(super) fn local(&self, port: u16) -> SocketAddr {
        (if self.is_on_network() { Ipv4Addr::LOCALHOST.into() } else { self.ip }, port).into()
    }

    pub(super) fn gateway(&self) -> SocketAddr {
        (if self.is_on_network() { Ipv4Addr::UNSPECIFIED.into() } else { self.ip }, self.port)
            .into()
    }

    pub(super) fn peer(&self) -> SocketAddr {
        (self.ip, self.client_port + PORT_SPAN).into()
    }

    pub(super) fn http(&self) -> SocketAddr {
        self.local(self.client_port + 2 * PORT_SPAN)
    }

    pub(super) fn url(&self, name: &str) -> String {
        let domain = if self.is_on_network() { "local" } else { "localhost" };
        let port = if self.port == HTTP_PORT { String::new() } else { format!(":{}", self.port) };
        format!("http://{name}.{domain}{port}")
    }

    /// The line of the introduction with the URL for devices that cannot resolve the name.
    pub(super) fn url_by_address(&self) -> String {
        let address = self.port_by_address.map(|port| SocketAddr::new(self.ip, port));
        address.map(|it| format!("If that name does not open: http://{it}/\n")).unwrap_or_default()
    }

    /// The flags that a further machine needs.
    pub(super) fn shared_flags(&self) -> String {
        let port = (self.port != HTTP_PORT).then(|| format!(" --port {}", self.port));
        let via = (!self.is_on_network()).then(|| format!(" --via {}", self.peer()));
        port.into_iter().chain(via).collect()
    }
}

/// The client address of the machine with this peer address.
pub(super) fn client_address(peer: SocketAddr) -> String {
    SocketAddr::new(peer.ip(), peer.port().saturating_sub(PORT_SPAN)).to_string()
}

impl Finder {
    pub(super) fn start(place: &Place, via: Option<String>) -> Self {
        let started = place.is_on_network().then(|| Responder::start(place.ip)).transpose();
        let responder = started.unwrap_or_else(|error| {
            complain(&format!("cannot use mDNS: {error}"));
            None
        });
        Self { responder, candidates: Vec::from_iter(via), announced: Vec::new() }
    }

    /// Goes on in the network of a new address.
    pub(super) fn follow(&mut self, place: &Place) {
        self.responder = Self::start(place, None).responder;
    }

    /// The peer addresses that the nodes of a cluster have last announced, by their ids.
    pub(super) fn addresses(&self, cluster: &str) -> BTreeMap<u16, SocketAddr> {
        let own = self.announced.iter().filter(|(record, _)| record.cluster == cluster);
        own.map(|(record, address)| (record.node, *address)).collect()
    }

    /// Refuses to start a second cluster under a name that is in use on this network.
    pub(super) async fn refuse_namesake(&mut self, name: &str) -> Result<(), Failure> {
        let end = Instant::now() + LISTENING;
        while self.responder.is_some() && Instant::now() < end {
            sleep(POLL).await;
            if let Some((_, other)) =
                self.heard().into_iter().find(|(record, _)| record.name == name)
            {
                return Err(Failure::from(format!(
                    "{} serves {name}.local already: run the line that it has printed, or pass \
                     --name",
                    other.ip()
                )));
            }
        }
        Ok(())
    }

    /// Tells of another cluster with the same name, which has started at the same time or
    /// elsewhere.
    pub(super) fn warn_of_namesakes(&mut self, machine: &Machine) {
        for (Record { name, authority, .. }, other) in self.heard() {
            if name == machine.name() && !authority.is_empty() && !machine.is_invited_by(&authority)
            {
                complain(&format!(
                    "{} serves {name}.local too, with other data: stop one of the two, move its \
                     data away, and --join the other",
                    other.ip()
                ));
            }
        }
    }

    /// The peer address of a machine that is up, and another one at the next call.
    pub(super) async fn find(&mut self, machine: &Machine) -> Result<String, Failure> {
        let mut report = Instant::now() + REPORTED_EVERY;
        loop {
            self.heard();
            let all = self.announced.iter().cloned();
            let heard = all.filter(|(record, _)| machine.is_invited_by(&record.authority));
            let (records, heard): (Vec<_>, Vec<_>) = heard.unzip();
            if let Some(Record { name, .. }) = records.first().filter(|_| machine.is_new())
                && !records.iter().any(|record| record.name == machine.name())
            {
                let name = escape(name);
                return Err(Failure::usage(&format!(
                    "the token is for {name}: pass --name {name}"
                )));
            }
            let heard = heard.iter().map(SocketAddr::to_string);
            for address in machine.others().iter().cloned().chain(heard) {
                self.candidates.extend((!self.candidates.contains(&address)).then_some(address));
            }
            self.candidates.drain(..self.candidates.len().saturating_sub(CANDIDATES_MAX));
            if let Some(address) = self.candidates.first().cloned() {
                self.candidates.rotate_left(1);
                if let Ok(Ok(_)) = timeout(CONNECT_PATIENCE, TcpStream::connect(&address)).await {
                    return Ok(address);
                }
            }
            if Instant::now() > report {
                report += 3 * REPORTED_EVERY;
                complain(&format!(
                    "waiting for a machine that serves {}. Start the one that stopped last, which \
                     has the data, or name one with --via. To begin anew, move {} away",
                    machine.name(),
                    machine.home().display()
                ));
            }
            sleep(POLL).await;
        }
    }

    /// The records that have arrived since the last call.
    fn heard(&mut self) -> Vec<(Record, SocketAddr)> {
        let heard = self.responder.as_mut().map(Responder::heard).unwrap_or_default();
        for (record, address) in &heard {
            self.announced.retain(|(_, other)| other != address);
            self.announced.push((record.clone(), *address));
        }
        self.announced.drain(..self.announced.len().saturating_sub(CANDIDATES_MAX));
        heard
    }
}

/// The one IPv4 address of this machine on a real network.
fn own_address() -> Result<IpAddr, Failure> {
    let mut all = if_addrs::get_if_addrs()?;
    all.retain(|it| it.ip().is_ipv4() && !it.is_loopback() && it.is_oper_up());
    let is_real =
        |it: &if_addrs::Interface| !VIRTUAL.iter().any(|start| it.name.starts_with(start));
    if all.iter().any(is_real) {
        all.retain(is_real);
    }
    match &all[..] {
        [only] => Ok(only.ip()),
        [] => Err("this machine is on no network: connect it, or pass --address 127.0.0.1".into()),
        several => {
            let flag = |it: &if_addrs::Interface| format!("--address {} ({})", it.ip(), it.name);
            let flags = Vec::from_iter(several.iter().map(flag)).join(" or ");
            Err(Failure::usage(&format!("this machine is on several networks: pass {flags}")))
        }
    }
}
