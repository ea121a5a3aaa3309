//! The state of a replica, and the [`Scope`] through which a step accesses it.

pub mod app_usage;
pub mod by_user;
pub mod clients;
pub mod counts;
pub mod events;
pub mod feeds;
pub mod image;
pub mod locks;
pub mod notification;
pub(crate) mod pass_position;
pub mod pending;
pub(crate) mod pinning;
pub mod prefetch;
pub mod quotas;
pub mod read_view;
pub mod records;
pub mod redis_size;
pub mod refusals;
pub mod reserve;
pub mod scope;
pub mod settings;
pub mod shared;
pub mod state;
pub mod stats;
pub mod touched;
pub mod visibility;

use std::sync::Arc;

use self::scope::Scope;
use self::shared::Shared;
use self::state::State;

/// The whole state, as the applier owns it.
#[derive(Debug)]
pub struct Keyspace {
    pub shared: Arc<Shared>,
    pub state: State,
}

impl Keyspace {
    /// Opens a scope that may change keys, starting in database `db`.
    pub fn scope(&mut self, db: usize) -> Scope<'_> {
        Scope::of_writer(&self.shared, db, &mut self.state, 0)
    }

    pub fn view(&self, db: usize) -> Scope<'_> {
        Scope::of_log(&self.shared, db, &self.state, 0)
    }
}
