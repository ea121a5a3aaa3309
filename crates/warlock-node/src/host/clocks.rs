//! What an operator is told of clocks.

use warlock_paxos::{Instant, LogTime, NodeId};

use super::Host;
use crate::apply::machine::Machine;
use crate::util::date::Date;

impl Host {
    /// Has clients see the log clock as it is now.
    pub(super) fn note_clocks(&mut self, log: LogTime, wall_micros: u64, at: Instant) {
        self.shared.log_clock.publish(log, at);
        self.note_wall_clock(at, self.options.node, wall_micros);
    }

    /// Says when the wall clock of a node is wrong, and when it is right again.
    pub(super) fn note_wall_clock(&mut self, now: Instant, node: NodeId, wall_micros: u64) {
        let Some(log) = self.shared.log_clock.at(now) else { return };
        let date = log.date_micros();
        let change = self.options.overview.note_wall_clock(now, node, wall_micros, date);
        let (shows, date) = (Date(wall_micros), Date(date));
        match change {
            Some(true) if wall_micros == 0 => tracing::warn!(
                %node, %date,
                "the wall clock of a node differs from the date of the cluster: it shows a year \
                 that cannot be, and counts as none until it is set"
            ),
            Some(true) => tracing::warn!(
                %node, %shows, %date,
                "the wall clock of a node differs from the date of the cluster, which follows a \
                 majority of the wall clocks: set it right"
            ),
            Some(false) => tracing::info!(%node, %shows, %date, "a wall clock is right again"),
            None => {}
        }
    }
}

/// Says that the log clock goes on where nobody knew it any more, and which keys that costs.
pub(super) fn report_start(machine: Option<&mut Machine>, stopped: LogTime, started: LogTime) {
    if stopped > LogTime::ZERO {
        report(
            machine,
            stopped,
            started,
            "no node that answers knows the log clock, which goes on",
        );
    }
}

/// Says that the date was set to what wall clocks show, and which keys that costs.
pub(super) fn report_step(machine: Option<&mut Machine>, before: LogTime, after: LogTime) {
    report(machine, before, after, "the date of the cluster is set by a majority of wall clocks");
}

fn report(machine: Option<&mut Machine>, before: LogTime, after: LogTime, what: &str) {
    // Unknown while a long batch is applied.
    let due =
        |machine: &mut Machine| machine.applier().keys_due_at(after.micros(), after.date_ahead());
    let keys = machine.map_or(0, due);
    let (before, after) = (Date(before.date_micros()), Date(after.date_micros()));
    match keys {
        0 => tracing::info!(%before, %after, "{what}"),
        _ => tracing::warn!(%before, %after, keys, "{what}: keys have expired by that"),
    }
}
