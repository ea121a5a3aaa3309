//! The duties of a node for users, edits and the audit trail that need files or random numbers.

mod audit_file;
pub(crate) mod reset_admin;
mod secrets;

use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{io, thread};

use warlock_node::Shared;
use warlock_node::access::openness::{Exposure, Port};
use warlock_runtime::keyring::Keyring;
use warlock_runtime::process::clock;
use warlock_runtime::process::readiness::unready;
use warlock_runtime::tls::Certificates;
use warlock_settings::Settings;
use warlock_wal::AnchoredPath;

use self::audit_file::AuditFile;
use self::reset_admin::Requests;
use self::secrets::NodeSecrets;
use crate::cluster::edits::EditKeeper;

/// How often the thread looks for work.
const PERIOD: Duration = Duration::from_millis(200);

/// Gives the node its secrets, and starts the thread `security`, which ends with the node.
pub(crate) fn start(
    settings: &Settings,
    data_dir: &AnchoredPath,
    shared: &Arc<Shared>,
    keyring: Arc<Keyring>,
    certificates: &Arc<Certificates>,
    edits: EditKeeper,
) -> io::Result<()> {
    edits.close(shared.exposure.get_or_init(|| exposure(settings)), shared);
    let secrets =
        NodeSecrets::new(settings, keyring, Arc::downgrade(certificates), edits.users_file());
    shared.secrets.get_or_init(|| Box::new(secrets));
    let audit = settings.audit.file.as_deref().map(|path| data_dir.adopt(path));
    let audit = audit.as_ref().map(AuditFile::open).transpose()?;
    let (shared, requests) = (Arc::downgrade(shared), Requests::new(data_dir));
    let thread = thread::Builder::new().name("security".to_owned());
    thread.spawn(move || run(&shared, audit, requests, edits)).map(drop)
}

fn exposure(settings: &Settings) -> Exposure {
    let is_remote = |it: &SocketAddr| !it.ip().to_canonical().is_loopback();
    let ports = [
        (Port::Clients, settings.client.addresses().find(is_remote)),
        (Port::Gateway, settings.gateway.listen),
        (Port::Etcd, settings.etcd.listen),
        (Port::Status, Some(settings.http.listen)),
        (Port::Peers, Some(settings.peer.listen)),
    ];
    let remote = ports.into_iter().filter(|(_, address)| address.as_ref().is_some_and(is_remote));
    let is_local = |it: SocketAddr| !is_remote(&it) || it.ip().is_unspecified();
    Exposure {
        remote: remote.map(|(port, _)| port).collect(),
        has_local_clients: settings.client.addresses().any(is_local)
            || settings.client.unix_socket.is_some(),
        takes_certificates: settings.tls.own.is_some() && settings.tls.ca_file.is_some(),
    }
}

fn run(
    shared: &Weak<Shared>,
    mut audit: Option<AuditFile>,
    mut requests: Requests,
    mut edits: EditKeeper,
) {
    let mut warned = Vec::new();
    while let Some(shared) = shared.upgrade().filter(|it| !it.stopping.load(Ordering::Acquire)) {
        if let Some(audit) = &mut audit {
            audit.follow(&shared.store);
        }
        edits.step(&shared);
        // Before that, the state may be older than the users.
        if unready(&shared, clock::now()).is_none() {
            requests.serve(&shared);
            let warnings = shared.warnings();
            for warning in warnings.iter().filter(|it| !warned.contains(*it)) {
                tracing::warn!("this node is open to the network: {warning}");
            }
            warned = warnings;
        }
        let is_closed = shared.opening.is_unsettled();
        drop(shared);
        edits.pause(PERIOD, is_closed);
    }
}
