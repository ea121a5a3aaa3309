//! What a hunt has found out about one mutant.

use super::list::{Hunter, Mutant};
use super::prey::Catch;

/// What was found out about one mutant.
#[derive(Clone, Debug)]
pub struct Row {
    /// The mutant.
    pub mutant: Mutant,
    /// What each range of seeds led to; for tests one entry.
    pub catches: Vec<Catch>,
}

impl Row {
    /// Whether every range caught it.
    #[must_use]
    pub fn is_caught(&self) -> bool {
        !self.catches.is_empty() && self.catches.iter().all(|it| matches!(it, Catch::Caught { .. }))
    }

    /// What caught it, each once, the most frequent first.
    #[must_use]
    pub fn finders(&self) -> Vec<&str> {
        let mut counts: Vec<(usize, &str)> = Vec::new();
        for catch in &self.catches {
            if let Catch::Caught { by, .. } = catch {
                match counts.iter_mut().find(|(_, known)| known == by) {
                    Some((count, _)) => *count += 1,
                    None => counts.push((1, by)),
                }
            }
        }
        counts.sort_by(|a, b| b.0.cmp(&a.0).then(a.1.cmp(b.1)));
        counts.into_iter().map(|(_, by)| by).collect()
    }

    /// The median of how many seeds it took; `None` if tests caught it, or nothing did.
    #[must_use]
    pub fn median(&self) -> Option<u64> {
        if self.mutant.hunter != Hunter::Simulator || !self.is_caught() {
            return None;
        }
        let mut seeds: Vec<u64> = self.catches.iter().filter_map(seeds_of).collect();
        seeds.sort_unstable();
        seeds.get(seeds.len() / 2).copied()
    }
}

fn seeds_of(catch: &Catch) -> Option<u64> {
    match catch {
        Catch::Caught { seeds, .. } => Some(*seeds),
        Catch::Survived { .. } => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mutants::MUTANTS;

    fn caught(seeds: u64, by: &str) -> Catch {
        Catch::Caught { seed: seeds, seeds, by: by.to_owned() }
    }

    fn row(catches: &[Catch]) -> Row {
        Row { mutant: MUTANTS[0], catches: catches.to_vec() }
    }

    #[test]
    fn the_median_is_of_all_ranges() {
        let row = row(&[caught(9, "a"), caught(1, "b"), caught(5, "b")]);
        assert_eq!(row.median(), Some(5));
        assert_eq!(row.finders(), ["b", "a"]);
        assert!(row.is_caught());
    }

    #[test]
    fn one_range_without_a_catch_is_a_survival() {
        let row = row(&[caught(9, "a"), Catch::Survived { reached: 3 }]);
        assert!(!row.is_caught());
        assert_eq!(row.median(), None);
    }

    #[test]
    fn names_are_unique() {
        let mut names: Vec<&str> = MUTANTS.iter().map(|mutant| mutant.name).collect();
        names.sort_unstable();
        let all = names.len();
        names.dedup();
        assert_eq!(names.len(), all);
    }
}
