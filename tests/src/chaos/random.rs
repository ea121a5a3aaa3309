//! Numbers that look random and all come from one seed.

use warlock_paxos::SplitMix64;

/// A stream of numbers that depends on its seed alone.
#[derive(Clone, Debug)]
pub struct Random(SplitMix64);

impl Random {
    /// The stream number `stream` of `seed`: streams do not disturb each other.
    pub const fn new(seed: u64, stream: u64) -> Self {
        Self(SplitMix64::new(seed ^ stream.wrapping_mul(0xd6e8_feb8_6659_fd93)))
    }

    /// Any number.
    pub(super) const fn next(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// A number from `from` to `to`, both possible.
    pub fn within(&mut self, from: u64, to: u64) -> u64 {
        assert!(from <= to, "{from} to {to} is no range");
        from + self.next() % (to - from + 1)
    }

    /// A position in something of this length, which is not zero.
    pub fn index(&mut self, length: usize) -> usize {
        usize::try_from(self.next() % length as u64).expect("below a usize")
    }

    /// True in so many of a hundred cases.
    pub fn percent(&mut self, chance: u64) -> bool {
        self.within(1, 100) <= chance
    }

    /// Puts a list into a random order.
    pub fn shuffle<T>(&mut self, list: &mut [T]) {
        for last in (1..list.len()).rev() {
            list.swap(last, self.index(last + 1));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Random;

    #[test]
    fn a_stream_depends_on_seed_and_number_alone() {
        let take = |seed, stream| {
            let mut random = Random::new(seed, stream);
            [random.next(), random.next(), random.next()]
        };
        assert_eq!(take(7, 1), take(7, 1));
        assert_ne!(take(7, 1), take(7, 2));
        assert_ne!(take(7, 1), take(8, 1));
    }

    #[test]
    fn every_number_of_a_range_comes_up_and_no_other() {
        let mut random = Random::new(1, 1);
        let mut seen = [0; 5];
        for _ in 0..1000 {
            seen[usize::try_from(random.within(3, 7)).unwrap() - 3] += 1;
        }
        assert!(seen.iter().all(|count| *count > 100), "{seen:?}");
    }

    #[test]
    fn a_shuffled_list_has_the_same_members() {
        let mut list: Vec<u32> = (0..20).collect();
        Random::new(3, 0).shuffle(&mut list);
        assert_ne!(list, (0..20).collect::<Vec<_>>());
        list.sort_unstable();
        assert_eq!(list, (0..20).collect::<Vec<_>>());
    }
}
