//! Keeps the cluster of a local app whole while its machines move, walk out and return.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

use tokio::time::Instant;
use warlock_node::split_address;
use warlock_node::status::State;

use super::network::{Finder, Place, client_address};
use super::operator::Operator;
use super::say;
use super::view::View;

/// How long a machine is down before the master stops counting it. A restart takes less.
const ABSENCE: Duration = Duration::from_secs(15);

/// Fewer voters would survive no failure, and an absent one may still return.
const VOTERS_MIN: usize = 3;

/// How long a node does not serve before its machine looks for the others at new addresses.
const SEARCH_DELAY: Duration = Duration::from_secs(2);

/// The time between two attempts that involve other machines.
const ATTEMPT_PAUSE: Duration = Duration::from_secs(1);

/// For how long after its return a machine may learn that it was removed while it was away.
const RETURN_TIME: Duration = Duration::from_secs(60);

pub(super) struct Upkeep {
    /// Since when each voter has been down. Followers note it too, in case they become master.
    down: BTreeMap<u16, Instant>,
    /// The addresses at which the node also looks for members, because they have announced them.
    pub(super) moved: BTreeMap<u16, SocketAddr>,
    /// When the node last served, or was started.
    served: Instant,
    /// When it last served, by a clock that goes on while a laptop sleeps.
    present: SystemTime,
    /// When this machine was last found to have been away for long.
    away: Option<Instant>,
    next_attempt: Instant,
}

/// What the node of this machine needs.
pub(super) enum Need {
    /// To be started again, with [`Upkeep::moved`].
    Restart,
    /// To be replaced by a new node, because it was removed.
    Rejoin,
}

impl Upkeep {
    pub(super) fn new() -> Self {
        let ((down, moved), now) = (Default::default(), Instant::now());
        Self { down, moved, served: now, present: SystemTime::now(), away: None, next_attempt: now }
    }

    pub(super) fn note_start(&mut self) {
        self.served = Instant::now();
    }

    /// Whether the others may have removed this machine for its absence, rather than an operator.
    pub(super) fn was_away(&mut self) -> bool {
        if self.present.elapsed().is_ok_and(|it| it > ABSENCE / 2) {
            self.away = Some(Instant::now());
        }
        self.away.is_some_and(|it| it.elapsed() < RETURN_TIME)
    }

    /// Does what is due. What fails is tried again at a later call.
    pub(super) async fn tend(
        &mut self,
        view: &View,
        operator: &Operator,
        place: &Place,
        finder: &Finder,
    ) -> Option<Need> {
        self.was_away();
        if view.is_serving() {
            (self.served, self.present) = (Instant::now(), SystemTime::now());
        }
        let absent = self.absent(view);
        if Instant::now() < self.next_attempt {
            return None;
        }
        self.next_attempt = Instant::now() + ATTEMPT_PAUSE;
        if let Some((node, host)) = absent
            && operator.remove_absent(view, node).await.is_ok()
        {
            say(&format!("{host} is gone, and no longer counts. It joins again when it returns."));
        }
        let own = place.peer().to_string();
        if view.membership.address(view.node()).is_some_and(|known| known != own) {
            operator.readdress(view, &own).await;
        }
        match self.served.elapsed() > SEARCH_DELAY {
            true => self.search(view, operator, finder).await,
            false => None,
        }
    }

    /// The id and the host of a voter that the master is to remove.
    fn absent<'v>(&mut self, view: &'v View) -> Option<(u16, &'v str)> {
        // A node that is cut off takes all others for down.
        let is_witness = self.served.elapsed() < ABSENCE / 3;
        let down = || view.voters().filter(|it| is_witness && it.state == State::Down);
        self.down.retain(|node, _| down().any(|it| it.id == *node));
        for member in down() {
            self.down.entry(member.id).or_insert_with(Instant::now);
        }
        let member = down().find(|it| self.down[&it.id].elapsed() >= ABSENCE)?;
        (view.is_master() && view.voters().count() > VOTERS_MIN)
            .then(|| (member.id, split_address(&member.peer).0))
    }

    /// An announcement proves nothing. The node checks who answers at an address, and a member
    /// proves itself by its certificate.
    async fn search(&mut self, view: &View, operator: &Operator, finder: &Finder) -> Option<Need> {
        let mut announced = finder.addresses(view.membership.cluster_id.as_deref()?);
        announced.remove(&view.node());
        let mut strangers = announced.iter().filter(|it| view.membership.address(*it.0).is_none());
        if let Some((_, address)) = strangers.next_back()
            && operator.is_removed(view, &client_address(*address)).await
        {
            return Some(Need::Rejoin);
        }
        announced.retain(|node, address| {
            view.membership.address(*node).is_some_and(|known| known != address.to_string())
        });
        let is_known = announced.iter().all(|(node, it)| self.moved.get(node) == Some(it));
        (!is_known).then(|| {
            self.moved = announced;
            Need::Restart
        })
    }
}
