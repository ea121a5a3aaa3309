//! What a node says of itself by mDNS, and how others read that.
//!
//! Anybody on the network can say anything. A record only tells where to knock: it admits nobody.

use std::net::{IpAddr, SocketAddr};

use mdns_sd::{IfKind, Receiver, ResolvedService, ServiceDaemon, ServiceEvent};

pub(super) const NODE_SERVICE: &str = "_warlock._tcp.local.";

/// Hexadecimal digits of the fingerprint of the cluster's authority that a record has.
const AUTHORITY_DIGITS: usize = 16;

/// The properties of a service of the type `_warlock._tcp`. Its port is that of the peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    /// The id of the cluster.
    pub(crate) cluster: String,
    /// Its name.
    pub(crate) name: String,
    /// The start of the fingerprint of its authority, by which a join token finds it.
    pub(crate) authority: String,
    pub(crate) node: u16,
    /// Positive if the node answers for the names of the apps. A later claim is higher.
    pub(crate) claim: u32,
}

impl Record {
    pub(crate) fn authority_of(fingerprint: &[u8; 32]) -> String {
        hex::encode(&fingerprint[..AUTHORITY_DIGITS / 2])
    }

    pub(super) fn properties(&self) -> [(&'static str, String); 5] {
        [
            ("cluster", self.cluster.clone()),
            ("name", self.name.clone()),
            ("ca", self.authority.clone()),
            ("node", self.node.to_string()),
            ("claim", self.claim.to_string()),
        ]
    }

    /// The record that an event brings, with the peer address of its node.
    pub(crate) fn of_event(event: &ServiceEvent) -> Option<(Self, SocketAddr)> {
        let ServiceEvent::ServiceResolved(service) = event else { return None };
        let ip = service.get_addresses().iter().map(|it| it.to_ip_addr()).min()?;
        Some((Self::of_service(service)?, SocketAddr::new(ip, service.get_port())))
    }

    fn of_service(service: &ResolvedService) -> Option<Self> {
        let text = |name| service.get_property_val_str(name);
        Some(Self {
            cluster: text("cluster")?.to_owned(),
            name: text("name")?.to_owned(),
            authority: text("ca").unwrap_or_default().to_owned(),
            node: text("node")?.parse().ok()?,
            claim: text("claim")?.parse().ok()?,
        })
    }
}

/// An mDNS responder on one network, which also looks for nodes. It says goodbye when dropped.
pub(crate) struct Responder {
    pub(super) daemon: ServiceDaemon,
    pub(crate) events: Receiver<ServiceEvent>,
}

impl Responder {
    /// Starts on the interface that has the address `ip`.
    pub(crate) fn start(ip: IpAddr) -> mdns_sd::Result<Self> {
        let daemon = ServiceDaemon::new()?;
        daemon.disable_interface(IfKind::All)?;
        daemon.enable_interface(ip)?;
        Ok(Self { events: daemon.browse(NODE_SERVICE)?, daemon })
    }
}

impl Drop for Responder {
    fn drop(&mut self) {
        // An error means that it has stopped already.
        _ = self.daemon.shutdown();
    }
}
