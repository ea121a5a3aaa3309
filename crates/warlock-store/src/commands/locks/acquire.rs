//! `LOCK.ACQUIRE`: parses a request, and grants the lock or makes the request wait.

use smallvec::SmallVec;
use warlock_data::base::limits::{LOCK_NAME_MAX, LOCK_TTL_MS_MAX, NAMES_PER_CLAIM, OWNER_MAX};
use warlock_data::base::version::Feature;
use warlock_data::log::entry::User;
use warlock_keyspace::features::clients::blocked::{Wait, make_ready};
use warlock_keyspace::features::locks::{Acquired, Claim, Locks, SHARED, Word};
use warlock_resp::{Request, mutant};

use super::{WORK_PER_NAME, grant_values, parse_number, parse_ttl};
use crate::commands::args::Args;
use crate::commands::blocking::parse_milliseconds;
use crate::commands::spec::{CommandSpec, LockTarget, Renewal};
use crate::commands::step::Step;
use crate::commands::{Outcome, refuse};

const OPTIONS: [&str; 8] =
    ["PX", "SESSION", "SHARED", "PERMITS", "BLOCK", "QUEUE", "NOTIFY", "ALSO"];

/// How a lock request waits if it cannot be granted at once. Timeouts are in milliseconds; 0 is
/// none.
#[derive(Clone, Copy, Debug)]
enum Waiting {
    None,
    /// The client is blocked.
    Block(u64),
    /// The request is queued without a blocked client.
    Queue(u64),
}

pub(super) fn acquire(step: &mut Step<'_, '_, '_>) -> Outcome {
    let has_protocol = step.scope.shared.has(Feature::LockProtocol);
    let (mut claim, mut waiting, keys) = parse_claim(step.args(1), has_protocol)?;
    step.scope.work(WORK_PER_NAME * (claim.names.len() + keys.len()) as u64)?;
    (claim.since_ms, claim.user) = (step.scope.moment.log_ms(), step.scope.state().user);
    match (waiting, step.caller()) {
        (Waiting::Block(_), Some(caller)) => claim.client = Some(make_ready(step.scope, caller)),
        (Waiting::Block(_), None) => waiting = Waiting::None,
        (Waiting::Queue(_), _) if mutant!(WaitOutlastsLimit) => {}
        (Waiting::Queue(ms @ 1..), _) => claim.deadline_ms = Some(claim.since_ms + ms),
        (Waiting::Queue(_) | Waiting::None, _) => {}
    }
    let (session, may_wait) = (claim.session, !matches!(waiting, Waiting::None));
    match (Locks::with(step.scope, |locks| locks.grants().acquire(&mut claim, may_wait))?, waiting)
    {
        (Acquired::Token(token), _) if claim.has_longest_hold || !keys.is_empty() => {
            step.reply.array(2 + usize::from(!keys.is_empty()));
            step.reply.integer(token.cast_signed());
            step.reply.integer(claim.since_ms.cast_signed());
            if !keys.is_empty() {
                #[expect(clippy::disallowed_methods, reason = "it only writes the reply")]
                let keys = if step.reply.is_for_nobody() { &[] } else { &keys[..] };
                grant_values::read(step.scope, step.scope.state().user, keys).write(step.reply);
            }
        }
        (Acquired::Token(token), _) => step.reply.integer(token.cast_signed()),
        (Acquired::Waits(number), Waiting::Block(ms)) => {
            return step.block(Wait::for_grant(number, session, ms));
        }
        (Acquired::Waits(_), _) => {
            if let Some(session) = session.filter(|_| !keys.is_empty()) {
                let (db, events) = (step.scope.db, &mut step.scope.state_mut().events);
                events.note_grant_keys(session, &claim.owner, || {
                    grant_values::keys_to_keep(db, &keys)
                });
            }
            step.reply.simple("QUEUED");
        }
        (Acquired::Done, _) => step.reply.simple("DONE"),
        (Acquired::Nothing, _) => step.reply.null(),
    }
    Ok(())
}

/// A holder renews its lock by repeating its request, unless that has `HOLD`, `ONCE` or `READ`.
pub(super) fn renewal_by_repeat(request: Request<'_>) -> Renewal {
    match parse_claim(Args::new(request, 1), false) {
        Ok((_, Waiting::Block(_), _)) => Renewal::OrWait,
        Ok((_, Waiting::None | Waiting::Queue(_), _)) => Renewal::Possible,
        Err(_) => Renewal::Never,
    }
}

const USAGE: &str = "ERR syntax error: LOCK.ACQUIRE name owner [PX milliseconds] [SESSION id] \
                     [SHARED | PERMITS count] [BLOCK milliseconds | QUEUE milliseconds] [NOTIFY \
                     channel] [ALSO name ...]";

const WRONG_HOLD: &str = "ERR HOLD needs SESSION, and cannot be combined with PX or BLOCK";
const WRONG_READ: &str = "ERR READ needs SESSION, and cannot be combined with BLOCK";
const WRONG_ONCE: &str =
    "ERR ONCE needs SESSION, and cannot be combined with SHARED, PERMITS, ALSO or BLOCK";

/// Parses the lock request, how it waits, and the keys to read. `has_protocol` tells whether
/// `HOLD`, `ONCE` and `READ` exist.
fn parse_claim(mut args: Args<'_>, has_protocol: bool) -> Outcome<(Claim, Waiting, Vec<&[u8]>)> {
    let (mut names, owner) = (SmallVec::from_buf([args.next()?]), args.next()?);
    let (mut ttl_ms, mut session, mut permits, mut channel) = (None, None, None, None);
    let (mut waiting, mut hold_ms, mut period_ms, mut keys) = (None, None, None, Vec::new());
    while !args.is_empty() {
        let is_wrong = match () {
            () if args.takes("SHARED") => permits.replace(SHARED).is_some(),
            // All other options have a value.
            () if args.len() == 1 => true,
            () if args.takes("PX") => ttl_ms.replace(parse_ttl(args.next()?)?).is_some(),
            () if args.takes("SESSION") => session.replace(parse_number(args.next()?)?).is_some(),
            () if args.takes("PERMITS") => permits.replace(parse_permits(&mut args)?).is_some(),
            () if args.takes("BLOCK") => {
                waiting.replace(Waiting::Block(timeout(&mut args)?)).is_some()
            }
            () if args.takes("QUEUE") => {
                waiting.replace(Waiting::Queue(timeout(&mut args)?)).is_some()
            }
            () if has_protocol && args.takes("READ") => {
                keys.push(args.next()?);
                false
            }
            () if has_protocol && args.takes("HOLD") => {
                hold_ms.replace(parse_ttl(args.next()?)?).is_some()
            }
            () if has_protocol && args.takes("ONCE") => {
                period_ms.replace(parse_ttl(args.next()?)?).is_some()
            }
            () if args.takes("NOTIFY") => channel.replace(args.next()?).is_some(),
            () if args.takes("ALSO") => {
                names.extend(args.rest().take(NAMES_PER_CLAIM));
                break;
            }
            () => true,
        };
        if is_wrong {
            return refuse(USAGE);
        }
    }
    let is_streamed = session.is_some() && !matches!(waiting, Some(Waiting::Block(_)));
    let is_sole = permits.unwrap_or(1) == 1 && names.len() == 1;
    match () {
        () if hold_ms.is_some() && (!is_streamed || ttl_ms.is_some()) => refuse(WRONG_HOLD),
        () if period_ms.is_some() && !(is_streamed && is_sole) => refuse(WRONG_ONCE),
        () if !keys.is_empty() && !is_streamed => refuse(WRONG_READ),
        () => grant_values::check_keys(&keys),
    }?;
    check_request(&names, owner, channel, ttl_ms.is_some() || session.is_some())?;
    names.sort_unstable();
    names.dedup();
    let claim = Claim {
        owner: Word::from_slice(owner),
        names: names.into_iter().map(Word::from_slice).collect(),
        permits: permits.unwrap_or(1),
        ttl_ms: ttl_ms.or(hold_ms),
        session,
        channel: channel.map(<[u8]>::to_vec),
        since_ms: 0,
        deadline_ms: None,
        missing: None,
        client: None,
        user: User::ANONYMOUS,
        period_ms,
        has_longest_hold: hold_ms.is_some(),
    };
    Ok((claim, waiting.unwrap_or(Waiting::None), keys))
}

fn parse_permits(args: &mut Args<'_>) -> Outcome<u32> {
    Ok(u32::try_from(args.next_positive()?).unwrap_or(SHARED))
}

fn timeout(args: &mut Args<'_>) -> Outcome<u64> {
    Ok(parse_milliseconds(args.next()?)?.min(LOCK_TTL_MS_MAX))
}

/// Checks the arguments of `LOCK.ACQUIRE` against their limits.
#[inline]
fn check_request(names: &[&[u8]], owner: &[u8], channel: Option<&[u8]>, has_ttl: bool) -> Outcome {
    let is_option =
        |name: &&[u8]| OPTIONS.iter().any(|it| it.as_bytes().eq_ignore_ascii_case(name));
    refuse(if names[1..].iter().any(is_option) {
        "ERR an option behind ALSO would be the name of a lock: put all options before ALSO"
            .to_owned()
    } else if !has_ttl {
        "ERR a lock needs a time to live: add PX milliseconds or SESSION id".to_owned()
    } else if !(1..=OWNER_MAX).contains(&owner.len()) || !owner.iter().all(u8::is_ascii_graphic) {
        format!("ERR an owner has 1 to {OWNER_MAX} printable characters, and no spaces")
    } else if names.len() > NAMES_PER_CLAIM {
        format!("ERR at most {NAMES_PER_CLAIM} locks can be taken at once")
    } else if names.iter().chain(&channel).any(|name| name.len() > LOCK_NAME_MAX) {
        format!("ERR the name of a lock, or of its channel, has at most {LOCK_NAME_MAX} bytes")
    } else {
        return Ok(());
    })
}

/// The name of the lock for which a request would wait.
pub(crate) fn awaited_name<'r>(spec: &CommandSpec, request: Request<'r>) -> Option<&'r [u8]> {
    let name = request.arg(1).filter(|_| spec.routing.target == Some(LockTarget::Claim))?;
    let (_, waiting, _) = parse_claim(Args::new(request, 1), true).ok()?;
    (!matches!(waiting, Waiting::None)).then_some(name)
}
