//! The disk of one node: records become durable in order, some time after they were written; a
//! crash loses an end of what was not synced. Also what a node recovers from it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use warlock_paxos::{
    AcceptorState, Ballot, Batch, FeatureVersion, Incarnation, LeaderState, LogTime, Membership,
    MembershipRecord, NodeId, Output, PValue, Reconfiguration, Record, ReplicaState, Slot,
    SlotRange, Span,
};

use super::random::Random;

/// A state image: here simply the whole log below a slot.
#[derive(Clone, Debug)]
pub(crate) struct Image {
    /// The first slot that it does not cover.
    pub(crate) slot: Slot,
    /// Every batch from the first slot on.
    pub(crate) batches: Vec<Batch>,
}

/// What a node writes to, and what of it is durable.
#[derive(Clone, Debug)]
pub(crate) struct Disk {
    records: Vec<Record>,
    image: Image,
    ballot_floor: Ballot,
    /// Slots for which something was accepted that cannot be read. A learned content says what is
    /// decided, but not what was accepted, so that it does not end this.
    unreadable: BTreeSet<Slot>,
    waiting: VecDeque<(Option<Record>, Vec<Output>)>,
    in_force: Option<MembershipRecord>,
    accepted_view: Option<Reconfiguration>,
    /// The end of the log is lost, and nobody has told since what promises were in it.
    state_lost: bool,
    starts: u64,
}

impl Default for Disk {
    fn default() -> Self {
        Self {
            records: Vec::new(),
            image: Image { slot: Slot::FIRST, batches: Vec::new() },
            ballot_floor: Ballot::ZERO,
            unreadable: BTreeSet::new(),
            waiting: VecDeque::new(),
            in_force: None,
            accepted_view: None,
            state_lost: false,
            starts: 0,
        }
    }
}

/// What the roles of a node start from.
pub(crate) struct Recovered {
    pub(crate) acceptor: AcceptorState,
    pub(crate) leader: LeaderState,
    pub(crate) replica: ReplicaState,
    pub(crate) image: Image,
    /// The newest membership known to be in force; `None` if it is still the first.
    pub(crate) membership: Option<Membership>,
}

impl Disk {
    pub(crate) fn write(&mut self, record: Option<Record>, then: Vec<Output>) {
        self.waiting.push_back((record, then));
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Makes the oldest write durable; hands back what waited for it.
    pub(crate) fn complete_one(&mut self) -> Option<Vec<Output>> {
        let (record, then) = self.waiting.pop_front()?;
        record.into_iter().for_each(|record| self.keep(record));
        Some(then)
    }

    /// Loses what is not durable, but for the oldest `kept` writes.
    pub(crate) fn crash(&mut self, kept: usize) {
        let waiting = std::mem::take(&mut self.waiting);
        for record in waiting.into_iter().take(kept).filter_map(|(record, _)| record) {
            self.keep(record);
        }
    }

    /// How many writes are not durable yet.
    pub(crate) fn unsynced(&self) -> usize {
        self.waiting.len()
    }

    /// Keeps an image of everything below `slot`, and drops the records that it covers.
    pub(crate) fn keep_image(&mut self, image: Image) {
        if image.slot <= self.image.slot {
            return;
        }
        let slot = image.slot;
        self.records.retain(|record| match record {
            Record::Promise { .. }
            | Record::AcceptView(_)
            | Record::InForce(_)
            | Record::Reminded(_)
            | Record::Probe => false,
            Record::Decided { slot: of } => *of > slot,
            Record::Accept(PValue { slot: of, .. }) | Record::Learn { slot: of, .. } => *of >= slot,
        });
        self.unreadable = self.unreadable.split_off(&slot);
        self.image = image;
    }

    /// The newest membership that is durable here.
    pub(crate) const fn in_force(&self) -> Option<&MembershipRecord> {
        self.in_force.as_ref()
    }

    pub(crate) fn image(&self) -> &Image {
        &self.image
    }

    /// Makes the newest record of one slot unreadable.
    pub(crate) fn corrupt(&mut self, random: &mut Random) -> Option<Slot> {
        let slots: Vec<Slot> = self.newest().into_keys().collect();
        if slots.is_empty() {
            return None;
        }
        let slot = slots[random.index(slots.len())];
        self.corrupt_slot(slot);
        Some(slot)
    }

    pub(crate) fn corrupt_slot(&mut self, slot: Slot) {
        self.records.retain(|record| slot_of(record) != Some(slot));
        self.unreadable.insert(slot);
    }

    /// Loses all but the oldest records, so many of a thousand, and every promise that they do not
    /// say.
    pub(crate) fn lose_end(&mut self, kept_per_mille: u64) {
        let kept = self.records.len() as u64 * kept_per_mille / 1000;
        self.records.truncate(usize::try_from(kept).expect("short"));
        self.ballot_floor = Ballot::ZERO;
        for record in std::mem::take(&mut self.records) {
            self.keep(record);
        }
        self.state_lost = true;
    }

    /// The newest durable content of a slot.
    pub(crate) fn content(&self, slot: Slot) -> Option<Batch> {
        if slot < self.image.slot {
            let index = usize::try_from(slot.distance_from(Slot::FIRST)).expect("short");
            return self.image.batches.get(index).cloned();
        }
        self.newest().remove(&slot)
    }

    /// Starts a process on what is durable.
    pub(crate) fn recover(&mut self, node: NodeId, seed: u64) -> Recovered {
        self.starts += 1;
        let newest = self.newest();
        let known = self.known();
        let mut slots = (self.image.slot.position()..known.position()).map(Slot::new);
        let readable = slots.find(|slot| !newest.contains_key(slot)).unwrap_or(known);
        let decided: BTreeMap<Slot, Batch> = newest
            .iter()
            .filter(|(slot, _)| (self.image.slot..known).contains(slot))
            .map(|(slot, batch)| (*slot, batch.clone()))
            .collect();
        let unreadable = self.unreadable.range(readable..).copied();
        let mut unknown: Vec<SlotRange> =
            unreadable.map(|slot| SlotRange { first: slot, last: slot }).collect();
        let mut pvalues: Vec<PValue> = self.accepted().into_values().collect();
        if self.state_lost {
            unknown = vec![SlotRange { first: readable, last: Slot::new(u64::MAX) }];
            pvalues.clear();
        }
        let acceptor = AcceptorState {
            ballot: self.ballot_floor,
            pvalues,
            decided: readable,
            unknown,
            known,
            earlier_grant: (self.starts > 1).then_some(Span::from_millis(0)),
            incarnation: incarnation(node),
            reconfiguration: self.accepted_view.clone(),
            state_lost: self.state_lost,
        };
        let log_times = self.image.batches.iter().map(|batch| batch.stamp().log_time);
        let log_time = log_times.fold(LogTime::ZERO, LogTime::max);
        let leader = LeaderState {
            ballot: self.ballot_floor,
            applied: self.image.slot,
            log_time,
            noted: None,
            seed,
            feature_version: FeatureVersion::FIRST,
            state_lost: self.state_lost,
        };
        let replica = ReplicaState {
            incarnation: incarnation(node),
            first_sequence: self.starts * 100_000 + 1,
            snapshot: self.image.slot,
            log_time,
            decided,
        };
        let membership = self.in_force.clone().map(Membership::from_record);
        let membership = membership.transpose().expect("a membership");
        Recovered { acceptor, leader, replica, image: self.image.clone(), membership }
    }

    /// Every slot below is on record as decided.
    fn known(&self) -> Slot {
        let recorded = self.records.iter().filter_map(|record| match record {
            Record::Decided { slot } => Some(*slot),
            Record::Promise { .. }
            | Record::Accept(_)
            | Record::Learn { .. }
            | Record::AcceptView(_)
            | Record::InForce(_)
            | Record::Reminded(_)
            | Record::Probe => None,
        });
        recorded.fold(self.image.slot, Slot::max)
    }

    fn keep(&mut self, record: Record) {
        match &record {
            Record::Promise { ballot } | Record::Accept(PValue { ballot, .. }) => {
                self.ballot_floor = self.ballot_floor.max(*ballot);
            }
            Record::AcceptView(accepted) => {
                self.ballot_floor = self.ballot_floor.max(accepted.ballot);
                self.accepted_view = Some(accepted.clone());
            }
            Record::InForce(record) => {
                self.in_force = Some(record.clone());
                self.accepted_view = None;
            }
            Record::Reminded(memory) => {
                self.ballot_floor = self.ballot_floor.max(memory.ballot);
                self.accepted_view.clone_from(&memory.reconfiguration);
                self.state_lost = false;
                self.lose_undecided(memory.end);
            }
            Record::Learn { .. } | Record::Decided { .. } | Record::Probe => {}
        }
        if let Record::Accept(PValue { slot, .. }) = &record {
            self.unreadable.remove(slot);
        }
        self.records.push(record);
    }

    /// What is not on record as decided may have been replaced before `end`.
    fn lose_undecided(&mut self, end: Slot) {
        let first = self.known();
        (first.position()..end.position()).map(Slot::new).for_each(|slot| self.corrupt_slot(slot));
    }

    fn newest(&self) -> BTreeMap<Slot, Batch> {
        let mut newest = BTreeMap::new();
        for record in &self.records {
            match record {
                Record::Accept(PValue { slot, batch, .. }) | Record::Learn { slot, batch } => {
                    newest.insert(*slot, batch.clone());
                }
                Record::Promise { .. }
                | Record::Decided { .. }
                | Record::AcceptView(_)
                | Record::InForce(_)
                | Record::Probe
                | Record::Reminded(_) => {}
            }
        }
        newest
    }

    fn accepted(&self) -> BTreeMap<Slot, PValue> {
        let accepts = self.records.iter().filter_map(|record| match record {
            Record::Accept(pvalue) => Some((pvalue.slot, pvalue.clone())),
            Record::Promise { .. }
            | Record::Learn { .. }
            | Record::Decided { .. }
            | Record::AcceptView(_)
            | Record::InForce(_)
            | Record::Probe
            | Record::Reminded(_) => None,
        });
        accepts.collect()
    }
}

fn slot_of(record: &Record) -> Option<Slot> {
    match record {
        Record::Accept(PValue { slot, .. }) | Record::Learn { slot, .. } => Some(*slot),
        Record::Promise { .. }
        | Record::Decided { .. }
        | Record::AcceptView(_)
        | Record::InForce(_)
        | Record::Probe
        | Record::Reminded(_) => None,
    }
}

/// The data directory of a node.
pub(crate) fn incarnation(node: NodeId) -> Incarnation {
    Incarnation::new(u128::from(node.number()))
}
