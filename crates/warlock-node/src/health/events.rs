//! Logs and counts the events of the roles, and derives from them why there is no master.

use std::sync::atomic::Ordering;

use warlock_paxos::{Event, LogTime, Loss, NodeId, Reason, Span};
use warlock_store::Applier;

use crate::statistics::counters::Counters;
use crate::util::date::Date;

/// What keeps the voters from electing a master, as clients are told. `Some(None)` if the obstacle
/// is gone, and `None` if `event` is unrelated.
#[expect(clippy::wildcard_enum_match_arm, reason = "`log` handles every event")]
pub(crate) fn obstacle(event: &Event) -> Option<Option<String>> {
    const STATE_LOST: &str = "this node lost what it promised to others, and";
    Some(Some(match event {
        Event::Lost(slot) => format!("the content of {slot} is lost"),
        Event::Unreadable(slot) => {
            format!("{slot} is damaged on too many of the nodes that are up: start the others")
        }
        Event::StateLost { waiting } if waiting.is_empty() => {
            format!("{STATE_LOST} so did too many of them: nobody knows all of it")
        }
        Event::StateLost { waiting } => {
            format!("{STATE_LOST} does not vote before it heard it from {}", list(waiting))
        }
        Event::Reminded(_) => return Some(None),
        _ => return None,
    }))
}

/// Logs and counts `event`. There is no `state` while a long batch is applied.
pub(crate) fn log(event: &Event, counters: &Counters, state: Option<&mut Applier>) {
    match event {
        Event::Scouting(ballot) => {
            counters.elections.fetch_add(1, Ordering::Relaxed);
            tracing::info!(%ballot, "standing for election");
        }
        Event::Leading { ballot, from, barrier } => {
            tracing::info!(%ballot, %from, %barrier, "leading");
        }
        Event::LeaseHeld(ballot) => {
            counters.masterships.fetch_add(1, Ordering::Relaxed);
            tracing::info!(%ballot, "holding the master lease");
        }
        Event::SteppedDown(
            ballot,
            reason @ (Reason::HandedOver | Reason::ViewChanged | Reason::Retired),
        ) => tracing::info!(%ballot, %reason, "stepped down"),
        Event::SteppedDown(ballot, reason) => tracing::warn!(%ballot, %reason, "stepped down"),
        Event::GivingWay { node, priority } => {
            tracing::info!(%node, priority, "transferring leadership to a higher priority");
        }
        Event::CatchingUp { from, to, node } => tracing::debug!(%from, %to, %node, "catching up"),
        Event::Changing(membership) => tracing::info!(%membership, "proposing a membership"),
        Event::Contradicted(slot) => tracing::error!(
            %slot,
            "peers report different contents for a decided slot: one of them has damaged memory"
        ),
        Event::ClockStarted { stopped, .. } if *stopped <= LogTime::ZERO => {}
        Event::ClockStarted { stopped, started } => {
            let what = "the log clock resumes, although no reachable node kept it running";
            log_clock_step(what, *stopped, *started, state);
        }
        Event::DateStepped { before, after } => {
            let what = "the cluster time was set to that of a majority of the wall clocks";
            log_clock_step(what, *before, *after, state);
        }
        Event::ReadLeaseHeld(ballot) => tracing::info!(%ballot, "holding a read lease"),
        Event::ReadLeaseLost(loss) => log_loss(*loss),
        Event::HolderLate { node, pause } => log_late_holder(*node, *pause),
        Event::HolderAwaited(node) => {
            tracing::warn!(%node, "the new master waited for the read lease of a silent node");
        }
        Event::Unreadable(slot) => {
            tracing::debug!(%slot, "too few nodes can read the slot: waiting for others");
        }
        Event::Lost(slot) => tracing::error!(
            %slot,
            "a slot is decided, but so many copies are damaged that its content is lost: no node \
             can lead until a data directory that has it is restored (with the disk backend, \
             including its directory engine)"
        ),
        Event::StateLost { waiting } if waiting.is_empty() => tracing::error!(
            "this node and too many others lost their acceptor state. Acknowledged writes may be \
             lost, so the cluster does not resume by itself: keep all data directories"
        ),
        Event::StateLost { waiting } => tracing::warn!(
            "this node lost its acceptor state, and does not vote until it has heard from {}. If \
             one of them is permanently gone, remove that one, or replace this node",
            list(waiting)
        ),
        Event::Reminded(ballot) => {
            tracing::info!(%ballot, "recovered the acceptor state from peers: it votes again");
        }
    }
}

fn log_loss(reason: Loss) {
    match reason {
        Loss::Expired => tracing::warn!(%reason, "lost the read lease: reads ask the master"),
        Loss::NewBallot | Loss::Returned => tracing::info!(%reason, "lost the read lease"),
    }
}

fn log_late_holder(node: NodeId, pause: Span) {
    tracing::warn!(
        %node,
        "a node with a read lease keeps writes waiting: its lease runs out, and it gets another \
         once it has kept up for {} ms",
        pause.millis()
    );
}

/// Logs a jump of the clock, and how many keys expire because of it.
fn log_clock_step(what: &str, before: LogTime, after: LogTime, state: Option<&mut Applier>) {
    let keys = state.map_or(0, |state| state.keys_due_at(after.micros(), after.date_ahead()));
    let (before, after) = (Date(before.date_micros()), Date(after.date_micros()));
    match keys {
        0 => tracing::info!(%before, %after, "{what}"),
        _ => tracing::warn!(%before, %after, keys, "{what}: keys have expired as a result"),
    }
}

fn list(nodes: &[NodeId]) -> String {
    nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
