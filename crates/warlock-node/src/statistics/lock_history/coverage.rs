//! Knows which parts of the log this node has not applied itself, and which it has saved (H3).

use serde::{Deserialize, Serialize};

/// More absences are joined, the oldest first.
const ABSENCES_MAX: usize = 32;

/// A point between two batches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Position {
    pub(super) next_slot: u64,
    /// The date of the batch before it.
    pub(super) date_ms: u64,
}

/// Slots that this node has skipped with a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Absence {
    /// `None` for the beginning of the log.
    pub(super) from: Option<Position>,
    pub(super) to: Position,
}

#[derive(Debug, Default)]
pub(super) struct Coverage {
    pub(super) position: Position,
    /// Those of this process.
    pub(super) absences: Vec<Absence>,
    /// How far earlier processes have saved the history, and their absences.
    earlier: Option<(Position, Vec<Absence>)>,
}

impl Coverage {
    /// Goes on at a position without the batches before it. They may have had locks if `is_used`.
    pub(super) fn skip_to(&mut self, to: Position, is_used: bool) {
        let from = std::mem::replace(&mut self.position, to);
        if is_used && to.next_slot > from.next_slot {
            self.absences.push(Absence { from: Some(from).filter(|it| it.date_ms > 0), to });
            join_oldest(&mut self.absences);
        }
    }

    pub(super) fn restore(&mut self, saved: Position, absences: Vec<Absence>) {
        self.earlier = Some((saved, absences));
    }

    /// Whether an earlier process has saved what came before a position. The date tells the slots
    /// of another cluster apart, which this directory may have been in.
    pub(super) fn was_saved(&self, position: Position) -> bool {
        self.earlier.as_ref().is_some_and(|(saved, _)| {
            position.next_slot <= saved.next_slot && position.date_ms <= saved.date_ms
        })
    }

    /// How far the kinds that are saved are known, and the absences in them.
    pub(super) fn of_saved(&self) -> (Position, Vec<Absence>) {
        let Some((saved, earlier)) = &self.earlier else {
            return (self.position, self.absences.clone());
        };
        let own = self.absences.iter().filter(|it| !self.was_saved(it.to)).map(|it| Absence {
            from: it.from.filter(|from| !self.was_saved(*from)).or(Some(*saved)),
            to: it.to,
        });
        let mut all = Vec::from_iter(earlier.iter().copied().chain(own));
        join_oldest(&mut all);
        (if self.was_saved(self.position) { *saved } else { self.position }, all)
    }
}

fn join_oldest(absences: &mut Vec<Absence>) {
    while absences.len() > ABSENCES_MAX {
        absences[0].from = absences.remove(0).from;
    }
}
