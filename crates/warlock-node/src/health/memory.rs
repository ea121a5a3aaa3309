//! How much memory the data may take, so that no client can fill what a node has.
//!
//! The state is the same on all nodes, and what it takes follows from its contents alone. So nodes
//! with the same limit reach it together, and none is the first to fail.

use warlock_paxos::Instant;

use crate::util::throttle::LogThrottle;

/// The limit of one node, and whether it is reached.
#[derive(Debug)]
pub(crate) struct Memory {
    most: u64,
    is_full: bool,
    said: LogThrottle,
}

impl Memory {
    /// The data may take so many bytes.
    pub(crate) fn new(most: u64) -> Self {
        Self { most, is_full: false, said: LogThrottle::default() }
    }

    /// Whether there is none left for more data.
    pub(crate) const fn is_full(&self) -> bool {
        self.is_full
    }

    /// The state has changed, and takes so much now: says whether there is nothing left all at
    /// once.
    pub(crate) fn fills(&mut self, now: Instant, used: u64) -> bool {
        if self.is_full || used < self.most {
            return false;
        }
        self.is_full = true;
        if self.said.lasts(now) {
            tracing::error!(
                used,
                memory_max = self.most,
                "the data takes as much memory as it may: delete keys, or raise backend.memory_max \
                 on all nodes"
            );
        }
        true
    }

    /// Says whether there is memory again when the state takes so much.
    pub(crate) fn ends(&mut self, used: u64) -> bool {
        if !self.is_full || used >= self.most {
            return false;
        }
        self.is_full = false;
        if self.said.ends() {
            tracing::info!("there is memory for more data again");
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_full_from_the_limit_on_until_there_is_less() {
        let (mut memory, now) = (Memory::new(100), Instant::from_nanos(0));
        assert!(!memory.fills(now, 99) && !memory.ends(99) && !memory.is_full());
        assert!(memory.fills(now, 100) && !memory.fills(now, 101) && memory.is_full());
        assert!(!memory.ends(100) && memory.is_full());
        assert!(memory.ends(99) && !memory.is_full());
    }
}
