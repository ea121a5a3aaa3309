//! Commands that show locks and sessions a page at a time. The work for a page is bounded.
//!
//! A reader holds no shard from one row to the next, so each row is of one moment and the page is
//! not. As with `SCAN`, the pages have everything that was there from the first to the last.

use warlock_data::access::{Access, Account};
use warlock_data::base::limits::{LOCK_PAGE_ROWS, LOCK_PAGE_WORK};
use warlock_data::base::pattern::Pattern;
use warlock_data::base::version::Feature;
use warlock_data::log::entry::User;
use warlock_keyspace::features::locks::{Claim, LINE, LinePart, Locks, MARK, SHARED, Session};
use warlock_keyspace::keyspace::visibility::KeyVisibility;
use warlock_resp::ReplyWriter;

use super::{left_ms, shown};
use crate::commands::scan::{
    CURSOR_END, CURSOR_MAX, CURSOR_SHIFT, PATTERN_TOO_LONG, PageEnd, begin_page, parse_cursor,
};
use crate::commands::spec::{CommandSpec, LockTarget, read, rows};
use crate::commands::step::Step;
use crate::commands::{
    Outcome, SYNTAX, parse_count, refuse, reply_bytes, reply_entry_number, reply_number, to_usize,
};

const SINCE: &str = "0.2.0";
const PAGE: &str = "O(1) for each call, O(N) for all N locks and sessions";

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    read("lock.scan", -2, scan_locks, "", "lock")
        .docs(SINCE, PAGE, "Incrementally iterate the locks, or those with the longest waits")
        .usage("cursor [MATCH pattern] [COUNT count] [WAITING | MARKED] [WITHINFO]"),
    read("lock.queue", -2, queue, "", "lock")
        .targets(LockTarget::Lock)
        .docs(SINCE, "O(log(N)) for N holders and waiters", "Describe some holders and waiters")
        .usage("name [LIMIT offset count]"),
    read("session.scan", -2, scan_sessions, "", "lock")
        .docs(SINCE, PAGE, "Incrementally iterate the sessions, the oldest first")
        .usage("cursor [COUNT count] [WITHINFO]"),
];

/// Rows of a page if the client does not say.
const COUNT: usize = 10;

/// Holders and waiters of a lock, or requests of a session, that `WITHINFO` describes.
const SAMPLE: usize = 3;

/// What a record costs that has to be decoded, against one whose key is only looked at.
const DECODED: u64 = 4;

#[derive(Debug, Default)]
struct Options {
    cursor: u64,
    count: usize,
    pattern: Option<Pattern>,
    is_by_wait: bool,
    /// It lists the names that have a mark, and not those that have claims.
    is_marked: bool,
    has_info: bool,
}

impl Options {
    fn parse(step: &Step<'_, '_, '_>, are_locks: bool) -> Outcome<Self> {
        let (mut args, has_marks) = (step.args(1), step.scope.shared.has(Feature::LockProtocol));
        let cursor = parse_cursor(args.next()?)?;
        let mut options = Self { cursor, count: COUNT, ..Self::default() };
        while !args.is_empty() {
            match () {
                () if args.takes("COUNT") => {
                    options.count = to_usize(args.next_positive()?).min(LOCK_PAGE_ROWS);
                }
                () if args.takes("WITHINFO") => options.has_info = true,
                () if are_locks && args.takes("WAITING") => options.is_by_wait = true,
                () if are_locks && has_marks && args.takes("MARKED") => options.is_marked = true,
                () if are_locks && args.takes("MATCH") => {
                    options.pattern = Some(Pattern::parse(args.next()?).ok_or(PATTERN_TOO_LONG)?);
                }
                () => return Err(SYNTAX),
            }
        }
        if options.is_marked && (options.is_by_wait || options.has_info) {
            return refuse("ERR MARKED excludes WAITING and WITHINFO: LOCK.INFO describes a mark");
        }
        Ok(options)
    }
}

/// The names of one page of `LOCK.SCAN`, while they are gathered.
#[derive(Debug)]
struct Names<'o> {
    options: &'o Options,
    visibility: &'o KeyVisibility,
    found: Vec<Vec<u8>>,
    work: u64,
}

impl Names<'_> {
    fn consider(&mut self, name: &[u8]) {
        let pattern = self.options.pattern.as_ref();
        self.work += pattern.map_or(0, |it| it.cost(name));
        if pattern.is_none_or(|it| it.matches(name)) && self.visibility.shows(name) {
            self.found.push(name.to_vec());
        }
    }

    const fn is_full(&self) -> bool {
        self.found.len() >= self.options.count || self.work >= LOCK_PAGE_WORK
    }

    /// Gathers names in the order of their hashes. Returns the cursor of the next page.
    fn by_hash(&mut self, locks: &mut Locks<'_, '_>) -> Outcome<u64> {
        if self.options.cursor > CURSOR_MAX {
            return Ok(CURSOR_END);
        }
        let (scope, from) = (&mut *locks.scope, self.options.cursor << CURSOR_SHIFT);
        let (mut end, kind) =
            (PageEnd::default(), if self.options.is_marked { MARK } else { LINE });
        for shard in scope.hasher.shard(from)..scope.shared.shards() {
            scope.lock(shard)?;
            for (hash, item) in scope.locked().some_of(shard, from) {
                if !end.admits(hash, item.key(), if self.is_full() { 0 } else { u64::MAX }) {
                    break;
                }
                self.work += 1;
                item.key().strip_prefix(&[kind]).inspect(|name| self.consider(name));
            }
            scope.release()?;
            if end.is_full() {
                break;
            }
        }
        Ok(end.cursor())
    }

    /// Gathers names in the order of their oldest waiters. A cursor is the number of a claim.
    fn by_wait(&mut self, locks: &mut Locks<'_, '_>) -> Outcome<u64> {
        let most = to_usize(LOCK_PAGE_WORK / DECODED) + 1;
        for number in locks.claims().waiting(self.options.cursor, most)? {
            if self.is_full() {
                return Ok(number);
            }
            self.work += DECODED;
            locks.queues().names_led_by(number)?.iter().for_each(|name| self.consider(name));
            locks.scope.release()?;
        }
        Ok(CURSOR_END)
    }
}

fn scan_locks(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (options, asker) = (Options::parse(step, true)?, step.scope.asker());
    let visibility = KeyVisibility::of_locks(asker.clone());
    let mut names =
        Names { options: &options, visibility: &visibility, found: Vec::new(), work: 0 };
    let gather = if options.is_by_wait { Names::by_wait } else { Names::by_hash };
    let next = Locks::with(step.scope, |locks| gather(&mut names, locks))?;
    step.scope.budget.charge(names.work);
    if !options.has_info {
        begin_page(next, names.found.len(), step.reply);
        names.found.iter().for_each(|name| step.reply.bulk(name));
        return Ok(());
    }
    let mut rows = Vec::new();
    for name in names.found {
        rows.push(Locks::with(step.scope, |locks| {
            LockRow::of(locks, name, (0, SAMPLE), &visibility)
        })?);
        step.scope.release()?;
    }
    rows.retain(|row| row.totals != [0; 2]);
    begin_page(next, rows.len(), step.reply);
    rows.iter().for_each(|row| row.write(&asker.0, step.reply));
    Ok(())
}

fn queue(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (name, mut args) = (step.arg(1).to_vec(), step.args(2));
    let (offset, count) = match args.takes("LIMIT") {
        true => (parse_count(args.next()?)?, to_usize(parse_count(args.next()?)?)),
        false => (0, usize::MAX),
    };
    args.end()?;
    let (part, asker) = ((offset, count.min(LOCK_PAGE_ROWS / 2)), step.scope.asker());
    let visibility = KeyVisibility::of_locks(asker.clone());
    let row = Locks::with(step.scope, |locks| LockRow::of(locks, name, part, &visibility))?;
    row.write(&asker.0, step.reply);
    Ok(())
}

/// A user with key patterns is shown only its own sessions (A5).
fn scan_sessions(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (options, asker) = (Options::parse(step, false)?, step.scope.asker());
    let (visibility, mut rows) = (KeyVisibility::of_locks(asker.clone()), Vec::new());
    let next = Locks::with(step.scope, |locks| -> Outcome<u64> {
        let most = to_usize(LOCK_PAGE_WORK / DECODED);
        let ids = locks.sessions().listed(options.cursor, most + 1)?;
        for (looked_at, id) in ids.into_iter().enumerate() {
            if rows.len() >= options.count || looked_at >= most {
                return Ok(id);
            }
            let session = locks.sessions().get(id)?;
            if let Some(session) =
                session.filter(|it| !visibility.is_restricted() || it.user == asker.1)
            {
                let sample = if options.has_info { SAMPLE } else { 0 };
                rows.push(SessionRow::of(locks, (id, session), sample, &visibility)?);
            }
            locks.scope.release()?;
        }
        Ok(CURSOR_END)
    })?;
    begin_page(next, rows.len(), step.reply);
    for row in &rows {
        match options.has_info {
            true => row.write(&asker.0, step.reply),
            false => step.reply.integer(row.id.cast_signed()),
        }
    }
    Ok(())
}

/// Some of the holders and waiters of a lock.
#[derive(Debug)]
struct LockRow {
    name: Vec<u8>,
    totals: [u64; 2],
    requests: [Vec<RequestRow>; 2],
}

impl LockRow {
    fn of(
        locks: &mut Locks<'_, '_>,
        name: Vec<u8>,
        (offset, most): (u64, usize),
        visibility: &KeyVisibility,
    ) -> Outcome<Self> {
        let parts = locks.queues().parts(&name, offset, most)?;
        let mut row = Self { name, totals: [0; 2], requests: Default::default() };
        for (side, LinePart { total, numbers }) in parts.into_iter().enumerate() {
            row.requests[side] = RequestRow::all(locks, &numbers, visibility)?;
            row.totals[side] = total - (numbers.len() - row.requests[side].len()) as u64;
        }
        Ok(row)
    }

    fn write(&self, access: &Access, reply: &mut ReplyWriter<'_>) {
        reply.map(5);
        reply.bulk(b"name");
        reply.bulk(&self.name);
        for (side, [count, list]) in
            [["holder-count", "holders"], ["waiter-count", "waiters"]].into_iter().enumerate()
        {
            reply_entry_number(count, self.totals[side], reply);
            reply.bulk(list.as_bytes());
            reply.array(self.requests[side].len());
            self.requests[side].iter().for_each(|it| it.write(access, reply));
        }
    }
}

/// A session, and some of its requests.
#[derive(Debug)]
struct SessionRow {
    id: u64,
    session: Session,
    now_ms: u64,
    total: u64,
    requests: Vec<RequestRow>,
}

impl SessionRow {
    fn of(
        locks: &mut Locks<'_, '_>,
        (id, session): (u64, Session),
        most: usize,
        visibility: &KeyVisibility,
    ) -> Outcome<Self> {
        let (total, numbers) =
            (locks.sessions().claim_count(id)?, locks.sessions().claims_of(id, most)?);
        let requests = RequestRow::all(locks, &numbers, visibility)?;
        Ok(Self { id, session, now_ms: locks.scope.moment.now_ms(), total, requests })
    }

    fn write(&self, access: &Access, reply: &mut ReplyWriter<'_>) {
        let Self { id, session, now_ms, total, requests } = self;
        reply.map(8);
        reply_entry_number("id", *id, reply);
        reply.bulk(b"name");
        reply.bulk(&session.name);
        write_user(session.user, access, reply);
        reply_entry_number("timeout", session.ttl_ms, reply);
        reply_entry_number("age", now_ms.saturating_sub(session.since_ms), reply);
        reply_entry_number("ttl", session.deadline_ms.saturating_sub(*now_ms), reply);
        reply_entry_number("lock-count", *total, reply);
        reply.bulk(b"locks");
        reply.array(requests.len());
        requests.iter().for_each(|it| it.write(access, reply));
    }
}

/// A claim, with only the names that the user may see.
#[derive(Debug)]
struct RequestRow {
    number: u64,
    claim: Claim,
    age_ms: u64,
    left_ms: Option<u64>,
}

impl RequestRow {
    /// Those of the claims with these numbers whose time is not up.
    fn all(
        locks: &mut Locks<'_, '_>,
        numbers: &[u64],
        visibility: &KeyVisibility,
    ) -> Outcome<Vec<Self>> {
        let mut rows = Vec::new();
        for &number in numbers {
            let Some(claim) = locks.claims().get(number)? else { continue };
            if locks.claims().lasts(number, &claim)?
                && let Some(claim) = shown(&claim, visibility)
            {
                let age_ms = locks.scope.moment.now_ms().saturating_sub(claim.since_ms);
                rows.push(Self { number, age_ms, left_ms: left_ms(locks, &claim)?, claim });
            }
        }
        Ok(rows)
    }

    fn write(&self, access: &Access, reply: &mut ReplyWriter<'_>) {
        let Self { number, claim, age_ms, left_ms } = self;
        let numbers = [
            ("token", claim.missing.is_none().then_some(*number)),
            ("permits", (claim.permits != SHARED).then_some(claim.permits.into())),
            ("session", claim.session),
            ("age", Some(*age_ms)),
            ("ttl", *left_ms),
            ("name-count", Some(claim.names.len() as u64)),
        ];
        reply.map(3 + numbers.len());
        reply.bulk(b"owner");
        reply.bulk(&claim.owner);
        write_user(claim.user, access, reply);
        for (name, number) in numbers {
            reply.bulk(name.as_bytes());
            reply_number(number, reply);
        }
        reply.bulk(b"first-name");
        reply.bulk(&claim.names[0]);
    }
}

/// Writes the entry `user`, which is nil if that user was deleted.
pub(super) fn write_user(user: User, access: &Access, reply: &mut ReplyWriter<'_>) {
    let name = match user {
        User::ANONYMOUS => Some(Account::DEFAULT_NAME),
        user => access.users.numbered(user).map(Account::name),
    };
    reply.bulk(b"user");
    reply_bytes(name.map(str::as_bytes), reply);
}
