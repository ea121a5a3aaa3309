//! What the master does so that the members are those who are there.

use alloc::vec::Vec;

use warlock_paxos::{Change, ChangeRequest, Instant, Member, Node, NodeId, Refusal, Seat};

use super::{Surroundings, lease};
use crate::event::{End, PeerId};
use crate::limits::{REVIEW, SILENCE_PER_MILLE};
use crate::wire::{Frame, Settings};

#[derive(Debug, Default)]
pub(super) struct Seating {
    /// Since when this member has been the master, not counting its own elections for new views,
    /// and when it last was.
    reign: Option<(Instant, Instant)>,
    next_review: Option<Instant>,
}

impl Seating {
    /// Proposes the next change, if this member is the master and one is due.
    pub(super) fn review(
        &mut self,
        now: Instant,
        node: &mut Node,
        settings: Settings,
        predecessor: Option<NodeId>,
        around: &mut Surroundings,
    ) {
        let ballot = node.leader.master(now).filter(|it| it.node == node.id());
        self.next_review = ballot.map(|_| now.after(REVIEW));
        let Some(ballot) = ballot else { return };
        let (view, lease) = (node.leader.membership().view(), lease(node.leader.membership()));
        let since = self.reign.filter(|(_, last)| now.since(*last) < lease).map_or(now, |it| it.0);
        self.reign = Some((since, now));
        // A new master has yet to hear from the observers, and one that has slept from anybody. But
        // the silence of its predecessor is why it was elected.
        let has_asked = now.since(since) >= lease.per_mille(500);
        let stays = |member: &&Member| match has_asked {
            true => around.presence.is_heard(now, member, lease.per_mille(SILENCE_PER_MILLE)),
            _ if predecessor == Some(member.node) => around.presence.is_heard(now, member, lease),
            false => !around.presence.is_gone(member),
        };
        let membership = node.leader.membership();
        let staying = Vec::from_iter(membership.members().iter().filter(stays));
        let seated = |seat| staying.iter().filter(move |it| it.seat == seat).map(|it| it.node);
        let (mut voters, observers) = (Vec::from_iter(seated(Seat::Voter)), seated(Seat::Observer));
        let observers = Vec::from_iter(observers);
        let seat =
            |voters: &Vec<_>| Change::Seat { voters: voters.clone(), observers: observers.clone() };
        let judge = |change| node.leader.judge(now, &ChangeRequest { view, change });
        // An earlier master of this view may have proposed a change that this one has not seen. A
        // later one would carry it out, when it may no longer leave a majority. A new view ends it.
        let may_be_pending = ballot.round > 1;
        let mut is_due = staying.len() < membership.members().len() || may_be_pending;
        for candidate in around.presence.candidates(now, membership) {
            voters.push(candidate);
            let has_room = voters.len() <= settings.voters() && observers.contains(&candidate);
            match has_room && judge(seat(&voters)).is_ok() {
                true => is_due = true,
                false => drop(voters.pop()),
            }
        }
        let mut next = is_due.then(|| seat(&voters));
        for (joiner, change) in around.presence.joiners(now).filter(|_| !is_due) {
            let end = match judge(change.clone()) {
                Ok(_) => {
                    next.get_or_insert(change);
                    continue;
                }
                Err(Refusal::NoIdLeft) => End::NoIdLeft,
                Err(Refusal::TooManyObservers) if voters.len() == settings.voters() => End::Full,
                Err(_) => continue,
            };
            around.post.send(PeerId::of(joiner), Frame::Refused(end));
        }
        if let Some(change) = next {
            let request = ChangeRequest { view, change };
            node.with_leader(now, |leader, out| leader.handle_change(now, 0, &request, out));
        }
    }

    pub(super) const fn next_timeout(&self) -> Option<Instant> {
        self.next_review
    }
}
