//! What the roles tell of: for the log, and as the reason why there is no master.

use warlock_paxos::{Event, NodeId, Reason};

use super::clocks;
use crate::apply::machine::Machine;

/// What keeps the voters from electing a master, nothing that did any more, or `None` if `event` is
/// about something else.
pub(super) fn hindrance(event: &Event) -> Option<Option<String>> {
    let hindrance = match event {
        Event::Lost(slot) => Some(format!("the content of {slot} is lost")),
        Event::Unreadable(slot) => Some(format!(
            "{slot} is damaged on too many of the nodes that are up: start the others"
        )),
        Event::StateLost { waiting } => Some(forgetful(waiting)),
        Event::Reminded(_) => None,
        Event::Scouting(_)
        | Event::LeaseHeld(_)
        | Event::Leading { .. }
        | Event::SteppedDown(..)
        | Event::CatchingUp { .. }
        | Event::Changing(_)
        | Event::Contradicted(_)
        | Event::DateStepped { .. }
        | Event::ClockStarted { .. } => return None,
    };
    Some(hindrance)
}

/// What a node says that lost its promises, and waits for these to tell them.
fn forgetful(waiting: &[NodeId]) -> String {
    let waiting: Vec<String> = waiting.iter().map(ToString::to_string).collect();
    let rest = match waiting.is_empty() {
        true => "so did too many of them: nobody knows all of it".to_owned(),
        false => format!("does not vote before it heard it from {}", waiting.join(", ")),
    };
    format!("this node lost what it promised to others, and {rest}")
}

/// Writes `event` into the log.
pub(super) fn log(event: &Event, machine: Option<&mut Machine>) {
    match event {
        Event::Scouting(ballot) => tracing::info!(%ballot, "standing for election"),
        Event::Leading { ballot, from, barrier } => {
            tracing::info!(%ballot, %from, %barrier, "leading");
        }
        Event::LeaseHeld(ballot) => tracing::info!(%ballot, "holding the master lease"),
        Event::SteppedDown(
            ballot,
            reason @ (Reason::HandedOver | Reason::ViewChanged | Reason::Retired),
        ) => tracing::info!(%ballot, %reason, "stepped down"),
        Event::SteppedDown(ballot, reason) => tracing::warn!(%ballot, %reason, "stepped down"),
        Event::CatchingUp { from, to, node } => {
            tracing::debug!(%from, %to, %node, "catching up");
        }
        Event::Changing(membership) => tracing::info!(%membership, "proposing a membership"),
        Event::Contradicted(slot) => tracing::error!(
            %slot,
            "peers tell different contents of a decided slot: one of them has a damaged memory"
        ),
        Event::ClockStarted { stopped, started } => {
            clocks::report_start(machine, *stopped, *started);
        }
        Event::DateStepped { before, after } => clocks::report_step(machine, *before, *after),
        Event::Unreadable(slot) => {
            tracing::debug!(%slot, "too few can read it: others have to answer");
        }
        Event::Lost(slot) => tracing::error!(
            %slot,
            "decided, and so many copies are damaged that its content is lost: nobody can lead \
             before a data directory that has it is restored (with the back end disk, its \
             directory engine too)"
        ),
        Event::StateLost { waiting } if waiting.is_empty() => tracing::error!(
            "{}. Acknowledged writes may be lost, so the cluster does not go on by itself: keep \
             all data directories",
            forgetful(waiting)
        ),
        Event::StateLost { waiting } => tracing::warn!(
            "{}. If one of them is gone for good, remove that one, or replace this node by a new \
             one",
            forgetful(waiting)
        ),
        Event::Reminded(ballot) => {
            tracing::info!(%ballot, "the others told what this node had promised: it votes again");
        }
    }
}
