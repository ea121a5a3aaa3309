//! Runs the HTTP API of `warlock-gateway` on a thread of its own, and gives it what only the node
//! has: certificates, the cluster's TLS policy, and connections to the I/O workers.

mod apps;
pub mod etcd;
pub mod port;
pub(crate) mod tables;

use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, OnceLock};

use warlock_apps::local::discovery::Record;
use warlock_apps::local::{self, Announced, Announcer, Outlook};
use warlock_apps::rooms::Voters;
use warlock_apps::yjs::Merger;
use warlock_apps::{registry, websockets};
use warlock_bridge::limits::LINKS_MAX;
use warlock_gateway::server::{self, Limits, Options, Site, Standing, Statistics};
use warlock_gateway::{App, AppPort, Budget, Gateway, Node, Peer};
use warlock_node::Shared;
use warlock_node::access::openness::{Openness, Port};
use warlock_node::client::may_be_paced;
use warlock_node::status::State;
use warlock_resp::RequestSpans;
use warlock_settings::{BackendKind, Settings};
use warlock_store::{Class, CommandSpec, Renewal};

use self::apps::Apps;
use self::port::{ApiThread, adopt, connect, user_of};
use self::tables::GatewayTables;
use crate::process::{clock, files, program};
use crate::resp::{FrontHandle, Relay};
use crate::tls::{Certificates, PortTls};

/// Files of the runtime, the listener, the workers, mDNS, and connections that are being refused.
const FILES_SPARE: usize = 24 + Limits::DEFAULT.refusals;

/// The thread of the gateway. Dropping it closes all connections.
pub struct GatewayServer {
    host: Arc<Host>,
    address: SocketAddr,
    share: Share,
    statistics: Arc<Statistics>,
    tables: GatewayTables,
    thread: ApiThread,
}

/// The node as the gateway sees it.
struct Host {
    /// Set once the node takes clients.
    node: OnceLock<(Arc<Shared>, Relay)>,
    apps: Apps,
    /// The name under which mDNS has the node.
    announced: OnceLock<String>,
}

/// How an API uses its part of the limit on open files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Share {
    connections: usize,
    /// Connections to the node. Each takes two files.
    links: usize,
}

impl GatewayServer {
    /// Starts serving on `listener` and on the port of an app, for a node that is still starting.
    pub fn start(
        listener: TcpListener,
        of_app: Option<TcpListener>,
        settings: &Settings,
        certificates: Arc<Certificates>,
    ) -> io::Result<Self> {
        let room = files::of_clients(settings.backend.kind == BackendKind::Disk)?;
        let (clients, wanted) = (settings.client.connections_max, Share::FULL.files());
        let share = Share::FULL.within(files::of_gateway(room, clients, wanted));
        let (address, Share { connections, links }) = (listener.local_addr()?, share);
        tracing::info!(%address, connections, links, "the gateway listens");
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let adopt = |listener| adopt(listener, &runtime);
        let port = settings.gateway.port_of_app.as_ref().map(|(number, app)| AppPort {
            number: *number,
            host: format!("{app}.localhost").into(),
        });
        let (listener, of_app) = (adopt(listener)?, of_app.map(adopt).transpose()?.zip(port));
        let (node, apps, announced) = Default::default();
        let budget = Budget::new(settings.client.memory_max);
        let statistics = Arc::new(Statistics::new(Arc::clone(&budget)));
        let tls = Arc::new(PortTls(certificates, |current| &current.for_gateway));
        let host = Arc::new(Host { node, apps, announced });
        let registry = settings.registry.is_enabled.then(|| {
            let expires_max = settings.registry.expires_max.as_secs();
            registry::router(registry::Options { expires_max })
        });
        let options = Options {
            node: settings.node_id.number(),
            hosts: [settings.gateway.hosts.as_slice(), &settings.advertised_hosts()].concat(),
            origins: settings.gateway.origins.clone(),
            wordings: Vec::from_iter(registry.is_some().then_some(registry::WORDING)),
            limits: Limits { connections, ..Limits::DEFAULT },
            statistics: Arc::clone(&statistics),
        };
        let site = Arc::clone(&host);
        let announcer = settings.gateway.announces.then(|| {
            Announcer::new(Arc::<Host>::clone(&host), settings.peer.advertise.clone(), address)
        });
        let voters = Voters::new(program::command, settings.gateway.rooms_max);
        let merger = Merger::new(program::command, settings.gateway.drops_deleted_content);
        let gateway = Gateway::new(Arc::<Host>::clone(&site), links, budget);
        let tables = GatewayTables(Arc::clone(&statistics), gateway.tables().into());
        let thread = ApiThread::start("gateway", runtime, |stages| async move {
            if let Some(announcer) = announcer {
                tokio::spawn(announcer.run(stages.clone()));
            }
            let applications = registry.into_iter().chain([websockets(merger, voters)]);
            let routers = server::routers(gateway, applications.collect(), local::files());
            server::serve(listener, of_app, site, tls, routers, options, stages).await;
        })?;
        Ok(Self { host, address, share, statistics, tables, thread })
    }

    /// Passes requests on to the node from now on.
    pub fn open(self, shared: Arc<Shared>, front: &FrontHandle) -> ApiThread {
        shared.counters.activity.gateway.get_or_init(|| self.address);
        shared.counters.activity.users.show(Box::new(self.tables));
        front.memory.add(&self.statistics.budget);
        self.host.node.get_or_init(|| (shared, front.relay(self.address)));
        self.thread
    }

    /// The most files that it opens.
    pub const fn files(&self) -> usize {
        self.share.files()
    }

    pub fn statistics(&self) -> Arc<Statistics> {
        Arc::clone(&self.statistics)
    }
}

impl Share {
    const FULL: Self = Self { connections: Limits::DEFAULT.connections, links: LINKS_MAX };

    /// Two thirds or more are for HTTP connections.
    fn within(self, files: usize) -> Self {
        let files = files.saturating_sub(FILES_SPARE);
        let links = (files / 6).clamp(1, self.links);
        let connections = files.saturating_sub(2 * links).clamp(1, self.connections);
        Self { connections, links }
    }

    const fn files(self) -> usize {
        self.connections + 2 * self.links + FILES_SPARE
    }
}

impl Host {
    #[expect(clippy::option_option, reason = "it is the entry of a map")]
    fn app_or_former(&self, host: &str) -> Option<Option<Arc<App>>> {
        let (shared, _) = self.node.get().filter(|_| host.parse::<IpAddr>().is_err())?;
        self.apps.by_host(&shared.store).get(&host.to_ascii_lowercase()).cloned()
    }
}

impl Node for Host {
    fn connect(&self, peer: &Peer) -> io::Result<UnixStream> {
        let (_, relay) = self.node.get().ok_or_else(|| io::Error::other("the node is starting"))?;
        connect(relay, peer)
    }

    fn only_reads(&self, name: &[u8]) -> bool {
        let is_read = |it: &CommandSpec| it.class == Class::Read && it.subcommands.is_empty();
        warlock_store::lookup(name).is_some_and(|it| is_read(it) && !it.runs_script())
    }

    fn user_of(&self, peer: &Peer) -> String {
        self.node.get().map(|(shared, _)| user_of(shared, peer)).unwrap_or_default()
    }

    fn may_pace(&self, user: &str, commands: &[u8]) -> bool {
        self.node.get().is_some_and(|(shared, _)| may_be_paced(user, commands, shared))
    }

    fn feature_version(&self) -> u32 {
        self.node.get().map_or(1, |(shared, _)| shared.served_version())
    }

    fn is_behind(&self) -> bool {
        self.node.get().is_some_and(|(shared, _)| shared.stalls.is_behind(clock::now()))
    }

    fn gateways(&self, peer: &Peer) -> (Vec<String>, bool) {
        let Some((shared, _)) = self.node.get() else { return (Vec::new(), true) };
        let (known, status) = (shared.gateways(clock::now()), shared.status.lock().clone());
        let up = || status.nodes.iter().filter(|node| node.state != State::Down);
        let mut nodes: Vec<_> = up().collect();
        // A page that knows this node by a name would otherwise fail over to the same node.
        nodes.sort_by_key(|node| node.id == status.local);
        let addresses = nodes.into_iter().filter_map(|node| {
            let address = (*known.get(&node.id)?)?;
            match address.ip().is_unspecified() {
                true => Some(format!("{}:{}", host_of(&node.addr, &node.peer)?, address.port())),
                false => Some(address.to_string()),
            }
        });
        let is_reached = |address: &String| peer.is_local || !is_own_machine(address);
        (addresses.filter(is_reached).collect(), up().all(|node| known.contains_key(&node.id)))
    }
}

/// The host of the first of a member's addresses that other machines can use, or else of the last.
fn host_of<'a>(client: &'a str, peer: &'a str) -> Option<&'a str> {
    let address = if client.is_empty() || is_own_machine(client) { peer } else { client };
    address.rsplit_once(':').map(|(host, _)| host)
}

fn is_own_machine(address: &str) -> bool {
    let is_own = |ip: IpAddr| ip.is_loopback() || ip.is_unspecified();
    address.starts_with("localhost:") || address.parse().is_ok_and(|it: SocketAddr| is_own(it.ip()))
}

impl Announced for Host {
    fn outlook(&self) -> Option<Outlook> {
        let (shared, _) = self.node.get()?;
        let (status, access) = (shared.status.lock().clone(), shared.store.access());
        let authority = access.trust.authority.as_ref();
        let record = Record {
            cluster: shared.cluster.get()?.to_string(),
            name: status.cluster.clone(),
            authority: authority
                .map_or_else(String::new, |it| Record::authority_of(&it.fingerprint)),
            node: status.local,
            claim: 0,
        };
        let up = status.nodes.iter().filter(|it| it.state != State::Down).map(|it| it.id).collect();
        let apps = self.apps.by_host(&shared.store);
        let hosts = apps.iter().filter(|(_, app)| app.is_some()).map(|(host, _)| host.clone());
        let (members, master) = (status.nodes.len(), status.master);
        Some(Outlook { record, members, up, master, hosts: hosts.collect() })
    }

    fn note_name(&self, host: &str) {
        self.announced.get_or_init(|| host.to_owned());
    }
}

impl Site for Host {
    fn cluster(&self) -> Option<String> {
        let (shared, _) = self.node.get()?;
        shared.cluster.get().map(ToString::to_string)
    }

    fn app(&self, host: &str) -> Option<Arc<App>> {
        self.app_or_former(host).flatten()
    }

    fn is_of_former_app(&self, host: &str) -> bool {
        self.app_or_former(host).is_some_and(|app| app.is_none())
    }

    fn is_announced(&self, host: &str) -> bool {
        self.announced.get().is_some_and(|name| name.eq_ignore_ascii_case(host))
    }

    fn may_renew(words: &[impl AsRef<[u8]>]) -> bool {
        let (mut bytes, mut spans) = (Vec::new(), RequestSpans::default());
        for word in words.iter().map(AsRef::as_ref) {
            spans.push(bytes.len()..bytes.len() + word.len());
            bytes.extend_from_slice(word);
        }
        let request = spans.request(&bytes);
        let renewal = warlock_store::lookup(request.name()).map(|spec| spec.renewal(&request));
        matches!(renewal, Some(Renewal::Possible | Renewal::Only))
    }

    fn announce_renewal(&self) -> impl Send {
        self.node.get().map(|(shared, _)| shared.stalls.relay_renewal(clock::now()))
    }

    fn standing(&self, is_tls: bool) -> Standing {
        let Some((shared, _)) = self.node.get() else { return Standing::Starting };
        if is_tls {
            return Standing::Open;
        }
        // Before the policy is read: the replay may reach it in between.
        let is_behind = shared.replays_http_policy();
        match Openness(&shared.store.access()).tls_setting(Port::Gateway) {
            Some(setting) => Standing::NeedsTls(setting),
            None if is_behind => Standing::Starting,
            None => Standing::Open,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_lock_does_not_hide_its_renewal() {
        for (line, expected) in [
            ("LOCK.ACQUIRE blocklist me PX 100", true),
            ("SESSION.ONCE 1 1 LOCK.ACQUIRE block me PX 100", true),
            ("LOCK.GUARD job 1 SESSION.RENEW 1", true),
            ("FCALL renew 0", true),
            ("FCALL_RO count 0", false),
            ("LOCK.ACQUIRE job me PX 100 BLOCK 0", false),
            ("BLPOP lock.extend 0", false),
        ] {
            assert_eq!(Host::may_renew(&Vec::from_iter(line.split(' '))), expected, "{line}");
        }
    }

    #[test]
    fn a_share_of_files_is_never_exceeded() {
        assert_eq!(Share::FULL.within(Share::FULL.files()), Share::FULL);
        for files in [60, 101, 2048, 9001] {
            assert!((files - 1..=files).contains(&Share::FULL.within(files).files()), "{files}");
        }
        let limits =
            Limits { connections: Share::FULL.within(2048).connections, ..Limits::DEFAULT };
        assert!(limits.connections_of_address() > 1000);
    }
}
