//! The date follows a quorum of the wall clocks, whatever a minority of them shows (F6).
//!
//! What a clock was heard to show may be some time ago, so a node counts with everything that its
//! clock has ever shown. That is much where clocks are set again and again, and little in the many
//! runs in which one or two of them are wrong.

use std::collections::BTreeMap;

use warlock_paxos::{Membership, NodeId};

use crate::check::Violation;

const PROPERTY: &str = "date of a quorum";

/// How far a reading may be from what the clock shows, in microseconds: it was on its way, or it is
/// old and was carried on by a clock that was frozen or runs at another rate.
const HEARSAY_MICROS: i64 = 10_000_000;

/// How wrong each wall clock has been.
#[derive(Clone, Debug, Default)]
pub struct Dates {
    /// Least and most that it was ahead of the truth, in microseconds.
    shown: BTreeMap<NodeId, (i64, i64)>,
}

impl Dates {
    /// The wall clock of `node` is from now on so many microseconds ahead of the truth.
    pub fn observe_clock(&mut self, node: NodeId, ahead: i64) {
        let (least, most) = self.shown(node);
        self.shown.insert(node, (least.min(ahead), most.max(ahead)));
    }

    /// The master `by` set the date, which was so many microseconds ahead of the truth, anew.
    ///
    /// # Errors
    /// When no quorum of the wall clocks has ever gone so far.
    pub fn observe_step(
        &self,
        by: NodeId,
        membership: &Membership,
        before: i64,
        after: i64,
    ) -> Result<(), Violation> {
        let agrees = |node: NodeId| {
            let (least, most) = self.shown(node);
            match before < after {
                true => most.saturating_add(HEARSAY_MICROS) >= after,
                false => least.saturating_sub(HEARSAY_MICROS) <= after,
            }
        };
        if before == after || membership.is_quorum(agrees) {
            return Ok(());
        }
        let sentence = format!(
            "{by} sets the date from {before} us beside the truth to {after} us, and no quorum of \
             {membership} has such clocks"
        );
        Err(Violation::safety(PROPERTY, &[by], sentence))
    }

    fn shown(&self, node: NodeId) -> (i64, i64) {
        self.shown.get(&node).copied().unwrap_or((0, 0))
    }
}

#[cfg(test)]
mod tests {
    use warlock_paxos::View;

    use super::*;

    const YEAR: i64 = 366 * 86_400 * 1_000_000;

    #[test]
    fn one_clock_of_three_that_sets_the_date_is_found() {
        let membership = Membership::new(View::new(1), (1..=3).map(NodeId::new));
        let mut dates = Dates::default();
        dates.observe_clock(NodeId::new(1), YEAR);
        let step = |dates: &Dates, before, after| {
            dates.observe_step(NodeId::new(2), &membership, before, after).is_ok()
        };
        assert!(!step(&dates, -60_000_000, YEAR));
        assert!(step(&dates, -60_000_000, 7));
        assert!(step(&dates, YEAR, 7), "back to what two clocks show");
        assert!(!step(&dates, 7, -YEAR));
        dates.observe_clock(NodeId::new(3), YEAR + 5);
        assert!(step(&dates, -60_000_000, YEAR), "two of three are wrong");
    }
}
