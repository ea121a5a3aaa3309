//! Makes the directory entries of new blob files durable.
//!
//! lsm-tree syncs each blob file, but not the directory `blobs`. After a power failure its current
//! version could therefore name a file that does not exist, while the log that held the same data
//! is already cut. The directory must be synced after a write or a compaction has created its files
//! and before it commits its version. In a compaction the only hook at that point is the end of a
//! compaction filter, so the directory is also a filter that keeps every item.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use lsm_tree::compaction::filter::Context;
use lsm_tree::compaction::{CompactionFilter, Factory, ItemAccessor, Verdict};

/// The directory of an engine's blob files.
#[derive(Clone)]
pub(super) struct BlobDirectory {
    path: PathBuf,
    /// Stays open after the first sync, so that a later one cannot run out of file descriptors.
    file: Arc<OnceLock<File>>,
}

impl BlobDirectory {
    /// That of the engine at `engine`. lsm-tree creates it when it opens the engine.
    pub(super) fn of(engine: &Path) -> Self {
        Self { path: engine.join("blobs"), file: Arc::default() }
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        if let Some(file) = self.file.get() {
            return file.sync_all();
        }
        let file = File::open(&self.path)?;
        self.file.get_or_init(|| file).sync_all()
    }
}

impl Factory for BlobDirectory {
    fn name(&self) -> &'static str {
        "sync-blob-directory"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        Box::new(self.clone())
    }
}

impl CompactionFilter for BlobDirectory {
    fn filter_item(&mut self, _: ItemAccessor<'_>, _: &Context) -> lsm_tree::Result<Verdict> {
        Ok(Verdict::Keep)
    }

    /// A filter cannot abort the commit that follows, so a failed sync ends the process (P8).
    fn finish(self: Box<Self>) {
        if let Err(error) = self.sync() {
            let path = self.path.display();
            crate::process::log::fatal(&format!(
                "cannot sync {path}: {error}. Repair the disk, and start the node again"
            ));
        }
    }
}
