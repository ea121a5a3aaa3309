//! Judges what is not a plain command: directives of clients, transactions, and the waits and
//! subscriptions that outlast a change of users (A2 to A4).
//!
//! Each stands for a command, and needs the rights of that command.

use std::sync::Arc;

use warlock_data::access::{Access, Account, Act, Denial};
use warlock_data::base::error::FEED_DENIED;
use warlock_data::base::limits::CLIENTS;
use warlock_data::base::version::Feature;
use warlock_data::log::directive::Directive;
use warlock_data::log::entry::{Entries, User};
use warlock_data::log::transaction::{Part, Registration, Serial, Stop, Transaction};
use warlock_keyspace::features::clients::blocked::end_wait;
use warlock_keyspace::features::clients::subscriptions;
use warlock_keyspace::features::etcd;
use warlock_keyspace::features::locks::{Claim, Locks, WHOLE, withdraw_queued};
use warlock_keyspace::keyspace::Keyspace;
use warlock_keyspace::keyspace::clients::Client;
use warlock_keyspace::keyspace::clients::blocked::{Waiter, Wanted};
use warlock_keyspace::keyspace::clients::topics::Topic;
use warlock_keyspace::keyspace::refusals::Context;
use warlock_keyspace::keyspace::scope::Scope;
use warlock_keyspace::keyspace::shared::Shared;
use warlock_keyspace::keyspace::state::State;
use warlock_resp::{Request, RequestSpans, mutant};

use crate::commands::executor::CommandSet;
use crate::commands::judge::{judge_migration, judge_words};
use crate::commands::spec::{CommandSpec, Property, Wrapper};
use crate::commands::table::authorize_name;

/// Checks a directive that stands for a command of a client. Those of nodes need no right, and an
/// act names its own command.
pub(super) fn judge_directive(state: &State, directive: Directive<'_>) -> Result<(), Denial> {
    let judge = |db, words: &[&[u8]]| judge_words(&state.access, (state.user, db), words);
    match directive {
        Directive::Configure(_) => judge(0, &[b"config", b"set", b"", b""]),
        Directive::Track => judge(0, TRACKING),
        Directive::TimeOut(_) | Directive::Unblock(_) => judge(0, &[b"client", b"unblock", b""]),
        Directive::Watch(content) => Registration::decode(content)
            // The steps of a migration are judged.
            .filter(|it| it.ticket.connection != Transaction::MIGRATIONS.0)
            .map_or(Ok(()), |Registration { db, keys, .. }| {
                judge(db, &[&[&b"watch"[..]], &keys[..]].concat())
            }),
        Directive::Admin(_)
        | Directive::Evict(_)
        | Directive::Keep(_)
        | Directive::Run(_)
        | Directive::Drop(_)
        | Directive::Reset(_)
        | Directive::Limit(_)
        | Directive::Size(_)
        | Directive::Modules(_)
        | Directive::Cancel(_)
        | Directive::Resume(_)
        | Directive::Present
        | Directive::Relayed
        | Directive::Alive(_)
        | Directive::Awaited(_)
        | Directive::Overdue(_)
        | Directive::Absent(_)
        | Directive::Address(_)
        | Directive::Nothing => Ok(()),
    }
}

/// Checks `EXEC` and all commands of a transaction, each in its database, before any of them runs.
///
/// # Errors
/// The error reply.
pub(super) fn judge_transaction(
    scope: &mut Scope<'_>,
    known: &CommandSet,
    parts: &[Part<'_>],
) -> Result<(), String> {
    let (shared, state) = (scope.shared, scope.state_mut());
    if state.access.users.acting(state.user).is_ok_and(Account::is_unrestricted) {
        return Ok(());
    }
    judge_words(&state.access, (state.user, 0), &[b"exec"])
        .map_err(|denial| state.deny(&denial, Context::Transaction))?;
    let verdict = parts.iter().try_for_each(|part| {
        let Some((db, request)) = part.command() else { return judge_stop(state, part.stop()) };
        match known.check(shared, &request) {
            Ok(spec) => known.judge(state, (spec, &known_part(shared, spec, request)), db.into()),
            // It gets its own error, and does nothing.
            Err(_) => Ok(()),
        }
    });
    verdict.map_err(|denial| {
        state.deny(&denial, Context::Transaction);
        let reason = match denial {
            Denial::NoLogin | Denial::Command(_) => "execute the command or subcommand",
            Denial::Key(_) => "touch the specified keys",
            Denial::Channel(_) => "access one of the channels used as arguments",
            Denial::Database(_) => "access the database",
        };
        format!("{RULES_CHANGED} no permission to {reason}")
    })
}

/// The part of a request that the feature version knows: until version 7 is in force, without a
/// wrapped command that is new in it.
fn known_part<'r>(shared: &Shared, spec: &CommandSpec, request: Request<'r>) -> Request<'r> {
    if shared.has(Feature::LockProtocol) {
        return request;
    }
    let is_new =
        |it: &CommandSpec| it.wrapper == Some(Wrapper::Call) || it.has(Property::OpensStream);
    let unknown = spec.innermost(&request).filter(|(inner, _)| is_new(inner));
    request.part(0..request.len() - unknown.map_or(0, |(_, inner)| inner.len()))
}

/// Checks an act or a serial of a transaction. The client's node judges the other stops.
fn judge_stop(state: &State, stop: Option<Stop<'_>>) -> Result<(), Denial> {
    if let Some(Stop::Once(serial)) = stop {
        let allows_gaps = Serial::decode(serial).is_some_and(Serial::allows_gaps);
        let name = if allows_gaps { CommandSpec::CALL } else { CommandSpec::ONCE };
        return judge_words(&state.access, (state.user, 0), &[name.as_bytes()]);
    }
    let Some(Stop::Act(act)) = stop else { return Ok(()) };
    let Some(command) = Act::decode(act).and_then(|act| act.command) else { return Ok(()) };
    authorize_name(state.access.users.acting(state.user)?, &command)
}

/// Checks the keys of a [step of `MIGRATE`](Transaction::of_migration).
///
/// # Errors
/// The error reply.
pub(super) fn judge_migration_step(
    scope: &mut Scope<'_>,
    parts: &[Part<'_>],
) -> Result<(), String> {
    let state = scope.state_mut();
    let verdict = parts.iter().filter_map(Part::command).try_for_each(|(db, request)| {
        judge_migration(&state.access, (state.user, db), request.arg(1).unwrap_or_default())
    });
    verdict.map_err(|denial| state.deny(&denial, Context::TopLevel))
}

/// Ends the waits and subscriptions that the users `before` allowed and the present ones do not.
/// Nobody is served in between, so nothing that one of them gives up goes to another of them.
pub(super) fn revoke(keyspace: &mut Keyspace, before: &Access) {
    let access = Arc::clone(&keyspace.state.access);
    if access.users == before.users {
        return;
    }
    // These first, or the end of a wait could grant one of them its lock.
    withdraw_queued(keyspace, |it| judge_claim(&access, it.user, it).is_ok());
    if !mutant!(WaitSurvivesRevocation) {
        end_waits(keyspace, &access);
    }
    if !mutant!(SubscriptionSurvivesRevocation) {
        end_subscriptions(keyspace, &access);
    }
}

fn end_waits(keyspace: &mut Keyspace, access: &Access) {
    let waiters = keyspace.state.clients.blocked.all().collect::<Vec<_>>();
    for (client, waiter) in waiters {
        let mut scope = keyspace.scope(CLIENTS);
        if let Err(text) = judge_wait(&mut scope, access, &waiter) {
            end_wait(&mut scope, client, Some(&text));
        }
    }
}

/// # Errors
/// The error reply.
fn judge_wait(scope: &mut Scope<'_>, access: &Access, waiter: &Waiter) -> Result<(), String> {
    let mut spans = RequestSpans::default();
    let Some(Ok((head, request))) = Entries::new(&waiter.entry).next(&mut spans) else {
        return Ok(());
    };
    let verdict = match waiter.wanted {
        // Its command has had its effect.
        Wanted::Sweep { .. } => Ok(()),
        Wanted::Grant { number, .. } => stored_claim(scope, number)
            .map_or(Ok(()), |claim| judge_claim(access, head.user, &claim)),
        Wanted::Element | Wanted::Member | Wanted::Entry | Wanted::Delivery => {
            judge_words(access, (head.user, waiter.db), &request.args().collect::<Vec<_>>())
        }
    };
    let account = access.users.acting(head.user);
    verdict.map_err(|denial| match &account {
        Ok(account) => denial.reply(account.name()),
        Err(_) => LOGGED_OUT.to_owned(),
    })?;
    let feeds = &scope.state().feeds;
    let mut feeds = waiter.keys.iter().filter_map(|key| feeds.named(waiter.db.into(), key));
    match feeds.all(|it| account.as_ref().is_ok_and(|to| to.may_read_prefix(it.db, &it.prefix))) {
        true => Ok(()),
        false => Err(FEED_DENIED.to_owned()),
    }
}

fn stored_claim(scope: &mut Scope<'_>, number: u64) -> Option<Claim> {
    Locks::with(scope, |locks| locks.claims().get(number)).expect(WHOLE)
}

fn judge_claim(access: &Access, user: User, claim: &Claim) -> Result<(), Denial> {
    let mut words: Vec<&[u8]> = vec![b"lock.acquire", &claim.names[0], &claim.owner, b"PX", b"1"];
    words.extend(claim.channel.iter().flat_map(|channel| [&b"NOTIFY"[..], channel]));
    words.extend((claim.names.len() > 1).then_some(&b"ALSO"[..]));
    words.extend(claim.names[1..].iter().map(|name| &name[..]));
    judge_words(access, (user, 0), &words)
}

/// As in Redis, a client that loses one subscription loses its connection.
fn end_subscriptions(keyspace: &mut Keyspace, access: &Access) {
    let has_etcd = keyspace.shared.has(Feature::Etcd);
    let is_allowed = |user, topic, name: &[u8]| {
        let is_of_etcd = has_etcd && (topic, name) == (Topic::Channel, etcd::CHANNEL);
        let words = match topic {
            Topic::Channel => &[b"subscribe", name],
            Topic::Pattern => &[b"psubscribe", name],
            Topic::ShardChannel => &[b"ssubscribe", name],
            Topic::Keys => TRACKING,
        };
        judge_words(access, (user, 0), words).is_ok()
            || (is_of_etcd && judge_words(access, (user, 0), &[b"etcd.subscribe"]).is_ok())
    };
    let all = keyspace.state.clients.topics.all();
    let lost = all.filter(|(_, topic, name, user)| !is_allowed(*user, *topic, name));
    let mut clients: Vec<Client> = lost.map(|(client, ..)| client).collect();
    clients.dedup();
    for client in clients {
        subscriptions::dismiss(&mut keyspace.scope(CLIENTS), client, REVOKED);
    }
}

const TRACKING: &[&[u8]] = &[b"client", b"tracking", b"on"];

const RULES_CHANGED: &str = "NOPERM ACLs rules changed between the moment the transaction was \
                             accumulated and the EXEC call. This command is no longer allowed for \
                             the following reason:";
const LOGGED_OUT: &str = "NOPERM the client is no longer logged in as a user who is on: the \
                          command took nothing";
const REVOKED: &str = "its user has lost a right that its subscriptions need";
