//! Keeps the [`Declarations`] in a hidden database.

use std::sync::Arc;

use warlock_data::access::{DECLARATIONS, Declarations};

use super::settings::{get, put};
use crate::keyspace::Keyspace;

/// Stores a new value, and puts it into force.
pub fn store(keyspace: &mut Keyspace, declarations: Declarations) {
    let stored = wincode::serialize(&declarations).expect("the history has a limit");
    put(keyspace, DECLARATIONS, &stored);
    *keyspace.shared.security.declarations.write() = Arc::new(declarations);
}

/// Puts the stored value into force.
pub fn load(keyspace: &Keyspace) {
    let declarations = wincode::deserialize_exact(&get(keyspace, DECLARATIONS)).unwrap_or_default();
    *keyspace.shared.security.declarations.write() = Arc::new(declarations);
}
