//! Fetches missing decided slots from a peer's log, or as a snapshot if that log starts later.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::base::limits::{FAR, FAR_SNAPSHOT_WINDOW_BYTES, SNAPSHOT_WINDOW_BYTES};
use crate::base::{Instant, NodeId, RoundTrips, Slot, Span};
use crate::role::{Emit, Event, Notice, Outputs};
use crate::wire::{Learn, Learned, Message, SnapshotChunk, SnapshotFetch};

/// Heartbeat intervals to wait for a reply with data. A slow link needs several, and a repeated
/// request makes it no faster. A peer that fails is noticed by its connection.
const CONTENT_PATIENCE: u64 = 5;
/// After this many missed heartbeats, the log is no longer kept in memory for a peer.
const HEARTBEATS_MISSED: u64 = 20;

/// How often a chunk is requested before the transfer is abandoned. The received part is kept, in
/// case the same node offers the same snapshot again.
const FETCH_ATTEMPTS_MAX: u32 = 4;

/// How many of these attempts remain after the connection has closed.
const RECONNECTION_ATTEMPTS: u32 = 1;

/// How often to ask a peer again that has neither the log nor a snapshot, because it is taking one.
const PREPARING_MAX: u32 = 300;

#[derive(Clone, Copy, Debug, Hash)]
struct Learning {
    node: NodeId,
    /// The first slot asked for.
    from: Slot,
    ask_again_at: Instant,
}

/// A snapshot transfer in progress. Several chunks are requested at a time, but no more than the
/// disk keeps up with.
#[derive(Clone, Debug, Hash)]
struct Fetching {
    node: NodeId,
    /// Known from the first chunk on, or from an earlier transfer.
    slot: Option<Slot>,
    /// The length of the snapshot, known together with the slot.
    total: u64,
    /// Every byte below has arrived.
    received: u64,
    /// Every byte below has arrived or was requested.
    requested: u64,
    /// Every byte below is written.
    written: u64,
    /// The bytes that may be requested and not yet written.
    window: u64,
    /// When the window was last adjusted, and what had arrived by then.
    adjusted: (Instant, u64),
    /// The length of the peer's chunks.
    part: u64,
    /// Chunks that arrived out of order.
    early: BTreeMap<u64, Bytes>,
    ask_again_at: Instant,
    attempts: u32,
}

impl Fetching {
    /// Far from the sender, the window is what arrives in three round trips.
    fn adjust_window(&mut self, now: Instant, round_trip: Span) {
        let (since, before) = self.adjusted;
        if round_trip >= FAR && now.since(since) >= round_trip.per_mille(3000) {
            let arrived = self.received - before;
            self.window = arrived.clamp(SNAPSHOT_WINDOW_BYTES, FAR_SNAPSHOT_WINDOW_BYTES);
            self.adjusted = (now, self.received);
        }
    }
}

/// The received part of a snapshot whose transfer was interrupted.
#[derive(Clone, Copy, Debug, Hash)]
struct Partial {
    node: NodeId,
    slot: Slot,
    total: u64,
    received: u64,
}

/// The state of a replica that knows a peer to be ahead.
#[derive(Clone, Copy, Debug, Hash)]
struct Behind {
    /// The first missing slot.
    slot: Slot,
    ask_at: Instant,
    /// The last request brought nothing. Repeating it at once would only flood the peer.
    is_fruitless: bool,
}

/// The catch-up state of one replica.
#[derive(Clone, Debug, Hash)]
pub(super) struct CatchUp {
    retry: Span,
    /// How long to wait for a reply with data, on a LAN.
    patience: Span,
    round_trips: RoundTrips,
    /// The watermark that each peer has reported.
    decided: BTreeMap<NodeId, Slot>,
    /// What each connected peer has applied, and when it reported that.
    applied: BTreeMap<NodeId, (Slot, Instant)>,
    learning: Option<Learning>,
    fetching: Option<Fetching>,
    partial: Option<Partial>,
    installing: bool,
    behind: Option<Behind>,
    /// How many peers were asked without success, which selects the next one.
    turn: usize,
    /// How often the selected peer was found to be taking a snapshot.
    preparing: u32,
    /// The master, if it is known.
    master: Option<NodeId>,
    /// The relay to the master, which reports decided slots in its place.
    detour: Option<NodeId>,
}

impl CatchUp {
    pub(super) const fn new(retry: Span) -> Self {
        Self {
            retry,
            patience: retry.per_mille(1000 * CONTENT_PATIENCE),
            round_trips: RoundTrips::NONE,
            decided: BTreeMap::new(),
            applied: BTreeMap::new(),
            learning: None,
            fetching: None,
            partial: None,
            installing: false,
            behind: None,
            turn: 0,
            preparing: 0,
            master: None,
            detour: None,
        }
    }

    pub(super) const fn note_detour(&mut self, detour: Option<NodeId>) {
        self.detour = detour;
    }

    /// Shortens the waits that began under a longer measurement. After a pause or a clogged link,
    /// a round trip seems to take seconds.
    pub(super) fn note_round_trips(&mut self, now: Instant, round_trips: RoundTrips) {
        let shorten = |deadline: &mut Instant, wait| *deadline = now.after(wait).min(*deadline);
        if let Some(Learning { node, ask_again_at, .. }) = &mut self.learning {
            shorten(ask_again_at, round_trips.wait_for(*node, self.patience));
        }
        if let Some(Fetching { node, ask_again_at, .. }) = &mut self.fetching {
            shorten(ask_again_at, round_trips.wait_for(*node, self.patience));
        }
        if let Some(behind) = &mut self.behind {
            shorten(&mut behind.ask_at, self.retry.with_round_trips(1, round_trips.longest()));
        }
        self.round_trips = round_trips;
    }

    pub(super) fn note_decided(&mut self, node: NodeId, decided: Slot) {
        let known = self.decided.entry(node).or_insert(decided);
        *known = (*known).max(decided);
    }

    /// Records a peer's position. It may fall, if the peer has lost its data.
    pub(super) fn note_applied(&mut self, now: Instant, node: NodeId, applied: Slot) {
        self.applied.insert(node, (applied, now));
    }

    /// What the slowest connected peer has applied.
    ///
    /// Reports expire, because a peer's last heartbeat can arrive after its connection has closed.
    pub(super) fn lowest_applied(&self, now: Instant) -> Option<Slot> {
        let silence = self.retry.per_mille(1000 * HEARTBEATS_MISSED);
        let heard = self.applied.values().filter(|(_, at)| now.since(*at) < silence);
        heard.map(|(applied, _)| *applied).min()
    }

    /// Asks a peer for the slot `applied`, if one has it and it does not arrive by itself.
    ///
    /// `missing` means that the master has announced the slot as decided and this node does not
    /// have it, so waiting is useless. Otherwise the peer may only have heard the decision a moment
    /// earlier. The master is busy, so it is asked last. Behind a relay no slot arrives by itself,
    /// so the relay is asked for each.
    pub(super) fn consider(
        &mut self,
        now: Instant,
        applied: Slot,
        missing: bool,
        master: Option<NodeId>,
        out: &mut Outputs,
    ) {
        self.master = master;
        if self.learning.is_some() || self.fetching.is_some() || self.installing {
            return;
        }
        let mut ahead: Vec<(NodeId, Slot)> = self
            .decided
            .iter()
            .filter(|(node, decided)| {
                **decided > applied && (self.detour.is_none() || master != Some(**node))
            })
            .map(|(&node, &decided)| (node, decided))
            .collect();
        ahead.sort_by_key(|(node, _)| master == Some(*node));
        if ahead.is_empty() {
            self.behind = None;
            if let Some(node) = self.detour {
                self.ask(now, node, Learn { from: applied, wait: true }, out);
            }
            return;
        }
        // Heartbeats overtake batches, of which a long link holds a whole window.
        let ask_at = now.after(self.retry.with_round_trips(1, self.round_trips.longest()));
        let fresh = Behind { slot: applied, ask_at, is_fruitless: false };
        let behind = self.behind.filter(|behind| behind.slot == applied).unwrap_or(fresh);
        self.behind = Some(behind);
        let urgent = (missing || self.detour.is_some()) && !behind.is_fruitless;
        if !urgent && now < behind.ask_at {
            return;
        }
        let (node, decided) = ahead[self.turn % ahead.len()];
        out.log(Event::CatchingUp { from: applied, to: decided, node });
        self.ask(now, node, Learn { from: applied, wait: false }, out);
    }

    /// Handles a reply whose batches the replica has taken, and asks for more if there are any.
    pub(super) fn handle_learned(
        &mut self,
        now: Instant,
        from: NodeId,
        learned: &Learned,
        applied: Slot,
        out: &mut Outputs,
    ) {
        self.decided.insert(from, learned.decided);
        // A reply can be duplicated or late. If each caused a request, the requests would multiply.
        let is_due = |asked: Learning| (asked.node, asked.from) == (from, learned.from);
        if !self.learning.is_some_and(is_due) {
            return;
        }
        assert!(self.has_one_source(), "P5: log and snapshot are fetched at once");
        self.learning = None;
        let newer = learned.snapshot.is_some_and(|slot| slot > applied);
        let any = mutant!(OlderSnapshotInstalled) && learned.snapshot.is_some();
        // Spare the master: by the next heartbeat it is known who leads, and whether another peer
        // can send the snapshot.
        let may_lead = self.master.is_none_or(|master| master == from);
        let is_spared = may_lead && self.turn == 0 && self.preparing == 0;
        if newer && learned.batches.is_empty() && is_spared {
            self.note_fruitless(now, applied, true);
        } else if (newer && learned.batches.is_empty()) || any {
            self.begin_fetching(now, from, learned.snapshot, out);
        } else if learned.batches.is_empty() {
            let is_preparing = learned.decided > applied && learned.snapshot.is_none();
            self.note_fruitless(now, applied, is_preparing);
        } else {
            (self.turn, self.preparing) = (0, 0);
            if learned.decided > applied {
                self.ask(now, from, Learn { from: applied, wait: false }, out);
            }
        }
    }

    fn note_fruitless(&mut self, now: Instant, applied: Slot, is_preparing: bool) {
        let ask_at = now.after(self.retry);
        self.behind = Some(Behind { slot: applied, ask_at, is_fruitless: true });
        self.preparing = if is_preparing { self.preparing + 1 } else { PREPARING_MAX };
        if self.preparing >= PREPARING_MAX {
            self.preparing = 0;
            self.turn += 1;
        }
    }

    /// Handles a chunk of a snapshot. Requests the next ones, or has the snapshot installed.
    pub(super) fn handle_chunk(
        &mut self,
        now: Instant,
        from: NodeId,
        chunk: SnapshotChunk,
        applied: Slot,
        out: &mut Outputs,
    ) {
        let SnapshotChunk { slot, offset, total, bytes } = chunk;
        let Some(fetching) = &mut self.fetching else {
            return;
        };
        assert!(!self.installing, "P5: a snapshot is fetched while another is installed");
        if fetching.node != from {
            return;
        }
        if bytes.is_empty() {
            // The peer no longer has the snapshot, or is busy serving other nodes.
            return self.abandon_snapshot(now, applied);
        }
        let is_due = offset == fetching.received
            || (fetching.received..fetching.requested).contains(&offset);
        if !is_due || fetching.slot.is_some_and(|known| known != slot) {
            return;
        }
        let end = offset + bytes.len() as u64;
        let old = slot <= applied && !mutant!(OlderSnapshotInstalled);
        if end > total || old {
            return self.abandon_snapshot(now, applied);
        }
        fetching.slot = Some(slot);
        fetching.total = total;
        fetching.part = fetching.part.max(bytes.len() as u64);
        fetching.requested = fetching.requested.max(end);
        fetching.attempts = 0;
        fetching.ask_again_at = now.after(self.round_trips.wait_for(fetching.node, self.patience));
        fetching.early.insert(offset, bytes);
        while let Some(bytes) = fetching.early.remove(&fetching.received) {
            let offset = fetching.received;
            fetching.received += bytes.len() as u64;
            out.notify(Notice::WriteSnapshot { slot, offset, total, bytes });
        }
        fetching.adjust_window(now, self.round_trips.to(from).unwrap_or_default());
        if fetching.received < total {
            self.fetch_more(out);
        } else {
            (self.fetching, self.partial) = (None, None);
            self.installing = true;
            out.notify(Notice::InstallSnapshot { slot });
        }
    }

    fn abandon_snapshot(&mut self, now: Instant, applied: Slot) {
        (self.fetching, self.partial) = (None, None);
        self.note_fruitless(now, applied, false);
    }

    /// Records that the host has written the snapshot up to byte `end`.
    pub(super) fn note_written(&mut self, slot: Slot, end: u64, out: &mut Outputs) {
        let ours = |fetching: &&mut Fetching| fetching.slot == Some(slot);
        if let Some(fetching) = self.fetching.as_mut().filter(ours) {
            fetching.written = fetching.written.max(end);
            self.fetch_more(out);
        }
    }

    /// Whether the host is replacing the state with a snapshot. Nothing may be applied meanwhile.
    pub(super) const fn is_installing(&self) -> bool {
        self.installing
    }

    /// Whether it does at most one of these: ask for the log, fetch a snapshot, install one.
    pub(super) fn has_one_source(&self) -> bool {
        u8::from(self.learning.is_some())
            + u8::from(self.fetching.is_some())
            + u8::from(self.installing)
            <= 1
    }

    /// Handles a snapshot that could not be installed. Its sender may have no better one, so
    /// another peer is asked next.
    pub(super) fn handle_install_refused(&mut self) {
        let turn = self.turn + 1;
        self.handle_install_finished();
        self.turn = turn;
        assert!(self.partial.is_none(), "P5: a refused snapshot could be resumed");
    }

    /// Handles the end of the installation.
    pub(super) fn handle_install_finished(&mut self) {
        assert!(self.has_one_source(), "P5: log and snapshot are fetched at once");
        self.installing = false;
        (self.turn, self.preparing) = (0, 0);
        self.behind = None;
        self.fetching = None;
        self.partial = None;
    }

    /// Forgets the nodes that are no longer members.
    pub(super) fn retain(&mut self, others: &[NodeId]) {
        let gone: Vec<NodeId> = self.decided.keys().chain(self.applied.keys()).copied().collect();
        for node in gone.into_iter().filter(|node| !others.contains(node)) {
            self.handle_peer_down(node);
        }
    }

    pub(super) fn handle_peer_down(&mut self, node: NodeId) {
        self.decided.remove(&node);
        self.applied.remove(&node);
        self.learning = self.learning.filter(|learning| learning.node != node);
        assert!(self.has_one_source(), "P5: log and snapshot are fetched at once");
        // The transfer continues if the connection returns soon.
        if let Some(fetching) = self.fetching.as_mut().filter(|fetching| fetching.node == node) {
            fetching.attempts = fetching.attempts.max(FETCH_ATTEMPTS_MAX - RECONNECTION_ATTEMPTS);
        }
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        let behind = match (&self.learning, &self.fetching) {
            (None, None) => self.behind.map(|behind| behind.ask_at),
            _ => None,
        };
        let learning = self.learning.map(|learning| learning.ask_again_at);
        let fetching = self.fetching.as_ref().map(|fetching| fetching.ask_again_at);
        Instant::earliest([behind.filter(|_| !self.installing), learning, fetching])
    }

    pub(super) fn handle_timeout(&mut self, now: Instant, out: &mut Outputs) {
        if self.learning.is_some_and(|learning| learning.ask_again_at <= now) {
            self.learning = None;
            self.turn += 1;
        }
        let Some(fetching) = &mut self.fetching else { return };
        if fetching.ask_again_at > now {
            return;
        }
        assert!(self.learning.is_none(), "P5: log and snapshot are fetched at once");
        fetching.ask_again_at = now.after(self.round_trips.wait_for(fetching.node, self.patience));
        if fetching.requested > fetching.received {
            fetching.attempts += 1;
        }
        if fetching.attempts > FETCH_ATTEMPTS_MAX {
            self.fetching = None;
            self.turn += 1;
            return;
        }
        // The chunks that have not arrived by now were lost.
        fetching.requested = fetching.received;
        self.fetch_more(out);
    }

    fn ask(&mut self, now: Instant, node: NodeId, learn: Learn, out: &mut Outputs) {
        let ask_again_at = now.after(self.round_trips.wait_for(node, self.patience));
        self.learning = Some(Learning { node, from: learn.from, ask_again_at });
        out.send(node, Message::Learn(learn));
    }

    /// Begins to fetch the snapshot that `node` offered, or resumes an interrupted transfer of it.
    fn begin_fetching(
        &mut self,
        now: Instant,
        node: NodeId,
        offered: Option<Slot>,
        out: &mut Outputs,
    ) {
        let same = |partial: &Partial| partial.node == node && offered == Some(partial.slot);
        let partial = self.partial.filter(same);
        let received = partial.map_or(0, |partial| partial.received);
        self.fetching = Some(Fetching {
            node,
            slot: partial.map(|partial| partial.slot),
            total: partial.map_or(0, |partial| partial.total),
            received,
            requested: received,
            written: received,
            window: SNAPSHOT_WINDOW_BYTES,
            adjusted: (now, received),
            part: 0,
            early: BTreeMap::new(),
            ask_again_at: now.after(self.round_trips.wait_for(node, self.patience)),
            attempts: 0,
        });
        self.fetch_more(out);
    }

    /// Requests as many chunks as the window allows, but only one until their length is known.
    fn fetch_more(&mut self, out: &mut Outputs) {
        let Some(fetching) = &mut self.fetching else { return };
        self.partial = fetching.slot.map(|slot| Partial {
            node: fetching.node,
            slot,
            total: fetching.total,
            received: fetching.received,
        });
        loop {
            let (to, slot, offset) = (fetching.node, fetching.slot, fetching.requested);
            let is_first = fetching.part == 0 && offset == fetching.received;
            let fits = fetching.part > 0
                && offset < fetching.total
                && offset + fetching.part <= fetching.written + fetching.window;
            if !is_first && !fits {
                return;
            }
            fetching.requested += fetching.part.max(1);
            if !fetching.early.contains_key(&offset) {
                out.send(to, Message::SnapshotFetch(SnapshotFetch { slot, offset }));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::role::Output;

    const PEER: NodeId = NodeId::new(2);
    const MASTER: Option<NodeId> = Some(NodeId::new(1));
    const RETRY: Span = Span::from_millis(100);

    fn at(milliseconds: u64) -> Instant {
        Instant::from_nanos(0).after(Span::from_millis(milliseconds))
    }

    fn questions(out: &mut Vec<Output>) -> usize {
        let asks = |output: &Output| matches!(output, Output::Send { .. });
        out.drain(..).filter(asks).count()
    }

    fn nothing_for(from: u64, decided: u64) -> Learned {
        let (from, decided) = (Slot::new(from), Slot::new(decided));
        Learned { from, batches: Vec::new(), decided, snapshot: None }
    }

    #[test]
    fn an_answer_that_comes_twice_leads_to_one_question() {
        let (mut catch_up, mut out) = (CatchUp::new(RETRY), Vec::new());
        catch_up.note_detour(Some(PEER));
        catch_up.consider(at(0), Slot::new(3), false, MASTER, &mut out);
        assert_eq!(questions(&mut out), 1);
        for times in 0..3 {
            catch_up.handle_learned(at(1), PEER, &nothing_for(3, 4), Slot::new(4), &mut out);
            catch_up.consider(at(1), Slot::new(4), false, MASTER, &mut out);
            assert_eq!(questions(&mut out), usize::from(times == 0), "answer {times}");
        }
    }

    #[test]
    fn what_may_come_by_itself_is_asked_for_after_a_while() {
        let (mut catch_up, mut out) = (CatchUp::new(RETRY), Vec::new());
        catch_up.note_decided(PEER, Slot::new(5));
        catch_up.consider(at(0), Slot::new(3), false, None, &mut out);
        assert_eq!(questions(&mut out), 0);
        assert_eq!(catch_up.next_timeout(), Some(at(100)));
        catch_up.consider(at(100), Slot::new(3), false, None, &mut out);
        assert_eq!(questions(&mut out), 1);
    }

    #[test]
    fn what_is_missing_is_asked_for_at_once_but_not_again_when_that_was_is_fruitless() {
        let (mut catch_up, mut out) = (CatchUp::new(RETRY), Vec::new());
        catch_up.note_decided(PEER, Slot::new(5));
        catch_up.consider(at(0), Slot::new(3), true, None, &mut out);
        assert_eq!(questions(&mut out), 1);
        catch_up.handle_learned(at(1), PEER, &nothing_for(3, 5), Slot::new(3), &mut out);
        catch_up.consider(at(1), Slot::new(3), true, None, &mut out);
        assert_eq!(questions(&mut out), 0);
        assert_eq!(catch_up.next_timeout(), Some(at(101)));
        catch_up.consider(at(101), Slot::new(3), true, None, &mut out);
        assert_eq!(questions(&mut out), 1);
    }

    #[test]
    fn a_wait_shrinks_with_the_round_trip() {
        let round_trip = |millis| [(PEER, Span::from_millis(millis))].into_iter().collect();
        for (is_missing, wait) in [(false, 100), (true, 500)] {
            let (mut catch_up, mut out) = (CatchUp::new(RETRY), Vec::new());
            catch_up.note_round_trips(at(0), round_trip(5000));
            catch_up.note_decided(PEER, Slot::new(5));
            catch_up.consider(at(0), Slot::new(3), is_missing, None, &mut out);
            assert_eq!(catch_up.next_timeout(), Some(at(10_000 + wait)));
            for (now, millis) in [(200, 1), (250, 1), (260, 900)] {
                catch_up.note_round_trips(at(now), round_trip(millis));
                assert_eq!(catch_up.next_timeout(), Some(at(202 + wait)));
            }
        }
    }

    #[test]
    fn a_peer_that_has_nothing_is_not_ahead() {
        let (mut catch_up, mut out) = (CatchUp::new(RETRY), Vec::new());
        catch_up.note_decided(PEER, Slot::new(5));
        catch_up.consider(at(0), Slot::new(3), true, None, &mut out);
        catch_up.handle_learned(at(1), PEER, &nothing_for(3, 3), Slot::new(3), &mut out);
        out.clear();
        catch_up.consider(at(500), Slot::new(3), true, None, &mut out);
        assert_eq!(questions(&mut out), 0);
        assert_eq!(catch_up.next_timeout(), None);
    }

    /// The snapshot requests among the outputs: receiver, slot and offset.
    fn fetches(out: &mut Vec<Output>) -> Vec<(NodeId, Option<Slot>, u64)> {
        let fetch = |output| {
            let Output::Send { to, message: Message::SnapshotFetch(fetch) } = output else {
                return None;
            };
            Some((to, fetch.slot, fetch.offset))
        };
        out.drain(..).filter_map(fetch).collect()
    }

    fn part(offset: u64, length: u64, total: u64) -> SnapshotChunk {
        let bytes = Bytes::from(alloc::vec![7; usize::try_from(length).unwrap()]);
        SnapshotChunk { slot: SNAPSHOT, offset, total, bytes }
    }

    /// A replica's catch-up state after it was offered a snapshot.
    fn offered(out: &mut Vec<Output>) -> CatchUp {
        let mut catch_up = CatchUp::new(RETRY);
        catch_up.note_decided(PEER, Slot::new(9));
        catch_up.consider(at(0), Slot::new(3), true, MASTER, out);
        let offer = Learned { snapshot: Some(SNAPSHOT), ..nothing_for(3, 9) };
        catch_up.handle_learned(at(1), PEER, &offer, Slot::new(3), out);
        catch_up
    }

    const SNAPSHOT: Slot = Slot::new(7);
    const PART: u64 = SNAPSHOT_WINDOW_BYTES / 4;
    const TOTAL: u64 = 10 * PART;

    #[test]
    fn parts_are_asked_for_as_far_as_the_disk_keeps_up() {
        let mut out = Vec::new();
        let mut catch_up = offered(&mut out);
        assert_eq!(fetches(&mut out), [(PEER, None, 0)]);
        let slot = Some(SNAPSHOT);
        catch_up.handle_chunk(at(2), PEER, part(0, PART, TOTAL), Slot::new(3), &mut out);
        let ahead = [1, 2, 3].map(|index| (PEER, slot, index * PART));
        assert_eq!(fetches(&mut out), ahead, "as much as fits the window");
        catch_up.handle_chunk(at(3), PEER, part(PART, PART, TOTAL), Slot::new(3), &mut out);
        assert_eq!(fetches(&mut out), [], "nothing is written yet");
        catch_up.note_written(SNAPSHOT, 2 * PART, &mut out);
        assert_eq!(fetches(&mut out), [4, 5].map(|index| (PEER, slot, index * PART)));
    }

    #[test]
    fn the_window_grows_for_a_distant_sender_that_fills_it() {
        for (round_trip, window) in [(1, SNAPSHOT_WINDOW_BYTES), (80, FAR_SNAPSHOT_WINDOW_BYTES)] {
            let mut out = Vec::new();
            let mut catch_up = offered(&mut out);
            catch_up.note_round_trips(
                at(0),
                [(PEER, Span::from_millis(round_trip))].into_iter().collect(),
            );
            let mut asked = alloc::vec![(PEER, None, 0)];
            for round in 1..=12 {
                out.clear();
                for (_, _, offset) in asked {
                    let chunk = part(offset, PART, 1000 * PART);
                    catch_up.handle_chunk(
                        at(round * round_trip),
                        PEER,
                        chunk,
                        Slot::new(3),
                        &mut out,
                    );
                    catch_up.note_written(SNAPSHOT, offset + PART, &mut out);
                    out.retain(|output| matches!(output, Output::Send { .. }));
                }
                asked = fetches(&mut out);
            }
            assert_eq!(asked.len() as u64 * PART, window);
        }
    }

    #[test]
    fn parts_out_of_order_are_written_in_order() {
        let mut out = Vec::new();
        let mut catch_up = offered(&mut out);
        catch_up.handle_chunk(at(2), PEER, part(0, PART, 3 * PART), Slot::new(3), &mut out);
        out.clear();
        catch_up.handle_chunk(at(3), PEER, part(2 * PART, PART, 3 * PART), Slot::new(3), &mut out);
        assert!(out.is_empty(), "{out:?}");
        catch_up.handle_chunk(at(4), PEER, part(PART, PART, 3 * PART), Slot::new(3), &mut out);
        let written = out.iter().filter_map(|output| {
            let Output::Notify(Notice::WriteSnapshot { offset, .. }) = output else { return None };
            Some(*offset / PART)
        });
        assert_eq!(written.collect::<Vec<_>>(), [1, 2]);
        assert!(catch_up.is_installing());
    }

    #[test]
    fn a_transfer_that_broke_off_goes_on_where_it_was() {
        let mut out = Vec::new();
        let mut catch_up = offered(&mut out);
        catch_up.handle_chunk(at(2), PEER, part(0, PART, TOTAL), Slot::new(3), &mut out);
        catch_up.handle_peer_down(PEER);
        out.clear();
        catch_up.handle_timeout(at(502), &mut out);
        let again = fetches(&mut out);
        assert_eq!(again[0], (PEER, Some(SNAPSHOT), PART), "the connection may be back");
        for round in 2..10 {
            catch_up.handle_timeout(at(round * 500 + 2), &mut out);
        }
        out.clear();
        catch_up.note_decided(PEER, Slot::new(9));
        catch_up.consider(at(6000), Slot::new(3), true, MASTER, &mut out);
        let offer = Learned { snapshot: Some(SNAPSHOT), ..nothing_for(3, 9) };
        catch_up.handle_learned(at(6001), PEER, &offer, Slot::new(3), &mut out);
        assert_eq!(fetches(&mut out), [(PEER, Some(SNAPSHOT), PART)], "given up and begun again");
        let newer = Learned { snapshot: Some(Slot::new(8)), ..nothing_for(3, 9) };
        let mut other = offered(&mut out);
        other.handle_chunk(at(2), PEER, part(0, PART, TOTAL), Slot::new(3), &mut out);
        other.handle_install_finished();
        other.consider(at(500), Slot::new(3), true, MASTER, &mut out);
        out.clear();
        other.handle_learned(at(501), PEER, &newer, Slot::new(3), &mut out);
        assert_eq!(fetches(&mut out), [(PEER, None, 0)], "another snapshot begins at its start");
    }

    #[test]
    fn the_master_sends_a_snapshot_if_nobody_else_is_ahead_a_heartbeat_later() {
        let (mut catch_up, mut out) = (CatchUp::new(RETRY), Vec::new());
        catch_up.note_decided(PEER, Slot::new(9));
        catch_up.consider(at(0), Slot::new(3), true, Some(PEER), &mut out);
        let offer = Learned { snapshot: Some(SNAPSHOT), ..nothing_for(3, 9) };
        catch_up.handle_learned(at(1), PEER, &offer, Slot::new(3), &mut out);
        assert_eq!(fetches(&mut out), []);
        catch_up.consider(at(101), Slot::new(3), true, Some(PEER), &mut out);
        catch_up.handle_learned(at(102), PEER, &offer, Slot::new(3), &mut out);
        assert_eq!(fetches(&mut out), [(PEER, None, 0)]);
    }

    #[test]
    fn the_master_is_asked_last_and_a_node_that_takes_a_snapshot_is_waited_for() {
        let (mut catch_up, mut out) = (CatchUp::new(RETRY), Vec::new());
        let (master, follower) = (MASTER.unwrap(), NodeId::new(3));
        let mut asked = |catch_up: &mut CatchUp, milliseconds| {
            catch_up.consider(at(milliseconds), Slot::new(3), true, Some(master), &mut out);
            let asked = out.drain(..).find_map(|output| {
                let Output::Send { to, .. } = output else { return None };
                Some(to)
            });
            asked.expect("somebody is asked")
        };
        catch_up.note_decided(master, Slot::new(9));
        catch_up.note_decided(follower, Slot::new(9));
        assert_eq!(asked(&mut catch_up, 0), follower);
        let mut none = Vec::new();
        catch_up.handle_learned(at(1), follower, &nothing_for(3, 9), Slot::new(3), &mut none);
        assert_eq!(asked(&mut catch_up, 101), follower, "it takes one");
        catch_up.handle_timeout(at(601), &mut none);
        assert_eq!(asked(&mut catch_up, 601), master, "the follower is silent");
    }

    #[test]
    fn nothing_is_asked_for_while_a_snapshot_is_installed() {
        let (mut catch_up, mut out) = (CatchUp::new(RETRY), Vec::new());
        catch_up.note_decided(PEER, Slot::new(9));
        catch_up.consider(at(0), Slot::new(3), true, MASTER, &mut out);
        let offer = Learned { snapshot: Some(Slot::new(7)), ..nothing_for(3, 9) };
        catch_up.handle_learned(at(1), PEER, &offer, Slot::new(3), &mut out);
        let bytes = Bytes::from_static(b"image");
        let chunk = SnapshotChunk { slot: Slot::new(7), offset: 0, total: 5, bytes };
        catch_up.handle_chunk(at(2), PEER, chunk, Slot::new(3), &mut out);
        assert!(catch_up.is_installing());
        out.clear();
        catch_up.consider(at(900), Slot::new(3), true, None, &mut out);
        assert_eq!(questions(&mut out), 0);
        catch_up.handle_install_finished();
        catch_up.consider(at(901), Slot::new(7), true, None, &mut out);
        assert_eq!(questions(&mut out), 1);
    }
}
