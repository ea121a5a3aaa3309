//! The commander task. It runs the commanders of all slots in flight, because a task for each slot
//! would cost more than its commander does.

use std::collections::VecDeque;
use std::rc::Rc;

use warlock_paxos::{Ballot, Commander, Input, Instant, Message, NodeId, Output, P2b, Slot, Span};

use super::alarm::Alarm;
use super::items::{CommanderItem, LeaderItem};
use super::router::Router;
use crate::peer::Transport;
use crate::process::clock;

/// While slots are decided within this time, only the quorum that decides them is asked at once.
const QUICK_SLOT: Span = Span::from_millis(4);

/// A slot in phase 2.
struct Round {
    commander: Commander,
    /// The nodes that the slot relies on.
    quorum: Vec<NodeId>,
    /// Until when it counts as quick. No timer watches that, which would cost each slot two system
    /// calls: proposals that were held back leave by themselves.
    quick_until: Option<Instant>,
}

pub(super) async fn run(router: Rc<Router>) {
    let (mut rounds, mut out, mut alarm) = (VecDeque::<Round>::new(), Vec::new(), Alarm::new());
    let (mut timeout, mut spare) = (None, Vec::new());
    while router.commanders.wait_until(timeout, &mut alarm).await {
        let now = clock::now();
        while let Some(item) = router.commanders.pop() {
            match item {
                CommanderItem::Start(it) => {
                    rounds.push_back(Round::start(it, std::mem::take(&mut spare), now, &mut out));
                }
                CommanderItem::Vote(from, p2b) => match place_of(&rounds, p2b.asked, p2b.slot) {
                    Some(at) => rounds[at].count(now, from, &p2b, &router, &mut out),
                    None => {
                        let late = Input::Peer { from, message: Message::P2b(p2b) };
                        router.leader.push(LeaderItem::Input(late));
                    }
                },
                CommanderItem::Retire(ballot, slot) => {
                    let round = place_of(&rounds, ballot, slot).and_then(|at| rounds.remove(at));
                    spare = round.map_or(spare, |round| round.quorum);
                }
            }
            router.carry_out(&mut out);
        }
        if timeout.is_some_and(|at| at <= now) {
            for round in &mut rounds {
                round.check_pace(now, &router.transport);
                round.commander.handle_timeout(now, &mut out);
            }
            router.carry_out(&mut out);
        }
        timeout = rounds.iter().filter_map(|round| round.commander.next_timeout()).min();
    }
}

fn place_of(rounds: &VecDeque<Round>, ballot: Ballot, slot: Slot) -> Option<usize> {
    rounds.iter().position(|it| it.commander.slot() == slot && it.commander.ballot() == ballot)
}

impl Round {
    /// Of `quorum`, only the memory is used.
    fn start(
        mut commander: Commander,
        mut quorum: Vec<NodeId>,
        now: Instant,
        out: &mut Vec<Output>,
    ) -> Self {
        commander.start(now, out);
        commander.holders().clone_into(&mut quorum);
        Self { commander, quorum, quick_until: Some(now.after(QUICK_SLOT)) }
    }

    fn count(
        &mut self,
        now: Instant,
        from: NodeId,
        vote: &P2b,
        router: &Router,
        out: &mut Vec<Output>,
    ) {
        self.check_pace(now, &router.transport);
        self.commander.handle_p2b(from, vote, out);
        if self.quick_until.is_some() {
            self.quorum.push(from);
            if self.commander.next_timeout().is_none() {
                self.quick_until = None;
                router.transport.rely_on(&self.quorum);
                // The replies then leave first, and the leader runs once for all that follows.
                router.replica.wake();
            }
        }
    }

    fn check_pace(&mut self, now: Instant, transport: &Transport) {
        if self.quick_until.take_if(|until| *until <= now).is_some() {
            transport.hurry();
        }
    }
}
