//! Keeps the [`Placement`] in a hidden database.
//!
//! An act changes one field of one node, so concurrent changes of other fields are not lost.

use std::sync::Arc;

use warlock_data::access::{Placement, PlacementChange};

use super::settings::{get, put};
use crate::keyspace::Keyspace;

/// Applies the changes in order, and returns whether they made a difference.
pub fn change(keyspace: &mut Keyspace, changes: &[PlacementChange]) -> bool {
    let before = Arc::clone(&keyspace.shared.security.placement.read());
    let mut placement = Placement::clone(&before);
    changes.iter().for_each(|change| placement.apply(*change));
    let has_changed = placement != *before;
    if has_changed {
        put(keyspace, PLACEMENT, &wincode::serialize(&placement).expect("an id has one entry"));
        *keyspace.shared.security.placement.write() = Arc::new(placement);
    }
    has_changed
}

/// Puts the stored value into force.
pub fn load(keyspace: &Keyspace) {
    let placement = wincode::deserialize_exact(&get(keyspace, PLACEMENT)).unwrap_or_default();
    *keyspace.shared.security.placement.write() = Arc::new(placement);
}

/// The key of the hidden database.
const PLACEMENT: &[u8] = b"PLACEMENT";
