//! One peer of a room, from its first request to join until its farewell.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use warlock_paxos::{Instant, Membership, NodeId, Slot, View};

use crate::event::{End, Event, PeerId};
use crate::ledger::Snapshot;
use crate::limits::RETRY;
use crate::member::{Member, Surroundings, is_about_views};
use crate::outbox::{Outbox, Refused};
use crate::presence::Presence;
use crate::status::{Phase, Status};
use crate::wire::{self, Applicant, Farewell, Frame, Malformed, Packet, Post, Settings};

/// What runs a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A page.
    Tab,
    /// A `warlockd`, which cannot read the entries.
    Server,
}

/// One peer of a room.
///
/// The host reports links, packets and entries as they come. It calls [`turn`](Self::turn) after
/// each few of them, and at [`next_timeout`](Self::next_timeout).
#[derive(Debug)]
pub struct Room {
    own: PeerId,
    kind: Kind,
    /// How often this peer has been removed.
    generation: u32,
    member: Option<Member>,
    around: Surroundings,
    /// When it may next ask to join, for the membership, or for a vote.
    asks_at: Instant,
    /// The farewell that the host has.
    farewell: Option<(u32, Farewell)>,
    end: Option<End>,
}

impl Room {
    /// The first member of a new room.
    #[must_use]
    pub fn create(now: Instant, own: PeerId, settings: Settings) -> Self {
        let (mut room, incarnation) = (Self::join(now, own, Kind::Tab), own.incarnation(0));
        let alone =
            Membership::founded(View::new(1), [(NodeId::new(1), String::new(), incarnation)]);
        room.member = alone.ok().and_then(|it| Member::start(now, incarnation, &it, settings));
        room
    }

    /// A peer that asks to be admitted, over every link that it gets.
    #[must_use]
    pub fn join(now: Instant, own: PeerId, kind: Kind) -> Self {
        let (outbox, post, events) = (Outbox::default(), Post::default(), Vec::new());
        let around = Surroundings { presence: Presence::new(own), outbox, post, events };
        let (member, farewell, end) = (None, None, None);
        Self { own, kind, generation: 0, member, around, asks_at: now, farewell, end }
    }

    /// Takes a new link, which delivers packets in order. Returns whether there is room for it.
    pub fn link_opened(&mut self, now: Instant, peer: PeerId) -> bool {
        self.asks_at = now;
        self.around.presence.note_linked(peer)
    }

    /// Handles the end of a link.
    pub fn link_closed(&mut self, now: Instant, peer: PeerId) {
        self.around.presence.note_unlinked(peer);
        if let Some(member) = self.member.as_mut().filter(|_| peer != self.own) {
            member.lose(now, peer, false);
        }
        self.around
            .presence
            .retain(self.member.as_ref().map_or(&[], |it| it.membership().members()));
    }

    /// Takes a packet from a link, or a farewell that has come by another way.
    ///
    /// # Errors
    /// It is malformed. The host must close the link.
    pub fn receive(&mut self, now: Instant, from: PeerId, packet: &[u8]) -> Result<(), Malformed> {
        let Packet { generation, frames, .. } = Packet::decode(packet)?;
        frames.into_iter().try_for_each(|frame| self.handle(now, from, generation, frame))
    }

    /// Has an entry applied by all members, once, and after the earlier ones of this peer. Returns
    /// its serial number, for [`Event::Appended`].
    ///
    /// # Errors
    /// It is too long, or too many wait.
    pub fn append(&mut self, entry: Bytes) -> Result<u64, Refused> {
        self.around.outbox.push(entry)
    }

    /// Has the entries before the index `through` replaced with the state that they lead to.
    ///
    /// # Errors
    /// It is too long.
    pub fn snapshot(&mut self, through: u64, bytes: Bytes) -> Result<(), Refused> {
        self.around.outbox.offer(Snapshot { through, bytes })
    }

    /// Does all that is due, and returns what the host has to do.
    #[must_use]
    pub fn turn(&mut self, now: Instant) -> Vec<Event> {
        if let Some(member) = &mut self.member {
            self.around.outbox.author.get_or_insert(member.id());
            let before = (member.has_caught_up, member.master(now));
            member.advance(now, &mut self.around);
            if member.has_caught_up && before != (true, member.master(now)) {
                self.asks_at = now;
            }
        }
        if self.member.take_if(|member| member.is_removed).is_some() {
            self.around.post.flush(self.generation, &mut self.around.events);
            self.around.outbox.note_lost(now);
            (self.generation, self.asks_at) = (self.generation.saturating_add(1), now);
        }
        self.ask(now);
        // The farewell comes first, so that it covers whatever the host has carried out.
        let nothing = Farewell { view: View::new(0), applied: Slot::FIRST };
        let last = self.farewell.map_or(nothing, |(_, last)| last);
        let next = self.member.as_ref().map_or(last, Member::farewell);
        let next =
            Farewell { view: next.view.max(last.view), applied: next.applied.max(last.applied) };
        if self.farewell.replace((self.generation, next)) != self.farewell {
            // The packets that tell of its last view may be lost with the page.
            let frames = self.member.iter().map(Member::welcome).chain([Frame::Farewell(next)]);
            let packet = Packet::encode(self.generation, frames.collect());
            self.around.events.insert(0, Event::Farewell(packet));
        }
        self.around.post.flush(self.generation, &mut self.around.events);
        core::mem::take(&mut self.around.events)
    }

    /// When to call [`turn`](Self::turn) at the latest.
    #[must_use]
    pub fn next_timeout(&self) -> Instant {
        let timeouts = self.member.iter().flat_map(|member| {
            [member.next_timeout(), self.around.outbox.next_timeout()].into_iter().flatten()
        });
        timeouts.fold(self.asks_at, Instant::min)
    }

    /// The room as this peer sees it.
    #[must_use]
    pub fn status(&self, now: Instant) -> Status {
        let (phase, author) =
            (self.end.map_or(Phase::Joining, Phase::Ended), self.around.outbox.author);
        match &self.member {
            Some(member) => Status { author, ..Status::of(now, member, &self.around.presence) },
            None => Status { phase, author, master: None, members: Vec::new() },
        }
    }

    fn handle(
        &mut self,
        now: Instant,
        from: PeerId,
        generation: u32,
        frame: Frame,
    ) -> Result<(), Malformed> {
        let has_yielded = self.senior().is_some();
        let may_be_relayed = matches!(frame, Frame::Welcome { .. } | Frame::Farewell(_));
        let Some(peer) = self.around.presence.hear(now, from, generation, may_be_relayed) else {
            return Ok(());
        };
        let (sender, own) = (from.incarnation(generation), self.own.incarnation(self.generation));
        match (frame, &mut self.member) {
            (Frame::Join(applicant), member) => {
                peer.asked = Some((now, applicant));
                if let Some(member) =
                    member.as_ref().filter(|it| it.membership().node_of(sender).is_some())
                {
                    self.around.post.send(from, member.welcome());
                }
            }
            (Frame::Lost, Some(member)) => self.around.post.send(from, member.welcome()),
            (Frame::Welcome { record, settings }, member) => {
                let membership = wire::membership(record, settings)?;
                match member {
                    Some(member) => member.learn(membership.record().clone()),
                    None if self.end.is_some() => {}
                    None => *member = Member::start(now, own, &membership, settings),
                }
            }
            (Frame::Refused(end), None) => self.end = Some(end),
            (Frame::Ready, _) => (peer.ready, peer.asked) = (Some(now), None),
            (Frame::Roles { from, to, message }, member) => {
                peer.asked = None;
                let message = wire::message(&message)?;
                // A late acceptance could let it decide another view than the one of its senior.
                let is_heard = !has_yielded || is_about_views(&message);
                if let Some(member) = member.as_mut().filter(|it| it.id() == to && is_heard) {
                    member.receive(sender, from, message);
                }
            }
            (Frame::Farewell(farewell), member) => {
                peer.farewell = Some(farewell);
                if let Some(member) = member {
                    // What it has sent before is handled first, or it would seem to be back.
                    member.advance(now, &mut self.around);
                    member.lose(now, from, true);
                }
            }
            (Frame::Yield(view), _) => peer.yielded = Some(view),
            (Frame::Lost, None) | (Frame::Refused(_), Some(_)) => {}
        }
        Ok(())
    }

    /// The peer to which this one has yielded the room.
    fn senior(&self) -> Option<PeerId> {
        let member = self.member.as_ref()?;
        let senior = self.around.presence.senior(member.id(), member.membership())?;
        Some(PeerId::of(senior.incarnation))
    }

    /// Repeats the request that this peer has, if any.
    fn ask(&mut self, now: Instant) {
        if now < self.asks_at {
            return;
        }
        self.asks_at = now.after(RETRY);
        let (senior, presence) = (self.senior(), &self.around.presence);
        let post = &mut self.around.post;
        let Some(member) = &self.member else {
            let join = Frame::Join(match self.kind {
                Kind::Tab => Applicant::Tab(self.around.outbox.author),
                Kind::Server => Applicant::Server,
            });
            let links = presence.links().filter(|_| self.end.is_none());
            return links.for_each(|peer| post.send(peer, join.clone()));
        };
        let membership = member.membership();
        if let Some(senior) = senior {
            return post.send(senior, Frame::Yield(membership.view()));
        }
        let Some(master) = member.master(now).and_then(|it| membership.member(it.node)) else {
            // Its own view may have no member left that could tell it of a later one.
            let is_member =
                |peer| membership.members().iter().any(|it| PeerId::of(it.incarnation) == peer);
            let links = presence.links().filter(|peer| !is_member(*peer));
            return links.for_each(|peer| post.send(peer, Frame::Lost));
        };
        let is_linked = |id| membership.member(id).is_some_and(|it| presence.is_linked(it));
        if member.has_caught_up
            && membership.voters().len() < member.settings.voters()
            && !membership.is_elector(member.id())
            && membership.is_quorum(is_linked)
        {
            post.send(PeerId::of(master.incarnation), Frame::Ready);
        }
    }
}

#[cfg(test)]
mod tests;
