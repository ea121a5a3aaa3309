//! Searches the history. It works on shared chunks, so batches are recorded meanwhile.

use std::collections::BTreeMap;

use warlock_resp::text::decode;
use warlock_store::access::Access;
use warlock_store::{Clock, LockHolder, LockSight, push_word};

use super::LockHistory;
use super::answer::{Answer, Gap, GapReason, Hold, HoldKind, date};
use super::record::{Head, Notes, Record};
use super::recording::{Recording, date_of, words_of};
use super::shelf::Chunk;
use crate::limits::HISTORY_HIDDEN_MAX;

/// What a client wants to know.
#[derive(Debug)]
pub(crate) struct Question<'a> {
    pub(crate) name: &'a [u8],
    /// It is about all names that begin so, and not about their present holders.
    pub(crate) is_prefix: bool,
    /// It is only about holds that were not released.
    pub(crate) is_lost: bool,
    /// The date before which an end is of no interest.
    pub(crate) since_ms: u64,
    pub(crate) count: usize,
    pub(crate) sight: LockSight,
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

impl Question<'_> {
    pub(crate) const fn wants_present(&self) -> bool {
        !self.is_prefix && !self.is_lost
    }

    fn is_about(&self, name: &[u8]) -> bool {
        if self.is_prefix { name.starts_with(self.name) } else { name == self.name }
    }

    fn may_see(&self, (record, name): Found<'_>) -> bool {
        match Notes::decode(record.notes).etcd_key {
            [] => self.sight.shows_native(name),
            key => self.sight.shows_etcd(key),
        }
    }

    /// Adds the newest holds in `chunks` to `found`. Returns the date up to which it has left some.
    fn search<'a>(&self, chunks: &'a [(u64, Chunk)], found: &mut Vec<Found<'a>>) -> Option<u64> {
        let (most, mut hidden, mut candidates) = (found.len() + self.count, 0, Vec::new());
        for (_, chunk) in chunks.iter().rev() {
            let is_recent = |it: &Record<'_>| it.head.date_ms >= self.since_ms;
            for record in Record::all_in(chunk).filter(|it| it.head.end.is_some() && is_recent(it))
            {
                let names = record.names().filter(|name| self.is_about(name));
                candidates.extend(names.map(|name| (record, name)));
            }
            while let Some(candidate) = candidates.pop() {
                let is_shown = self.may_see(candidate);
                hidden += usize::from(!is_shown);
                if hidden > HISTORY_HIDDEN_MAX || (is_shown && found.len() == most) {
                    return Some(candidate.0.head.date_ms);
                }
                found.extend(is_shown.then_some(candidate));
            }
        }
        None
    }
}

impl LockHistory {
    pub(crate) fn answer(&self, question: &Question<'_>, present: &Present<'_>) -> Answer {
        let (kinds, recording) = (HoldKind::asked(question.is_lost), self.0.lock());
        let shelves = recording.shelves.each_ref().map(|it| it.chunks_from(0));
        let mut gaps = recording.gaps(kinds, question.since_ms);
        let holders = if question.wants_present() {
            recording.holders(question.name, present)
        } else {
            vec![]
        };
        drop(recording);
        let mut found = Vec::from_iter(Record::all_in(&holders).map(|it| (it, question.name)));
        found.retain(|it| question.may_see(*it));
        for &kind in kinds {
            let left_ms = question.search(&shelves[kind as usize], &mut found);
            gaps.extend(left_ms.map(|to_ms| gap(None, to_ms, GapReason::Count, kind)));
        }
        add_grants(&mut found, &shelves[HoldKind::LongReleased as usize]);
        let holds = found.into_iter().map(describe).collect();
        Answer { holds, gaps }.finish(question.count, kinds)
    }
}

impl Recording {
    fn gaps(&self, kinds: &[HoldKind], since_ms: u64) -> Vec<Gap> {
        let ((_, of_saved), mut gaps) = (self.coverage.of_saved(), Vec::new());
        for &kind in kinds {
            let absences = if kind.is_saved() { &of_saved } else { &self.coverage.absences };
            let away = absences
                .iter()
                .map(|it| (it.from.map(|from| from.date_ms), it.to.date_ms, GapReason::Away));
            let dropped_ms = self.shelves[kind as usize].dropped_ms;
            let all = away.chain(dropped_ms.map(|to_ms| (None, to_ms, GapReason::Dropped)));
            let recent = all.filter(|(_, to_ms, _)| *to_ms >= since_ms);
            gaps.extend(recent.map(|(from_ms, to_ms, reason)| gap(from_ms, to_ms, reason, kind)));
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
fn add_grants(found: &mut [Found<'_>], chunks: &[(u64, Chunk)]) {
    if found.iter().all(|(record, _)| record.head.waited_ms.is_some()) {
        return;
    }
    let records = chunks.iter().flat_map(|(_, chunk)| Record::all_in(chunk));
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
