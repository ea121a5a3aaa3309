//! How the host reaches its observer of commands.

use std::any::Any;

use super::Applier;
use crate::commands::observer::Observer;

impl Applier {
    /// Tells `observer` of the commands of [this node's clients](Self::begin_entry) from now on,
    /// and of those of other clients that may take long.
    pub fn set_observer(&mut self, observer: Box<dyn Observer>) {
        self.executor.observation.observer = Some(observer);
    }

    /// Sets whether the observer is told of the commands of all other clients too.
    pub const fn observe_all(&mut self, is_total: bool) {
        self.executor.observation.is_total = is_total;
    }

    /// Sets whether each change of a key or lock causes an [`Event::Live`](crate::Event::Live).
    pub const fn describe_changes(&mut self, is_watched: bool) {
        self.keyspace.state.events.is_watched = is_watched;
    }

    /// The observer, if there is one of this type.
    pub fn observer<T: Observer>(&mut self) -> Option<&mut T> {
        let observer: &mut dyn Any = self.executor.observation.observer.as_deref_mut()?;
        observer.downcast_mut()
    }
}
