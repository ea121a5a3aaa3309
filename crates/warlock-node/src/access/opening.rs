//! Keeps a node closed while its state does not yet say who may use its cluster (A15).
//!
//! An empty state lets everybody in. That is wrong for a founder until the log has its settings,
//! and for a node that is about to join. A restored cluster is closed until it has new keys.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use warlock_store::Reader;

/// Whom a node refuses, and until when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Closure {
    /// Clients on its own machine are refused too, except for questions about the node.
    pub is_total: bool,
    /// What ends it.
    pub until: Until,
}

/// What a closed node waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    /// It belongs to no cluster. Its host replaces or ends this closure when it does.
    Member,
    /// The log has applied the bootstrap policy with this id.
    Founded(u128),
    /// The state has the edits of the node's settings, and is no more open than they are (A17).
    Settled,
    /// This sole voter is at its recorded address, so that no copy of it serves as well.
    Addressed {
        /// Another node with the same data directory answers there.
        is_copy: bool,
    },
}

/// The closure of a node, if it has one.
#[derive(Debug, Default)]
pub struct Opening {
    /// Spares an open node the lock.
    is_closed: AtomicBool,
    reasons: Mutex<Reasons>,
    /// The state had all that a master had decided when the status was last published.
    is_current: AtomicBool,
}

#[derive(Debug, Default)]
struct Reasons {
    closure: Option<Closure>,
    /// It lasts until the node is [settled](Until::Settled).
    unsettled: Option<Closure>,
    /// It counts once `closure` is gone.
    misplacement: Option<Until>,
    /// What the published status names. A node that serves must not report that it is closed.
    reported: Option<Closure>,
}

impl Opening {
    /// Replaces the closure.
    pub fn set(&self, closure: Option<Closure>) {
        let mut own = self.reasons.lock();
        own.closure = closure;
        self.publish(&own);
    }

    /// Closes the node until it is [settled](Until::Settled), totally or not. `None` ends that.
    pub fn set_unsettled(&self, is_total: Option<bool>) {
        let mut own = self.reasons.lock();
        own.unsettled = is_total.map(|is_total| Closure { is_total, until: Until::Settled });
        self.publish(&own);
    }

    /// Whether the node waits until it is [settled](Until::Settled).
    pub fn is_unsettled(&self) -> bool {
        self.reasons.lock().unsettled.is_some()
    }

    pub(crate) fn note_current(&self, is_current: bool) {
        self.is_current.store(is_current, Ordering::Release);
    }

    /// Whether the settings can be compared with the state: it is current, and has its bootstrap
    /// policy.
    pub fn can_settle(&self, store: &Reader) -> bool {
        let is_pending = |it: Closure| matches!(it.until, Until::Member | Until::Founded(_));
        self.is_current.load(Ordering::Acquire) && !self.due(store).is_some_and(is_pending)
    }

    /// Says whether the node waits until it is [addressed](Until::Addressed).
    pub fn set_misplacement(&self, until: Option<Until>) {
        let mut own = self.reasons.lock();
        own.misplacement = until;
        self.publish(&own);
    }

    fn publish(&self, own: &Reasons) {
        let is_closed = own.closure.is_some()
            || own.unsettled.is_some()
            || own.misplacement.is_some()
            || own.reported.is_some();
        self.is_closed.store(is_closed, Ordering::Release);
    }

    /// Records what was [due](Self::due) when the status was published.
    pub(crate) fn note_reported(&self, closure: Option<Closure>) {
        let mut own = self.reasons.lock();
        own.reported = closure;
        self.publish(&own);
    }

    /// The closure, until the state has ended it and the status says so. Read the users only after
    /// this call.
    #[inline]
    pub(crate) fn closure(&self, store: &Reader) -> Option<Closure> {
        if !self.is_closed.load(Ordering::Acquire) {
            return None;
        }
        self.due(store).or_else(|| self.reasons.lock().reported)
    }

    /// The closure, unless the state has ended it.
    pub(crate) fn due(&self, store: &Reader) -> Option<Closure> {
        let (mut own, access) = (self.reasons.lock(), store.access());
        own.closure.take_if(|it| match it.until {
            Until::Member | Until::Settled | Until::Addressed { .. } => false,
            Until::Founded(id) => access.founded == Some(id),
        });
        self.publish(&own);
        let misplacement = own.misplacement.map(|until| Closure { is_total: true, until });
        let mut first = own.closure.or(misplacement).or(own.unsettled)?;
        first.is_total |= own.unsettled.is_some_and(|it| it.is_total);
        Some(first)
    }
}

impl Closure {
    /// Why the node is not ready. Clients that have not logged in are told this too.
    #[must_use]
    pub const fn reason(self) -> &'static str {
        match self.until {
            Until::Member => {
                "this node is closed until it has founded or joined a cluster: run warlock-admin \
                 on its machine, with a loopback address, or read its log [no-cluster-yet]"
            }
            Until::Founded(_) => {
                "this node is closed until the security settings of its new cluster are in force, \
                 which needs all initial members"
            }
            Until::Settled => {
                "this node is closed until its cluster has the security settings of this node, \
                 which needs a master"
            }
            Until::Addressed { is_copy: false } => {
                "this node serves no applications, because it is the only voter and is not at its \
                 recorded address: see `sudo warlock-admin status`. If the machine has moved, run \
                 `sudo warlock-admin readdress` on it. If it is a copy of another machine, run \
                 `sudo warlock-admin join --yes TOKEN` [misplaced]"
            }
            Until::Addressed { is_copy: true } => {
                "this node serves no applications, because it is a copy of a node that still runs \
                 at the address in `sudo warlock-admin status`. To make it a second member, run \
                 `sudo warlock-admin join --yes TOKEN`. To replace the original, stop that, and \
                 run `sudo warlock-admin readdress` [copied-node]"
            }
        }
    }
}
