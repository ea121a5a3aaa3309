//! Holds the requests for which a node that starts or lags is not ready.
//!
//! | request | waits while | afterwards |
//! |---|---|---|
//! | any that needs the state | the node lags | `-CLUSTERDOWN` |
//! | any that a pause would hold | the node may have missed a pause | `-CLUSTERDOWN` |
//! | one that Redis answers while loading | the node would answer `-LOADING` | `-LOADING` |
//! | a login | no master confirms the users of a node that starts | the local users decide |
//!
//! The wait ends with the request timeout, as in a failover. For the last two rows that counts only
//! while the node is not catching up, because Redis clients give up when their handshake fails.
//! Warlock's own clients do not wait there: they try another node, or show the operator the reason.

use warlock_resp::Request;
use warlock_store::{Class, Flag, Group, Renewal};

use super::Pipeline;
use crate::access::opening::Until;
use crate::client::commands::{Command, Kind, Needs, Route, Sensitivity};
use crate::client::connection::proof::{Proof, unproven};
use crate::client::connection::step::{Reason, Step};
use crate::client::state::{ConnectionState, ReadLevel};
use crate::client::worker::Turn;

// Each method returns what has become of the request, or `None` if it takes its usual path.
impl Pipeline {
    /// Holds a request that would get `-LOADING`.
    #[cold]
    pub(super) fn hold_refused(
        &mut self,
        command: Command,
        request: Request<'_>,
        turn: &mut Turn,
    ) -> Option<Step> {
        let spec = command.spec.specific(&request).unwrap_or(command.spec);
        let needs_operator =
            turn.conditions.closure().is_some_and(|it| matches!(it.until, Until::Addressed { .. }));
        let is_of_redis = spec.has_flag(Flag::Loading) && command.spec.group != Group::Warlock;
        if is_of_redis && !needs_operator && !self.is_from_own_client(command, request) {
            return self.hold_handshake(turn);
        }
        self.hold_while_lagging(turn)
    }

    /// Holds a request for which no master has confirmed the users.
    #[cold]
    pub(super) fn hold_unproven(
        &mut self,
        proof: Proof,
        command: Command,
        request: Request<'_>,
        turn: &mut Turn,
    ) -> Option<Step> {
        if matches!(proof, Proof::Required(_)) {
            let is_loading = turn.conditions.is_loading();
            return is_loading.then(|| self.hold_refused(command, request, turn)).flatten();
        }
        let (shared, logins) = (&turn.shared, &turn.shared.logins);
        let may_lack_users = shared.readiness.is_catching_up()
            || (!logins.knows_users() && shared.cluster.get().is_some())
            || logins.restrictions.are_ahead(shared.store.next_slot(), true);
        let is_login = matches!(command.sensitivity(request), Sensitivity::Login);
        let must_wait = is_login && may_lack_users && !self.is_from_own_client(command, request);
        must_wait.then(|| self.hold_handshake(turn)).flatten()
    }

    /// Holds a request that was admitted on a node that is not ready.
    #[cold]
    pub(super) fn hold_admitted(
        &mut self,
        command: Command,
        request: Request<'_>,
        turn: &mut Turn,
    ) -> Option<Step> {
        let route = command.route(request);
        if self.state.transaction.is_open() && route != Route::Here(Needs::Transaction) {
            return None;
        }
        // `WARLOCK READY` is a probe, and the others need a state that is not loading.
        if route == Route::Here(Needs::Quorum) && command.spec.group != Group::Warlock {
            let is_loading = turn.conditions.is_loading();
            return is_loading.then(|| self.hold_refused(command, request, turn)).flatten();
        }
        // A node that is cut off must still serve the reads that accept any staleness.
        let holds_reads = self.state.reads != ReadLevel::Any;
        if turn.conditions.knows_pauses()
            || !is_held_by_pause(&self.state, command, request, holds_reads, turn)
        {
            return None;
        }
        Some(self.hold(turn).unwrap_or_else(|| self.time_out(command, request, turn)))
    }

    /// Holds a request if the node runs, and only lags.
    pub(super) fn hold_while_lagging(&mut self, turn: &mut Turn) -> Option<Step> {
        turn.conditions.is_lagging().then(|| self.hold(turn)).flatten()
    }

    /// Holds a request while the node catches up, and otherwise for the request timeout.
    fn hold_handshake(&mut self, turn: &mut Turn) -> Option<Step> {
        if turn.shared.readiness.is_catching_up() {
            self.held_since = None;
            if self.read_grant.is_refused() {
                self.read_grant.revoke();
            }
        }
        self.hold(turn)
    }

    /// Holds a request for the request timeout. The requests behind it share that time, and one
    /// that has waited in vain for a read index has used it up.
    fn hold(&mut self, turn: &mut Turn) -> Option<Step> {
        let timeout = turn.shared.status.lock().request_timeout(turn.front.limits.answer);
        let since = self.held_since.unwrap_or(turn.now);
        if turn.stopping || self.read_grant.is_refused() || turn.now.since(since) >= timeout {
            return None;
        }
        self.held_since = Some(since);
        turn.holds.add(self.state.id, turn.now);
        Some(Step::Waits(Reason::Node))
    }

    /// Gives an admitted request the reply that it would get without a master.
    fn time_out(&mut self, command: Command, request: Request<'_>, turn: &mut Turn) -> Step {
        if self.awaits_log() {
            return Step::Waits(Reason::Order);
        }
        let route = command.route(request);
        if route == Route::Here(Needs::Transaction) {
            self.state.transaction.discard();
        }
        let text = unproven(&self.state, route, turn);
        self.reject(Some(command.spec.name_of(&request)), &text, turn)
    }

    /// Looks at a request that waits behind a held one. The Rust client and `warlock-admin` send a
    /// plain `HELLO` first, and identify themselves in the same pipeline.
    #[inline]
    pub(super) fn note_deferred(&mut self, request: Request<'_>) {
        if self.reason() == Some(Reason::Node) {
            let is = |index, word: &[u8]| {
                request.arg(index).is_some_and(|it| it.eq_ignore_ascii_case(word))
            };
            let is_naming = (is(0, b"HELLO") && is(2, b"IDENTIFY"))
                || (is(0, b"CLIENT") && is(1, b"SETINFO") && is(2, b"LIB-NAME"));
            self.has_identified_early |=
                is_naming && request.arg(3).is_some_and(|name| name.starts_with(b"warlock-"));
        }
    }

    /// Whether one of Warlock's programs or libraries has sent the request.
    fn is_from_own_client(&self, command: Command, request: Request<'_>) -> bool {
        let identifies = || request.args().any(|it| it.eq_ignore_ascii_case(b"IDENTIFY"));
        self.state.login.origin().is_gateway
            || self.state.is_own_client()
            || self.has_identified_early
            || (command.is(Kind::Greeting) && identifies())
    }
}

/// Whether a pause holds a request. `holds_reads` says whether it holds reads too. A pause never
/// holds the renewal of a lease: the lease runs on during the pause, so its holder would lose it.
#[cold]
pub(super) fn is_held_by_pause(
    state: &ConnectionState,
    command: Command,
    request: Request<'_>,
    holds_reads: bool,
    turn: &Turn,
) -> bool {
    let spec = command.spec;
    let writes = match (command.route(request), spec.class_of(&request)) {
        (Route::Here(Needs::Transaction), _) if state.transaction.only_renews() => return false,
        (Route::Here(Needs::Transaction), Class::Connection(_)) => state.transaction.has_writes(),
        (Route::Here(Needs::Target | Needs::Commit), _) => true,
        (_, Class::Connection(_)) => return false,
        _ if spec.renewal(&request) == Renewal::Only => return false,
        _ => !turn.shared.store.only_reads(spec, &request),
    };
    writes || holds_reads
}
