//! Checks that refuse an import which would lose data. Some are repeated when it ends.

use warlock_errors::ErrorCode;
use warlock_resp::Value;

use super::cluster::Cluster;
use super::connection::{Requests, bytes, items};
use super::endpoint::Endpoint;
use super::marker::MARKER_DATABASE;
use super::source::Source;
use super::writer::MARKER;
use crate::cli::Import;
use crate::output::counted;
use crate::output::failure::Failure;

/// What the cluster holds before an import.
#[derive(Default)]
pub(super) struct Found {
    pub(super) has_keys: bool,
    /// The marker of an import that has ended without finishing.
    pub(super) marker: Option<Value>,
}

/// Refuses a cluster that would lose its own keys or the imported ones.
pub(super) fn refuse_unless_fit(cluster: &mut Cluster, options: &Import) -> Result<Found, Failure> {
    // This read also brings the node up to date: `INFO` and `CONFIG` alone may be stale.
    let marker = cluster.read(MARKER_DATABASE, &Requests::of(&[b"GET", MARKER]))?.remove(0);
    let marker = Some(marker).filter(|it| *it != Value::Null);
    if let Some(Value::Error(text)) = &marker {
        return Err(super::refusal("GET", text));
    }
    if marker.is_some() && (!options.replace || cluster.has_client(MARKER)) {
        return Err(Failure {
            code: ErrorCode::ImportFailed,
            message: "another import is under way, or has not finished".to_owned(),
            next: "Wait for its end. If none runs, add --replace, or run `exec FLUSHALL`, which \
                   deletes all keys.",
        });
    }
    refuse_if_evicting(cluster)?;
    match cluster.keys()? {
        keys if keys == 0 || options.replace => Ok(Found { has_keys: keys > 0, marker }),
        keys => Err(Failure {
            code: ErrorCode::ImportFailed,
            message: format!("the cluster is not empty: it holds {}", counted(keys, "key")),
            next: "--replace overwrites those that the source has too, and keeps the others; \
                   `exec FLUSHALL` with the same --addr deletes all. From a backup, --match \
                   copies keys without overwriting any.",
        }),
    }
}

pub(super) fn refuse_if_evicting(cluster: &mut Cluster) -> Result<(), Failure> {
    let policy = cluster.call(&[b"CONFIG", b"GET", b"maxmemory-policy"])?;
    if items(&policy).get(1).is_some_and(|policy| bytes(policy) != b"noeviction") {
        return Err(Failure {
            code: ErrorCode::ImportFailed,
            message: "the cluster evicts keys, so imported keys could be lost".to_owned(),
            next: "Run `exec CONFIG SET maxmemory-policy noeviction`, and set it back afterwards.",
        });
    }
    Ok(())
}

/// Refuses a server that is loading its data, and a replica that has lost its master: the import
/// would verify, but be incomplete or stale.
pub(super) fn refuse_if_stale(source: &mut Source) -> Result<(), Failure> {
    if source.info("persistence")?.contains(&("loading".into(), "1".into())) {
        let message = format!("{} is still loading its data", source.address);
        return Err(super::unfit(message, "Import when it answers PING."));
    }
    if source.info("replication")?.contains(&("master_link_status".into(), "down".into())) {
        return Err(Failure {
            code: ErrorCode::ImportFailed,
            message: format!("{} is a replica that is cut off from its master", source.address),
            next: "Import from the master; if it is gone, run REPLICAOF NO ONE on this one first.",
        });
    }
    Ok(())
}
