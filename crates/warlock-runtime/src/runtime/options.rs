//! Values derived from the settings that the cluster tasks need as well as the daemon.

use warlock_paxos::{Incarnation, Timing};
use warlock_settings::Settings;

use crate::peer::LocalIdentity;

/// Version of `warlockd`.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

pub fn timing(settings: &Settings) -> Timing {
    let consensus = settings.consensus;
    Timing::new(consensus.lease, consensus.heartbeat, consensus.clock_error_per_mille)
        .expect("settings were checked for the same relations")
}

pub fn local_identity(settings: &Settings, incarnation: Incarnation) -> LocalIdentity {
    LocalIdentity {
        cluster: settings.cluster.name.clone(),
        node: settings.node_id,
        incarnation,
        lease: settings.consensus.lease,
        clock_error_per_mille: settings.consensus.clock_error_per_mille,
        version: VERSION.to_owned(),
        client_address: settings.client.advertise.clone(),
        backend: settings.backend.name.to_owned(),
        moved_to: settings.peer.is_moving.then(|| settings.peer.advertise.clone()),
    }
}
