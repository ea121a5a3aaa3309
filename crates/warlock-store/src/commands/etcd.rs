//! The commands through which the etcd API reaches its key space.

use warlock_data::access::{Account, Rights};
use warlock_data::base::error::Outcome;
use warlock_data::base::limits::ETCD_FIRST_WORDS_BYTES;
use warlock_data::base::pattern::Pattern;
use warlock_data::base::version::Feature;
use warlock_data::log::entry::User;
use warlock_keyspace::features::etcd::request::Operation;
use warlock_keyspace::features::etcd::{self, Space, Version, import, leases, transaction};
use warlock_keyspace::keyspace::events::Event;
use warlock_keyspace::keyspace::visibility::KeyVisibility;

use super::etcd_syntax::{has_verb, puts_nothing};
use super::spec::{CommandSpec, Extra, LockTarget, Renewal, hosted, read, rows, write};
use super::step::{Host, Step};
use super::{Args, SYNTAX, etcd_syntax, pubsub, refuse, reply_bytes, to_usize};

const SINCE: &str = "0.3.0";
const ALONE: &str = "noscript no_multi";
const GROWING: &str = "denyoom noscript no_multi";
const PER_KEY: &str = "O(log N) for each key that it concerns";

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    write("etcd.txn", -3, txn, GROWING, "etcd")
        .needs_no_room_if(puts_nothing)
        .requires(Extra::Etcd)
        .heavy_if(etcd_syntax::is_heavy)
        .docs(SINCE, PER_KEY, "Read and change etcd keys in one revision")
        .usage("<GET | PUT | DEL | IF> arg [arg ...]"),
    read("etcd.txn_ro", -3, txn, ALONE, "etcd")
        .requires(Extra::Etcd)
        .heavy_if(etcd_syntax::is_heavy)
        .docs(SINCE, PER_KEY, "Read etcd keys")
        .usage("<GET | IF> arg [arg ...]"),
    read("etcd.changes", -2, changes, ALONE, "etcd")
        .requires(Extra::Etcd)
        .docs(SINCE, PER_KEY, "Get a page of the changes of etcd keys, from a revision on")
        .usage("revision [KEY name [TO name]] [PREV] [COUNT count]"),
    write("etcd.subscribe", 1, |step| pubsub::listen(step, etcd::CHANNEL), ALONE, "etcd")
        .subscribes()
        .docs(SINCE, "O(1)", "Get an empty message when etcd keys have changed"),
    write("etcd.compact", 2, compact, ALONE, "etcd")
        .requires(Extra::AllKeys(Rights::WRITE))
        .light()
        .docs(SINCE, "O(1)", "Drop the history of etcd keys before a revision")
        .usage("revision"),
    hosted("etcd.lease", -3, lease, GROWING, "etcd")
        .targets(LockTarget::Lease)
        .renews(|request| if has_verb(request, "RENEW") { Renewal::Only } else { Renewal::Never })
        .needs_no_room_if(|request| !has_verb(request, "GRANT"))
        .heavy_if(|request| has_verb(request, "REVOKE"))
        .docs(SINCE, PER_KEY, "Begin, renew or end a lease of etcd keys")
        .usage("<GRANT lease seconds [FROM address] | RENEW lease | REVOKE lease>"),
    read("etcd.lease_ro", -2, describe_leases, ALONE, "etcd")
        .docs(SINCE, "O(N) for N leases or keys", "List the leases of etcd keys, or describe one")
        .usage("<LIST | TTL lease [KEYS] | LOCKS pattern [COUNT count] [WITHOWNERS]>"),
    read("etcd.login", 2, login, ALONE, "etcd")
        .light()
        .docs(SINCE, "O(1)", "Tell whether an etcd client with this user name has to log in")
        .usage("username"),
    write("etcd.import", -3, import_step, GROWING, "etcd")
        .needs_no_room_if(|request| !has_verb(request, "KEYS"))
        .requires(Extra::AllKeys(Rights::WRITE))
        .docs(SINCE, PER_KEY, "Take one step of an import of etcd keys")
        .usage("<BEGIN | KEYS | LEASE | END | ABORT> run [arg [arg ...]]"),
];

fn txn(step: &mut Step<'_, '_, '_>) -> Outcome {
    judge_categories(step)?;
    if !step.scope.shared.has(Feature::EtcdSizes) {
        etcd_syntax::check_length(step.request, ETCD_FIRST_WORDS_BYTES)?;
    }
    let operation = etcd_syntax::operation(step.request)?;
    if step.is_read && operation.any(|it| !matches!(it, Operation::Get(_))) {
        return refuse("ERR ETCD.TXN_RO changes nothing: use ETCD.TXN");
    }
    transaction::execute(step.scope, &operation, step.reply)
}

fn changes(step: &mut Step<'_, '_, '_>) -> Outcome {
    judge_categories(step)?;
    let (query, space) = (etcd_syntax::changes(step.request)?, Space::of(step.scope)?);
    step.scope.release()?;
    let (visibility, users) = (visibility(step), step.scope.asker().0.version);
    etcd::reply_changes(&space, &query, (&visibility, users), step.reply);
    Ok(())
}

fn compact(step: &mut Step<'_, '_, '_>) -> Outcome {
    judge_categories(step)?;
    let floor = step.integer(1)?;
    let revision = etcd::compact(step.scope, floor)?;
    step.reply_integer(revision)
}

/// Replies the id, the seconds to live and the revision.
fn lease(step: &mut Step<'_, '_, '_>, host: &mut dyn Host) -> Outcome {
    judge_categories(step)?;
    let has_addresses = step.scope.shared.has(Feature::EtcdLeaseAddresses);
    let (mut args, id) = (step.args(1), step.integer(2)?);
    let [id, ttl] = match step.request.len() {
        4 if args.takes("GRANT") => {
            step.integer(3).and_then(|it| leases::grant(step.scope, id, it, b""))?
        }
        6 if has_addresses && args.takes("GRANT") && step.args(4).takes("FROM") => {
            let (ttl, address) = (step.integer(3)?, step.arg(5));
            leases::grant(step.scope, id, ttl, address)?
        }
        3 if args.takes("RENEW") => {
            let space = Space::of(step.scope)?;
            [id, leases::renew(step.scope, &space, id)?]
        }
        3 if args.takes("REVOKE") => {
            let may_force = may_force(step, host);
            let audited = describe_revocation(step, id)?;
            leases::revoke(step.scope, id, may_force)?;
            if let Some(line) = audited {
                step.scope.state_mut().events.push(Event::Audited("ETCD.LEASE", line));
            }
            [id, 0]
        }
        _ => return Err(SYNTAX),
    };
    let revision = Space::of(step.scope)?.revision();
    step.reply.array(3);
    [id, ttl, revision].into_iter().try_for_each(|number| step.reply_integer(number))
}

/// The line for the audit trail, if the lease is that of another user and contends for a lock.
fn describe_revocation(step: &mut Step<'_, '_, '_>, id: i64) -> Outcome<Option<String>> {
    if !step.scope.shared.has(Feature::LockOverview) {
        return Ok(None);
    }
    let (space, (access, user)) = (Space::of(step.scope)?, step.scope.asker());
    let session = leases::session(step.scope, &space, id)?;
    let foreign = session.filter(|it| it.user.tenant() != user.tenant());
    Ok(foreign.and_then(|session| {
        let contender = space.contenders_of(id).flatten().next()?;
        let (name, owner) = (contender.name, space.owner_of(&contender, session.user, &access));
        let [name, owner] = [name, owner.as_bytes()].map(<[u8]>::escape_ascii);
        Some(format!("{owner} was revoked, and has left the etcd lock \"{name}\""))
    }))
}

/// Whether the user could force every lock and delete every key that a lease may hold.
fn may_force(step: &Step<'_, '_, '_>, host: &dyn Host) -> bool {
    let (access, user) = step.scope.asker();
    access.users.acting(user).is_ok_and(Account::has_all_keys)
        && host.allows(&access, user, &[b"lock.force", b"", b""])
}

fn describe_leases(step: &mut Step<'_, '_, '_>) -> Outcome {
    judge_categories(step)?;
    let (mut args, space) = (step.args(1), Space::of(step.scope)?);
    if args.takes("TTL") {
        let (id, has_keys) = (args.next_integer()?, args.takes("KEYS"));
        args.end().and_then(|()| describe_lease(step, &space, id, has_keys))
    } else if args.takes("LIST") {
        args.end().and_then(|()| list_leases(step, &space))
    } else if step.scope.shared.has(Feature::EtcdLockListing) && args.takes("LOCKS") {
        let pattern = Pattern::parse(args.next()?).ok_or("ERR the pattern is too slow to match")?;
        let most = if args.takes("COUNT") { to_usize(args.next_positive()?) } else { usize::MAX };
        let has_owners = step.scope.shared.has(Feature::EtcdOwners) && args.takes("WITHOWNERS");
        args.end().and_then(|()| list_locks(step, &space, &pattern, most, has_owners))
    } else {
        Err(SYNTAX)
    }
}

/// Replies the keys, the seconds that are left or -1, the whole time to live, and the revision.
fn describe_lease(step: &mut Step<'_, '_, '_>, space: &Space, id: i64, has_keys: bool) -> Outcome {
    let session = leases::session(step.scope, space, id)?;
    step.scope.release()?;
    let keys = Vec::from_iter(space.keys_of(id).take_while(|_| has_keys && session.is_some()));
    let (visibility, now_ms) = (visibility(step), step.scope.moment.now_ms());
    if !keys.iter().all(|key| visibility.shows(key)) {
        return refuse("NOPERM No permissions to access a key");
    }
    let [left, ttl] = session.map_or([-1, 0], |it| {
        [it.deadline_ms.saturating_sub(now_ms), it.ttl_ms].map(|ms| (ms / 1000).cast_signed())
    });
    step.reply.array(4);
    step.reply_array(&keys)?;
    [left, ttl, space.revision()].into_iter().try_for_each(|number| step.reply_integer(number))
}

/// Replies the ids and the revision. A user who may not read all keys sees only its own leases
/// (A5).
fn list_leases(step: &mut Step<'_, '_, '_>, space: &Space) -> Outcome {
    step.scope.release()?;
    let (viewer, mut ids) =
        (visibility(step).is_restricted().then(|| step.scope.asker().1), Vec::new());
    for id in space.lease_ids() {
        if viewer.is_none() || leases::session(step.scope, space, id)?.map(|it| it.user) == viewer {
            ids.push(id);
        }
        step.scope.release()?;
    }
    step.reply.array(2);
    step.reply.array(ids.len());
    ids.into_iter().chain([space.revision()]).try_for_each(|number| step.reply_integer(number))
}

/// Replies the first locks whose keys the user may read (A5). Each is its name and its contenders,
/// the holder first: the lease as `etcdctl` shows it, the revision, the milliseconds to live, and
/// the owner if it `has_owners`.
fn list_locks(
    step: &mut Step<'_, '_, '_>,
    space: &Space,
    pattern: &Pattern,
    most: usize,
    has_owners: bool,
) -> Outcome {
    step.scope.release()?;
    step.scope.work(space.leased_keys())?;
    let (all, visibility) = (space.contenders(), visibility(step));
    step.scope.work(all.iter().map(|it| pattern.cost(it.name)).sum())?;
    let queues = all.chunk_by(|one, next| one.name == next.name).filter(|queue| {
        pattern.matches(queue[0].name) && queue.iter().all(|it| visibility.shows(it.key))
    });
    let queues = Vec::from_iter(queues.take(most));
    let mut leases = Vec::new();
    for contender in queues.iter().copied().flatten() {
        let session = leases::session(step.scope, space, contender.lease)?;
        leases.push(session.map_or((0, None), |it| (it.deadline_ms, Some(it.user))));
        step.scope.release()?;
    }
    let (mut leases, now_ms) = (leases.into_iter(), step.scope.moment.now_ms());
    let (access, _) = step.scope.asker();
    step.reply.array(queues.len());
    for queue in queues {
        step.reply.array(2);
        step.reply.bulk(queue[0].name);
        step.reply.array(queue.len());
        for (contender, (deadline_ms, user)) in queue.iter().zip(&mut leases) {
            step.reply.array(3 + usize::from(has_owners));
            step.reply.bulk(format!("{:016x}", contender.lease).as_bytes());
            step.reply.integer(contender.created);
            step.reply.integer(deadline_ms.saturating_sub(now_ms).cast_signed());
            if has_owners {
                let owner = user.map(|user| space.owner_of(contender, user, &access));
                reply_bytes(owner.as_ref().map(String::as_bytes), step.reply);
            }
        }
    }
    Ok(())
}

fn login(step: &mut Step<'_, '_, '_>) -> Outcome {
    let users = &step.scope.asker().0.users;
    let is_needed = users.acting(User::ANONYMOUS).is_err() || users.named(step.arg(1)).is_some();
    step.reply_integer(is_needed.into())
}

fn import_step(step: &mut Step<'_, '_, '_>) -> Outcome {
    judge_categories(step)?;
    let (mut verb, run, mut args) = (step.args(1), step.integer(2)?, step.args(3));
    match args.len() {
        1 if verb.takes("BEGIN") => {
            let revision = import::begin(step.scope, run, args.next_integer()?)?;
            return step.reply_integer(revision);
        }
        2 if verb.takes("LEASE") => {
            import::add_lease(step.scope, run, args.next_integer()?, args.next_integer()?)?;
        }
        0 if verb.takes("END") => import::end(step.scope, run)?,
        0 if verb.takes("ABORT") => import::abort(step.scope, run)?,
        _ if verb.takes("KEYS") => import::add_keys(step.scope, run, &versions(args)?)?,
        _ => return Err(SYNTAX),
    }
    step.ok()
}

/// Parses keys whose fields are in the order of replies.
fn versions(mut args: Args<'_>) -> Outcome<Vec<Version<'_>>> {
    let mut versions = Vec::new();
    while !args.is_empty() {
        versions.push(Version {
            key: args.next()?.into(),
            value: args.next()?,
            created: args.next_integer()?,
            revision: args.next_integer()?,
            number: args.next_integer()?,
            lease: args.next_integer()?,
        });
    }
    Ok(versions)
}

/// The verdict depends on the feature version, which the general check of rights does not know.
fn judge_categories(step: &Step<'_, '_, '_>) -> Outcome {
    if step.scope.shared.has(Feature::EtcdCategories) {
        CommandSpec::judge_etcd(step.scope.asker(), step.request)?;
    }
    Ok(())
}

/// The keys that the selectors show which allow the command.
fn visibility(step: &Step<'_, '_, '_>) -> KeyVisibility {
    if step.scope.shared.has(Feature::EtcdCategories) {
        return CommandSpec::visible_etcd_keys(step.scope.asker(), step.request);
    }
    CommandSpec::visible_values(step.scope.asker(), step.scope.db, step.request)
}
