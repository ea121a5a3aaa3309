//! The options of `HELLO` by which the gateway shares tokens and tickets with the other nodes.
//!
//! No other connection has them, and the gateway passes no `HELLO` of its clients on.
//!
//! | option | effect |
//! |---|---|
//! | `BEARER bearer` | Logs in as the bearer that `FIND` has returned. |
//! | `ISSUE key TOKEN\|TICKET\|EXTENSIBLE milliseconds` | Makes a pass for the present login. |
//! | `FIND key` | Returns user, stamp, bearer with and without its token, token, life and term. |
//! | `EXTEND key milliseconds` | Gives a token a new life, and returns whether it was there. |
//! | `END key` | Ends a pass, and returns whether it was there. |
//! | `CHECK` | Returns `OK` if the present caller of a shared link is logged in. |
//! | `LESSEE lease` | Returns a bearer that may renew an etcd lease; empty if that has ended. |

use warlock_paxos::LogTime;
use warlock_store::access::{Act, Basis, Bearer, Change, PassChange, PassKey, Term};
use warlock_store::{CommandError, Lessee, Reader};

use super::call::{Call, DONE, Next, Outcome, SYNTAX, integer};
use super::login::{UNLEARNED, lags};
use crate::api::replies::NO_MASTER;
use crate::client::state::login::Bar;
use crate::limits::FIRST_MASTER_AWAITED;

const ENDED: &str = Bar::Ended.text();

/// Whether a word of `HELLO` is one of these options. Their verdicts wait like a login (A2).
pub(super) fn is_option(word: &[u8]) -> bool {
    matches!(word, b"BEARER" | b"ISSUE" | b"FIND" | b"EXTEND" | b"END" | b"CHECK" | b"LESSEE")
}

/// Logs in with the next argument.
pub(super) fn log_in(call: &mut Call<'_>) -> Result<(), CommandError> {
    let bearer = Bearer::decode(call.args.next()?).ok_or(SYNTAX)?;
    if !is_valid(&bearer, call) {
        return Err(refusal(call));
    }
    let state = &mut *call.connection;
    state.login.log_in_as(bearer, state.has_proof, call.node.now);
    state.publish_new_login(&call.node.shared.logins, call.node.now);
    Ok(())
}

/// Carries out any option but `BEARER`, in place of the greeting.
pub(super) fn run(option: &[u8], call: &mut Call<'_>) -> Outcome {
    if option == b"LESSEE" {
        return find_lessee(call);
    } else if option == b"CHECK" {
        return check(call);
    }
    let key: PassKey = call.args.next()?.try_into().map_err(|_| SYNTAX)?;
    let change = match option {
        b"FIND" => return find(&key, call),
        b"END" => PassChange::End(key),
        b"EXTEND" => PassChange::Extend { key, ttl_ms: milliseconds(call)? },
        _ => {
            let login = &call.connection.login;
            let mut bearer = login.bearer().filter(|_| login.bar().is_none()).ok_or(ENDED)?;
            let (kind, ttl_ms) = (call.args.next()?, milliseconds(call)?);
            if kind != b"TICKET" {
                bearer.token = Some(key);
            }
            match kind == b"EXTENSIBLE" {
                true => PassChange::IssueExtensible { key, bearer, ttl_ms },
                false => PassChange::Issue { key, bearer, ttl_ms },
            }
        }
    };
    if call.node.status().master.is_none() || call.node.shared.is_below_floor() {
        return Err(NO_MASTER.into());
    }
    let act = Act { address: address_of(call), ..Act::of_node("", vec![Change::Pass(change)]) };
    Ok(Next::Act(Box::new(act)))
}

/// The IP address of the client, as the state keeps it for the renewals of leases.
fn address_of(call: &Call<'_>) -> String {
    call.connection.client.peer().ip().to_canonical().to_string()
}

fn check(call: &mut Call<'_>) -> Outcome {
    match call.connection.login.bar() {
        None => call.ok(),
        Some(Bar::Ended) => Err(refusal(call)),
        Some(bar @ (Bar::NoLogin | Bar::Protected | Bar::NoTls)) => Err(bar.text().into()),
    }
}

fn find(key: &PassKey, call: &mut Call<'_>) -> Outcome {
    let (shared, access) = (call.node.shared, call.connection.login.access());
    // A node that has just become ready may not have heard the cluster's date yet.
    let own_date =
        || call.connection.has_proof.then(|| call.node.front.surroundings.wall().micros());
    let cluster_date = shared.log_clock.at(call.node.now).map(LogTime::date_micros);
    let date_us = cluster_date.or_else(own_date);
    let left_ms = |key: &PassKey| {
        Some(shared.store.security().pass(key)?.expires_us.checked_sub(date_us?)? / 1000)
    };
    let bearer = shared.store.security().pass(key).map(|pass| pass.bearer);
    let bearer = bearer.filter(|it| is_valid(it, call)).ok_or_else(|| refusal(call))?;
    let name = access.users.acting(bearer.user).map_err(|_| refusal(call))?.name().to_owned();
    let token_ms = left_ms(key).and_then(|_| bearer.token.as_ref().map_or(Some(0), left_ms));
    // Only the cluster's date shows that a pass has expired.
    let token_ms =
        token_ms.ok_or_else(|| cluster_date.map_or(UNLEARNED.into(), |_| refusal(call)))?;
    let stamp = format!("{}.{}", bearer.user.0, bearer.times_off);
    let token = bearer.token.as_ref().map_or(&[][..], |key| key);
    let lasting = Bearer { token: None, ..bearer }.encode();
    call.reply.array(7);
    for word in [name.as_bytes(), stamp.as_bytes(), &bearer.encode(), &lasting, token] {
        call.reply.bulk(word);
    }
    call.reply.integer(integer(token_ms));
    call.reply.integer(
        shared.store.security().pass(key).is_some_and(|it| it.term == Term::Extended).into(),
    );
    DONE
}

/// The exception to A6: `etcd grpc-proxy` renews the leases of its clients without their tokens.
fn find_lessee(call: &mut Call<'_>) -> Outcome {
    let address = address_of(call);
    let lessee =
        call.node.shared.store.etcd().lessee(call.args.next_integer()?, address.as_bytes());
    match lessee.ok_or(UNLEARNED)? {
        Lessee::User(user) => {
            let account = call.connection.login.access().users.acting(user);
            let times_off = account.map_err(|_| refusal(call))?.times_off();
            call.bulk(Bearer { user, times_off, basis: Basis::LeaseAddress, token: None }.encode())
        }
        Lessee::Other => Err(refusal(call)),
        // This node may not have heard of the grant.
        Lessee::Nobody if !call.connection.has_proof => Err(NO_MASTER.into()),
        Lessee::Nobody => call.bulk(""),
    }
}

fn milliseconds(call: &mut Call<'_>) -> Result<u32, CommandError> {
    u32::try_from(call.args.next_integer()?).map_err(|_| SYNTAX)
}

/// A client throws its token away when it is told that it has ended, so a node that may be wrong
/// about that has it try again.
fn refusal(call: &Call<'_>) -> CommandError {
    let is_starting = call.node.now.since(call.node.front.identity.started) < FIRST_MASTER_AWAITED;
    let has_heard_master =
        call.connection.has_proof || call.node.shared.log_clock.at(call.node.now).is_some();
    if lags(call) || (is_starting && !has_heard_master) {
        return UNLEARNED.into();
    }
    ENDED.into()
}

fn is_valid(bearer: &Bearer, call: &Call<'_>) -> bool {
    let store: &Reader = &call.node.shared.store;
    bearer.is_backed_by(call.connection.login.access())
        && bearer.token.is_none_or(|key| store.security().pass(&key).is_some())
}
