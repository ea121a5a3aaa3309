//! The log shipper, which stores the decided slots in order, once per interval, for as long as it
//! is this archiver's turn (V1).

use std::cell::Cell;
use std::time::{Duration, Instant};

use tokio::sync::Notify;
use tokio::time::{MissedTickBehavior, interval};
use warlock_admin::shared::Failure;
use warlock_errors::ErrorCode;
use warlock_node::decode_batches;

use super::Options;
use super::bases::Bases;
use super::keyring::KeyringCopy;
use super::nodes::{Head, Nodes};
use super::progress::{ARCHIVING, Progress};
use super::upkeep::Upkeep;
use crate::catalog::{Catalog, Position};
use crate::format::name::{Name, Segment};
use crate::format::object::Header;
use crate::limits::{EXTENSION_PAUSE, OBJECT_BYTES};
use crate::store::folder::Folder;
use crate::time::Time;

/// How long a serving node may lack slots that the archive has received from another node.
const AHEAD_TIME_MAX: Duration = Duration::from_secs(30);

pub(super) struct Shipper<'a> {
    folder: &'a Folder,
    options: &'a Options,
    progress: &'a Progress,
    /// The end of the log in the store.
    stored: Option<Position>,
    bases: Bases<'a>,
    keyring: KeyringCopy,
    upkeep: Upkeep<'a>,
    /// When the cluster last had every slot of the archive.
    level_at: Instant,
}

impl<'a> Shipper<'a> {
    pub(super) fn new(folder: &'a Folder, options: &'a Options, progress: &'a Progress) -> Self {
        Self {
            folder,
            options,
            progress,
            stored: None,
            bases: Bases::new(folder, &options.sealing, progress),
            keyring: KeyringCopy::new(options.keyring.clone()),
            upkeep: Upkeep::new(folder, options.keep),
            level_at: Instant::now(),
        }
    }

    /// Continues where the archive ends. When `stop` is notified, returns after a last round.
    pub(super) async fn run(
        mut self,
        nodes: &mut Nodes,
        needs_base: &Cell<bool>,
        stop: &Notify,
    ) -> Result<(), Failure> {
        let parts = self.folder.list_bases().await?;
        let newest = Catalog::new(parts.iter().copied()).whole_bases().next_back();
        let log = self.folder.list_log_from(newest.map_or(0, |base| base.slot)).await?;
        let catalog = Catalog::new(parts.into_iter().chain(log));
        self.stored = catalog.furthest();
        self.bases.resume(catalog.plan(None).filter(|_| !needs_base.get()));
        drop(catalog);
        let mut ticks = interval(self.options.interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = ticks.tick() => {}
                () = self.bases.finish_upload() => needs_base.set(!self.bases.has_one()),
                () = stop.notified() => return self.ship(nodes, Duration::ZERO).await,
            }
            self.ship(nodes, EXTENSION_PAUSE).await?;
        }
    }

    /// Stores what the cluster has decided. If there is nothing new, extends a period that ended
    /// more than `idle_max` ago.
    async fn ship(&mut self, nodes: &mut Nodes, idle_max: Duration) -> Result<(), Failure> {
        let (head, source) = nodes.head().await?;
        let start = Position { next_slot: head.log.next_slot, ..Position::default() };
        let mut stored = self.stored.unwrap_or(start);
        if stored.next_slot > head.log.next_slot {
            return self.require_level_soon(stored, &head);
        }
        self.level_at = Instant::now();
        self.notice_loss(stored, &head);
        self.keyring.update(self.folder, &self.options.sealing, &head).await?;
        loop {
            let (segment, body, is_cut) = read_segment(nodes, stored, &head).await?;
            if !body.is_empty() || (!is_cut && head.date.distance(stored.until) >= idle_max) {
                self.store(segment, body, &head).await?;
                stored = segment.into();
            }
            if is_cut {
                let (from, to) = (stored.next_slot, head.log.next_slot);
                self.progress.log(&format!("no node has slot {from}: the log goes on at {to}"));
                stored.next_slot = to;
                self.bases.discard();
            }
            self.stored = Some(stored);
            self.publish(stored, &head, segment.until);
            if stored.next_slot >= head.log.next_slot {
                break;
            }
        }
        if self.bases.start_if_due(source, &head, stored.time) {
            self.keyring.repeat();
        }
        self.upkeep.start_if_due(head.date, self.bases.has_one().then_some(stored.next_slot));
        Ok(())
    }

    async fn store(&mut self, segment: Segment, body: Vec<u8>, head: &Head) -> Result<(), Failure> {
        let has_head = (segment.first..=segment.end).contains(&head.log.next_slot);
        let header = Header {
            checkpoint: has_head.then_some((head.log.next_slot, head.log.digest)),
            membership: Some(head.log.membership.clone()),
            ..Header::default()
        };
        let bytes = body.len() as u64;
        self.folder.put(Name::Log(segment), header, body, &self.options.sealing).await?;
        self.bases.note_log(bytes);
        Ok(())
    }

    /// Starts again with a new base if the last inspection has missed an object.
    fn notice_loss(&mut self, stored: Position, head: &Head) {
        if let Some(loss) = self.upkeep.take_loss() {
            self.progress.log("the store has lost an object: a new base follows");
            self.bases.discard();
            let lag = loss.restorable.map(|time| (head.asked_at, head.date.since(time)));
            self.progress.note_stored(stored.next_slot, lag, None);
        }
    }

    /// Reports that everything `until` that time is in the store.
    fn publish(&self, stored: Position, head: &Head, until: Time) {
        let lag = self.bases.has_one().then(|| (head.asked_at, head.date.since(until)));
        let is_ahead = stored.time.since(head.date) > EXTENSION_PAUSE;
        let clock = is_ahead.then(|| {
            format!("the cluster's clock went back, so --at takes all writes as of {}", stored.time)
        });
        let problems = [self.bases.problem(), self.keyring.problem(), self.upkeep.problem()];
        let problem = problems.into_iter().flatten().next().map(str::to_owned).or(clock);
        self.progress.note_stored(stored.next_slot, lag, problem);
        if self.bases.has_one() {
            self.progress.note_activity(format!("{ARCHIVING} to {}", self.folder));
        }
    }

    /// Fails if the cluster has lacked an archived slot for too long. A node may apply a slot a
    /// little after another has decided it, but a cluster that lacks the slot for long has been
    /// rolled back, and would give other writes the same slots.
    fn require_level_soon(&self, stored: Position, head: &Head) -> Result<(), Failure> {
        if self.level_at.elapsed() < AHEAD_TIME_MAX {
            return Ok(());
        }
        let (has, lacks) = (stored.next_slot - 1, head.log.next_slot);
        let message = format!("{} has slot {has}, and the cluster lacks {lacks}", self.folder);
        Err(Failure::new(ErrorCode::ArchiveDamaged, message)
            .advise("The cluster has lost writes. Restore them, or archive into a new folder."))
    }
}

/// Reads the log after `stored`, up to the `head` or the size of an object. Also returns whether it
/// is cut short, because no node has the next slot (V2).
async fn read_segment(
    nodes: &mut Nodes,
    stored: Position,
    head: &Head,
) -> Result<(Segment, Vec<u8>, bool), Failure> {
    let (first, mut time) = (stored.next_slot, stored.time);
    let (mut end, mut body) = (first, Vec::new());
    while end < head.log.next_slot && body.len() < OBJECT_BYTES {
        let Some(part) = nodes.read_log(end).await? else { break };
        body.extend_from_slice(&part);
        for batch in decode_batches(part).map_err(|_| Failure::unexpected("BACKUP LOG"))? {
            (end, time) = (end + 1, time.max(Time(batch.stamp().log_time.date_micros())));
        }
    }
    let is_level = end >= head.log.next_slot;
    let until = if is_level { time.max(head.date) } else { time };
    let is_cut = !is_level && body.len() < OBJECT_BYTES;
    Ok((Segment { end, first, time, until }, body, is_cut))
}
