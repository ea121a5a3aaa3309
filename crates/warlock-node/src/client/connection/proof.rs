//! Which requests need a master's confirmation that the local users are new enough (A2).
//!
//! The state machine judges what goes to the log, and a read compares the version of the users
//! after it has read. Every other verdict is given by the connection, from the local state. It
//! therefore waits for the same proof as a read.

use warlock_resp::Request;
use warlock_store::Property;

use crate::api::replies::{NO_MASTER, NOT_EXECUTED};
use crate::client::commands::{Command, Kind, Route, Sensitivity};
use crate::client::state::login::Login;
use crate::client::state::{ConnectionState, ReadLevel};
use crate::client::worker::Turn;
use crate::client::worker::conditions::LOADING;

/// How much a request depends on a master's confirmation of the local users.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Proof {
    /// It fails without one, as a read at this level does.
    Required(ReadLevel),
    /// It waits for one while the node knows a master, and else goes by the local state.
    WithMaster,
    /// It waits only on a node that is ready, because an operator must not be held up.
    WhenReady,
}

/// The proof that the verdict on a request needs, besides what its route asks for.
#[inline(always)]
pub(super) fn proof_needed(
    state: &ConnectionState,
    command: Command,
    request: Request<'_>,
    is_denied: bool,
    turn: &Turn,
) -> Option<Proof> {
    let (login, knows_users) = (&state.login, turn.conditions.knows_users());
    let is_certain = !is_denied && login.is_confirmed();
    if is_certain && knows_users && command.is_on_data() {
        return None;
    }
    let is_open = is_certain && login.is_open();
    let is_known = knows_users || turn.shared.cluster.get().is_none();
    let is_queued = state.transaction.is_open() && command.is_queued();
    let is_read = !is_queued && command.route(request) == Route::Read;
    let is_compound = || match state.transaction.as_read() {
        Some(_) => command.spec.has(Property::ExecutesTransaction),
        None => !is_queued && command.spec.runs_others(),
    };
    let required = Some(Proof::Required(ReadLevel::Linearizable));
    let is_empty = || turn.shared.store.next_slot() <= 1;
    match if is_queued { Sensitivity::Data } else { command.sensitivity(request) } {
        // Before its first batch a node has no log time for the arrival of a command, which is what
        // tells a late duplicate from a new lock request.
        Sensitivity::Data if !is_read && command.spec.concerns_locks() && is_empty() => required,
        // A node that is still fetching its first data may hold some from before the users.
        Sensitivity::Data if !is_known && (is_read || is_compound()) => {
            required.filter(|_| !(is_certain && is_empty()))
        }
        Sensitivity::Data if !is_certain && is_read => Some(Proof::Required(state.reads)),
        Sensitivity::Data if !is_certain => required,
        // The log does not know where a client comes from, so it cannot apply protected mode.
        Sensitivity::Data => {
            required.filter(|_| !knows_users && !is_read && !login.origin().is_local)
        }
        Sensitivity::Admin if is_open && is_known => Some(Proof::WithMaster),
        Sensitivity::Admin => required,
        Sensitivity::Login => Some(Proof::WithMaster),
        _ if is_denied || (!login.is_let_in() && command.is(Kind::Greeting)) => {
            Some(Proof::WithMaster)
        }
        Sensitivity::Diagnostic => (!is_open || !is_known).then_some(Proof::WhenReady),
        Sensitivity::None => None,
    }
}

/// The error for a request whose user could not be confirmed. A stranger learns no details.
pub(super) fn unproven(state: &ConnectionState, route: Route, turn: &Turn) -> String {
    let unready = turn.shared.status.lock().unready.clone();
    match (unready.filter(|_| state.login.is_let_in()), route == Route::Read) {
        _ if turn.conditions.is_loading() && !turn.conditions.is_lagging() => LOADING.to_owned(),
        (Some(reason), true) => format!("CLUSTERDOWN {reason}"),
        (Some(reason), false) => format!("CLUSTERDOWN {reason}; the command was not executed"),
        (None, true) => NO_MASTER.to_owned(),
        (None, false) => NOT_EXECUTED.to_owned(),
    }
}

/// Whether a request does not even ask for a read index on a node in this condition.
pub(super) fn is_pointless(proof: Proof, login: &Login, turn: &Turn) -> bool {
    let (status, is_loading) = (turn.shared.status.lock(), turn.conditions.is_loading());
    match proof {
        Proof::Required(_) => is_loading,
        Proof::WithMaster => {
            let is_awaited = !login.is_open() && turn.shared.logins.awaits_master(turn.now);
            is_loading || (status.master.is_none() && !is_awaited)
        }
        Proof::WhenReady => is_loading || status.master.is_none() || status.unready.is_some(),
    }
}
