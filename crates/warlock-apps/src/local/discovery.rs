//! What a node says of itself by mDNS, and how others read that.
//!
//! Anybody on the network can say anything. A record only tells where to knock: it admits nobody.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use mdns_sd::{IfKind, Receiver, ResolvedService, ServiceDaemon, ServiceEvent};
use tokio::time::Instant;

pub(super) const NODE_SERVICE: &str = "_warlock._tcp.local.";

/// Hexadecimal digits of the fingerprint of the cluster's authority that a record has.
const AUTHORITY_DIGITS: usize = 16;

/// How often all nodes are asked anew, because multicast loses announcements.
const SEARCH_PERIOD: Duration = Duration::from_secs(30);

/// The properties of a service of the type `_warlock._tcp`. Its port is that of the peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The id of the cluster.
    pub cluster: String,
    /// Its name.
    pub name: String,
    /// The start of the fingerprint of its authority, by which a join token finds it.
    pub authority: String,
    /// The id of the node.
    pub node: u16,
    /// Positive if the node answers for the names of the apps. A later claim is higher.
    pub claim: u32,
}

impl Record {
    /// What a record has of this fingerprint.
    pub fn authority_of(fingerprint: &[u8; 32]) -> String {
        hex::encode(&fingerprint[..AUTHORITY_DIGITS / 2])
    }

    pub(super) fn properties(&self, ip: IpAddr) -> [(&'static str, String); 6] {
        [
            ("cluster", self.cluster.clone()),
            ("name", self.name.clone()),
            ("ca", self.authority.clone()),
            ("node", self.node.to_string()),
            ("claim", self.claim.to_string()),
            ("ip", ip.to_string()),
        ]
    }

    /// The record of a service, with the peer address of its node.
    fn of_service(service: &ResolvedService) -> Option<(Self, SocketAddr)> {
        let text = |name| service.get_property_val_str(name);
        // A cache also has the earlier addresses of a host.
        let ip = text("ip")?.parse().ok()?;
        let record = Self {
            cluster: text("cluster")?.to_owned(),
            name: text("name")?.to_owned(),
            authority: text("ca").unwrap_or_default().to_owned(),
            node: text("node")?.parse().ok()?,
            claim: text("claim")?.parse().ok()?,
        };
        Some((record, SocketAddr::new(ip, service.get_port())))
    }
}

/// An mDNS responder on one network, which also looks for nodes. It says goodbye when dropped.
pub struct Responder {
    pub(super) daemon: ServiceDaemon,
    events: Receiver<ServiceEvent>,
    searched: Instant,
}

impl Responder {
    /// Starts on the interface that has the address `ip`.
    pub fn start(ip: IpAddr) -> mdns_sd::Result<Self> {
        let daemon = ServiceDaemon::new()?;
        daemon.disable_interface(IfKind::All)?;
        daemon.enable_interface(ip)?;
        Ok(Self { events: daemon.browse(NODE_SERVICE)?, daemon, searched: Instant::now() })
    }

    /// The records that have arrived since the last call, each with the peer address of its node.
    pub fn heard(&mut self) -> Vec<(Record, SocketAddr)> {
        let services = Vec::from_iter(self.events.try_iter().filter_map(|event| {
            if let ServiceEvent::ServiceResolved(service) = event { Some(service) } else { None }
        }));
        // An answer may leave the properties out, and the daemon would never ask for them.
        let is_incomplete = services.iter().any(|it| it.get_properties().is_empty());
        if is_incomplete || self.searched.elapsed() >= SEARCH_PERIOD {
            // This empties the cache. After an error, the next period tries again.
            let search = self.daemon.stop_browse(NODE_SERVICE);
            if let Ok(events) = search.and_then(|()| self.daemon.browse(NODE_SERVICE)) {
                self.events = events;
            }
            self.searched = Instant::now();
        }
        services.iter().filter_map(|service| Record::of_service(service)).collect()
    }
}

impl Drop for Responder {
    fn drop(&mut self) {
        // An error means that it has stopped already.
        _ = self.daemon.shutdown();
    }
}
