//! Withholds elements and locks from a blocked client until its node has shown a sign of life.
//!
//! A node may have died long before the master misses it, and what its clients take meanwhile is
//! lost. What arrives for a blocked client therefore stays where it is, *on offer*, and the
//! client's node is asked. It answers with the slot that it has reached
//! (`Directive::Alive`), and its clients take what had arrived by then.
//! A node that has itself proposed the step which brings something need not be asked.

use warlock_data::base::limits::CLIENTS;
use warlock_resp::mutant;

use super::{patience_end_us, put_node, put_record, reservations};
use crate::keyspace::Keyspace;
use crate::keyspace::clients::offers::{ByGroup, Offer, Subject};
use crate::keyspace::clients::{Client, Node, OFFER, Process, Question};
use crate::keyspace::scope::Scope;
use crate::keyspace::state::State;

/// Which nodes the last step shows to be alive.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Living {
    /// All count as alive, because the feature version in force has no offers.
    All,
    /// It does not matter, because the key expires with whatever is not taken now.
    Irrelevant,
    /// The process that proposed it.
    Proposer(Process),
    /// The same for an entry that was postponed, and the nodes that have answered since this slot.
    Since(Process, u64),
    /// None, because it is a part of every batch.
    Nobody,
}

impl Living {
    /// Whether the clients of `node` may take what the step has brought.
    pub(super) fn has(self, state: &State, node: u16) -> bool {
        match self {
            Self::Proposer(it) if it.node == node && state.clients.is_known(it) => true,
            Self::Since(proposer, slot) => {
                Self::Proposer(proposer).has(state, node)
                    || state.clients.node(node).is_some_and(|it| it.reached_slot > slot)
            }
            Self::Proposer(_) | Self::Nobody => mutant!(DeadNodeServed),
            Self::All | Self::Irrelevant => true,
        }
    }
}

/// An offer whose key may have changed since.
#[derive(Clone, Copy, Debug)]
pub(super) enum Earlier {
    /// It was made before the last step.
    Stored(Offer),
    /// The previous client of the queue has just taken its share.
    Accepted(Offer),
}

/// The offer of `length` elements to a client of `node`, which continues the `earlier` one.
pub(super) fn renewed(
    keyspace: &Keyspace,
    earlier: Option<Earlier>,
    node: u16,
    length: u64,
) -> Offer {
    let slot = keyspace.state.slot + 1;
    let mut offer = match earlier {
        None => Offer::new(node, length, slot),
        // Other clients take the surplus. If that counted against the older elements, the answer
        // of a distant node would never be recent enough.
        Some(Earlier::Stored(offer)) if reservations::are_in_force(&keyspace.shared) => {
            offer.with_length(length, slot, u64::MAX)
        }
        Some(Earlier::Stored(offer) | Earlier::Accepted(offer)) => {
            offer.with_length(length, slot, 0)
        }
    };
    offer.node = node;
    offer
}

/// Whether the node of an offer has been alive since its oldest element arrived.
pub(super) fn is_answered(state: &State, offer: Offer) -> bool {
    let needed = if mutant!(OldAnswerCounts) { 1 } else { offer.older_slot };
    state.clients.node(offer.node).is_some_and(|node| node.reached_slot >= needed)
}

/// Asks the node with this id for a sign of life, unless it has given one since `offer` last grew.
pub(super) fn ask(scope: &mut Scope<'_>, id: u16, offer: Offer) {
    let Some(node) = scope.state().clients.node(id) else { return };
    let slot = offer.newest_slot;
    if node.question.map_or(node.reached_slot, |question| question.slot) < slot {
        let end_us = node.question.map_or(patience_end_us(scope.state()), |it| it.end_us);
        put_node(scope, id, Some(Node { question: Some(Question { slot, end_us }), ..node }));
    }
}

/// Whether a client whose claim is admitted gets its lock now. If not, its node is asked.
pub(super) fn may_grant(scope: &mut Scope<'_>, living: Living, client: Client) -> bool {
    let (state, subject) = (scope.state(), Subject::Claim(client));
    let is_in_doubt = state.clients.is_in_doubt(client.node);
    if let Some(offer) = state.clients.offers.of(&subject).and_then(|it| it.values().next()) {
        return !is_in_doubt && is_answered(state, *offer);
    }
    if living == Living::All || (!is_in_doubt && living.has(state, client.node)) {
        return !is_in_doubt;
    }
    let offer = Offer::new(client.node, 1, state.slot + 1);
    ask(scope, client.node, offer);
    put_offers(scope, subject, ByGroup::from([(Vec::new(), offer)]));
    false
}

/// Takes the answer of the process that proposed it, which has reached this slot.
pub fn note_alive(keyspace: &mut Keyspace, slot: &[u8]) {
    let (state, origin) = (&keyspace.state, keyspace.state.clients.origin());
    let node = state.clients.node(origin.node).filter(|node| node.start == origin.start);
    let (Some(node), Ok(slot)) = (node, slot.try_into().map(u64::from_le_bytes)) else { return };
    let reached_slot = slot.min(state.slot);
    if reached_slot <= node.reached_slot {
        return;
    }
    let open = node.question.filter(|question| question.slot > reached_slot);
    let question = open.map(|question| Question { end_us: patience_end_us(state), ..question });
    let node = Node { reached_slot, question, ..node };
    put_node(&mut keyspace.scope(CLIENTS), origin.node, Some(node));
    let clients = &mut keyspace.state.clients;
    for subject in clients.offers.awaiting(origin.node) {
        match subject {
            Subject::Queue { db, key, .. } => clients.blocked.revisit((*db).into(), key.clone()),
            Subject::Claim(client) => clients.blocked.call(Some(*client)),
        }
    }
    // Its clients may also wait behind those of a late node.
    revisit_if_late(keyspace, 0);
}

/// Has the queues with offers served again, if a node has become late after `since_us`.
pub fn revisit_if_late(Keyspace { shared, state }: &mut Keyspace, since_us: u64) {
    let clients = &mut state.clients;
    let is_late = clients.next_late_us(since_us).is_some_and(|us| us <= state.clock.log_time_us);
    if !is_late || !reservations::are_in_force(shared) {
        return;
    }
    for subject in clients.offers.subjects() {
        if let Subject::Queue { db, key, .. } = subject {
            clients.blocked.revisit((*db).into(), key.clone());
        }
    }
}

/// Replaces the offers of a subject. Returns whether it had other ones.
pub(super) fn put_offers(scope: &mut Scope<'_>, subject: Subject, offers: ByGroup) -> bool {
    const SMALL: &str = "the limits of a blocked command keep an offer small";
    let old = scope.state_mut().clients.offers.take(&subject);
    let ended = old.keys().filter(|group| !offers.contains_key(*group)).map(|group| (group, None));
    let changed = offers.iter().filter(|(group, offer)| old.get(*group) != Some(*offer));
    for (group, offer) in ended.chain(changed.map(|(group, offer)| (group, Some(offer)))) {
        let name = wincode::serialize(&(subject.clone(), group.clone())).expect(SMALL);
        let value = offer.map(|offer| offer.encode());
        put_record(scope, &[vec![OFFER], name].concat(), value.as_deref());
    }
    let had_others = !old.is_empty() && old != offers;
    let (hasher, clients) = (scope.hasher, &mut scope.state_mut().clients);
    clients.unsettled.set(&subject, &offers, &clients.blocked, hasher);
    clients.offers.extend(subject, offers);
    had_others
}
