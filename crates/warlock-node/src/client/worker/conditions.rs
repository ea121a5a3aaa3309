//! The conditions of the node under which valid commands are refused.

use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use warlock_paxos::Instant;
use warlock_resp::Request;
use warlock_store::{Class, CommandSpec, FEATURE_VERSION};

use crate::access::opening::Closure;
use crate::api::shared::Shared;
use crate::status::NodeStatus;

/// The error for a command on data while the node lacks a state. Clients retry it by themselves.
pub(crate) const LOADING: &str =
    "LOADING this node does not have all data yet: try again, or use another node";

/// A copy of the conditions, taken once per turn so that commands read no shared memory for them.
#[derive(Debug)]
pub(crate) struct Conditions {
    /// Read before the users are.
    closure: Option<Closure>,
    state: State,
    knows_users: bool,
    knows_pauses: bool,
    feature_version: u32,
    /// The disk or the memory of a node is full.
    lacks_room: bool,
}

/// Whether the local state can serve commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Serving,
    /// The node runs, but is far behind the others and does not get on.
    Lagging,
    /// The node replays its log, has a wrong state, or awaits the floor of the feature versions.
    Loading,
}

impl Conditions {
    pub(super) const STARTING: Self = Self {
        closure: None,
        state: State::Loading,
        knows_users: false,
        knows_pauses: false,
        feature_version: 1,
        lacks_room: false,
    };

    pub(super) fn read(shared: &Shared, now: Instant) -> Self {
        Self {
            closure: shared.closure(),
            state: match shared.recovered.load(Ordering::Acquire) {
                _ if shared.is_below_floor() => State::Loading,
                true => State::Serving,
                false if shared.readiness.is_intact() => State::Lagging,
                false => State::Loading,
            },
            knows_pauses: shared.readiness.knows_pauses(now),
            knows_users: shared.logins.knows_users(),
            feature_version: shared.store.feature_version(),
            lacks_room: shared.lacks_room.load(Ordering::Relaxed),
        }
    }

    /// Records that a master has confirmed the local state.
    pub(crate) fn note_users_known(&mut self, shared: &Shared) {
        if !mem::replace(&mut self.knows_users, true) {
            shared.logins.note_users_known();
        }
    }

    /// Whether the node has learned the users of its cluster.
    pub(crate) const fn knows_users(&self) -> bool {
        self.knows_users
    }

    /// Whom the node refuses because its state does not yet say who may use the cluster.
    pub(crate) const fn closure(&self) -> Option<Closure> {
        self.closure
    }

    /// Whether the node is recovering, lacks what others have decided, or awaits the floor of the
    /// feature versions.
    pub(crate) const fn is_loading(&self) -> bool {
        !matches!(self.state, State::Serving)
    }

    /// Whether the node is [loading](Self::is_loading) only because it lacks what others have
    /// decided.
    pub(crate) const fn is_lagging(&self) -> bool {
        matches!(self.state, State::Lagging) && self.closure.is_none()
    }

    /// Whether this worker follows every `CLIENT PAUSE` that the cluster has confirmed.
    pub(crate) const fn knows_pauses(&self) -> bool {
        self.knows_pauses
    }

    /// Whether no condition of the node holds up a command on data.
    pub(crate) const fn is_ready(&self) -> bool {
        self.closure.is_none() && !self.is_loading() && self.knows_pauses
    }

    /// Refuses a data command that the feature version in force lacks. The state machine would
    /// refuse it too, but as an unknown command and without the remedy.
    #[inline(always)]
    pub(crate) fn check_version(
        &self,
        spec: &CommandSpec,
        request: &Request<'_>,
        shared: &Shared,
    ) -> Result<(), String> {
        if self.feature_version >= FEATURE_VERSION {
            return Ok(());
        }
        let is_on_data = !matches!(spec.class_of(request), Class::Connection(_));
        let needed = spec.feature_version_of(request);
        if needed <= shared.served_version() || !is_on_data {
            return Ok(());
        }
        Err(format!(
            "ERR '{}' needs feature version {needed}, and the cluster is at {}: see \
             `warlock-admin upgrade status`",
            spec.name, self.feature_version
        ))
    }

    /// Refuses a command that may add data while a node is full.
    #[inline(always)]
    pub(crate) fn check_room(
        &self,
        spec: &CommandSpec,
        request: &Request<'_>,
        shared: &Shared,
    ) -> Result<(), String> {
        // A repeated call must get its reply, so the state machine refuses those that are new.
        if !self.lacks_room || spec.is_exactly_once() {
            return Ok(());
        }
        let (spec, request) = spec.innermost(request).unwrap_or((spec, *request));
        if !spec.needs_room(&request) {
            return Ok(());
        }
        // A limit of the cluster holds on all nodes, so their last reports need not be awaited.
        let has_memory = shared.store.setting(|it| it.memory_max) > Some(shared.store.used_bytes());
        let may_lock = shared.store.may_use_reserve(spec, &request)
            && !shared
                .store
                .remote()
                .is_some_and(|it| it.is_overfilled_by(spec, shared.memory_max()));
        name_full(shared, has_memory || may_lock)
    }
}

/// Fails with the nodes that are full. There are none if room was made since the turn began.
fn name_full(shared: &Shared, has_memory: bool) -> Result<(), String> {
    let status = Arc::clone(&shared.status.lock());
    let on = |what: &str, is_short: fn(&NodeStatus) -> bool| {
        let short = status.nodes.iter().filter(|node| is_short(node));
        let nodes: Vec<String> = short.map(|node| format!("n{}", node.id)).collect();
        (!nodes.is_empty()).then(|| format!("{what} full on {}", nodes.join(", ")))
    };
    let disks = on("disk", |node| node.disk_full);
    let memory = on("memory (backend.memory_max)", |node| node.memory_full);
    let memory = memory.filter(|_| !has_memory);
    match disks.into_iter().chain(memory).collect::<Vec<_>>().join(", ") {
        full if full.is_empty() => Ok(()),
        full => Err(format!("OOM {full}: the command was not executed")),
    }
}
