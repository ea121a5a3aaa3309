//! What clients want at random: some of the elements of a value.

use super::step::Step;
use super::{CommandError, Outcome, parse_integer};

/// How many elements a client wants.
#[derive(Clone, Copy, Debug)]
pub(super) enum Sample {
    /// All different, as far as there are so many.
    Different(u64),
    /// Exactly so many, the same ones again and again if need be.
    Any(u64),
}

impl Sample {
    /// A negative number asks for repetitions.
    pub(super) fn parse(text: &[u8]) -> Outcome<Self> {
        let count = parse_integer(text)?;
        match u64::try_from(count) {
            Ok(count) => Ok(Self::Different(count)),
            Err(_) if count.unsigned_abs() > REPEATED_MAX => Err(TOO_MANY),
            Err(_) => Ok(Self::Any(count.unsigned_abs())),
        }
    }
}

impl Step<'_, '_, '_> {
    /// Positions among so many elements, at random.
    pub(super) fn sample(&mut self, sample: Sample, length: u64) -> Outcome<Vec<u64>> {
        if length == 0 {
            return Ok(Vec::new());
        }
        let count = match sample {
            Sample::Any(count) => count,
            Sample::Different(count) => count.min(length),
        };
        self.scope.work(count * DRAW_WORK)?;
        Ok(match sample {
            Sample::Any(_) => (0..count).map(|_| self.scope.draw(length)).collect(),
            Sample::Different(_) if count == length => (0..length).collect(),
            Sample::Different(_) => self.draw_different(count, length),
        })
    }

    /// Floyd's way: each new position is drawn once, and one that is taken gives way to the last.
    fn draw_different(&mut self, count: u64, length: u64) -> Vec<u64> {
        let mut taken = std::collections::BTreeSet::new();
        for last in length - count..length {
            let drawn = self.scope.draw(last + 1);
            if !taken.insert(drawn) {
                taken.insert(last);
            }
        }
        taken.into_iter().collect()
    }
}

/// What it costs to draw an element and to find it, in elements that one could look at instead.
const DRAW_WORK: u64 = 4;
/// The most elements that are drawn with repetitions: no reply holds more.
const REPEATED_MAX: u64 = 1 << 24;
const TOO_MANY: CommandError = CommandError::refused("ERR value is out of range");
