//! Who is there, and what follows from that for the membership.

use alloc::collections::BTreeMap;
use alloc::string::ToString as _;
use alloc::vec::Vec;

use warlock_paxos::{
    Change, Incarnation, Instant, Member, Membership, MembershipRecord, NodeId, Seat, Slot, Span,
    View,
};

use crate::event::PeerId;
use crate::limits::{LINKS_MAX, RETRY};
use crate::wire::{Applicant, Farewell};

/// The address of a member that is a `warlockd`. That of a tab is its first id, if it has another.
pub(crate) const SERVER: &str = "server";

#[derive(Debug)]
pub(crate) struct Presence {
    own: PeerId,
    /// The peers that have a link, and the members that had one.
    peers: BTreeMap<PeerId, Peer>,
}

#[derive(Debug, Default)]
pub(crate) struct Peer {
    is_linked: bool,
    /// The generation in its last packet, and when that came.
    heard: Option<(u32, Instant)>,
    /// When it last asked to join, and as what.
    pub(crate) asked: Option<(Instant, Applicant)>,
    /// When it last asked for a vote.
    pub(crate) ready: Option<Instant>,
    pub(crate) farewell: Option<Farewell>,
    /// The view in which it has yielded to this peer.
    pub(crate) yielded: Option<View>,
}

impl Presence {
    pub(crate) const fn new(own: PeerId) -> Self {
        Self { own, peers: BTreeMap::new() }
    }

    /// Returns whether there is room for the link.
    pub(crate) fn note_linked(&mut self, peer: PeerId) -> bool {
        let has_room =
            peer != self.own && self.links().filter(|it| *it != peer).count() < LINKS_MAX;
        if has_room {
            self.peers.entry(peer).or_default().is_linked = true;
        }
        has_room
    }

    pub(crate) fn note_unlinked(&mut self, peer: PeerId) {
        self.peers.entry(peer).and_modify(|it| (it.is_linked, it.asked) = (false, None));
    }

    /// Forgets the peers that have no link and are no members.
    pub(crate) fn retain(&mut self, members: &[Member]) {
        let is_member = |id| members.iter().any(|it| PeerId::of(it.incarnation) == id);
        self.peers.retain(|id, peer| peer.is_linked || is_member(*id));
    }

    /// The sender of a packet, unless that is to be ignored. Only what `may_be_relayed` needs no
    /// link.
    pub(crate) fn hear(
        &mut self,
        now: Instant,
        from: PeerId,
        generation: u32,
        may_be_relayed: bool,
    ) -> Option<&mut Peer> {
        let is_heard = |it: &&mut Peer| (it.is_linked || may_be_relayed) && it.farewell.is_none();
        let peer = self.peers.get_mut(&from).filter(is_heard)?;
        match peer.heard {
            Some((known, _)) if generation < known => return None,
            Some((known, _)) if generation > known => (peer.asked, peer.ready) = (None, None),
            Some(_) | None => {}
        }
        peer.heard = Some((generation, now));
        Some(peer)
    }

    pub(crate) fn links(&self) -> impl Iterator<Item = PeerId> {
        self.peers.iter().filter(|(_, peer)| peer.is_linked).map(|(id, _)| *id)
    }

    pub(crate) fn is_linked(&self, member: &Member) -> bool {
        self.peer(member).is_some_and(|peer| peer.is_linked)
    }

    /// Whether the member has left, or has joined again as another.
    pub(crate) fn is_gone(&self, member: &Member) -> bool {
        let is_later = |(generation, _)| {
            PeerId::of(member.incarnation).incarnation(generation).bits()
                > member.incarnation.bits()
        };
        self.peer(member).is_some_and(|it| it.farewell.is_some() || it.heard.is_some_and(is_later))
    }

    /// Whether the member is this peer, or was heard within `silence`.
    pub(crate) fn is_heard(&self, now: Instant, member: &Member, silence: Span) -> bool {
        let heard = self.peer(member).and_then(|peer| peer.heard);
        let is_recent = heard.is_some_and(|(_, at)| now.since(at) < silence);
        PeerId::of(member.incarnation) == self.own || (is_recent && !self.is_gone(member))
    }

    /// The observers that ask for a vote: a server first, then by age.
    pub(crate) fn candidates(&self, now: Instant, membership: &Membership) -> Vec<NodeId> {
        let is_ready = |member: &&Member| {
            let asked = self.peer(member).and_then(|peer| peer.ready);
            member.seat == Seat::Observer && asked.is_some_and(|at| is_recent(now, at))
        };
        let ready = membership.members().iter().filter(is_ready);
        let servers = ready.clone().filter(|member| member.address == SERVER);
        servers.chain(ready.filter(|it| it.address != SERVER)).map(|member| member.node).collect()
    }

    /// The peers that ask to join, each with the change that admits it.
    pub(crate) fn joiners(&self, now: Instant) -> impl Iterator<Item = (Incarnation, Change)> {
        self.peers.iter().filter(|(_, it)| it.farewell.is_none()).filter_map(move |(id, peer)| {
            let (_, applicant) = peer.asked.filter(|(at, _)| is_recent(now, *at))?;
            let incarnation = id.incarnation(peer.heard?.0);
            let address = match applicant {
                Applicant::Tab(author) => {
                    author.map(|it| it.number().to_string()).unwrap_or_default()
                }
                Applicant::Server => SERVER.into(),
            };
            Some((incarnation, Change::AddObserver { wish: None, address, incarnation }))
        })
    }

    /// The older of the last two electors, if `own` is the younger one. `own` must then decide
    /// nothing more in this view.
    pub(crate) fn senior<'a>(&self, own: NodeId, membership: &'a Membership) -> Option<&'a Member> {
        match self.heirs(own, membership)?[..] {
            [older, _] if older.node != own => Some(older),
            _ => None,
        }
    }

    /// The electors that remain after the farewells, by age, if those are `own` and at most one
    /// other, with whom it cannot elect a master.
    fn heirs<'a>(&self, own: NodeId, membership: &'a Membership) -> Option<Vec<&'a Member>> {
        let is_own = |member: &Member| member.node == own;
        let electors = || membership.members().iter().filter(|it| membership.is_elector(it.node));
        // This is asked for each packet, and nobody has left in most views.
        electors().find(|it| !is_own(it) && self.farewell(it, membership).is_some())?;
        let stays = |it: &&Member| is_own(it) || self.farewell(it, membership).is_none();
        let mut heirs = Vec::from_iter(electors().filter(stays));
        heirs.extend(membership.member(own).filter(|_| !membership.is_elector(own)));
        let is_heir = |node| heirs.iter().any(|it| it.node == node);
        let are_stranded = membership.is_elector(own) && !membership.is_election_quorum(is_heir);
        (heirs.len() == 1 || (heirs.len() == 2 && are_stranded)).then_some(heirs)
    }

    /// The farewell of a member, unless that knew a later view.
    fn farewell(&self, member: &Member, membership: &Membership) -> Option<Farewell> {
        self.peer(member)?.farewell.filter(|it| it.view <= membership.view())
    }

    /// The membership in which only the heirs vote, if `own` may put it in force (K9).
    ///
    /// A page that closes has time for one packet, and not for a change of the membership. So all
    /// other electors must have said farewell, in no later view, or one of them has yielded. Then
    /// nobody else can decide anything. Every quorum of the new view has all heirs, so they only
    /// have to have, together, everything that was decided.
    pub(crate) fn inheritance(
        &self,
        own: NodeId,
        applied: Slot,
        membership: &Membership,
    ) -> Option<MembershipRecord> {
        let heirs = self.heirs(own, membership)?;
        let has_yielded =
            |it| self.peer(it).is_some_and(|it| it.yielded == Some(membership.view()));
        if !heirs.iter().all(|it| it.node == own || has_yielded(it)) {
            return None;
        }
        let is_heir = |node| heirs.iter().any(|it| it.node == node);
        let is_in_every_quorum = !membership.has_any_quorum(|node| !is_heir(node));
        let mut others = membership.members().iter().filter(|it| !is_heir(it.node));
        let has_all =
            others.all(|it| self.farewell(it, membership).is_some_and(|it| it.applied <= applied));
        let stays = |it: &&Member| is_heir(it.node) || !membership.is_elector(it.node);
        let members = membership.members().iter().filter(stays).map(|member| {
            let seat = if is_heir(member.node) { Seat::Voter } else { Seat::Observer };
            Member { seat, voted: false, ..member.clone() }
        });
        (is_in_every_quorum || has_all).then(|| MembershipRecord {
            view: membership.view().next(),
            transitional: false,
            used: membership.used_ids().clone(),
            members: members.collect(),
        })
    }

    fn peer(&self, member: &Member) -> Option<&Peer> {
        self.peers.get(&PeerId::of(member.incarnation))
    }
}

/// Whether a request that is repeated still stands.
fn is_recent(now: Instant, asked: Instant) -> bool {
    now.since(asked) < RETRY.per_mille(3000)
}
