//! What a gateway counts.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use warlock_bridge::budget::Budget;
use warlock_bridge::places::Places;

/// The groups of routes, each with the starts of its paths. Clients cannot add to these names.
const ROUTES: [(&str, &[&str]); 11] = [
    ("other", &[]),
    ("apps", &[]),
    ("keys", &["/v1/keys"]),
    ("locks", &["/v1/locks", "/v1/history"]),
    ("sessions", &["/v1/sessions"]),
    ("command", &["/v1/command"]),
    ("feeds", &["/v1/feeds", "/v1/watch"]),
    ("logins", &["/v1/login", "/v1/tickets"]),
    ("sockets", &["/v1/objects", "/v1/yjs", "/v1/signal", "/v1/streams", "/v1/rooms"]),
    ("registry", &["/hyperty", "/dataobject", "/registry", "/live"]),
    ("console", &["/ui"]),
];

/// The counts of a gateway.
#[derive(Debug)]
pub struct Statistics {
    /// Responses by the first digit of their status, from 1 to 5.
    pub responses: [AtomicU64; 5],
    /// Connections that are open.
    pub connections: AtomicU64,
    /// The same by user, once the port is served.
    pub users: OnceLock<Arc<Places>>,
    /// Connections that were closed to make room for others.
    pub evictions: AtomicU64,
    /// The memory for large transfers.
    pub budget: Arc<Budget>,
    times: [Times; ROUTES.len()],
}

/// How long the requests to a group of routes took, up to the head of the response.
#[derive(Debug, Default)]
pub struct Times {
    /// Requests by the first of the [`Self::BOUNDS`] that they did not exceed, and then the rest.
    pub counts: [AtomicU64; Self::BOUNDS.len() + 1],
    /// The sum of their times, in microseconds.
    pub micros: AtomicU64,
}

/// A place in [`ROUTES`].
#[derive(Clone, Copy)]
pub(super) struct Route(usize);

impl Statistics {
    /// Those of a gateway that has not served yet.
    #[must_use]
    pub fn new(budget: Arc<Budget>) -> Self {
        let (responses, connections, users, evictions, times) = Default::default();
        Self { responses, connections, users, evictions, budget, times }
    }

    /// The name and the times of each group of routes.
    pub fn routes(&self) -> impl Iterator<Item = (&'static str, &Times)> {
        ROUTES.iter().map(|(name, _)| *name).zip(&self.times)
    }

    pub(super) fn count(&self, status: u16) {
        let class = usize::from(status / 100).clamp(1, 5);
        self.responses[class - 1].fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn time(&self, route: Route, took: Duration) {
        let Times { counts, micros } = &self.times[route.0];
        let bucket = Times::BOUNDS.partition_point(|bound| *bound < took.as_secs_f64());
        counts[bucket].fetch_add(1, Ordering::Relaxed);
        micros.fetch_add(took.as_micros().try_into().unwrap_or_default(), Ordering::Relaxed);
    }
}

impl Times {
    /// In seconds.
    pub const BOUNDS: [f64; 9] = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.1, 0.5, 2.5, 10.0];
}

impl Route {
    /// The files of an app.
    pub(super) const APPS: Self = Self(1);

    pub(super) fn of(path: &str) -> Self {
        let has_path = |starts: &[&str]| starts.iter().any(|it| path.starts_with(it));
        Self(ROUTES.iter().position(|(_, starts)| has_path(starts)).unwrap_or_default())
    }
}
