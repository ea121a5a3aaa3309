//! `AUTH`, and the subcommands of `ACL` that tell who is logged in and who was denied.

use std::sync::Arc;

use warlock_paxos::Instant;
use warlock_store::access::Account;
use warlock_store::{CommandError, Context};

use super::call::{Call, DONE, Next, Outcome, SYNTAX, integer};
use super::connection::GREETING;
use super::row::{Kind, Row, command, subcommand};
use crate::access::logins::{DenialKind, LoginVerdict};
use crate::access::throttle::Patience;
use crate::client::front::denials::Denied;

#[rustfmt::skip]
pub(super) const COMMANDS: &[Row] = &[
    command("auth", -2, auth, GREETING, "connection").kind(Kind::Login)
        .docs("1.0.0", "O(1)", "Authenticate to the server").usage("[username] password"),
    subcommand("acl|log", -2, log, "admin noscript loading stale").kind(Kind::Diagnostic)
        .docs("6.0.0", "O(N) for N entries", "List what this node has denied lately")
        .usage("[count | RESET]"),
    subcommand("acl|whoami", 2, who_am_i, "noscript loading stale")
        .docs("6.0.0", "O(1)", "Get the name of the user of this connection"),
];

const DEFAULT: &[u8] = Account::DEFAULT_NAME.as_bytes();
const WRONG_PASSWORD: &str = "WRONGPASS invalid username-password pair or user is disabled.";
const NEEDLESS: &str = "ERR AUTH <password> called without any password configured for the \
                        default user. Are you sure your configuration is correct?";
pub(super) const UNLEARNED: &str =
    "LOADING this node does not know the current users yet: try again, or use another node";

fn auth(call: &mut Call<'_>) -> Outcome {
    let users = &call.connection.login.access().users;
    let needs_none = users.named(DEFAULT).is_some_and(|it| it.has_no_password());
    let (name, password) = match (call.args.len(), call.args.next()?) {
        (1, _) if needs_none => {
            return Err(if lags(call) { UNLEARNED } else { NEEDLESS }.into());
        }
        (1, password) => (DEFAULT, password),
        (2, name) => (name, call.args.next()?),
        _ => return Err(SYNTAX),
    };
    log_in(call, name, password, false)?.map_or_else(|| call.ok(), |until| Ok(Next::Retry(until)))
}

/// Logs the connection in. Returns when to try again if the verdict is withheld. After a failure
/// the connection is who it was.
///
/// With `is_repeated`, the gateway says that its client has already passed with this password. That
/// is no guess, so it is neither delayed nor counted as one.
pub(super) fn log_in(
    call: &mut Call<'_>,
    name: &[u8],
    password: &[u8],
    is_repeated: bool,
) -> Result<Option<Instant>, CommandError> {
    let (access, node) = (Arc::clone(call.connection.login.access()), call.node);
    let patience = Patience::Waits(call.connection.login.take_wait());
    let (state, address) = (&*call.connection, call.connection.client.peer().ip());
    // The rest of the log on disk may revoke the login.
    let replays_users = node.is_loading
        && node.shared.logins.restrictions.are_ahead(node.shared.store.next_slot(), true);
    if replays_users || (!access.has_users() && !has_learned(call)) {
        return Err(UNLEARNED.into());
    }
    let verdict = if is_repeated {
        let account = access.users.named(name).filter(|it| it.accepts(password));
        account.map_or(LoginVerdict::Refused, LoginVerdict::Accepted)
    } else {
        node.shared.logins.check(&access, address, (name, password), patience, node.now)
    };
    match verdict {
        LoginVerdict::Withheld(wait) => {
            call.connection.login.keep_wait(wait);
            Ok(Some(wait.until))
        }
        LoginVerdict::Accepted(account) => {
            let state = &mut *call.connection;
            state.login.log_in(account, password, state.has_proof, node.now);
            state.publish_new_login(&node.shared.logins, node.now);
            Ok(None)
        }
        LoginVerdict::Refused if lags(call) => Err(UNLEARNED.into()),
        LoginVerdict::Refused => {
            let (kind, object) = (DenialKind::Login, call.request.name());
            let is_user_known = access.users.named(name).is_some();
            let denied =
                Denied { kind, context: Context::TopLevel, object, user: name, is_user_known };
            node.front.note_denial(&denied, Some(state.published()), node.now);
            Err(WRONG_PASSWORD.into())
        }
    }
}

/// Whether the node has ever had the users of its cluster, or belongs to none.
fn has_learned(call: &Call<'_>) -> bool {
    call.node.shared.logins.knows_users() || call.node.shared.cluster.get().is_none()
}

/// Whether the node may lack users that a master has. A client gives up at a refused login, so it
/// is told to try again instead.
pub(super) fn lags(call: &Call<'_>) -> bool {
    let shared = call.node.shared;
    let replays = shared.logins.restrictions.are_ahead(shared.store.next_slot(), true);
    let may_lack = !has_learned(call) || replays || call.node.status().master.is_some();
    may_lack && !call.connection.has_proof
}

fn who_am_i(call: &mut Call<'_>) -> Outcome {
    call.reply.bulk(call.connection.login.name().as_bytes());
    DONE
}

fn log(call: &mut Call<'_>) -> Outcome {
    let denials = &call.node.front.denials;
    let count = match call.args.len() {
        0 => 10,
        1 if call.args.takes("RESET") => {
            denials.entries().clear();
            return call.ok();
        }
        1 => usize::try_from(call.args.next_integer()?).unwrap_or(0),
        _ => {
            return Err(CommandError::refused(
                "ERR unknown subcommand or wrong number of arguments for 'log'. Try ACL HELP.",
            ));
        }
    };
    let (entries, reply) = (denials.entries(), &mut call.reply);
    reply.array(count.min(entries.len()));
    for entry in entries.iter().take(count) {
        let context = match entry.context {
            Context::TopLevel => "toplevel",
            Context::Transaction => "multi",
            Context::Script => "lua",
        };
        reply.map(10);
        reply.bulk(b"count");
        reply.integer(integer(entry.count));
        for (name, text) in [
            ("reason", entry.kind.name().as_bytes()),
            ("context", context.as_bytes()),
            ("object", &entry.object),
            ("username", &entry.user),
        ] {
            reply.bulk(name.as_bytes());
            reply.bulk(text);
        }
        let age_ms = u32::try_from(call.node.now.since(entry.at).millis()).unwrap_or(u32::MAX);
        reply.bulk(b"age-seconds");
        reply.double(f64::from(age_ms) / 1000.0);
        reply.bulk(b"client-info");
        reply.bulk(entry.client.as_bytes());
        for (name, number) in [
            ("entry-id", entry.number),
            ("timestamp-created", entry.created.micros() / 1000),
            ("timestamp-last-updated", entry.updated.micros() / 1000),
        ] {
            reply.bulk(name.as_bytes());
            reply.integer(integer(number));
        }
    }
    DONE
}
