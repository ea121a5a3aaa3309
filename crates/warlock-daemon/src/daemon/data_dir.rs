//! Opens the data directory of a node, and notices when `data_dir` stops naming it.

use std::time::Duration;
use std::{io, thread};

use tokio::sync::mpsc::{Receiver, channel};
use warlock_settings::Settings;
use warlock_wal::{AnchoredPath, Displaced, FsDisk};

use super::{Restart, RunError};
use crate::cluster::directory;

/// The time between two looks at the path.
const LOOK_PAUSE: Duration = Duration::from_millis(200);

/// For so many looks the path may name nothing, as it does between two renames.
const GONE_LOOKS_MAX: u32 = 15;

/// Opens and locks the directory. It must be the one that was `seen` when the start began, if any:
/// how the node starts, and what it discards, was decided for that one.
pub(super) fn open(settings: &Settings, seen: Option<AnchoredPath>) -> Result<FsDisk, RunError> {
    seen.iter().try_for_each(AnchoredPath::check).map_err(|how| leave(settings, how))?;
    let disk = directory::open(&settings.data_dir, settings.durability)
        .map_err(|error| RunError::Directory(settings.data_dir.clone(), error))?;
    if disk.path().is_plain() {
        tracing::warn!(
            "mount /proc: without it, this node can damage a volume that is mounted late"
        );
    }
    Ok(disk)
}

/// Reports once when the directory is displaced. It takes a thread, because a look may block.
pub(super) fn watch(directory: AnchoredPath) -> io::Result<Receiver<Displaced>> {
    let (tx, rx) = channel(1);
    let look = move || {
        let mut gone_looks = 0;
        while !tx.is_closed() {
            match directory.check() {
                Ok(()) => gone_looks = 0,
                Err(Displaced::Gone) if gone_looks < GONE_LOOKS_MAX => gone_looks += 1,
                Err(how) => {
                    let _unless_stopped = tx.try_send(how);
                    return;
                }
            }
            thread::sleep(LOOK_PAUSE);
        }
    };
    thread::Builder::new().name("data-dir-watch".to_owned()).spawn(look).map(|_| rx)
}

/// How a run ends whose directory is displaced. Where the path names nothing, a restart would
/// create an empty directory and might bootstrap a second cluster, so the node exits.
pub(super) fn leave(settings: &Settings, how: Displaced) -> RunError {
    let path = &settings.data_dir;
    match how {
        Displaced::Gone => RunError::Directory(path.clone(), how.into()),
        Displaced::Replaced => {
            tracing::error!(
                "data_dir = {} now names another directory: this node stops using the old one and \
                 starts again. Mount volumes before the node starts",
                path.display()
            );
            Restart::Directory.into()
        }
    }
}
