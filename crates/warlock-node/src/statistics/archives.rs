//! The archives of the cluster, and the age of its last backup.
//!
//! None of this is in the log, because a report would then need archiving itself. Nodes pass it on
//! in notes. Two archivers that both believe it is their turn do no harm (V3), so the choice among
//! them needs no consensus.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use warlock_paxos::{Instant, Slot, Span};

use crate::limits::{ARCHIVE_SILENCE_MAX, ARCHIVES_MAX};
use crate::status::ArchiveStatus;

/// How often a node repeats what it knows, for peers that have restarted.
const REMINDER_PAUSE: Span = Span::from_millis(5_000);

/// The last report about each archive, and when this node got it.
#[derive(Debug, Default)]
pub struct Archives {
    known: BTreeMap<String, (Instant, ArchiveStatus)>,
    /// When this node learned of the last backup, and its age then in milliseconds.
    backup: Option<(Instant, u64)>,
    told_at: Option<Instant>,
}

/// The body of a note.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ArchiveNews {
    archives: Vec<ArchiveStatus>,
    backup_age_ms: Option<u64>,
}

impl Archives {
    /// Records a report, unless another archiver takes precedence. Returns the resulting status, or
    /// `None` if there are too many archives.
    pub fn merge(&mut self, now: Instant, report: ArchiveStatus) -> Option<ArchiveStatus> {
        self.known.retain(|_, known| is_remembered(&aged(known, now)));
        let merged = match self.known.get(&report.id).map(|known| aged(known, now)) {
            Some(known) if !supersedes(&report, &known) => return Some(known),
            Some(known) => continued(report, known),
            None if self.known.len() < ARCHIVES_MAX || self.forget_a_silent_one(now) => report,
            None => return None,
        };
        self.known.insert(merged.id.clone(), (now, merged.clone()));
        Some(merged)
    }

    /// Records a backup that is `age_ms` old, unless a newer one is known.
    pub(crate) fn note_backup(&mut self, now: Instant, age_ms: u64) {
        if self.backup_age_ms(now).is_none_or(|known| age_ms < known) {
            self.backup = Some((now, age_ms));
        }
    }

    /// Merges what a peer knows.
    pub(crate) fn learn(&mut self, now: Instant, news: ArchiveNews) {
        for report in news.archives {
            self.merge(now, report);
        }
        news.backup_age_ms.into_iter().for_each(|age_ms| self.note_backup(now, age_ms));
    }

    /// What to tell the peers, if there is anything and it `is_urgent` or due again.
    pub(crate) fn tell(&mut self, now: Instant, is_urgent: bool) -> Option<ArchiveNews> {
        let is_due = is_urgent || self.told_at.is_none_or(|at| now.since(at) >= REMINDER_PAUSE);
        if !is_due || (self.known.is_empty() && self.backup.is_none()) {
            return None;
        }
        self.told_at = Some(now);
        Some(ArchiveNews { archives: self.all(now), backup_age_ms: self.backup_age_ms(now) })
    }

    /// The archives as of `now`.
    #[must_use]
    pub fn all(&self, now: Instant) -> Vec<ArchiveStatus> {
        self.known.values().map(|known| aged(known, now)).filter(is_remembered).collect()
    }

    pub(crate) fn backup_age_ms(&self, now: Instant) -> Option<u64> {
        self.backup.map(|(at, age_ms)| age_ms.saturating_add(now.since(at).millis()))
    }

    /// The first slot that an archive lacks, and that a log which begins at `start` still has.
    pub(crate) fn lowest_needed(&self, now: Instant, start: Slot) -> Option<Slot> {
        let slots = self.all(now).into_iter().filter_map(|it| it.next_slot);
        slots.filter(|slot| *slot >= start.position()).min().map(Slot::new)
    }

    fn forget_a_silent_one(&mut self, now: Instant) -> bool {
        let silent = self.all(now).into_iter().filter(|it| !it.is_live());
        silent.max_by_key(|it| it.silent_ms).and_then(|it| self.known.remove(&it.id)).is_some()
    }
}

fn aged((at, status): &(Instant, ArchiveStatus), now: Instant) -> ArchiveStatus {
    let older = |age_ms: u64| age_ms.saturating_add(now.since(*at).millis());
    ArchiveStatus {
        silent_ms: older(status.silent_ms),
        age_ms: older(status.age_ms),
        lag_ms: status.lag_ms.map(older),
        ..status.clone()
    }
}

const fn is_remembered(status: &ArchiveStatus) -> bool {
    status.silent_ms <= ARCHIVE_SILENCE_MAX.millis()
}

fn supersedes(report: &ArchiveStatus, known: &ArchiveStatus) -> bool {
    match (report.is_live(), known.is_live()) {
        _ if report.archiver.name == known.archiver.name => report.silent_ms <= known.silent_ms,
        (true, true) => report.archiver < known.archiver,
        (false, false) => report.silent_ms < known.silent_ms,
        (is_live, _) => is_live,
    }
}

/// Combines a report with the known status. An archiver that takes over knows nothing of the store
/// yet, so the earlier findings stay.
fn continued(report: ArchiveStatus, known: ArchiveStatus) -> ArchiveStatus {
    let is_only_claim = report.next_slot.is_none() && report.problem.is_none();
    ArchiveStatus {
        age_ms: report.age_ms.max(known.age_ms),
        next_slot: report.next_slot.or(known.next_slot),
        lag_ms: report.lag_ms.or(known.lag_ms),
        problem: if is_only_claim { known.problem } else { report.problem },
        ..report
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::Archiver;

    fn at(millis: u64) -> Instant {
        Instant::from_nanos(0).after(Span::from_millis(millis))
    }

    fn claim(name: &str, since_us: u64) -> ArchiveStatus {
        let archiver = Archiver { since_us, name: name.to_owned() };
        ArchiveStatus { id: "a".into(), archiver, lease_ms: 3000, ..ArchiveStatus::default() }
    }

    fn working(name: &str, since_us: u64, next_slot: u64) -> ArchiveStatus {
        ArchiveStatus { next_slot: Some(next_slot), lag_ms: Some(100), ..claim(name, since_us) }
    }

    #[test]
    fn the_senior_archiver_works_until_it_is_silent_or_queues_again() {
        let mut archives = Archives::default();
        let mut turn = |millis, report| archives.merge(at(millis), report).unwrap();
        assert_eq!(turn(0, claim("two", 2)).archiver.name, "two");
        assert_eq!(turn(1, working("one", 1, 7)).archiver.name, "one");
        assert_eq!(turn(3000, claim("two", 2)).archiver.name, "one");
        let taken = turn(3001, claim("two", 2));
        assert_eq!((&*taken.archiver.name, taken.next_slot), ("two", Some(7)));
        assert_eq!(taken.lag_ms, Some(3100), "a claim stores nothing");
        turn(3002, ArchiveStatus { problem: Some("denied".into()), ..claim("two", 9) });
        let taken = turn(3003, claim("three", 3));
        assert_eq!((&*taken.archiver.name, taken.problem.as_deref()), ("three", Some("denied")));
        assert_eq!(turn(3004, working("three", 3, 8)).problem, None);
    }

    #[test]
    fn a_restarted_node_learns_the_lag_and_stale_news_changes_nothing() {
        let (mut one, mut two) = (Archives::default(), Archives::default());
        one.merge(at(50_000), working("one", 1, 7));
        one.note_backup(at(50_000), 9);
        let stale = one.tell(at(60_000), false).unwrap();
        assert!(one.tell(at(60_001), false).is_none());
        two.learn(at(5), one.tell(at(60_001), true).unwrap());
        assert_eq!(two.all(at(1005))[0].lag_ms, Some(11_101));
        assert_eq!(two.backup_age_ms(at(1005)), Some(11_010));
        two.merge(at(1005), working("one", 1, 9));
        two.learn(at(1006), stale);
        assert_eq!(two.lowest_needed(at(1006), Slot::new(9)), Some(Slot::new(9)));
        assert_eq!(two.lowest_needed(at(1006), Slot::new(10)), None, "that log is gone");
        assert_eq!(two.all(at(1006).after(ARCHIVE_SILENCE_MAX)), []);
    }

    #[test]
    fn an_archive_beyond_the_limit_replaces_only_a_silent_one() {
        let mut archives = Archives::default();
        let of = |id: usize| ArchiveStatus { id: id.to_string(), ..claim("one", 1) };
        assert!((0..ARCHIVES_MAX).all(|id| archives.merge(at(0), of(id)).is_some()));
        assert_eq!(archives.merge(at(1), of(ARCHIVES_MAX)), None);
        assert!(archives.merge(at(3000), of(ARCHIVES_MAX)).is_some());
        assert_eq!(archives.all(at(3000)).len(), ARCHIVES_MAX);
    }
}
