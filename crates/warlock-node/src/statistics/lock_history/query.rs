//! Searches the history. It works on shared chunks, so batches are recorded meanwhile.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use warlock_resp::text::decode;
use warlock_store::access::Access;
use warlock_store::{Clock, LockHolder, LockSight, Pattern, push_word};

use super::LockHistory;
use super::answer::{Answer, Gap, GapReason, Hold, HoldKind, date};
use super::cursor::Cursor;
use super::record::{Head, Notes, Record};
use super::recording::{Recording, date_of, words_of};
use super::shelf::{Chunk, Shelf};
use crate::limits::{HISTORY_HIDDEN_MAX, HISTORY_MATCH_WORK, HISTORY_SHORT_MS};

/// What a client wants to know.
#[derive(Debug)]
pub(crate) struct Question<'a> {
    pub(crate) names: Names<'a>,
    /// Only holds that were not released are wanted.
    pub(crate) is_lost: bool,
    /// Holds that have ended before this date are left out.
    pub(crate) since_ms: u64,
    /// Holds that were granted after this date are left out.
    pub(crate) until_ms: u64,
    /// The first hold of the page, unless it is the first page.
    pub(crate) cursor: Option<Cursor>,
    pub(crate) count: usize,
    pub(crate) sight: LockSight,
}

/// The locks that a question is about.
#[derive(Debug)]
pub(crate) enum Names<'a> {
    Exact(&'a [u8]),
    Prefix(&'a [u8]),
    Matching(Pattern),
}

/// What the state says of the present.
#[derive(Debug)]
pub(crate) struct Present<'a> {
    /// Those of the native lock with the name in question.
    pub(crate) holders: Vec<LockHolder>,
    pub(crate) access: &'a Access,
    pub(crate) clock: Clock,
    pub(crate) date_ms: u64,
}

/// One name of a record.
type Found<'a> = (Record<'a>, &'a [u8]);

/// The end date, token and name of a hold. Pages list the holds by falling keys.
type Key<'a> = (u64, u64, &'a [u8]);

/// The holds of a page while they are gathered, and the first hold of the next page.
type Page<'a> = BTreeMap<Key<'a>, Record<'a>>;

impl<'q> Question<'q> {
    /// The lock whose present holders belong to the answer.
    pub(crate) const fn held_name(&self) -> Option<&'q [u8]> {
        match self.names {
            Names::Exact(name) if !self.is_lost && self.cursor.is_none() => Some(name),
            Names::Exact(_) | Names::Prefix(_) | Names::Matching(_) => None,
        }
    }

    fn is_about(&self, name: &[u8], work: &mut u64) -> bool {
        match &self.names {
            Names::Exact(wanted) => name == *wanted,
            Names::Prefix(prefix) => name.starts_with(prefix),
            Names::Matching(pattern) => {
                *work += pattern.cost(name);
                pattern.matches(name)
            }
        }
    }

    fn may_see(&self, (record, name): Found<'_>) -> bool {
        match Notes::decode(record.notes).etcd_key {
            [] => self.sight.shows_native(name),
            key => self.sight.shows_etcd(key),
        }
    }

    /// Adds the newest holds in `chunks` to `page`. If a limit ends the search, it returns the
    /// newest date that it has not searched. A search ends only between two dates.
    fn search<'a>(&self, chunks: &'a [(Chunk, u64)], page: &mut Page<'a>) -> Option<u64> {
        let (mut hidden, mut work, mut last_ms, mut records) = (0, 0, 0, Vec::new());
        let first = self.cursor.as_ref().map(Cursor::key);
        for (chunk, newest_ms) in chunks.iter().rev() {
            let oldest = page.first_key_value().filter(|_| page.len() > self.count);
            if *newest_ms < oldest.map_or(self.since_ms, |(key, _)| key.0) {
                break;
            }
            records.extend(Record::all_in(chunk).filter(|Record { head, .. }| {
                head.end.is_some() && head.date_ms >= self.since_ms && self.has_begun(head)
            }));
            while let Some(record) = records.pop() {
                for name in record.names() {
                    let key = (record.head.date_ms, record.head.token, name);
                    let is_full = page.len() > self.count;
                    if first.is_some_and(|first| key > first)
                        || (is_full && page.first_key_value().is_some_and(|it| key < *it.0))
                    {
                        continue;
                    }
                    if (hidden > HISTORY_HIDDEN_MAX || work > HISTORY_MATCH_WORK) && key.0 < last_ms
                    {
                        return Some(last_ms - 1);
                    }
                    last_ms = key.0;
                    if !self.is_about(name, &mut work) {
                        continue;
                    } else if !self.may_see((record, name)) {
                        hidden += 1;
                    } else if page.insert(key, record).is_none() && is_full {
                        page.pop_first();
                    }
                }
            }
        }
        None
    }

    /// A hold whose grant has no date may have begun at any time.
    fn has_begun(&self, head: &Head) -> bool {
        head.granted_ms.is_none_or(|it| it <= self.until_ms)
    }

    /// The last date at which a hold of this kind can have ended, if it belongs to the page.
    fn last_end_ms(&self, kind: HoldKind) -> u64 {
        let longest_ms = if kind.is_short() { HISTORY_SHORT_MS } else { u64::MAX };
        let first_ms = self.cursor.as_ref().map_or(u64::MAX, |it| it.key().0);
        self.until_ms.saturating_add(longest_ms).min(first_ms)
    }
}

impl LockHistory {
    pub(crate) fn answer(&self, question: &Question<'_>, present: &Present<'_>) -> Answer {
        let (kinds, recording) = (HoldKind::asked(question.is_lost), self.0.lock());
        let shelves = recording.shelves.each_ref().map(Shelf::dated_chunks);
        let mut gaps = recording.gaps(kinds, question);
        let name = question.held_name();
        let holders = name.map_or_default(|name| recording.holders(name, present));
        drop(recording);
        let mut found = Vec::from_iter(Record::all_in(&holders).zip(name.into_iter().cycle()));
        found.retain(|it| question.may_see(*it) && question.has_begun(&it.0.head));
        let mut page = Page::new();
        let searches = kinds.iter().map(|it| question.search(&shelves[*it as usize], &mut page));
        let unsearched_ms = searches.max().flatten();
        page.retain(|key, _| Some(key.0) > unsearched_ms);
        let mut ended = page.into_iter().rev();
        let room = question.count.saturating_sub(found.len());
        found.extend(ended.by_ref().take(room).map(|(key, record)| (record, key.2)));
        let next = ended.next().map(|it| it.0).or(unsearched_ms.map(|ms| (ms, u64::MAX, &[][..])));
        let left = |&kind| next.map(|(to_ms, ..)| gap(None, to_ms, GapReason::Count, kind));
        gaps.extend(kinds.iter().filter_map(left));
        add_grants(&mut found, &shelves[HoldKind::LongReleased as usize]);
        found.retain(|(record, _)| question.has_begun(&record.head));
        let holds = found.into_iter().map(describe).collect();
        let next = next.map(|key| Cursor::at(key).to_string());
        Answer { holds, gaps, next }.finish(question.count, kinds)
    }
}

impl Recording {
    fn gaps(&self, kinds: &[HoldKind], question: &Question<'_>) -> Vec<Gap> {
        let ((_, of_saved), mut gaps) = (self.coverage.of_saved(), Vec::new());
        for &kind in kinds {
            let absences = if kind.is_saved() { &of_saved } else { &self.coverage.absences };
            let away = absences
                .iter()
                .map(|it| (it.from.map(|from| from.date_ms), it.to.date_ms, GapReason::Away));
            let dropped_ms = self.shelves[kind as usize].dropped_ms;
            let all = away.chain(dropped_ms.map(|to_ms| (None, to_ms, GapReason::Dropped)));
            let within = all.filter(|(from_ms, to_ms, _)| {
                *to_ms >= question.since_ms && *from_ms <= Some(question.last_end_ms(kind))
            });
            gaps.extend(within.map(|(from_ms, to_ms, reason)| gap(from_ms, to_ms, reason, kind)));
        }
        gaps
    }

    /// The present holders of a name, as records that reach until now.
    fn holders(&self, name: &[u8], present: &Present<'_>) -> Vec<u8> {
        let (mut records, mut notes, date_ms) = (Vec::new(), Vec::new(), present.date_ms);
        let user = |user| present.access.shown_name(user).as_bytes();
        for holder in &present.holders {
            let (token, granted_ms) = (holder.token, Some(date_of(holder.since_ms, present.clock)));
            let (waited_ms, mut words) = (self.waits.of(token), Vec::new());
            let head = Head {
                slot: 0,
                date_ms,
                token,
                granted_ms,
                waited_ms,
                renewed_ms: None,
                end: None,
            };
            Notes { user: user(holder.user), ..Notes::default() }.encode(&mut notes);
            push_word(&mut words, &holder.owner);
            Record { head, notes: &notes, words: &words }.encode(&mut records);
        }
        if let Some((place, holder)) = self.etcd.holder(name)
            && let Some(grant) = holder.grant
        {
            let own = Notes { user: user(holder.user), etcd_key: &place.key, ..Notes::default() };
            own.encode(&mut notes);
            let (head, words) = (Head { date_ms, ..grant }, words_of(&holder.owner, &place));
            Record { head, notes: &notes, words: &words }.encode(&mut records);
        }
        records
    }
}

/// Completes the holds whose grants only an earlier process has seen.
fn add_grants(found: &mut [Found<'_>], chunks: &[(Chunk, u64)]) {
    if found.iter().all(|(record, _)| record.head.waited_ms.is_some()) {
        return;
    }
    let records = chunks.iter().flat_map(|(chunk, _)| Record::all_in(chunk));
    let grants = records.filter(|it| it.head.end.is_none());
    // The token of a native lock is unique, so its grant has no name.
    let grants =
        BTreeMap::from_iter(grants.map(|it| ((it.head.token, it.names().next()), it.head)));
    for (Record { head, notes, .. }, name) in found {
        let name = (!Notes::decode(notes).etcd_key.is_empty()).then_some(*name);
        if let Some(grant) = grants.get(&(head.token, name)) {
            head.granted_ms = head.granted_ms.or(grant.granted_ms);
            head.waited_ms = head.waited_ms.or(grant.waited_ms);
        }
    }
}

fn describe((record, name): Found<'_>) -> Hold {
    let given = |bytes: &[u8]| (!bytes.is_empty()).then(|| decode(bytes));
    let (head, notes) = (record.head, Notes::decode(record.notes));
    Hold {
        name: decode(name),
        name_base64: str::from_utf8(name).is_err().then(|| BASE64_STANDARD.encode(name)),
        owner: decode(record.owner()),
        user: decode(notes.user),
        token: head.token,
        granted: head.granted_ms.map(date),
        waited_ms: head.waited_ms,
        held_ms: head.held_ms(),
        ended: head.end.map(|it| it.name().to_owned()),
        ended_at: head.end.map(|_| date(head.date_ms)),
        renewed: head.renewed_ms.map(date),
        by: given(notes.by),
        reason: given(notes.reason),
    }
}

fn gap(from_ms: Option<u64>, to_ms: u64, reason: GapReason, kind: HoldKind) -> Gap {
    Gap { from: from_ms.map(date), to: date(to_ms), reason, missing: vec![kind] }
}
