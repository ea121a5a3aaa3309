//! Finds the versions that a span has from a revision on, without the changes of other keys.
//!
//! The search has no result before it has visited every key of the span, whereas a scan of the
//! changes may fill its page at once. So both run in turns, and the scan earns the search its work
//! by passing changes of other keys. Work is counted in changes that a scan would pass in that
//! time. It depends only on the elements, so that a page is the same on every backend.

use std::ops::{ControlFlow, Range};

use warlock_data::value::tree::Tree;

use super::changes::ChangesQuery;
use super::space::{Space, WHOLE, positions};
use super::version::{Version, sought_at};

/// So few changes are scanned in about the time that it takes to find a span in the trees.
const SCANNED_MAX: u64 = 64;
/// The work that the search may do before the scan begins.
const FIRST_WORK: u64 = 256;
/// The work that it may do for each change that the scan has passed.
const WORK_PER_CHANGE: u64 = 4;
/// The work of reading an event. No search can save that, so the scan earns so much less.
const EVENT_WORK: u64 = 32;
/// The work of a search in a tree.
const SKIP_WORK: u64 = 12;
/// A version is one more unit of work for so many bytes, because fewer of them share a leaf.
const BYTES_PER_WORK: u64 = 128;
/// The work of a version that has a leaf of its own.
const VERSION_WORK_MAX: u64 = 5;

/// Where a version is.
#[derive(Clone, Copy, Debug)]
pub(super) struct Located {
    pub(super) revision: i64,
    is_past: bool,
    position: u64,
}

impl Located {
    pub(super) fn read(self, space: &Space) -> Version<'_> {
        let tree = if self.is_past { &space.past } else { &space.current };
        Version::decode(tree.get(self.position).expect(WHOLE))
    }
}

#[derive(Debug)]
pub(super) struct SpanSearch<'a> {
    space: &'a Space,
    start: i64,
    /// The changes from that revision on.
    changes: u64,
    /// The positions that are yet to be visited.
    current: Range<u64>,
    past: Range<u64>,
    found: Vec<Located>,
    work: u64,
    /// How many changes the scan passes before the next turn.
    next_turn: usize,
    /// The last skip was worth its work, so the next key's old versions are skipped at once.
    is_skipping: bool,
}

impl<'a> SpanSearch<'a> {
    /// A search for a query with so many `changes` from its start on, unless it cannot pay off.
    pub(super) fn new(space: &'a Space, query: &ChangesQuery<'_>, changes: u64) -> Option<Self> {
        let span = query.span.filter(|_| changes > SCANNED_MAX)?;
        let current = positions(&space.current, span);
        let least = (current.end - current.start) * version_work(&space.current);
        (least <= changes.min(earned(query.changes_max, 0))).then(|| Self {
            space,
            start: query.start,
            changes,
            current,
            past: positions(&space.past, span),
            found: Vec::new(),
            work: 0,
            next_turn: 0,
            is_skipping: false,
        })
    }

    /// Takes a turn, if one is due after the scan has `seen` so many changes and found so many
    /// `events`. Returns all versions in the order of their revisions, once it has them.
    pub(super) fn go_on(&mut self, seen: usize, events: usize) -> Option<Vec<Located>> {
        if seen < self.next_turn {
            return None;
        }
        // Each turn descends a tree, so they become rarer.
        self.next_turn = seen + seen / 4 + 64;
        // It must not cost more than the rest of the scan, which it saves.
        let work_max = earned(seen, events).min(self.changes - seen as u64);
        while self.work < work_max && !self.is_done() {
            if self.past.is_empty() {
                self.visit_current(work_max);
            } else {
                self.visit_past(work_max);
            }
        }
        self.is_done().then(|| {
            self.found.sort_unstable_by_key(|it| it.revision);
            std::mem::take(&mut self.found)
        })
    }

    fn is_done(&self) -> bool {
        self.current.is_empty() && self.past.is_empty()
    }

    fn visit_current(&mut self, work_max: u64) {
        let tree = &self.space.current;
        let work = version_work(tree);
        tree.visit(self.current.start, |element| {
            let (revision, position) = (Version::decode(element).revision, self.current.start);
            if revision >= self.start {
                self.found.push(Located { revision, is_past: false, position });
            }
            self.current.start += 1;
            self.work += work;
            proceed_if(self.work < work_max && !self.current.is_empty())
        });
    }

    /// Also ends after it has skipped the old versions of a key.
    fn visit_past(&mut self, work_max: u64) {
        let tree = &self.space.past;
        let work = version_work(tree);
        // The key whose old versions are being visited, and the work that they have taken.
        let (mut key, mut wasted, mut skips) = (Vec::new(), 0, false);
        tree.visit(self.past.start, |element| {
            let (version, position) = (Version::decode(element), self.past.start);
            self.past.start += 1;
            self.work += work;
            if version.revision >= self.start {
                self.found.push(Located { revision: version.revision, is_past: true, position });
            } else {
                if *key != *version.key {
                    (*version.key).clone_into(&mut key);
                    wasted = 0;
                }
                wasted += work;
                skips = self.is_skipping || wasted >= SKIP_WORK;
            }
            proceed_if(!skips && self.work < work_max && !self.past.is_empty())
        });
        if skips && !self.past.is_empty() {
            let next = tree.position(&sought_at(&key, 0));
            self.is_skipping = (next - self.past.start) * work >= SKIP_WORK;
            self.past.start = next;
            self.work += SKIP_WORK;
        }
    }
}

/// The work that the search may have done in all.
fn earned(seen: usize, events: usize) -> u64 {
    let passed = (seen as u64).saturating_sub(events as u64 * EVENT_WORK);
    passed.saturating_mul(WORK_PER_CHANGE).saturating_add(FIRST_WORK)
}

/// The work of visiting an average version of a tree.
fn version_work(tree: &Tree) -> u64 {
    let summary = tree.summary();
    (1 + summary.bytes / summary.count.max(1) / BYTES_PER_WORK).min(VERSION_WORK_MAX)
}

const fn proceed_if(proceeds: bool) -> ControlFlow<()> {
    if proceeds { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
}
