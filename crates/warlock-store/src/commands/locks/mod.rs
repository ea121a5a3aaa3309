//! Commands on native locks. `docs/using/locks.md` tells users what they promise.

mod acquire;
mod chains;
mod etcd_locks;
pub(crate) mod grant_values;
pub(crate) mod listing;
mod marks;
pub(crate) mod pages;
pub(crate) mod release;
mod rows;
pub(crate) mod sessions;

use warlock_data::base::limits::{LOCK_TTL_MS_MAX, LOCK_WORK_UNBLOCKED, LOGGED_LENGTH};
use warlock_data::base::pattern::Pattern;
use warlock_data::base::version::Feature;
use warlock_data::log::entry::User;
use warlock_keyspace::features::clients::blocked::{BlockMode, Wait, make_ready};
use warlock_keyspace::features::locks::{Claim, Locks, SHARED, Word};
use warlock_keyspace::keyspace::events::Event;
use warlock_keyspace::keyspace::visibility::KeyVisibility;
use warlock_resp::{ReplyWriter, mutant};

pub(crate) use self::acquire::awaited_name;
use self::acquire::{acquire, renewal_by_repeat};
use super::step::{Host, Step};
use super::{CommandError, Outcome, SYNTAX, parse_integer, refuse, reply_bytes, reply_number};
use crate::commands::spec::{
    Class, CommandSpec, Extra, Group, Listed, LockList, LockTarget, Offered, Property, Renewal,
    Wrapper, hosted, read, rows, write,
};

pub(super) const SINCE: &str = "0.1.0";
pub(super) const LOGARITHMIC: &str = "O(log(N)) for N locks and sessions";
const CLAIMS: &str = "O(N) for N holders and waiters";

/// What a name costs beside its items, in elements.
const WORK_PER_NAME: u64 = 50;

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    write("lock.acquire", -3, acquire, "fast", "lock")
        .targets(LockTarget::Claim)
        .renews(renewal_by_repeat)
        .requires(Extra::Lock)
        .waits("BLOCK")
        .docs(SINCE, LOGARITHMIC, "Take a lock, and get its fencing token")
        .usage(
            "name owner [PX milliseconds] [SESSION session-id] [SHARED | PERMITS count] [BLOCK \
             timeout | QUEUE timeout] [HOLD milliseconds] [ONCE milliseconds] [READ key [READ key \
             ...]] [NOTIFY channel] [ALSO name [name ...]]",
        ),
    write("lock.extend", 4, extend, "fast", "lock")
        .targets(LockTarget::Lock)
        .renews(|_| Renewal::Only)
        .docs(SINCE, LOGARITHMIC, "Keep a lock for at least so long from now")
        .usage("name token milliseconds"),
    write("lock.release", -3, release::release, "fast", "lock")
        .targets(LockTarget::Lock)
        .docs(SINCE, LOGARITHMIC, "Give a lock back")
        .usage("name token [SESSION session-id] [OVERDUE] [REASON text]"),
    write("lock.cancel", 3, cancel, "fast", "lock")
        .targets(LockTarget::Lock)
        .docs(SINCE, LOGARITHMIC, "Stop waiting for a lock, or get the token if it is granted")
        .usage("name owner"),
    write("lock.force", -3, force, "admin", "lock")
        .with(Property::Audited)
        .targets(LockTarget::Lock)
        .judged_as("", "write")
        .categories("admin dangerous")
        .sweeps()
        .offered(Offered::Lock)
        .docs(SINCE, CLAIMS, "Take a lock from all who hold it, or from one, and log why")
        .usage("name reason [ETCD] [TOKEN token | MARK]"),
    hosted("lock.guard", -4, guard, "noscript", "lock")
        .targets(LockTarget::Lock)
        .wraps(Wrapper::Guard)
        .docs(SINCE, "That of the command", "Execute a command only while a token holds a lock")
        .usage("name token command [arg [arg ...]]"),
    read("lock.check", 3, check_token, "fast", "lock")
        .targets(LockTarget::Lock)
        .docs(SINCE, "O(1)", "Find out whether a token holds a lock, and for how long")
        .usage("name token"),
    read("lock.info", 2, info, "", "lock")
        .targets(LockTarget::Lock)
        .offered(Offered::Lock)
        .docs(SINCE, CLAIMS, "Describe who holds a lock, and who waits")
        .usage("name"),
    read("lock.list", -1, list, "", "lock")
        .lists(Listed::Locks(LockList::Names))
        .docs(SINCE, "O(N) for N locks and sessions", "List the locks that are held or waited for")
        .usage("[pattern]"),
];

fn extend(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (ms, (token, mut claim)) = (parse_ttl(step.arg(3))?, held(step)?);
    Locks::with(step.scope, |locks| {
        locks.rights().require_own_claim(&claim)?;
        require_all_names(locks, "lock.extend", &claim)?;
        locks.grants().extend(token, &mut claim, ms)
    })?;
    step.ok()
}

fn cancel(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (name, owner) = (step.arg(1), step.arg(2));
    let token = Locks::with(step.scope, |locks| -> Outcome<Option<u64>> {
        if let Some((number, claim)) = locks.queues().claim_of(name, owner)? {
            if claim.user != User::ANONYMOUS && locks.claims().lasts(number, &claim)? {
                locks.rights().require_own_claim(&claim)?;
            }
            if let Err(denial) = require_all_names(locks, "lock.cancel", &claim)
                && locks.claims().lasts(number, &claim)?
            {
                return Err(denial);
            }
            if claim.missing.is_none() && locks.claims().lasts(number, &claim)? {
                return Ok(Some(number));
            }
            locks.grants().withdraw(number, &claim)?;
        }
        // Also if there is no claim: the request may not have come yet.
        locks.endings().note(name, owner)?;
        Ok(None)
    })?;
    reply_number(token, step.reply);
    Ok(())
}

fn force(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (name, reason) = (step.arg(1), step.arg(2));
    if reason.is_empty() || reason.len() > LOGGED_LENGTH {
        return refuse(format!("ERR say why, in 1 to {LOGGED_LENGTH} bytes: the log will have it"));
    }
    let mut args = step.args(3);
    if step.scope.shared.has(Feature::LockProtocol) && args.takes("MARK") {
        return args.end().and_then(|()| marks::clear(step, name, reason));
    }
    let is_etcd = step.scope.shared.has(Feature::LockOverview) && args.takes("ETCD");
    let token = if args.takes("TOKEN") { Some(parse_number(args.next()?)?) } else { None };
    args.end()?;
    if is_etcd {
        let lease = sweeping(step, |locks| etcd_locks::force(locks, (name, reason), token))?;
        let sweep = lease.and_then(|(session, is_gone)| (!is_gone).then_some(session));
        return count_after(step, sweep, lease.is_some().into());
    }
    let (holders, sweep) = if let Some(token) = token {
        let claim = held_by(step, token)?;
        Locks::with(step.scope, |locks| {
            require_all_names(locks, "lock.force", &claim)?;
            locks.note_forcing(name, reason);
            locks.grants().force(token, &claim)
        })?;
        (vec![(token, claim)], None)
    } else {
        let [holders, _] = Locks::with(step.scope, |locks| claims(locks, name))?;
        let sweep = sweeping(step, |locks| {
            holders.iter().try_for_each(|it| require_all_names(locks, "lock.force", &it.1))?;
            if !holders.is_empty() {
                locks.note_forcing(name, reason);
            }
            locks.sweeps().force(name, &holders)
        })?;
        (holders, sweep)
    };
    if let Some((token, claim)) = holders.first() {
        let [name, owner, reason] = [name, &claim.owner, reason].map(<[u8]>::escape_ascii);
        let others = match holders.len() - 1 {
            0 => String::new(),
            others => format!(" and {others} others"),
        };
        let line =
            format!("lock \"{name}\" was taken from {owner} (token {token}){others}: {reason}");
        step.scope.state_mut().events.push(Event::Audited("LOCK.FORCE", line));
    }
    count_after(step, sweep, holders.len())
}

/// A command names one lock, but acts on the whole claim. Unless the claim is the user's own, the
/// user must therefore be allowed to run `command` for each of its names (A6).
fn require_all_names(locks: &mut Locks<'_, '_>, command: &str, claim: &Claim) -> Outcome {
    const FOREIGN_NAMES: CommandError = CommandError::refused(
        "NOPERM this lock was requested together with one that this user has no right to: log in \
         as a user who has the right to all of them",
    );
    if claim.names.len() == 1
        || locks.rights().has_made(claim)
        || !locks.scope.shared.has(Feature::WholeClaimRights)
    {
        return Ok(());
    }
    let who = (&*locks.scope.state().access, locks.user());
    let is_allowed = |name: &Word| CommandSpec::is_allowed_on_lock(who, command, name);
    claim.names.iter().all(is_allowed).then_some(()).ok_or(FOREIGN_NAMES)
}

/// Does the first step of work on many claims.
pub(super) fn sweeping<T>(
    step: &mut Step<'_, '_, '_>,
    act: impl FnOnce(&mut Locks<'_, '_>) -> T,
) -> T {
    let may_wait = step.caller().is_some();
    Locks::with(step.scope, |locks| {
        if !may_wait {
            locks.allow(LOCK_WORK_UNBLOCKED);
        }
        act(locks)
    })
}

/// Replies a count: at the end of the sweep with this number, if the client can wait for that.
pub(super) fn count_after(
    step: &mut Step<'_, '_, '_>,
    sweep: Option<u64>,
    count: usize,
) -> Outcome {
    let Some((number, caller)) = sweep.zip(step.caller()) else { return step.count(count) };
    let client = make_ready(step.scope, caller);
    Locks::with(step.scope, |locks| locks.sweeps().add_waiter(number, client))?;
    step.block(Wait::for_sweep(number, i64::try_from(count).unwrap_or(i64::MAX)))
}

fn guard(step: &mut Step<'_, '_, '_>, host: &mut dyn Host) -> Outcome {
    parse_number(step.arg(2))?;
    let request = Wrapper::Guard.inner(step.request);
    let spec = host.check(step.scope.shared, &request);
    let spec = spec.map_err(|text| CommandError::Refused(text.into()))?;
    let is_on_data = !matches!(spec.class_of(&request), Class::Connection(_));
    // A guard around a command that the table lacks is judged when it runs.
    let wraps_known = spec.wrapped(&request).is_some_and(|inner| host.is_built_in(inner.name()));
    let wraps = wraps_known || spec.is_exactly_once();
    let listens = spec.is_subscription() || spec.has(Property::OpensStream);
    if !is_on_data || listens || wraps || spec.group == Group::Etcd {
        return refuse("ERR only a command on data, or a script, can be guarded");
    }
    require_token(step)?;
    (step.request, step.block_mode) = (request, BlockMode::Never);
    host.run(step, spec);
    Ok(())
}

/// Refuses a `LOCK.GUARD` whose token does not hold the lock.
#[inline]
pub(crate) fn require_token(step: &mut Step<'_, '_, '_>) -> Outcome {
    if mutant!(GuardAsksNothing) { Ok(()) } else { held(step).map(drop) }
}

fn check_token(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (_, claim) = held(step)?;
    let left_ms = Locks::with(step.scope, |locks| left_ms(locks, &claim))?;
    reply_number(left_ms, step.reply);
    Ok(())
}

fn info(step: &mut Step<'_, '_, '_>) -> Outcome {
    let name = step.arg(1);
    let [holders, waiters] = Locks::with(step.scope, |locks| claims(locks, name))?;
    // In the log, the command waits until the blocked client has its lock.
    let is_offered = |(_, claim): &(u64, Claim)| claim.missing == Some(0) && claim.client.is_some();
    if step.scope.is_outside_log()
        && step.scope.shared.has(Feature::Postponement)
        && waiters.iter().any(is_offered)
    {
        return Err(CommandError::Undecided);
    }
    let mark = Locks::with(step.scope, |locks| marks::current(locks, name))?;
    step.reply.map(2 + usize::from(mark.is_some()));
    step.reply.bulk(b"holders");
    describe(step, &holders)?;
    step.reply.bulk(b"waiters");
    describe(step, &waiters)?;
    if let Some(mark) = mark {
        step.reply.bulk(b"mark");
        marks::describe(step, &mark);
    }
    Ok(())
}

fn list(step: &mut Step<'_, '_, '_>) -> Outcome {
    let mut args = step.args(1);
    let pattern = Pattern::parse(args.next().unwrap_or(b"*")).ok_or(SYNTAX)?;
    args.end()?;
    let visibility = KeyVisibility::of_locks(step.scope.asker());
    let mut names = Locks::with(step.scope, |locks| locks.queues().names())?;
    names.retain(|name| visibility.shows(name));
    step.reply_matching(names, &pattern)
}

/// The token that a command names behind a lock, with its claim, if it holds that lock.
#[inline]
fn held(step: &mut Step<'_, '_, '_>) -> Outcome<(u64, Claim)> {
    let token = parse_number(step.arg(2))?;
    held_by(step, token).map(|claim| (token, claim))
}

/// The claim of a token, if it holds the lock that the command names.
#[inline]
fn held_by(step: &mut Step<'_, '_, '_>, token: u64) -> Outcome<Claim> {
    let name = step.arg(1);
    step.scope.work(WORK_PER_NAME)?;
    Locks::with(step.scope, |locks| match locks.claims().get(token)? {
        Some(claim) if holds(locks, (token, &claim), name)? => Ok(claim),
        Some(_) | None => {
            let holder = describe_holder(locks, name)?;
            refuse(format!("FENCED token {token} does not hold the lock; {holder}"))
        }
    })
}

fn holds(locks: &mut Locks<'_, '_>, (token, claim): (u64, &Claim), name: &[u8]) -> Outcome<bool> {
    let is_granted = claim.missing.is_none() && claim.names.iter().any(|it| **it == *name);
    Ok(is_granted && locks.claims().lasts(token, claim)?)
}

#[cold]
fn describe_holder(locks: &mut Locks<'_, '_>, name: &[u8]) -> Outcome<String> {
    const LOOKED_AT: usize = 16;
    for token in locks.queues().numbers(name, LOOKED_AT)? {
        if let Some(claim) = locks.claims().get(token)?
            && holds(locks, (token, &claim), name)?
        {
            return Ok(format!("{} does, with token {token}", claim.owner.escape_ascii()));
        }
    }
    Ok("nobody does".to_owned())
}

/// The holders and the waiters of a lock, each list sorted by claim number.
fn claims(locks: &mut Locks<'_, '_>, name: &[u8]) -> Outcome<[Vec<(u64, Claim)>; 2]> {
    let mut numbers = locks.queues().numbers(name, usize::MAX)?;
    numbers.sort_unstable();
    let (holders, waiters) =
        lasting(locks, numbers)?.into_iter().partition(|it| it.1.missing.is_none());
    Ok([holders, waiters])
}

/// The claims with these numbers whose time is not up.
pub(super) fn lasting(locks: &mut Locks<'_, '_>, numbers: Vec<u64>) -> Outcome<Vec<(u64, Claim)>> {
    let mut claims = Vec::new();
    for number in numbers {
        let Some(claim) = locks.claims().get(number)? else { continue };
        if locks.claims().lasts(number, &claim)? {
            claims.push((number, claim));
        }
    }
    Ok(claims)
}

pub(super) fn describe(step: &mut Step<'_, '_, '_>, claims: &[(u64, Claim)]) -> Outcome {
    let visibility = KeyVisibility::of_locks(step.scope.asker());
    let claims =
        claims.iter().filter_map(|(number, claim)| Some((number, shown(claim, &visibility)?)));
    let claims: Vec<_> = claims.collect();
    step.reply.array(claims.len());
    for (number, claim) in &claims {
        step.scope.work_on(claim.names.iter().map(Word::as_slice), 4)?;
        let left_ms = Locks::with(step.scope, |locks| left_ms(locks, claim))?;
        begin_claim((**number, claim), left_ms, step.scope.moment.now_ms(), step.reply);
        step.reply_array(&claim.names)?;
    }
    Ok(())
}

/// A claim with only the names that the user may see, if any is (A5).
pub(super) fn shown(claim: &Claim, visibility: &KeyVisibility) -> Option<Claim> {
    let mut claim = claim.clone();
    claim.names.retain(|name| visibility.shows(name));
    (!claim.names.is_empty()).then_some(claim)
}

/// Writes the description of a claim, up to the array of its names.
pub(super) fn begin_claim(
    (number, claim): (u64, &Claim),
    left_ms: Option<u64>,
    now_ms: u64,
    reply: &mut ReplyWriter<'_>,
) {
    let numbers = [
        ("token", claim.missing.is_none().then_some(number)),
        ("permits", (claim.permits != SHARED).then_some(claim.permits.into())),
        ("session", claim.session),
        ("age", Some(now_ms.saturating_sub(claim.since_ms))),
        ("ttl", left_ms),
    ];
    reply.map(2 + numbers.len());
    reply.bulk(b"owner");
    reply_bytes(Some(&claim.owner), reply);
    for (name, number) in numbers {
        reply.bulk(name.as_bytes());
        reply_number(number, reply);
    }
    reply.bulk(b"names");
}

pub(super) fn left_ms(locks: &mut Locks<'_, '_>, claim: &Claim) -> Outcome<Option<u64>> {
    Ok(locks
        .claims()
        .end_ms(claim)?
        .map(|end_ms| end_ms.saturating_sub(locks.scope.moment.now_ms())))
}

/// A token, or the number of a session.
pub(super) fn parse_number(word: &[u8]) -> Outcome<u64> {
    const NO_NUMBER: &str = "ERR a token is the number that LOCK.ACQUIRE has returned, and a \
                             session that of SESSION.OPEN";
    super::parse_count(word).map_err(|_| CommandError::refused(NO_NUMBER))
}

/// A time to live in milliseconds.
pub(super) fn parse_ttl(word: &[u8]) -> Outcome<u64> {
    let ms = u64::try_from(parse_integer(word)?).ok();
    ms.filter(|ms| (1..=LOCK_TTL_MS_MAX).contains(ms)).ok_or(CommandError::ExpireTime)
}
