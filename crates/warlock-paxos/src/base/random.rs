//! The seeded random number generator of the project: for jitter, batch seeds and tests.

use crate::base::Span;

/// S. Vigna's SplitMix64: a seed gives the same sequence everywhere. Not suitable for secrets.
#[derive(Clone, Debug, Default, Hash)]
pub struct SplitMix64(u64);

impl SplitMix64 {
    /// Starts the sequence of `seed`.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Draws 64 bits.
    #[inline]
    pub const fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Draws a number below `bound`, which must not be 0. The bias is negligible for small bounds.
    pub const fn below(&mut self, bound: u64) -> u64 {
        self.next_u64() % bound
    }

    /// Draws `true` or `false` with equal probability.
    pub const fn coin(&mut self) -> bool {
        self.next_u64() >> 63 == 1
    }

    /// Draws a span from zero to below `limit`.
    pub(crate) const fn span_below(&mut self, limit: Span) -> Span {
        if limit.nanos() == 0 {
            return Span::ZERO;
        }
        Span::from_nanos(self.below(limit.nanos()))
    }
}
