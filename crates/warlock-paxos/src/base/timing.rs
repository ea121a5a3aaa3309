//! The durations that the protocol depends on, and the relations between them that make it safe.

use crate::base::{Instant, Span};

/// The tunable durations of a node. Only the clock error must be equal on all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Timing {
    lease: Span,
    heartbeat: Span,
    clock_error_per_mille: u64,
}

/// Why durations are inconsistent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum TimingError {
    /// The lease must outlast several heartbeats, or one lost message ends it.
    #[error("the lease must be at least 3 heartbeats long")]
    LeaseTooShort,
    /// A clock error of 20 % leaves nothing of the lease.
    #[error("the clock error must be below 200 per mille")]
    ClockErrorTooLarge,
    /// The heartbeat interval is too short.
    #[error("the heartbeat must be at least 1 ms")]
    NoHeartbeat,
}

impl Timing {
    /// L = 500 ms, renewed every 100 ms, rho = 5 %.
    pub const DEFAULT: Self = Self {
        lease: Span::from_millis(500),
        heartbeat: Span::from_millis(100),
        clock_error_per_mille: 50,
    };

    /// Validates the durations.
    pub fn new(
        lease: Span,
        heartbeat: Span,
        clock_error_per_mille: u64,
    ) -> Result<Self, TimingError> {
        if heartbeat < Span::from_millis(1) {
            return Err(TimingError::NoHeartbeat);
        }
        if lease.nanos() < heartbeat.nanos().saturating_mul(3) {
            return Err(TimingError::LeaseTooShort);
        }
        if clock_error_per_mille >= 200 {
            return Err(TimingError::ClockErrorTooLarge);
        }
        Ok(Self { lease, heartbeat, clock_error_per_mille })
    }

    /// The same with another lease. A shorter lease still holds four heartbeats.
    #[must_use]
    pub fn with_lease(&self, lease: Span) -> Self {
        let most = if lease < self.lease { lease.per_mille(250) } else { self.heartbeat };
        Self { lease, heartbeat: self.heartbeat.min(most).max(Span::from_millis(1)), ..*self }
    }

    /// The nominal lease duration L.
    #[must_use]
    pub const fn lease(&self) -> Span {
        self.lease
    }

    /// Time between two heartbeats of a node.
    #[must_use]
    pub const fn heartbeat(&self) -> Span {
        self.heartbeat
    }

    /// How long an acceptor that granted a lease refuses others: L(1+rho) (L1, L2).
    #[must_use]
    pub const fn grant(&self) -> Span {
        self.lease.per_mille(1000 + self.clock_error_per_mille)
    }

    /// The same with a lease that is shortened, if need be, until its grant is at most `grant`.
    pub(crate) fn within_grant(&self, grant: Span) -> Self {
        if self.grant() <= grant {
            return *self;
        }
        let thousandths = grant.nanos() / (1000 + self.clock_error_per_mille);
        self.with_lease(Span::from_nanos(thousandths * 1000))
    }

    /// Until when a master may trust grants that it asked for at `sent`: L(1-rho) later (L1).
    #[must_use]
    pub const fn lease_end(&self, sent: Instant) -> Instant {
        sent.after(self.lease.per_mille(1000 - self.clock_error_per_mille))
    }

    /// The least that any other node's clock has advanced while this node's advanced by `span`.
    #[must_use]
    pub const fn least_elsewhere(&self, span: Span) -> Span {
        span.per_mille(1000 - 2 * self.clock_error_per_mille)
    }

    /// The most that any other node's clock has advanced while this node's advanced by `span`.
    pub(crate) const fn most_elsewhere(&self, span: Span) -> Span {
        let (fast, slow) = (1000 + self.clock_error_per_mille, 1000 - self.clock_error_per_mille);
        Span::from_nanos(span.nanos().div_ceil(slow).saturating_mul(fast))
    }

    /// The failure detector's timeout: how long a silent node counts as connected, or as master.
    #[must_use]
    pub const fn patience(&self) -> Span {
        self.lease.per_mille(800)
    }

    /// How long a role waits for a reply before it repeats a request.
    #[must_use]
    pub const fn retry(&self) -> Span {
        self.heartbeat.per_mille(500)
    }
}
