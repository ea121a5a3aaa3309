//! Announces the node by mDNS, and the names of the apps on one node of the cluster.
//!
//! Browsers remember an address for a minute, so the names stay with their holder until it is gone.
//! mDNS tells who holds them. It cannot tell of a crash, so the heartbeats of the cluster do that.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::Duration;

use mdns_sd::{DaemonEvent, DnsNameChange, ServiceInfo};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use warlock_bridge::listener::Stage;

use super::discovery::{NODE_SERVICE, Record, Responder};

const HTTP_SERVICE: &str = "_http._tcp.local.";

const TICK: Duration = Duration::from_millis(50);

/// How long a node that has just started listens for a holder before it becomes one.
const LISTENING: Duration = Duration::from_millis(1500);

/// For how many seconds resolvers may keep the address of an app.
const APP_TTL_S: u32 = 10;

/// The node that is announced.
pub trait Announced: Send + Sync {
    /// What it knows of its cluster, once it is a member.
    fn outlook(&self) -> Option<Outlook>;

    /// Tells it the name under which mDNS has it.
    fn note_name(&self, host: &str);
}

/// What a member knows of its cluster.
#[derive(Debug)]
pub struct Outlook {
    /// Its own record, without a claim.
    pub record: Record,
    /// The number of members.
    pub members: usize,
    /// The members that are not down.
    pub up: BTreeSet<u16>,
    /// The master, if there is one.
    pub master: Option<u16>,
    /// The host names of the apps that are served.
    pub hosts: Vec<String>,
}

/// Announces one node.
pub struct Announcer {
    node: Arc<dyn Announced>,
    /// The advertised peer address.
    peer: String,
    gateway: SocketAddr,
    /// The claim of each other member that announces itself.
    claims: BTreeMap<u16, u32>,
    claim: u32,
    /// What is being announced: the node, and the `.local` names of apps.
    record: Option<Record>,
    names: BTreeSet<String>,
}

impl Announcer {
    /// For a node that advertises the address `peer`.
    pub fn new(node: Arc<dyn Announced>, peer: String, gateway: SocketAddr) -> Self {
        let (claims, claim, record, names) = Default::default();
        Self { node, peer, gateway, claims, claim, record, names }
    }

    /// Announces for as long as the gateway serves.
    pub async fn run(mut self, mut stage: watch::Receiver<Stage>) {
        let stopped = async { stage.wait_for(|stage| *stage != Stage::Serving).await.map(drop) };
        tokio::select! {
            _ = stopped => {}
            Err(error) = self.announce() => {
                tracing::error!(%error, "gateway.announce is set, but the node cannot use mDNS");
            }
        }
    }

    async fn announce(&mut self) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let peer = self.peer.to_socket_addrs()?.min().filter(|it| !it.ip().is_loopback());
        let peer = peer.ok_or("peer.advertise is no address on a network")?;
        let (mut responder, mut began) = (Responder::start(peer.ip())?, None);
        let conflicts = responder.daemon.monitor()?;
        loop {
            sleep(TICK).await;
            conflicts.try_iter().for_each(warn_of_conflict);
            let Some(Outlook { record: own, members, up, master, hosts }) = self.node.outlook()
            else {
                continue;
            };
            let began = *began.get_or_insert_with(Instant::now);
            let heard = responder.heard().into_iter();
            for (record, _) in
                heard.filter(|(it, _)| it.cluster == own.cluster && it.node != own.node)
            {
                self.claims.insert(record.node, record.claim);
            }
            let master = master.filter(|_| began.elapsed() >= LISTENING || members == 1);
            self.claim = next_claim((own.node, self.claim), &self.claims, &up, master);
            self.announce_node(&responder, Record { claim: self.claim, ..own }, peer)?;
            self.announce_apps(&responder, &hosts, peer.ip())?;
        }
    }

    fn announce_node(
        &mut self,
        responder: &Responder,
        record: Record,
        peer: SocketAddr,
    ) -> mdns_sd::Result<()> {
        if self.record.as_ref() == Some(&record) {
            return Ok(());
        }
        let name = format!("warlock-{}-n{}", &record.cluster[..8], record.node);
        let host = &format!("{name}.local");
        self.node.note_name(host);
        responder.daemon.register(service(
            NODE_SERVICE,
            &name,
            host,
            peer,
            &record.properties(peer.ip()),
        )?)?;
        if self.record.replace(record).is_none() {
            tracing::info!(%host, "announcing this node by mDNS");
            let (gateway, path) =
                ((peer.ip(), self.gateway.port()).into(), [("path", "/ui/".into())]);
            responder.daemon.register(service(HTTP_SERVICE, &name, host, gateway, &path)?)?;
        }
        Ok(())
    }

    fn announce_apps(
        &mut self,
        responder: &Responder,
        hosts: &[String],
        ip: IpAddr,
    ) -> mdns_sd::Result<()> {
        let served = hosts.iter().filter(|_| self.claim > 0);
        let names = served.filter_map(|host| host.strip_suffix(".local"));
        // A name that moves within the cluster was probed by its first holder (RFC 6762, 8.1).
        let is_takeover = self.names.is_empty() && self.claim > 1;
        let names: BTreeSet<_> = names.filter(|it| !it.contains('.')).map(str::to_owned).collect();
        for name in self.names.difference(&names) {
            responder.daemon.unregister(&format!("{name}.{HTTP_SERVICE}"))?;
        }
        for name in names.difference(&self.names) {
            let (host, path) = (format!("{name}.local"), [("path", "/".to_owned())]);
            tracing::info!(%host, "this node answers for the name of an app");
            let mut app =
                service(HTTP_SERVICE, name, &host, (ip, self.gateway.port()).into(), &path)?;
            app.set_host_ttl(APP_TTL_S)?;
            app.set_requires_probe(!is_takeover);
            responder.daemon.register(app)?;
        }
        self.names = names;
        Ok(())
    }
}

fn warn_of_conflict(event: DaemonEvent) {
    if let DaemonEvent::NameChange(DnsNameChange { original, new_name, .. }) = event {
        tracing::warn!(
            "another device on this network has the name {original}, so this node announces \
             {new_name}, where it serves no app: give the app another name"
        );
    }
}

/// The claim that a node is to have, given the one that it has and those of the others.
fn next_claim(
    (node, claim): (u16, u32),
    claims: &BTreeMap<u16, u32>,
    up: &BTreeSet<u16>,
    master: Option<u16>,
) -> u32 {
    let others = || claims.iter().filter(|(other, _)| up.contains(other));
    let best = others().map(|(other, claim)| (*claim, *other)).max().unwrap_or_default();
    if claim > 0 || best.0 > 0 {
        return if (claim, node) > best { claim } else { 0 };
    }
    // The master takes the names, or the member with the lowest id if it announces nothing.
    let announcers = || others().map(|(other, _)| *other).chain([node]);
    let heir = master.and_then(|master| announcers().min_by_key(|it| (*it != master, *it)));
    let highest = claims.values().copied().max().unwrap_or(0);
    if heir == Some(node) { highest.saturating_add(1) } else { 0 }
}

/// A service whose name is announced without a probe.
fn service(
    kind: &str,
    name: &str,
    host: &str,
    address: SocketAddr,
    properties: &[(&str, String)],
) -> mdns_sd::Result<ServiceInfo> {
    let host = format!("{host}.");
    let mut service =
        ServiceInfo::new(kind, name, &host, address.ip(), address.port(), properties)?;
    service.set_requires_probe(false);
    Ok(service)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_move_only_when_their_holder_is_gone() {
        let next = |own, claims: &[(u16, u32)], up: &[u16], master| {
            next_claim(
                own,
                &claims.iter().copied().collect(),
                &up.iter().copied().collect(),
                master,
            )
        };
        assert_eq!(next((2, 0), &[(1, 4), (3, 0)], &[1, 2, 3], Some(2)), 0, "a new master");
        assert_eq!(next((1, 4), &[(2, 0), (3, 0)], &[1, 2, 3], Some(2)), 4);
        assert_eq!(next((3, 0), &[(1, 4), (2, 0)], &[2, 3], Some(3)), 5);
        assert_eq!(next((2, 0), &[(1, 4), (3, 0)], &[2, 3], Some(3)), 0);
        assert_eq!(next((3, 0), &[(1, 4), (2, 0)], &[3], None), 0, "it is cut off itself");
        assert_eq!(next((1, 4), &[(2, 0), (3, 5)], &[1, 2, 3], Some(1)), 0, "it was paused");
        assert_eq!(next((2, 0), &[(3, 0)], &[1, 2, 3], Some(1)), 1, "the master is silent");
    }
}
