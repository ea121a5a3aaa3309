//! Decides whether a client may run a command now.
//!
//! [`admit`] is the only gate between looking a command up and running it. Every request passes it,
//! whether it then runs here, reads, goes to the log or is queued in a transaction. A check of who
//! may do what therefore belongs here.

use warlock_resp::Request;
use warlock_store::{Class, CommandSpec, Flag, Group, Property, authorize_etcd, key_slot};

use crate::access::opening::{Closure, Until};
use crate::client::commands::{Command, Kind, NodeView, is_connection_command, master};
use crate::client::front::Pose;
use crate::client::state::login::{Login, Refusal};
use crate::client::state::{ConnectionState, ReadLevel};
use crate::client::worker::Turn;
use crate::client::worker::conditions::LOADING;
use crate::statistics::words::first_secret;
use crate::util::address::split_address;

const UNGUARDABLE: &str = "ERR only a command on data, or a script, can be guarded";

/// Proof that a command has passed [`admit`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Admitted(Command);

impl Admitted {
    const fn assertion(command: Command) -> Self {
        Self(command)
    }

    pub(super) const fn command(self) -> Command {
        self.0
    }
}

/// Admits a command, or tells why not. It has no side effects, because a deferred request
/// is admitted again when it is retried.
#[inline(always)]
pub(super) fn admit(
    command: Command,
    request: Request<'_>,
    state: &ConnectionState,
    turn: &Turn,
) -> Result<Admitted, Refusal> {
    let spec = command.spec;
    if let Some(closure) = turn.conditions.closure()
        && !(state.login.origin().is_local && passes_locally(closure, command, request))
    {
        return Err(Refusal::Loading(format!("LOADING {}", closure.reason())));
    }
    if !command.is_on_data() && is_open_too_early(&state.login, turn) && !spec.has(Property::Quits)
    {
        return Err(Refusal::Loading(LOADING.to_owned()));
    }
    state.login.judge(spec, request, state.transaction.database().unwrap_or(state.database))?;
    if spec.group == Group::Etcd
        && let Some(account) = state.login.account()
    {
        authorize_etcd(account, spec, request).map_err(Refusal::Denied)?;
    }
    if state.is_resp2_subscriber() && !command.suits_subscribers(request) {
        return Err(Refusal::Other(format!(
            "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET \
             are allowed in this context",
            spec.specific(&request).unwrap_or(spec).name
        )));
    }
    if turn.conditions.is_loading() && !runs_while_loading(command, turn) {
        return Err(Refusal::Loading(LOADING.to_owned()));
    }
    if turn.front.identity.pose == Pose::Cluster
        && let Some(moved) = redirection(spec, request, state, NodeView::of(turn))
    {
        return Err(moved.into());
    }
    // The state machine would refuse it too, but only when the password is in the log (A7).
    if spec.wrapper.is_some()
        && let Some(inner) = spec.all_wrapped(&request).last()
    {
        if spec.is_exactly_once() && command.is_on_data() && is_connection_command(inner) {
            return Err(CommandSpec::NOT_ONCE
                .replacen("SESSION.ONCE", &spec.name.to_uppercase(), 1)
                .into());
        }
        if first_secret(inner) < inner.len() {
            return Err(UNGUARDABLE.to_owned().into());
        }
    }
    turn.conditions.check_version(spec, &request, &turn.shared)?;
    turn.conditions.check_room(spec, &request, &turn.shared)?;
    Ok(Admitted::assertion(command))
}

/// Redis runs some commands while it loads that reach the log here. The log must not execute them
/// under a feature version below the floor.
fn runs_while_loading(command: Command, turn: &Turn) -> bool {
    let reaches_log = command.acts() || command.is(Kind::OnData);
    command.runs_while_loading() && !(reaches_log && turn.shared.is_below_floor())
}

/// Whether the client is let in only because the node has not replayed its log far enough.
fn is_open_too_early(login: &Login, turn: &Turn) -> bool {
    let (restrictions, store) = (turn.shared.logins.restrictions, &turn.shared.store);
    // The users are compared last, because the replay may have reached them meanwhile.
    login.is_open()
        && (restrictions.are_ahead(store.next_slot(), login.origin().is_local)
            || (turn.conditions.is_loading() && !login.is_current(store)))
}

/// Whether a closed node runs a command of a client on its own machine.
fn passes_locally(closure: Closure, command: Command, request: Request<'_>) -> bool {
    if matches!(closure.until, Until::Addressed { .. }) {
        let touches_data = command.is_on_data() || command.is(Kind::OnData);
        return !touches_data && !command.is(Kind::AfterBootstrap);
    }
    if command.is(Kind::AfterBootstrap) && closure.until != Until::Member {
        return false;
    }
    let logs_in = || request.args().any(|word| word.eq_ignore_ascii_case(b"auth"));
    !closure.is_total || command.is(Kind::Joining) || (command.is(Kind::Greeting) && !logs_in())
}

/// The `MOVED` error with which a follower sends a Redis Cluster client to the master.
fn redirection(
    spec: &CommandSpec,
    request: Request<'_>,
    state: &ConnectionState,
    node: NodeView<'_>,
) -> Option<String> {
    let is_read =
        spec.class == Class::Read || (spec.runs_script() && spec.has_flag(Flag::ReadOnly));
    let is_stale_read = is_read && state.reads != ReadLevel::Linearizable;
    // Warlock's own clients know that any node will do.
    if is_stale_read || node.shared.lease.held(|| node.now).is_some() || state.is_own_client() {
        return None;
    }
    let (status, slot) = (node.status(), key_slot(spec.keys_named(&request).first()?));
    let (host, port) = split_address(&master(&status).filter(|it| it.id != status.local)?.addr);
    Some(format!("MOVED {slot} {host}:{port}"))
}
