//! Has a waiting node found a cluster once `cluster.founders_file` lists its data directory.
//!
//! A directory that replaces a lost one has another incarnation, so the file founds one cluster.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::{spawn_blocking, spawn_local};
use warlock_node::Fatal;
use warlock_runtime::http;
use warlock_runtime::runtime::router::Router;
use warlock_settings::Settings;
use warlock_settings::files::{Founder, MachineFiles};
use warlock_settings::start::Start;
use warlock_wal::{FsDisk, Identity};

/// The interval at which the file is read.
const PAUSE: Duration = Duration::from_millis(500);

/// Shows this node's line for the file while it belongs to no cluster, and none looks for it.
pub(crate) fn watch(
    settings: &Settings,
    identity: &Arc<Mutex<Identity<FsDisk>>>,
    shown: http::Founder,
    router: &Rc<Router>,
) {
    if settings.cluster.founders_file.is_none() || !settings.joins_on_request() {
        return;
    }
    let (settings, identity, router) = (settings.clone(), Arc::clone(identity), Rc::clone(router));
    let (node, address) = (settings.node_id, settings.peer.advertise.clone());
    let founder = Founder { node, address, directory: identity.lock().incarnation().bits() };
    let show = move || {
        let identity = identity.lock();
        let is_new = identity.key().is_none() && !identity.is_contested();
        *shown.lock() = is_new.then(|| format!("{founder}\n"));
        is_new
    };
    show();
    spawn_local(async move {
        while show() {
            let settings = settings.clone();
            let decide = move || Start::decide(&settings, &MachineFiles::read(&settings, None));
            // The next start reports a refusal.
            if let Ok(Start::Found(_) | Start::Refuse(_)) = spawn_blocking(decide).await {
                return router.fail(Fatal::Listed);
            }
            tokio::time::sleep(PAUSE).await;
        }
    });
}
