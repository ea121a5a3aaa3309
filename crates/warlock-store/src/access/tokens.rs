//! Join tokens (A11).

use wincode::{SchemaRead, SchemaWrite};

use super::Fingerprint;

/// The join tokens of a cluster.
#[derive(Clone, PartialEq, Eq, Default, Debug, SchemaRead, SchemaWrite)]
pub struct Tokens {
    hashes: Vec<Fingerprint>,
}
