//! Copies of data directories that run beside their originals (F3).
//!
//! Somebody copies the directory of a node that runs or is down, and starts a second process on the
//! copy at another address. Members dial the address on record, so they tell such a process nothing
//! but what a handshake says, and its roles never act. It dials all of them though, and speaks in
//! the name of its original, whether that runs, is down or comes back: nobody may listen.

use std::collections::BTreeMap;

use warlock_node::{Recovery, StartRegister};
use warlock_paxos::{Instant, NodeId};
use warlock_wal::{FaultyDisk, Identity, Outcome};

use super::World;
use super::clock::{Clock, TRUE_RATE};
use super::node::peers::{Party, introduce};
use super::profile::MILLISECOND;
use super::queue::{Event, NodeIndex};

/// Nanoseconds between two times that a second copy dials and speaks.
const SPEAKS_EVERY: u64 = 100 * MILLISECOND;

/// A second process of a node.
pub(super) struct SecondCopy {
    clock: Clock,
    disk: FaultyDisk,
    identity: Identity<FaultyDisk>,
    starts: StartRegister,
    /// Who let it in, and in which start of that process.
    let_in: BTreeMap<NodeIndex, u32>,
}

impl World {
    /// Copies the data directory of a node and starts a process there; if that was done before,
    /// the process there starts again.
    pub(super) fn start_second_copy(&mut self, index: NodeIndex) {
        let sim_node = &self.nodes[index];
        if sim_node.lost.is_some() || sim_node.is_replaced || !self.is_founded() {
            return;
        }
        let is_first = sim_node.second_copy.is_none();
        let disk = match &sim_node.second_copy {
            Some(copy) => copy.disk.restart(Outcome::Kept),
            None => FaultyDisk::from_image(&sim_node.disk.image(), self.random.bits()),
        };
        let (entropy, seed) = (self.random.bits(), self.new_seed());
        let options = self.recovery_options(index, entropy, seed);
        // A directory that cannot be started, or belongs to nothing yet, is of no interest.
        let Ok(options) = self.with_backend(options, &disk) else { return };
        let Ok(recovery) = Recovery::run(disk.clone(), &options) else { return };
        let Some(membership) = recovery.membership else { return };
        let clock = Clock::new(&mut self.random, TRUE_RATE);
        let now = clock.at(self.time);
        let Recovery { identity, life, .. } = recovery;
        let patience = Self::TIMING.patience();
        let node = self.nodes[index].id;
        let mut starts = StartRegister::new(node, life, identity.notes(), patience, now);
        starts.enter(now, &membership);
        self.counters.second_copy += 1;
        self.trace_node(index, || String::from("has a second copy that starts elsewhere"));
        let copy = SecondCopy { clock, disk, identity, starts, let_in: BTreeMap::new() };
        self.nodes[index].second_copy = Some(Box::new(copy));
        if is_first {
            self.queue.push(self.time, Event::SecondCopy { node: index });
        }
    }

    /// The second copy of a node dials everybody, and speaks to who lets it in.
    pub(super) fn second_copy_speaks(&mut self, index: NodeIndex) {
        let Some(mut copy) = self.nodes[index].second_copy.take() else { return };
        for other in (0..self.nodes.len()).filter(|other| *other != index) {
            self.hear_second_copy(index, &mut copy, other);
        }
        let now = copy.clock.at(self.time);
        copy.starts.handle_tick(now);
        copy.write_down(now);
        self.nodes[index].second_copy = Some(copy);
        self.queue.push(self.time + SPEAKS_EVERY, Event::SecondCopy { node: index });
    }

    /// The second copy of a node dials another one, unless it is connected, and speaks.
    fn hear_second_copy(&mut self, index: NodeIndex, copy: &mut SecondCopy, other: NodeIndex) {
        let (id, here, there) = (self.nodes[index].id, copy.clock.at(self.time), self.now(other));
        let node = &mut self.nodes[other];
        let (to, start, is_awake) = (node.id, node.start, node.is_awake(self.time));
        let Some(process) = node.process.as_mut().filter(|_| is_awake) else { return };
        let is_connected = copy.let_in.get(&other) == Some(&start);
        if !is_connected {
            let dialler = Party { id, now: here, starts: &mut copy.starts };
            let accepter = Party { id: to, now: there.boot, starts: &mut process.starts };
            if !introduce(dialler, accepter, &node.name) {
                self.counters.refused_copy += 1;
                return;
            }
            copy.let_in.insert(other, start);
        }
        let speaker = copy.starts.life().starts.newest();
        // Who is told to be a copy is silent.
        if let Some(speaker) = speaker.filter(|_| copy.starts.misfit().is_none()) {
            process.starts.handle_met(there.boot, id, speaker, &copy.starts.met(to));
            match process.starts.takes(id, speaker) {
                true => self.second_copy_taken(id, to),
                false => self.counters.not_taken += 1,
            }
            self.record_met(other);
        }
        if !is_connected {
            // The new connection takes the place of the one that the original has.
            self.reset(self.network.link(index, other));
        }
    }

    fn second_copy_taken(&mut self, node: NodeId, by: NodeId) {
        let sentence = format!("{by} listens to a second copy of {node}");
        self.violate("copies take part in nothing", &[node], sentence);
    }
}

impl SecondCopy {
    /// Remembers whom it met, and that it is barred.
    fn write_down(&mut self, now: Instant) {
        if self.starts.has_news(now) {
            let notes = self.starts.notes();
            if self.identity.remember(notes.clone()).is_ok() {
                self.starts.recorded(now, &notes);
            }
        }
    }
}
