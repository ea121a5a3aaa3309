//! Counts the scripts and functions in the state, for `INFO`.

use warlock_data::base::limits::PARTS;
use warlock_data::value::hash::Hash;
use warlock_data::value::item::Item;
use warlock_keyspace::features::apps::scripts::SCRIPTS;
use warlock_keyspace::keyspace::scope::Scope;
use warlock_keyspace::keyspace::shared::Shared;

use super::functions::{FUNCTIONS, LIBRARIES};

/// The scripts and functions that a cluster knows.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct ScriptCounts {
    /// Scripts that `EVALSHA` finds.
    pub scripts: u64,
    /// Libraries of functions.
    pub libraries: u64,
    /// Functions in all of them.
    pub functions: u64,
    /// Bytes that the sources of the scripts take.
    pub script_bytes: u64,
    /// Bytes that the libraries and their functions take.
    pub function_bytes: u64,
}

impl ScriptCounts {
    pub(crate) fn of(shared: &Shared) -> Self {
        if !shared.hasher().is_seeded() {
            return Self::default();
        }
        // A reader that locks a single shard is never turned away.
        let measure = |name: &[u8]| {
            let mut scope = Scope::of_reader(shared, PARTS, 0, None);
            let key = scope.key(name);
            let bytes = scope.get(key).ok().flatten().map_or(0, Item::footprint);
            let count = scope.view::<Hash<'_>>(key).ok().flatten().map_or(0, |hash| hash.len());
            (count, bytes)
        };
        let [scripts, libraries, functions] = [SCRIPTS, LIBRARIES, FUNCTIONS].map(measure);
        Self {
            scripts: scripts.0,
            libraries: libraries.0,
            functions: functions.0,
            script_bytes: scripts.1,
            function_bytes: libraries.1 + functions.1,
        }
    }
}
