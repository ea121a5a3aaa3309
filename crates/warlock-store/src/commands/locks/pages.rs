//! Commands that show locks and sessions a page at a time. The work for a page is bounded.
//!
//! A reader holds no shard from one row to the next, so each row is of one moment and the page is
//! not. As with `SCAN`, the pages have everything that was there from the first to the last.

use warlock_data::access::Access;
use warlock_data::base::limits::{LOCK_PAGE_ROWS, LOCK_PAGE_WORK};
use warlock_data::base::pattern::Pattern;
use warlock_data::base::version::Feature;
use warlock_keyspace::features::etcd::LeasedPlace;
use warlock_keyspace::features::locks::{LINE, Locks, MARK, Session};
use warlock_keyspace::keyspace::visibility::KeyVisibility;
use warlock_resp::ReplyWriter;

use super::chains::{Chain, Chains};
use super::etcd_locks::EtcdLocks;
use super::rows::{LockRow, RequestRow, write_user};
use crate::commands::scan::{
    CURSOR_END, CURSOR_MAX, CURSOR_SHIFT, PATTERN_TOO_LONG, PageEnd, begin_page, parse_cursor,
};
use crate::commands::spec::{CommandSpec, LockTarget, read, rows};
use crate::commands::step::Step;
use crate::commands::{Outcome, SYNTAX, parse_count, refuse, reply_entry_number, to_usize};

const SINCE: &str = "0.2.0";
const PAGE: &str = "O(1) for each call, O(N) for all N locks and sessions";

pub(crate) const COMMANDS: &[CommandSpec] = rows![
    read("lock.scan", -2, scan_locks, "", "lock")
        .docs(SINCE, PAGE, "Incrementally iterate the locks, or those with the longest waits")
        .usage(
            "cursor [MATCH pattern] [COUNT count] [WAITING | MARKED] [WITHINFO] [WITHETCD] \
             [WITHCHAIN]",
        ),
    read("lock.queue", -2, queue, "", "lock")
        .targets(LockTarget::Lock)
        .docs(SINCE, "O(log(N)) for N holders and waiters", "Describe some holders and waiters")
        .usage("name [ETCD] [LIMIT offset count] [WITHCHAIN]"),
    read("session.scan", -2, scan_sessions, "", "lock")
        .docs(SINCE, PAGE, "Incrementally iterate the sessions, the oldest first")
        .usage("cursor [COUNT count] [WITHINFO] [WITHETCD] [LIMIT offset count]"),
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
    /// The position among the etcd locks, once the scan has passed the native ones.
    etcd_cursor: Option<LeasedPlace>,
    count: usize,
    pattern: Option<Pattern>,
    is_by_wait: bool,
    /// Whether to list the names that have a mark, instead of those that have lock requests.
    is_marked: bool,
    has_info: bool,
    /// The offset and the count of the requests that a row describes for each session.
    requests: (usize, usize),
    extras: Extras,
}

impl Options {
    fn parse(step: &Step<'_, '_, '_>, are_locks: bool) -> Outcome<Self> {
        let (mut args, has_marks) = (step.args(1), step.scope.shared.has(Feature::LockProtocol));
        let has_extras = step.scope.shared.has(Feature::LockOverview);
        let word = args.next()?;
        let etcd_cursor = parse_etcd_cursor(word).filter(|_| has_extras && are_locks);
        let cursor = if etcd_cursor.is_some() { CURSOR_END } else { parse_cursor(word)? };
        let mut options =
            Self { cursor, etcd_cursor, count: COUNT, requests: (0, SAMPLE), ..Self::default() };
        while !args.is_empty() {
            match () {
                () if args.takes("COUNT") => {
                    options.count = to_usize(args.next_positive()?).min(LOCK_PAGE_ROWS);
                }
                () if args.takes("WITHINFO") => options.has_info = true,
                () if are_locks && args.takes("WAITING") => options.is_by_wait = true,
                () if are_locks && has_marks && args.takes("MARKED") => options.is_marked = true,
                () if has_extras && args.takes("WITHETCD") => options.extras.has_etcd = true,
                () if has_extras && are_locks && args.takes("WITHCHAIN") => {
                    options.extras.has_chains = true;
                }
                () if has_extras && !are_locks && args.takes("LIMIT") => {
                    let (offset, count) = (parse_count(args.next()?)?, parse_count(args.next()?)?);
                    options.requests = (to_usize(offset), to_usize(count).min(LOCK_PAGE_ROWS));
                }
                () if are_locks && args.takes("MATCH") => {
                    options.pattern = Some(Pattern::parse(args.next()?).ok_or(PATTERN_TOO_LONG)?);
                }
                () => return Err(SYNTAX),
            }
        }
        if options.is_marked && (options.is_by_wait || options.has_info) {
            return refuse("ERR MARKED excludes WAITING and WITHINFO: LOCK.INFO describes a mark");
        }
        if options.extras.are_wanted() && !options.has_info {
            return refuse("ERR WITHETCD and WITHCHAIN need WITHINFO");
        } else if etcd_cursor.is_some() && !options.extras.has_etcd {
            return refuse("ERR invalid cursor");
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

/// What a reply tells about locks besides their requests.
#[derive(Clone, Copy, Debug, Default)]
struct Extras {
    /// Whether the reply covers etcd locks.
    has_etcd: bool,
    has_chains: bool,
}

impl Extras {
    const fn are_wanted(self) -> bool {
        self.has_etcd || self.has_chains
    }

    /// The etcd locks, if the reply needs them.
    fn etcd(self, step: &mut Step<'_, '_, '_>) -> Outcome<Option<EtcdLocks>> {
        self.are_wanted().then(|| EtcdLocks::of(step.scope)).transpose()
    }

    fn write(
        self,
        (row, chain): (&LockRow, Option<&Chain>),
        access: &Access,
        reply: &mut ReplyWriter<'_>,
    ) {
        let more = usize::from(self.are_wanted()) + chain.map_or(0, |_| Chain::ENTRIES);
        row.write(more, access, reply);
        if self.are_wanted() {
            row.kind.write(reply);
        }
        chain.inspect(|it| it.write(reply));
    }
}

/// Runs `LOCK.SCAN`. The native locks come first. The etcd locks follow them, with cursors of their
/// own.
fn scan_locks(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (options, asker) = (Options::parse(step, true)?, step.scope.asker());
    let (visibility, extras) = (KeyVisibility::of_locks(asker.clone()), options.extras);
    let mut names =
        Names { options: &options, visibility: &visibility, found: Vec::new(), work: 0 };
    let gather = if options.is_by_wait { Names::by_wait } else { Names::by_hash };
    let next = match options.etcd_cursor {
        Some(_) => CURSOR_END,
        None => Locks::with(step.scope, |locks| gather(&mut names, locks))?,
    };
    step.scope.budget.charge(names.work);
    if !options.has_info {
        begin_page(next, names.found.len(), step.reply);
        names.found.iter().for_each(|name| step.reply.bulk(name));
        return Ok(());
    }
    let mut rows = Vec::new();
    for name in names.found {
        rows.push(Locks::with(step.scope, |locks| {
            LockRow::native(locks, name, (0, SAMPLE), &visibility)
        })?);
        step.scope.release()?;
    }
    rows.retain(|row| row.totals != [0; 2]);
    let (etcd, mut cursor) = (extras.etcd(step)?, next.to_string());
    if let Some(etcd) = etcd.as_ref().filter(|_| extras.has_etcd && next == CURSOR_END) {
        let wanted = (options.pattern.as_ref(), options.count.saturating_sub(rows.len()));
        let (from, mut work) = (options.etcd_cursor.unwrap_or_default(), 0);
        let (queues, next) = etcd.page(from, wanted, options.is_by_wait, &mut work);
        step.scope.budget.charge(work);
        for (name, queue) in &queues {
            rows.push(Locks::with(step.scope, |it| etcd.row(it, (name, queue), (0, SAMPLE)))?);
        }
        cursor = next.map_or(cursor, |(lease, skipped)| format!("e{lease}.{skipped}"));
    }
    let mut chains = Vec::new();
    if let Some(etcd) = etcd.as_ref().filter(|_| extras.has_chains) {
        let mut search = Chains::new(etcd, &visibility);
        for row in &rows {
            chains.push(match row.totals {
                [_, 0] => Chain::NONE,
                _ => Locks::with(step.scope, |locks| search.of(locks, row.kind, &row.name))?,
            });
        }
    }
    step.reply.array(2);
    step.reply.bulk(cursor.as_bytes());
    step.reply.array(rows.len());
    for (place, row) in rows.iter().enumerate() {
        extras.write((row, chains.get(place)), &asker.0, step.reply);
    }
    Ok(())
}

fn parse_etcd_cursor(text: &[u8]) -> Option<LeasedPlace> {
    let (lease, skipped) = str::from_utf8(text).ok()?.strip_prefix('e')?.split_once('.')?;
    lease.parse().ok().zip(skipped.parse().ok())
}

fn queue(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (name, mut args) = (step.arg(1), step.args(2));
    let has_extras = step.scope.shared.has(Feature::LockOverview);
    let has_etcd = has_extras && args.takes("ETCD");
    let (offset, count) = match args.takes("LIMIT") {
        true => (parse_count(args.next()?)?, to_usize(parse_count(args.next()?)?)),
        false => (0, usize::MAX),
    };
    let extras = Extras { has_etcd, has_chains: has_extras && args.takes("WITHCHAIN") };
    args.end()?;
    let (part, asker) = ((offset, count.min(LOCK_PAGE_ROWS / 2)), step.scope.asker());
    let (visibility, etcd) = (KeyVisibility::of_locks(asker.clone()), extras.etcd(step)?);
    let (row, chain) = Locks::with(step.scope, |locks| -> Outcome<_> {
        let row = match etcd.as_ref().filter(|_| has_etcd) {
            Some(etcd) => {
                let queue = etcd.named(locks.scope, name)?;
                etcd.row(locks, (name, &queue), part)?
            }
            None => LockRow::native(locks, name.to_vec(), part, &visibility)?,
        };
        let search = |etcd| Chains::new(etcd, &visibility).of(locks, row.kind, name);
        let chain = etcd.as_ref().filter(|_| extras.has_chains).map(search).transpose()?;
        Ok((row, chain))
    })?;
    extras.write((&row, chain.as_ref()), &asker.0, step.reply);
    Ok(())
}

/// A user with key patterns is shown only its own sessions (A5).
fn scan_sessions(step: &mut Step<'_, '_, '_>) -> Outcome {
    let (options, asker) = (Options::parse(step, false)?, step.scope.asker());
    let (visibility, mut rows) = (KeyVisibility::of_locks(asker.clone()), Vec::new());
    let (etcd, mut work) = (options.extras.etcd(step)?, 0);
    let part = if options.has_info { options.requests } else { (0, 0) };
    let next = Locks::with(step.scope, |locks| -> Outcome<u64> {
        let most = to_usize(LOCK_PAGE_WORK / DECODED);
        let ids = locks.sessions().listed(options.cursor, most + 1)?;
        for (looked_at, id) in ids.into_iter().enumerate() {
            if rows.len() >= options.count || looked_at >= most || work >= LOCK_PAGE_WORK {
                return Ok(id);
            }
            let session = locks.sessions().get(id)?;
            if let Some(session) =
                session.filter(|it| !visibility.is_restricted() || it.user == asker.1)
            {
                let mut row = SessionRow::of(locks, (id, session), part, &visibility)?;
                work += row.total.min(part.0.saturating_add(part.1) as u64) * DECODED;
                etcd.as_ref()
                    .map_or(Ok(()), |it| row.add_contenders(locks, it, part, &mut work))?;
                rows.push(row);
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
        (offset, most): (usize, usize),
        visibility: &KeyVisibility,
    ) -> Outcome<Self> {
        let total = locks.sessions().claim_count(id)?;
        let numbers = locks.sessions().claims_of(id, offset.saturating_add(most))?;
        let requests = RequestRow::all(locks, numbers.get(offset..).unwrap_or(&[]), visibility)?;
        Ok(Self { id, session, now_ms: locks.scope.moment.now_ms(), total, requests })
    }

    /// Adds the etcd locks that a lease holds or waits for. They follow its native requests.
    fn add_contenders(
        &mut self,
        locks: &mut Locks<'_, '_>,
        etcd: &EtcdLocks,
        (offset, most): (usize, usize),
        work: &mut u64,
    ) -> Outcome {
        let Some(lease) = etcd.space.lease_of(self.id, &self.session.name) else { return Ok(()) };
        let [start, end] =
            [offset, offset.saturating_add(most)].map(|it| it.saturating_sub(to_usize(self.total)));
        let (total, requests) = etcd.of_lease(locks, lease, (start, end - start), work)?;
        self.total += total;
        self.requests.extend(requests);
        Ok(())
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
