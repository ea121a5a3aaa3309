//! The state of a replica, and the [`Scope`] through which a step accesses it.

pub(crate) mod clients;
pub(crate) mod counts;
pub(crate) mod events;
pub(crate) mod feeds;
pub(crate) mod image;
pub(crate) mod notification;
pub(crate) mod pending;
pub(crate) mod prefetch;
pub(crate) mod read_view;
pub(crate) mod records;
pub(crate) mod refusals;
pub(crate) mod room;
pub(crate) mod scope;
pub(crate) mod settings;
pub(crate) mod shared;
pub(crate) mod state;
pub(crate) mod stats;
pub(crate) mod touched;
pub(crate) mod visibility;

use std::sync::Arc;

use self::scope::Scope;
use self::shared::Shared;
use self::state::State;

/// The whole state, as the applier owns it.
#[derive(Debug)]
pub(crate) struct Keyspace {
    pub(crate) shared: Arc<Shared>,
    pub(crate) state: State,
}

impl Keyspace {
    /// Opens a scope that may change keys, starting in database `db`.
    pub(crate) fn scope(&mut self, db: usize) -> Scope<'_> {
        Scope::of_writer(&self.shared, db, &mut self.state, 0)
    }

    pub(crate) fn view(&self, db: usize) -> Scope<'_> {
        Scope::of_log(&self.shared, db, &self.state, 0)
    }
}
