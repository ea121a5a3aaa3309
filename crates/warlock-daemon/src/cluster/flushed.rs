//! Writes the data from before a flush as an RDB file, while the node runs.
//!
//! This is a process of its own with a backend of its own, so the node's memory is not affected.

use std::error::Error;
use std::io::{BufWriter, Write};
use std::time::{Duration, Instant};

use tempfile::SpooledTempFile;
use warlock_node::Flushed;
use warlock_paxos::Slot;
use warlock_runtime::process::priority;
use warlock_settings::Settings;
use warlock_wal::{Identity, ReadOnlyDisk};

use super::directory;

/// The time between two reports of the progress.
const REPORT_PAUSE: Duration = Duration::from_secs(2);

/// Fails unless the data directory belongs to the cluster with this id.
pub(crate) fn export(
    mut settings: Settings,
    cluster_id: &str,
    slot: Slot,
    out: &mut impl Write,
    report: &dyn Fn(&str),
) -> Result<(), Box<dyn Error>> {
    priority::lower();
    let (disk, path) = (ReadOnlyDisk(settings.data_dir.clone()), settings.data_dir.display());
    let identity = Identity::load(disk.clone())?;
    if identity.as_ref().and_then(Identity::key).is_none_or(|it| it.id.to_string() != cluster_id) {
        return Err(format!("{path} does not hold the data of a member of this cluster").into());
    }
    // The node's own backing Redis must not be touched.
    settings.backend.address = None;
    let scratch = tempfile::tempdir()?;
    let options = directory::with_backend(&settings, &directory::lock(scratch.path())?)?;
    let mut reported = Instant::now();
    let flushed = Flushed::replay(&disk, &options, slot, |left| {
        if reported.elapsed() >= REPORT_PAUSE {
            report(&format!("replaying the log: {left} slots are left"));
            reported = Instant::now();
        }
    });
    let flushed = flushed.map_err(|error| format!("data_dir = {path}: {error}"))?;
    if flushed.lacks_writes {
        report(
            "left out: whatever was written before the flush in its script, transaction or slot",
        );
    }
    let mut out = BufWriter::new(out);
    let removed = flushed.export(&mut SpooledTempFile::new(0), &mut out)?;
    removed.databases.iter().for_each(|number| report(&format!("database: {number}")));
    report(&format!("bytes: {}", removed.bytes));
    Ok(out.flush()?)
}
