//! Keeps a connection judged by users that are new enough (A2), and ends it with its rights (A4).
//!
//! The state machine judges what goes to the log, and a read compares the version of the users
//! after it has read. Every other verdict is given here, from the local state. It therefore waits
//! for the same proof as a read.

use warlock_paxos::mutant;
use warlock_resp::Request;
use warlock_store::access::{Act, Denial};
use warlock_store::{CommandSpec, Context, Directive};

use super::closing::Fault;
use super::pipeline::Pipeline;
use super::read_grant::Permit;
use super::request::Step;
use crate::access::logins::DenialKind;
use crate::api::replies::{NO_MASTER, NOT_EXECUTED};
use crate::client::commands::{Command, Route, Sensitivity};
use crate::client::front::denials::Denied;
use crate::client::state::login::{Bar, Login, Refusal};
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

impl Pipeline {
    /// Catches up with the users of the local state. Returns whether the connection may go on.
    #[inline]
    pub(super) fn follow_users(&mut self, turn: &mut Turn) -> bool {
        let is_stale = !self.state.login.is_current(&turn.shared.store);
        if is_stale && !mutant!(ReadJudgedByStaleUsers) {
            self.state.login.follow(&turn.shared.store, turn.now);
            self.enforce_login(turn);
        }
        !self.state.login.is_revoked()
    }

    /// Whether the users have changed since the request was judged, so that it may have read data
    /// that it must not see. The connection then continues in the next turn.
    #[inline]
    pub(super) fn must_read_again(&mut self, turn: &Turn) -> bool {
        let is_stale = !self.state.login.is_current(&turn.shared.store)
            && !mutant!(ReadJudgedByStaleUsers, UsersNotComparedAfterRead);
        self.is_interrupted |= is_stale;
        is_stale
    }

    /// The proof that the verdict on a request needs, besides what its route asks for.
    #[inline]
    pub(super) fn proof_needed(
        &self,
        command: Command,
        request: Request<'_>,
        is_denied: bool,
        turn: &Turn,
    ) -> Option<Proof> {
        let (login, knows_users) = (&self.state.login, turn.conditions.knows_users());
        let is_certain = !is_denied && login.is_confirmed();
        if is_certain && knows_users && command.is_on_data() {
            return None;
        }
        let is_open = is_certain && login.is_open();
        let is_known = knows_users || turn.shared.cluster.get().is_none();
        let is_queued = self.state.transaction.is_open() && command.is_queued();
        let is_read = !is_queued && command.route(request) == Route::Read;
        let is_compound = || match self.state.transaction.as_read() {
            Some(_) => command.spec.name == "exec",
            None => !is_queued && command.spec.runs_script(),
        };
        let required = Some(Proof::Required(ReadLevel::Linearizable));
        match if is_queued { Sensitivity::Data } else { command.sensitivity(request) } {
            // A node that is still fetching its first data may hold some from before the users.
            Sensitivity::Data if !is_known && (is_read || is_compound()) => {
                let is_empty = || turn.shared.store.next_slot() <= 1;
                required.filter(|_| !(is_certain && is_empty()))
            }
            Sensitivity::Data if !is_certain && is_read => Some(Proof::Required(self.state.reads)),
            Sensitivity::Data if !is_certain => required,
            // The log does not know where a client comes from, so it cannot apply protected mode.
            Sensitivity::Data => {
                required.filter(|_| !knows_users && !is_read && !login.origin().is_local)
            }
            Sensitivity::Admin if is_open && is_known => Some(Proof::WithMaster),
            Sensitivity::Admin => required,
            Sensitivity::Login => Some(Proof::WithMaster),
            _ if is_denied || (!login.is_let_in() && command.spec.name == "hello") => {
                Some(Proof::WithMaster)
            }
            Sensitivity::Diagnostic => (!is_open || !is_known).then_some(Proof::WhenReady),
            Sensitivity::None => None,
        }
    }

    /// Obtains the proof for a request. Afterwards the request must be judged again.
    ///
    /// # Errors
    /// What has become of the request instead: it waits, or it has failed.
    pub(super) fn prove(
        &mut self,
        proof: Proof,
        command: Command,
        request: Request<'_>,
        turn: &mut Turn,
    ) -> Result<(), Step> {
        if self.awaits_log() && !command.is_immediate() {
            return Err(Step::Blocked);
        }
        let level = match proof {
            Proof::Required(level) => level,
            Proof::WithMaster => ReadLevel::Linearizable,
            Proof::WhenReady => self.state.reads,
        };
        // A verdict depends only on the users, but an operator may be shown any part of the state.
        let is_admin = matches!(command.sensitivity(request), Sensitivity::Admin);
        let permit = self.read_grant.permit(level, &turn.front, &turn.shared);
        let permit =
            permit.filter(|it| it.obstacle().is_none() && !(is_admin && it.outlook().is_some()));
        let is_exact = permit.as_ref().is_some_and(Permit::is_exact);
        let is_proven = permit.is_some() || mutant!(LoginJudgedByStaleUsers);
        if self.awaits_log() && !is_proven {
            return Err(Step::Blocked);
        }
        let is_pointless =
            || self.read_grant.is_idle() && is_pointless(proof, &self.state.login, turn);
        if !is_proven && !self.read_grant.is_answered() && !is_pointless() {
            return Err(self.await_read_index(turn));
        }
        if !is_proven && matches!(proof, Proof::Required(_)) {
            let text = self.unproven(command.route(request), turn);
            return Err(self.refuse(request, text, turn));
        }
        if !self.follow_users(turn) {
            return Err(Step::Last);
        }
        self.state.has_proof = is_exact;
        if is_exact {
            self.state.login.confirm();
            turn.conditions.note_users_known(&turn.shared);
        }
        Ok(())
    }

    /// Answers a request that was not admitted, and records a denial.
    pub(super) fn deny(&mut self, request: Request<'_>, refusal: Refusal, turn: &mut Turn) -> Step {
        let text = match refusal {
            Refusal::Other(text) => text,
            Refusal::Barred(bar) => {
                if bar != Bar::NoLogin {
                    turn.front.denials.note_barred(&self.state.client, bar.text(), turn.now);
                }
                bar.text().to_owned()
            }
            Refusal::Denied(denial) => {
                let (name, is_queued) = (self.state.login.name(), self.state.transaction.is_open());
                let context = if is_queued { Context::Transaction } else { Context::TopLevel };
                note_denial(&denial, (name, context), Some(&self.state), turn);
                denial.reply(name)
            }
        };
        self.refuse(request, text, turn)
    }

    /// Sends an administrative act to the log. Later requests wait, because it may concern them.
    pub(super) fn submit_act(&mut self, spec: &'static CommandSpec, act: &Act, turn: &mut Turn) {
        let login = &mut self.state.login;
        login.begin_act(login.is_anonymous() && act.ends_anonymity(&login.access().users));
        self.submit_directive(spec, Directive::Admin(&act.encode()), turn);
    }

    /// Takes the outcome of that act, whose reply the client has.
    #[cold]
    pub(super) fn end_act(&mut self, has_succeeded: bool, turn: &mut Turn) {
        self.state.login.end_act(has_succeeded, &turn.shared.store, turn.now);
        self.enforce_login(turn);
    }

    /// Closes the connection if its user is gone, or if it waits for what it may no longer get.
    #[cold]
    pub(super) fn enforce_login(&mut self, turn: &mut Turn) {
        let state = &mut self.state;
        let listens = state.is_subscribed() || state.tracking.is_some() || state.watch.is_some();
        let has_lost = match state.login.bar() {
            _ if state.login.awaits_act() && state.login.is_anonymous() => false,
            _ if state.is_monitor && !state.login.may_monitor() => true,
            _ if state.watch.as_ref().is_some_and(|it| !it.suits(state.login.account())) => true,
            None => false,
            // The state machine ends the wait, with a reply.
            Some(Bar::NoLogin) => listens,
            Some(Bar::Protected | Bar::NoTls) => listens || self.wait.is_blocked(),
        };
        if has_lost {
            state.login.revoke();
        }
        if !state.login.is_revoked() {
            state.publish_login();
        } else if self.subscriptions.dismiss() {
            self.expel(Fault::Untold, turn);
        }
    }

    /// The error for a request whose user could not be confirmed. A stranger learns no details.
    fn unproven(&self, route: Route, turn: &Turn) -> String {
        let unready = turn.shared.status.lock().unready.clone();
        match (unready.filter(|_| self.state.login.is_let_in()), route == Route::Read) {
            _ if turn.conditions.is_loading() => LOADING.to_owned(),
            (Some(reason), true) => format!("CLUSTERDOWN {reason}"),
            (Some(reason), false) => format!("CLUSTERDOWN {reason}; the command was not executed"),
            (None, true) => NO_MASTER.to_owned(),
            (None, false) => NOT_EXECUTED.to_owned(),
        }
    }
}

/// Counts a denial, and enters it into `ACL LOG`. Its connection may have closed.
pub(super) fn note_denial(
    denial: &Denial,
    (user, context): (&str, Context),
    connection: Option<&ConnectionState>,
    turn: &Turn,
) {
    let Some((kind, object)) = DenialKind::of(denial) else { return };
    turn.shared.logins.count(kind);
    let (object, user) = (&object[..], user.as_bytes());
    let denied = Denied { kind, context, object, user, is_user_known: true };
    turn.front.note_denial(&denied, connection.map(ConnectionState::published), turn.now);
}

/// Whether a request does not even ask for a read index on a node in this condition.
fn is_pointless(proof: Proof, login: &Login, turn: &Turn) -> bool {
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
