//! How the backends differ for the code above them, which asks for the property that it needs.

/// Where a backend keeps the values of keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StorageKind {
    /// In the memory of this process: the backends `memory` and `ordered`.
    Memory,
    /// In an engine: the backend `disk`.
    Engine,
    /// In another process, which executes the commands on them: the backend `redis`. The store has
    /// only their deadlines, and knows neither their types nor their sizes.
    Remote,
}

impl StorageKind {
    #[inline]
    pub const fn has_engine(self) -> bool {
        matches!(self, Self::Engine)
    }

    #[inline]
    pub const fn is_remote(self) -> bool {
        matches!(self, Self::Remote)
    }

    /// Whether any command may wait for a disk or for another process.
    #[inline]
    pub const fn may_wait(self) -> bool {
        !matches!(self, Self::Memory)
    }

    /// Whether the writes of a script or a transaction can be taken back.
    #[inline]
    pub const fn can_undo(self) -> bool {
        !self.is_remote()
    }

    /// Whether the store counts the memory of values, and the work of commands on them.
    #[inline]
    pub const fn is_metered(self) -> bool {
        !self.is_remote()
    }

    /// Whether the same log is certain to give the same state again.
    #[inline]
    pub const fn is_deterministic(self) -> bool {
        !self.is_remote()
    }
}
