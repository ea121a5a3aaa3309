//! Finds what an unfinished import may have copied, and the source no longer has.
//!
//! Such a key cannot be distinguished from one that an application has written, so none is deleted.
//! The marker stays instead, until the operator has decided.

use std::collections::HashSet;
use std::hash::BuildHasher as _;

use super::cluster::Cluster;
use super::endpoint::Endpoint as _;
use super::marker::MARKER_DATABASE;
use super::report::{Reason, Tally};
use super::writer::MARKER;
use crate::output::failure::Failure;

/// Hashes of the keys that the cluster had before the copy, and that the copy has not overwritten.
#[derive(Default)]
pub(super) struct Leftovers(HashSet<u64>);

impl Leftovers {
    /// Begins with all keys of the cluster.
    pub(super) fn of(cluster: &mut Cluster) -> Result<Self, Failure> {
        let mut all = Self::default();
        each_key(cluster, |database, key| _ = all.0.insert(all.hash(database, key)))?;
        Ok(all)
    }

    /// Notes that the copy has this key.
    pub(super) fn remove(&mut self, database: u64, key: &[u8]) {
        if !self.0.is_empty() {
            self.0.remove(&self.hash(database, key));
        }
    }

    /// Adds the leftover keys that the cluster still has to the tally.
    pub(super) fn name(mut self, cluster: &mut Cluster, tally: &mut Tally) -> Result<(), Failure> {
        if self.0.is_empty() {
            return Ok(());
        }
        each_key(cluster, |database, key| {
            // A scan may return a key twice.
            if self.0.remove(&self.hash(database, key)) {
                tally.note(Reason::Extra, "", database, key);
            }
        })
    }

    fn hash(&self, database: u64, key: &[u8]) -> u64 {
        self.0.hasher().hash_one((database, key))
    }
}

/// Visits all keys but the marker.
fn each_key(cluster: &mut Cluster, mut visit: impl FnMut(u64, &[u8])) -> Result<(), Failure> {
    for (database, _) in cluster.databases()? {
        let mut cursor = 0;
        loop {
            let keys = cluster.page(database, &mut cursor)?;
            let others = keys.iter().filter(|key| database != MARKER_DATABASE || *key != MARKER);
            others.for_each(|key| visit(database, key));
            if cursor == 0 {
                break;
            }
        }
    }
    Ok(())
}
