//! Faults of disks.
//!
//! Those that any disk may have stop the node or slow it down: errors, no space, stalls. Those that
//! break promises strike only the minority of nodes that are unreliable in this run, because what
//! such a disk acknowledged may be gone. Even there some would be invisible to any program that
//! reads the disk, and then nothing but another member in the place of the node helps (P7), which
//! needs changes of membership. These cases are kept out as follows:
//!
//! - A lie about a sync is found only if something behind it is there. So a machine that lied and
//!   lost power stays down; one that lied and went on is tested.
//! - One damaged place is always seen, because the mark of a frame and its seal are on different
//!   pages. Damage to both could look like a clean, earlier end, and so could damage to a frame
//!   whose seal a power loss took. So a disk is damaged in one place at a time, and syncs again
//!   before it is damaged anew or loses power; after a power loss it starts before it is damaged.
//! - An older copy of a directory is known by later starts of it. So a machine is set back only
//!   when all others have met one.
//! - Peers refuse another incarnation only if they met the first or it is on record. So a directory
//!   is lost only after all founders met it; newcomers vote only beside nodes that are on record.

use std::io::IoSlice;

use warlock_wal::{Disk, DiskFile, Failure, FaultyDisk};

use super::super::World;
use super::super::node::SimNode;
use super::super::profile::MILLISECOND;
use super::super::queue::{Event, Mend, NodeIndex};

/// Written sectors at the end of a file that are its newest: some frames of a log.
const SECTORS_RECENT: usize = 40;

/// After this long others know that a disk hangs.
const BLACKOUT_AFTER: u64 = 2500 * MILLISECOND;

impl World {
    /// Makes one of the next steps fail.
    pub(super) fn fail_disk(&mut self, index: NodeIndex) {
        let ahead = self.random.between(1, 12);
        // A sync that fails loses the seal of the frame before too.
        if self.nodes[index].is_hurt_at_the_end() {
            return;
        }
        self.counters.disk_error += 1;
        let disk = &self.nodes[index].disk;
        disk.fail_at(disk.steps() + ahead, Failure::Io);
    }

    /// Leaves no space for a while.
    pub(super) fn fill_disk(&mut self, index: NodeIndex) {
        self.counters.disk_full += 1;
        let disk = &self.nodes[index].disk;
        disk.set_full(true);
        if self.random.chance(300) {
            disk.take_reserve();
        }
        let at = self.time + self.random.between(10, 3000) * MILLISECOND;
        self.queue.push(at, Event::Mend(Mend::Disk(index)));
    }

    /// Lets nothing become durable for up to half a minute.
    pub(super) fn stall_disk(&mut self, index: NodeIndex) {
        // More often than not that of the master, whose clients wait for it.
        let serving = self.serving().filter(|_| self.random.chance(600));
        self.stall_own_disk(serving.unwrap_or(index));
    }

    pub(super) fn stall_own_disk(&mut self, index: NodeIndex) {
        self.counters.disk_stall += 1;
        let longest = self.random.pick(&[100, 1_000, 5_000, 30_000]);
        let span = self.random.between(10, longest) * MILLISECOND;
        self.trace_node(index, || format!("has a disk that stalls {} ms", span / MILLISECOND));
        self.nodes[index].disk_latency.stall_until(self.time + span);
    }

    /// Sets the wall clock of a node whose disk cannot take that; then the power of all fails.
    pub(super) fn black_out_later(&mut self, index: NodeIndex) {
        self.trace_node(index, || "has a disk that hangs until the power fails".to_owned());
        self.nodes[index].disk_latency.end_stall_at(self.time + 2 * BLACKOUT_AFTER);
        self.nodes[index].clock_record.note_step_in_stall();
        self.set_clock(index);
        let at = self.time + self.random.between(BLACKOUT_AFTER, 2 * BLACKOUT_AFTER);
        self.queue.push(at, Event::Mend(Mend::Blackout(index)));
    }

    /// Sets a wall clock an hour ahead.
    fn set_clock(&mut self, index: NodeIndex) {
        self.counters.wall_step += 1;
        self.nodes[index].clock.step_wall(3_600_000_000);
        self.observe_wall(index);
    }

    /// The power of all fails, and the other clocks are set as that of `first` was.
    pub(super) fn black_out(&mut self, first: NodeIndex) {
        if self.is_calm || self.nodes[first].disk_latency.stall(self.time).is_none() {
            return;
        }
        self.counters.blackout += 1;
        self.lose_power_everywhere(first);
        (0..self.nodes.len()).filter(|index| *index != first).for_each(|it| self.set_clock(it));
    }

    /// Lets a disk say "synced" without doing it, for a while.
    pub(super) fn let_disk_lie(&mut self, index: NodeIndex) {
        let node = &mut self.nodes[index];
        if !node.is_unreliable || node.process.is_none() {
            return;
        }
        self.counters.disk_lie += 1;
        node.disk.set_lying(true);
        node.trust.is_lying = true;
        node.trust.lied = true;
        let at = self.time + self.random.between(10, 2000) * MILLISECOND;
        self.queue.push(at, Event::Mend(Mend::Honest(index)));
    }

    /// A disk keeps its word again. What it has only in its cache stays there until the process
    /// that wrote it is gone: nobody asks for it a second time.
    pub(super) fn end_lie(&mut self, index: NodeIndex) {
        let node = &mut self.nodes[index];
        node.disk.set_lying(false);
        node.trust.is_lying = false;
    }

    /// Has one of the next writes reach another place of its file, or none.
    pub(super) fn misdirect(&mut self, index: NodeIndex) {
        let index = self.unreliable(index);
        if !self.may_damage(index) || self.nodes[index].process.is_none() {
            return;
        }
        self.counters.disk_misdirected += 1;
        let pages = self.random.between(1, 6);
        let failure = match self.random.chance(700) {
            true => Failure::MisdirectedWrite(pages * 4096),
            false => Failure::LostWrite,
        };
        let ahead = self.random.between(1, 6);
        let node = &mut self.nodes[index];
        // An error that was to come could hide this, as one that is drawn later.
        node.disk.forget_failures();
        node.disk.fail_at(node.disk.steps() + ahead, failure);
        node.trust.syncs_since_damage = 0;
    }

    /// Damages one place of one file while the process is down: a bit, a sector or a page.
    pub(super) fn rot(&mut self, index: NodeIndex) {
        let index = self.unreliable(index);
        if !self.may_damage(index) || self.nodes[index].lost.is_some() {
            return;
        }
        self.kill(index, false);
        let names = self.nodes[index].disk.list().unwrap_or_default();
        if !names.is_empty() {
            // The newest segment of the log has the last name.
            let newest = self.random.chance(400);
            let chosen = if newest { names.len() - 1 } else { self.random.index(names.len()) };
            let name = names[chosen].clone();
            self.damage(index, &name);
        }
        self.start_later(index, 800 * MILLISECOND);
    }

    /// Damages the newest snapshot of a node that does not hang by it. That costs nothing, be the
    /// node alone and its disk otherwise as good as any.
    pub(super) fn spoil_snapshot(&mut self, index: NodeIndex) {
        let node = &self.nodes[index];
        let Some(process) = &node.process else { return };
        if process.host.hangs_by_one_snapshot() || node.is_hurt_at_the_end() {
            return;
        }
        self.kill(index, false);
        let names = self.nodes[index].disk.list().unwrap_or_default();
        if let Some(newest) = names.into_iter().rfind(|name| name.ends_with(".snap")) {
            self.counters.snapshot_spoilt += 1;
            self.damage(index, &newest);
        }
        self.start_later(index, 800 * MILLISECOND);
    }

    fn damage(&mut self, index: NodeIndex, name: &str) {
        let content = self.nodes[index].disk.medium(name).unwrap_or_default();
        let length = content.len() as u64;
        if length == 0 {
            return;
        }
        let (at, kind) = (self.place_in(&content), self.random.below(3));
        let node = &mut self.nodes[index];
        node.trust.syncs_since_damage = 0;
        if kind == 0 {
            self.counters.disk_rot += 1;
            node.disk.flip_bit(name, at * 8 + at % 8);
        } else {
            let unit = if kind == 1 { 512 } else { 4096 };
            let start = at / unit * unit;
            let count = unit.min(length - start);
            if at.is_multiple_of(2) {
                self.counters.disk_zeroed += 1;
                node.disk.zero(name, start, count);
            } else {
                self.counters.disk_unreadable += 1;
                node.disk.break_sectors(name, start, count);
            }
        }
        let name = name.to_owned();
        self.trace_node(index, || format!("has damage in {name} at {at} of {length}"));
    }

    /// Takes the end of a log away while the process is down: its newest segment, and sometimes
    /// several or all.
    pub(super) fn lose_log(&mut self, index: NodeIndex) {
        let index = self.unreliable(index);
        if !self.may_damage(index) || self.nodes[index].lost.is_some() {
            return;
        }
        if self.random.chance(300) && self.put_older_log_back(index) {
            return;
        }
        self.kill(index, false);
        if !self.is_at_rest(index) {
            return self.start_later(index, 800 * MILLISECOND);
        }
        let names = self.nodes[index].disk.list().unwrap_or_default();
        let mut segments: Vec<String> =
            names.into_iter().filter(|name| name.starts_with("wal-")).collect();
        let count = self.random.pick(&[1, 1, 1, 2, segments.len()]);
        while segments.len() > count {
            segments.remove(0);
        }
        self.counters.log_lost += 1;
        for name in segments {
            let (kind, cut) = (self.random.below(4), self.random.pick(&[0, 4096, 12_288]));
            let disk = &self.nodes[index].disk;
            match kind {
                0 | 1 => {
                    let lost = disk.remove(&name).and_then(|()| disk.sync_directory());
                    assert!(lost.is_ok(), "a disk at rest does what it is told: {lost:?}");
                }
                2 => disk.cut(&name, cut),
                _ => {
                    let length = disk.medium(&name).map_or(0, |content| content.len() as u64);
                    disk.zero(&name, 0, length);
                }
            }
            self.trace_node(index, || format!("loses {name}, or its content"));
        }
        self.nodes[index].trust.syncs_since_damage = 0;
        self.start_later(index, 800 * MILLISECOND);
    }

    /// Has the disk of a process that has ended do what it is told, unless its machine lost power
    /// with it.
    fn is_at_rest(&self, index: NodeIndex) -> bool {
        let disk = &self.nodes[index].disk;
        disk.forget_failures();
        disk.crash_at(u64::MAX);
        !disk.is_crashed()
    }

    /// Puts the log of an earlier start among the other files; says whether there is one.
    fn put_older_log_back(&mut self, index: NodeIndex) -> bool {
        let node = &self.nodes[index];
        let started = node.process.as_ref().map_or(0, |process| process.identity.starts().count());
        let Some((image, start)) = &node.image else { return false };
        if *start >= started {
            return false;
        }
        let older = FaultyDisk::from_image(image, 1);
        self.kill(index, false);
        if !self.is_at_rest(index) {
            self.start_later(index, 800 * MILLISECOND);
            return true;
        }
        self.counters.log_older += 1;
        self.trace_node(index, || String::from("has the log of an earlier start"));
        let disk = &self.nodes[index].disk;
        // Whoever does that makes room for it.
        disk.set_full(false);
        let logs = |disk: &FaultyDisk| {
            let names = disk.list().unwrap_or_default().into_iter();
            names.filter(|name| name.starts_with("wal-") || name == "log-end").collect::<Vec<_>>()
        };
        let replaced = || {
            logs(disk).iter().try_for_each(|name| disk.remove(name))?;
            for name in logs(&older) {
                let content = older.medium(&name).unwrap_or_default();
                let file = disk.create(&name)?;
                file.write_at(&mut [IoSlice::new(&content)], 0)?;
                file.sync_data()?;
            }
            disk.sync_directory()
        };
        let replaced = replaced();
        assert!(replaced.is_ok(), "a disk at rest does what it is told: {replaced:?}");
        self.nodes[index].trust.syncs_since_damage = 0;
        self.start_later(index, 800 * MILLISECOND);
        true
    }

    /// A node whose disk may break its promises, if there is one: `index` or another.
    pub(in super::super) fn unreliable(&mut self, index: NodeIndex) -> NodeIndex {
        let nodes = self.nodes.iter().enumerate();
        let unreliable: Vec<NodeIndex> =
            nodes.filter(|(_, node)| node.is_unreliable).map(|(index, _)| index).collect();
        match self.nodes[index].is_unreliable || unreliable.is_empty() {
            true => index,
            false => self.random.pick(&unreliable),
        }
    }

    /// A place in a file that is not empty: mostly where something is written, as most of a log is
    /// room for what is to come, and often where it was written last, as older slots are decided
    /// everywhere.
    fn place_in(&mut self, content: &[u8]) -> u64 {
        let sectors = content.chunks(512).enumerate();
        let written: Vec<u64> = sectors
            .filter(|(_, sector)| sector.iter().any(|byte| *byte != 0))
            .map(|(number, _)| number as u64)
            .collect();
        let length = content.len() as u64;
        if written.is_empty() || self.random.chance(200) {
            return self.random.below(length);
        }
        let recent = match self.random.chance(500) {
            true => &written[written.len().saturating_sub(SECTORS_RECENT)..],
            false => &written[..],
        };
        let sector = recent[self.random.index(recent.len())];
        (sector * 512 + self.random.below(512)).min(length - 1)
    }

    /// Takes the data directory of an unreliable disk away, if that is noticed.
    pub(super) fn wipe_unreliable(&mut self, index: NodeIndex) {
        if self.nodes[index].is_unreliable && self.would_be_found_wiped(index) {
            self.wipe(index);
        }
    }

    /// Takes a data directory away: the node comes back under another incarnation.
    pub(in super::super) fn wipe(&mut self, index: NodeIndex) {
        self.counters.disk_wiped += 1;
        self.trace_node(index, || String::from("has lost its data directory"));
        self.replace_disk(index, FaultyDisk::new);
    }

    /// Sets an unreliable machine back to the image of its disk that was taken before, if all
    /// others have met a later start; if not, an image is taken now, while the node runs.
    pub(super) fn set_back(&mut self, index: NodeIndex) {
        if !self.nodes[index].is_unreliable || self.nodes[index].lost.is_some() {
            return;
        }
        let Some((image, start)) = self.nodes[index].image.take() else {
            return self.take_image(index);
        };
        if !self.is_later_met(index, start) {
            self.nodes[index].image = Some((image, start));
            return;
        }
        self.counters.disk_set_back += 1;
        self.trace_node(index, || format!("is set back to what it had in start {start}"));
        self.replace_disk(index, |seed| FaultyDisk::from_image(&image, seed));
        self.nodes[index].is_copy = true;
    }

    /// Keeps a copy of what a disk holds now.
    pub(in super::super) fn take_image(&mut self, index: NodeIndex) {
        let node = &mut self.nodes[index];
        if let Some(process) = &node.process {
            let start = process.identity.starts().count();
            node.image = Some((node.disk.image(), start));
        }
    }

    /// Whether everybody else would notice that a node comes back with what it had in `start`.
    fn is_later_met(&self, index: NodeIndex, start: u64) -> bool {
        let id = self.nodes[index].id;
        let others = self.nodes.iter().filter(|other| other.id != id && other.lost.is_none());
        let mut others = others.filter(|other| !other.is_replaced);
        let has_met = |node: &SimNode| {
            let met =
                node.process.as_ref().and_then(|process| process.identity.notes().met.get(&id));
            met.is_some_and(|(met, _)| met.count > start)
        };
        self.would_be_found_wiped(index) && others.all(has_met)
    }

    fn replace_disk(&mut self, index: NodeIndex, disk: impl FnOnce(u64) -> FaultyDisk) {
        self.kill(index, false);
        let (seed, mut listed) = (self.random.bits(), self.founders());
        let begins_alone = self.is_founded() && self.random.chance(250);
        let sim_node = &mut self.nodes[index];
        sim_node.disk = disk(seed);
        sim_node.is_replaced = true;
        sim_node.is_copy = false;
        // With an empty directory an edited list could found a cluster that nobody means, unless it
        // names nobody else: then those who look for the node keep it from that.
        if !sim_node.listed.is_empty() {
            listed.retain(|node, _| !begins_alone || *node == sim_node.id);
            sim_node.listed = listed;
        }
        let id = sim_node.id;
        self.checks.ballots.observe_wiped(id);
        self.checks.accepts.observe_wiped(id);
        self.checks.immutability.observe_wiped(id);
        self.checks.lower_views.observe_wiped(id);
        self.checks.held.observe_wiped(id);
        self.start_later(index, 800 * MILLISECOND);
    }

    /// Whether the others go on without this directory: they know that the cluster is founded, and
    /// this is no further one of too many.
    pub(in super::super) fn would_be_found_wiped(&self, index: NodeIndex) -> bool {
        let node = &self.nodes[index];
        let founders = &self.nodes[..self.profile.nodes];
        let wiped = founders.iter().filter(|founder| founder.is_replaced).count();
        let others_go_on = self.view_known_without(node.id).is_some();
        others_go_on && !node.is_replaced && 2 * (wiped + 1) <= founders.len()
    }

    /// Whether damage would be the only one near the end of the log.
    fn may_damage(&self, index: NodeIndex) -> bool {
        let node = &self.nodes[index];
        let trust = &node.trust;
        node.is_unreliable && !trust.lost_power && !node.is_hurt_at_the_end()
    }
}
