//! Decides whether a worker looks for more commands before a chunk leaves.

/// A look costs two system calls. After so many single commands in a row, only one in so many is
/// followed by a look.
const SINGLES_PER_LOOK: u32 = 16;

/// Recognises a lone client, beside whose command there is nothing to find.
#[derive(Debug, Default)]
pub(super) struct Gathering {
    /// How many commands in a row have left alone.
    singles: u32,
}

impl Gathering {
    /// Whether to look for more, while so many commands are about to leave.
    pub(super) const fn is_worth(&mut self, leaving: usize) -> bool {
        self.singles = if leaving == 1 { self.singles.wrapping_add(1) } else { 0 };
        self.singles < SINGLES_PER_LOOK || self.singles.is_multiple_of(SINGLES_PER_LOOK)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn looks_are_rare_for_a_lone_client_and_resume_with_a_second() {
        let mut gathering = Gathering::default();
        let mut looks = |leaving, turns| (0..turns).filter(|_| gathering.is_worth(leaving)).count();
        assert_eq!([looks(1, 16), looks(1, 160), looks(2, 1), looks(1, 16)], [16, 10, 1, 16]);
    }
}
