//! Lists very many locks, sessions or claims of a session.
//!
//! The steps see different moments. The reply has all that was there from the first to the last.

use std::collections::BTreeSet;
use std::sync::Arc;

use warlock_data::base::error::{CommandError, Outcome};
use warlock_data::base::limits::{LISTED_PER_STEP, LOCK_RECORDS_AT_ONCE, LOCKS};
use warlock_data::base::pattern::Pattern;
use warlock_keyspace::features::locks::{LINE, Locks, SESSION, Session};
use warlock_keyspace::keyspace::scope::Scope;
use warlock_keyspace::keyspace::shared::Shared;
use warlock_keyspace::keyspace::visibility::{Asker, KeyVisibility};
use warlock_resp::{Protocol, ReplyWriter, Request};

use super::sessions::begin_info;
use super::{begin_claim, left_ms, parse_number, shown};
use crate::commands::REPLY_TOO_LONG;
use crate::commands::listing::ListingStep;
use crate::commands::spec::{CommandSpec, Listed, LockList};

/// A `LOCK.LIST`, `SESSION.LIST` or `SESSION.INFO` that is under way.
#[derive(Debug)]
pub(crate) struct LockListing {
    shared: Arc<Shared>,
    visibility: KeyVisibility,
    subject: Subject,
    /// The first shard that has not been searched.
    shard: usize,
    /// Names of locks, or numbers of sessions, that wait to be encoded in their order.
    found: BTreeSet<Vec<u8>>,
    found_bytes: usize,
    protocol: Protocol,
    /// Bytes that the reply may have.
    room: usize,
    /// The elements of the reply, and how many they are.
    encoded: Vec<u8>,
    count: usize,
}

#[derive(Debug)]
enum Subject {
    Names(Pattern),
    Sessions,
    /// The numbers of the claims that are left, the next one last.
    Claims {
        session: Session,
        last_serial: u64,
        now_ms: u64,
        numbers: Vec<u64>,
    },
}

impl LockListing {
    /// One for a request that is valid, and has many records to look at.
    pub(crate) fn of(
        shared: &Arc<Shared>,
        (spec, _, request): (&CommandSpec, usize, Request<'_>),
        asker: Asker,
        now_us: u64,
        (protocol, room): (Protocol, usize),
    ) -> Option<Self> {
        if shared.keys(LOCKS) <= LOCK_RECORDS_AT_ONCE as u64 {
            return None;
        }
        let Listed::Locks(list) = spec.routing.listed? else { return None };
        let subject = match list {
            LockList::Names if request.len() <= 2 => {
                Subject::Names(Pattern::parse(request.arg(1).unwrap_or(b"*"))?)
            }
            LockList::Sessions => Subject::Sessions,
            LockList::Claims => claims_of(shared, parse_number(&request[1]).ok()?, now_us)?,
            LockList::Names => return None,
        };
        let (shared, (found, encoded)) = (Arc::clone(shared), Default::default());
        let (visibility, shard, found_bytes, count) = (KeyVisibility::of_locks(asker), 0, 0, 0);
        Some(Self {
            shared,
            visibility,
            subject,
            shard,
            found,
            found_bytes,
            protocol,
            room,
            encoded,
            count,
        })
    }

    pub(crate) fn step(&mut self, now_us: u64) -> ListingStep {
        let has_more = match self.subject {
            _ if self.is_too_long() => Ok(false),
            Subject::Claims { .. } => self.describe_claim(now_us),
            Subject::Names(_) | Subject::Sessions if self.shard < self.shared.shards() => {
                self.search_shard().map(|()| true)
            }
            Subject::Names(_) | Subject::Sessions => Ok(self.encode_found()),
        };
        // A step that has met the applier is repeated.
        if has_more.unwrap_or(true) { ListingStep::More } else { ListingStep::Done }
    }

    pub(crate) fn reply(&self, reply: &mut ReplyWriter<'_>) {
        if self.is_too_long() {
            return reply.error(REPLY_TOO_LONG);
        }
        if let Subject::Claims { session, last_serial, now_ms, .. } = &self.subject {
            begin_info((session, *last_serial), *now_ms, reply);
        }
        reply.array(self.count);
        reply.encoded(&self.encoded);
    }

    pub(crate) fn memory(&self) -> usize {
        self.encoded.capacity() + self.found_bytes + self.found.len() * 2 * size_of::<Vec<u8>>()
    }

    fn search_shard(&mut self) -> Outcome {
        let mut scope = Scope::of_reader(&self.shared, LOCKS, 0, None);
        scope.lock(self.shard)?;
        let visibility = &self.visibility;
        for (_, item) in scope.locked().of(self.shard, 0) {
            let word = match (&self.subject, item.key().split_first()) {
                (Subject::Names(pattern), Some((&LINE, name)))
                    if pattern.matches(name) && visibility.shows(name) =>
                {
                    name
                }
                (Subject::Sessions, Some((&SESSION, number))) => number,
                _ => continue,
            };
            self.found_bytes += word.len();
            self.found.insert(word.to_vec());
        }
        self.shard += 1;
        Ok(())
    }

    /// Returns whether any are left.
    fn encode_found(&mut self) -> bool {
        let mut writer = ReplyWriter::new(&mut self.encoded, self.protocol);
        for _ in 0..LISTED_PER_STEP {
            let Some(word) = self.found.pop_first() else { return false };
            match (&self.subject, word.first_chunk()) {
                (Subject::Sessions, Some(id)) => writer.integer(i64::from_be_bytes(*id)),
                _ => writer.bulk(&word),
            }
            (self.found_bytes, self.count) = (self.found_bytes - word.len(), self.count + 1);
        }
        true
    }

    /// Returns whether there was one.
    fn describe_claim(&mut self, now_us: u64) -> Outcome<bool> {
        let Subject::Claims { numbers, .. } = &mut self.subject else { return Ok(false) };
        let Some(&number) = numbers.last() else { return Ok(false) };
        let mut scope = reader(&self.shared, now_us);
        let found = Locks::with(&mut scope, |locks| -> Outcome<_> {
            let Some(claim) = locks.claims().get(number)? else { return Ok(None) };
            let (lasts, left_ms) = (locks.claims().lasts(number, &claim), left_ms(locks, &claim)?);
            Ok(unless_ended(lasts)?.then_some((claim, left_ms)))
        })?;
        numbers.pop();
        let visibility = &self.visibility;
        let found = found.and_then(|(claim, left_ms)| Some((shown(&claim, visibility)?, left_ms)));
        if let Some((claim, left_ms)) = found {
            let mut writer = ReplyWriter::new(&mut self.encoded, self.protocol);
            begin_claim((number, &claim), left_ms, scope.moment.now_ms(), &mut writer);
            writer.array(claim.names.len());
            claim.names.iter().for_each(|name| writer.bulk(name));
            self.count += 1;
        }
        Ok(true)
    }

    const fn is_too_long(&self) -> bool {
        self.encoded.len() + self.found_bytes > self.room
    }
}

/// The claims of a session, if it has many.
fn claims_of(shared: &Shared, id: u64, now_us: u64) -> Option<Subject> {
    let mut numbers =
        Locks::with(&mut reader(shared, now_us), |it| it.sessions().claims_of(id, usize::MAX))
            .ok()?;
    if numbers.len() <= LOCK_RECORDS_AT_ONCE {
        return None;
    }
    numbers.reverse();
    let mut scope = reader(shared, now_us);
    let session = Locks::with(&mut scope, |locks| {
        let session = locks.sessions().record(id).ok()??;
        unless_ended(locks.deadlines().lasts_until(session.deadline_ms)).ok()?.then_some(session)
    })?;
    let last_serial = Locks::with(&mut scope, |locks| locks.calls().last_serial(id)).ok()?;
    Some(Subject::Claims { session, last_serial, now_ms: scope.moment.now_ms(), numbers })
}

/// Without an estimate of log time, it reads at that of the last batch.
fn reader(shared: &Shared, now_us: u64) -> Scope<'_> {
    Scope::of_reader(shared, LOCKS, if now_us == u64::MAX { 0 } else { now_us }, None)
}

/// A lease lasts until the log has ended it. To ask the log would delay all other commands.
fn unless_ended(lasts: Outcome<bool>) -> Outcome<bool> {
    if matches!(lasts, Err(CommandError::Undecided)) { Ok(true) } else { lasts }
}
