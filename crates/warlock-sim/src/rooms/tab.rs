//! One page: its room, its clock, and an application that checks every entry.

use std::collections::BTreeMap;

use bytes::Bytes;
use warlock_paxos::{Instant, NodeId, View};
use warlock_room::{Event, Kind, Room, Status};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The log as the first tab to get each entry has seen it.
#[derive(Default)]
pub(super) struct Truth {
    /// Each entry, with the digest of the log up to and including it.
    pub(super) entries: Vec<(NodeId, Bytes, u64)>,
    /// How many lines of each tab it has.
    lines: Vec<u64>,
    /// The members of each view that had a master, and whether they vote.
    views: BTreeMap<View, Vec<(NodeId, bool)>>,
}

pub(super) struct Tab {
    pub(super) room: Room,
    pub(super) kind: Kind,
    pub(super) is_gone: bool,
    /// It does nothing before this time of the world, in nanoseconds.
    pub(super) frozen_until: u64,
    /// How far its clock is behind, because that has stopped while it slept.
    pub(super) lag: u64,
    /// The time of the world at which it is to be woken.
    pub(super) alarm: u64,
    pub(super) farewell: Vec<u8>,
    pub(super) status: Status,
    /// Its lines, and how many of them are confirmed.
    pub(super) typed: u64,
    pub(super) confirmed: u64,
    /// The state of its application: the number of entries, and their digest.
    pub(super) length: u64,
    digest: u64,
}

impl Tab {
    pub(super) fn new(room: Room, kind: Kind, now: u64) -> Self {
        Self {
            status: room.status(Instant::from_nanos(now)),
            room,
            kind,
            is_gone: false,
            frozen_until: 0,
            lag: 0,
            alarm: 0,
            farewell: Vec::new(),
            typed: 0,
            confirmed: 0,
            length: 0,
            digest: 0,
        }
    }

    pub(super) const fn clock(&self, now: u64) -> Instant {
        Instant::from_nanos(now - self.lag)
    }

    /// A line names its tab and its number.
    pub(super) fn type_line(&mut self, own: usize, length: usize) {
        self.typed += 1;
        let line = format!("{own} {} {}", self.typed, "x".repeat(length));
        assert_eq!(self.room.append(line.into()), Ok(self.typed));
    }

    /// Carries out an event other than a packet. Returns whether it was a snapshot.
    pub(super) fn take(&mut self, own: usize, event: Event, truth: &mut Truth) -> bool {
        match event {
            Event::Send { .. } => unreachable!("the world sends packets"),
            Event::Farewell(packet) => self.farewell = packet,
            Event::Entry { index, author, bytes } => {
                assert_eq!(index, self.length, "tab {own} skips or repeats an entry");
                (self.length, self.digest) = (index + 1, xxh3_64_with_seed(&bytes, self.digest));
                truth.check(index, (author, bytes, self.digest));
            }
            Event::Snapshot { through, bytes } => {
                assert!(through > self.length, "tab {own} goes back to a snapshot");
                let (.., digest) =
                    truth.entries[usize::try_from(through - 1).expect("it is small")];
                assert_eq!(bytes[..], digest.to_le_bytes(), "tab {own} loads a wrong snapshot");
                (self.length, self.digest) = (through, digest);
                return true;
            }
            Event::Appended(serial) => {
                let applied = truth.lines.get(own).copied().unwrap_or(0);
                assert!(self.confirmed < serial && serial <= applied, "tab {own} is misinformed");
                self.confirmed = serial;
            }
            Event::SnapshotDue { .. } => {
                let state = Bytes::copy_from_slice(&self.digest.to_le_bytes());
                self.room.snapshot(self.length, state).expect("it is short");
            }
        }
        false
    }
}

impl Truth {
    /// K9: a view has one membership. Two of them could each elect a master.
    pub(super) fn check_view(&mut self, status: &Status) {
        let Some(master) = status.master else { return };
        let seats = Vec::from_iter(status.members.iter().map(|it| (it.node, it.votes)));
        let known = self.views.entry(master.view).or_insert_with(|| seats.clone());
        assert_eq!(*known, seats, "K9: tabs have different members under {master}");
    }

    /// K3: all tabs get the same entries, and each line is there once, after the earlier ones.
    fn check(&mut self, index: u64, entry: (NodeId, Bytes, u64)) {
        if let Some(known) = self.entries.get(usize::try_from(index).expect("it is small")) {
            return assert_eq!(*known, entry, "K3: tabs have different entries at {index}");
        }
        let mut words = str::from_utf8(&entry.1).expect("a tab has typed it").split(' ');
        let [tab, number] = [(); 2].map(|()| words.next().and_then(|it| it.parse().ok()));
        let (tab, number): (usize, usize) = tab.zip(number).expect("a tab has typed it");
        self.lines.resize(self.lines.len().max(tab + 1), 0);
        self.lines[tab] += 1;
        assert_eq!(self.lines[tab], number as u64, "K3: a line of tab {tab} is lost or repeated");
        self.entries.push(entry);
    }
}
