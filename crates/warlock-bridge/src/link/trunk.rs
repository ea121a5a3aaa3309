//! Lanes that many callers share, on which each request names its caller (G7).
//!
//! The callers of one user share a *trunk*, whatever their addresses and tokens. A request that is
//! braked or refused then delays no other user. Once half of all links belong to such trunks,
//! further users share a common one.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::Semaphore;

use super::Command;
use super::command::{Access, Request};
use super::connection::Job;
use super::identity::{Identity, Peer};
use super::lane::{LaneKind, LaneOwner, LaneSet};
use super::pool::Links;
use super::weak_map::WeakMap;

/// All trunks of an API.
pub(super) struct Trunks {
    /// A trunk lives while it has a caller or a lane.
    by_key: WeakMap<Key, LaneSet>,
    /// For the lanes of trunks that belong to one user.
    places: Arc<Semaphore>,
}

/// The way of one caller's requests to the node.
pub(super) struct Route {
    key: Key,
    trunk: Arc<LaneSet>,
    peer: Peer,
    /// The request that names the caller.
    introduction: Bytes,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Key {
    /// The common trunk has none.
    user: Option<Arc<str>>,
    /// The node finds its plain clients by their links, before it requires TLS.
    is_tls: bool,
    accepts_stale: bool,
    is_urgent: bool,
}

impl Trunks {
    pub(super) fn new(links: usize) -> Self {
        Self { by_key: WeakMap::default(), places: Arc::new(Semaphore::new(links / 2)) }
    }

    /// The route of a client at `peer`. There is none if only `HELLO` can present its login.
    pub(super) fn route(&self, identity: &Identity, user: &Arc<str>, peer: Peer) -> Option<Route> {
        let Identity { login, accepts_stale, is_urgent, database, .. } = identity;
        if login.password.is_some() || login.app.is_some() || *database > 0 {
            return None;
        }
        let key = Key {
            user: Some(Arc::clone(user)),
            is_tls: peer.is_tls,
            accepts_stale: *accepts_stale,
            is_urgent: *is_urgent,
        };
        let introduction = Request::new(Access::Read, &[introduction(identity, &peer)]).bytes;
        Some(Route { trunk: self.trunk(&key), key, peer, introduction })
    }

    /// Queues a job on the trunk of its user, or else on the common one.
    pub(super) fn send(&self, job: Job, kind: LaneKind, route: &Route, links: &Arc<Links>) {
        let owner = |trunk: &Arc<LaneSet>, place| LaneOwner::Trunk {
            links: Arc::clone(links),
            peer: route.peer.clone(),
            _trunk: Arc::clone(trunk),
            _place: place,
        };
        let own = || {
            let place = Arc::clone(&self.places).try_acquire_owned().ok()?;
            Some(owner(&route.trunk, Some(place)))
        };
        if let Some(job) = route.trunk.send(job.on_behalf(route.introduction.clone()), kind, own) {
            let common = self.trunk(&Key { user: None, ..route.key });
            common.send(job, kind, || Some(owner(&common, None)));
        }
    }

    fn trunk(&self, key: &Key) -> Arc<LaneSet> {
        self.by_key.find(key).unwrap_or_else(|| self.by_key.insert(key.clone(), LaneSet::default()))
    }
}

fn introduction(identity: &Identity, peer: &Peer) -> Command {
    let command = Command::new("LINK.AS")
        .number(peer.address)
        .arg(match (peer.is_local, peer.is_tls) {
            (true, true) => "LOCAL-TLS",
            (true, false) => "LOCAL-PLAIN",
            (false, true) => "TLS",
            (false, false) => "PLAIN",
        })
        .arg(if identity.accepts_stale { "STALE" } else { "FRESH" })
        .arg(identity.login.bearer.as_deref().unwrap_or_default());
    let Some(certificate) = &identity.login.certificate else { return command };
    let names = [certificate.common_name.as_ref(), certificate.mapped_user.as_ref()];
    let names = names.into_iter().chain(certificate.uris.iter().map(Some));
    let words = names.map(|name| name.map(|it| format!("={it}")).unwrap_or_default());
    command.number(certificate.issued).args(words)
}
