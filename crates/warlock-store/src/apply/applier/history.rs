//! What `warlockd log` and `warlockd recover --before` need for entries that they do not apply.

use std::collections::VecDeque;
use std::sync::Arc;

use warlock_data::access::Account;
use warlock_data::base::version::FEATURE_VERSION;
use warlock_data::log::FIRST_SLOT;
use warlock_data::log::directive::Directive;
use warlock_data::log::entry::{Head, Kind, User};
use warlock_data::log::transaction::{Stop, parts};
use warlock_keyspace::features::locks::Delay;
use warlock_keyspace::features::locks::rewind::{self, IssuedTokens, LockClaim};
use warlock_resp::{Protocol, ReplyWriter, Request};

use super::Applier;
use super::batch::Stamp;
use crate::apply::outline::{self, Impact, Outline};
use crate::apply::{admin, backend};
use crate::commands::executor::CommandSet;

impl Applier {
    /// An outliner for the log before and after the present state.
    #[must_use]
    pub fn outliner(&self) -> Outliner {
        let (mut users, _) = backend::new(1);
        let (slot, feature_version) = (FIRST_SLOT, FEATURE_VERSION);
        users.begin(Stamp { slot, seed: 1, feature_version, ..Stamp::default() }, Delay::default());
        users.keyspace.state.access = Arc::clone(&self.keyspace.state.access);
        Outliner {
            commands: self.executor.commands.clone(),
            users,
            next_slot: self.next_slot,
            pending: VecDeque::new(),
            version: self.keyspace.shared.version().number(),
            is_certain: true,
        }
    }

    /// Every holder of a native lock and every waiter, oldest first.
    #[must_use]
    pub fn lock_claims(&self) -> Vec<LockClaim> {
        rewind::claims(&self.keyspace)
    }

    /// Skips every fencing token and session id that batches after this state can have issued.
    /// `stamps` has the log time and the date of each, in microseconds, and `later` is from a later
    /// state. Returns the highest number that is skipped. This changes the state outside the log,
    /// so it is only for a state from which a new cluster is founded.
    pub fn skip_tokens(&mut self, stamps: &[(u64, u64)], later: Option<IssuedTokens>) -> u64 {
        later.into_iter().for_each(|issued| rewind::skip_issued(&mut self.keyspace, issued));
        rewind::skip_numbers(&mut self.keyspace, stamps)
    }

    /// How far its fencing tokens and session ids have come.
    #[must_use]
    pub fn issued_tokens(&self) -> IssuedTokens {
        rewind::issued(&self.keyspace)
    }

    /// Makes `slot` the next one to apply. This too is only for founding a new cluster.
    pub fn skip_slots_below(&mut self, slot: u64) {
        self.next_slot = self.next_slot.max(slot);
    }
}

/// Describes the entries of a log in their order, and finds the names of their users.
///
/// An entry has only the number of its user, so the outliner applies administrative acts to a state
/// of its own. It does so only when an unknown number appears. That proves that a node has survived
/// the acts up to the one that created the user.
#[derive(Debug)]
pub struct Outliner {
    commands: CommandSet,
    users: Applier,
    /// The acts before this slot were part of `users` from the start.
    next_slot: u64,
    /// Encoded acts that are not applied yet, each with its user and the feature version in force.
    pending: VecDeque<((User, Vec<u8>), u32)>,
    version: u32,
    /// Whether the acts so far are known to have been executed.
    is_certain: bool,
}

impl Outliner {
    /// Takes the feature version with which the next batch is stamped.
    pub fn note_version(&mut self, version: u32) {
        self.version = self.version.max(version);
    }

    /// The commands of the next entry, which is in `slot`.
    pub fn outline(&mut self, slot: u64, head: Head, request: Request<'_>) -> Vec<Outline> {
        let outlines = outline::of_entry(&self.commands, head, request);
        if slot >= self.next_slot && outlines.iter().any(|it| it.impact == Impact::Security) {
            self.note_acts(head, request);
        }
        outlines
    }

    /// The name of the user of the next entry, unless neither the state nor the log tells it.
    pub fn user_name(&mut self, user: User) -> Option<&str> {
        let user = user.max(User::DEFAULT);
        while user > self.users.access().users.newest()
            && let Some(((author, act), version)) = self.pending.pop_front()
        {
            let mut reply = Vec::new();
            let mut reply = ReplyWriter::new(&mut reply, Protocol::Resp2);
            self.users.keyspace.state.user = author;
            self.users.keyspace.shared.publish_version(version);
            admin::apply(&mut self.users.keyspace, &act, &|_| true, &mut reply);
        }
        self.users.access().users.numbered(user).map(Account::name)
    }

    fn note_acts(&mut self, head: Head, request: Request<'_>) {
        let mut acts = Vec::new();
        if head.kind == Kind::Transaction {
            // Watched keys or a serial may have kept the transaction from being executed.
            self.is_certain &= request.len() <= 2;
            for part in request.arg(1).and_then(|bytes| parts(bytes, true)).unwrap_or_default() {
                self.is_certain &= !matches!(part.stop(), Some(Stop::Once(_)));
                if let Some(Stop::Act(act)) = part.stop() {
                    acts.push((head.user, act.to_vec()));
                }
            }
        } else if let Directive::Admin(act) = Directive::parse(&request) {
            acts.push((head.user, act.to_vec()));
        }
        if self.is_certain {
            self.pending.extend(acts.into_iter().map(|act| (act, self.version)));
        }
    }
}
