//! What a node does about an engine that it cannot read.
//!
//! A read may fail in the middle of a step of the log, which can be neither completed nor taken
//! back. The node therefore marks the engine as *suspect* and executes itself again, as after a
//! crash. That start compares all files with their checksums, and only damage that it confirms is
//! set aside: a passing error, or a bug that hits all nodes at once, costs no data.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Sender, channel};
use std::time::{Duration, Instant};
use std::{panic, thread};

use parking_lot::Mutex;
use warlock_errors::{DaemonExit, ErrorCode};
use warlock_wal::{AnchoredPath, FsDisk, is_unreadable};

use super::{EngineError, files, list};
use crate::process::{fatal_entry, log};

/// In the data directory: the engine has failed since it was last verified.
const SUSPECT: &str = "engine-suspect";

/// A node restarts itself so many times in a row for its engine. Then it exits.
const RESTARTS_MAX: u32 = 3;

/// A process that has run for so long begins to count anew.
const SOUND_TIME: Duration = Duration::from_secs(3600);

/// Parts of the paths of source files that panic at bytes which have no checksum of their own.
const PANICKING: [&str; 2] = ["lsm-tree", "storage/disk"];

/// Leads to the thread that restarts the node, as long as a restart can help.
static REPORTS: Mutex<Option<Sender<String>>> = Mutex::new(None);

/// Has the node `restart` when its engine fails. It has done that `restarts` times in a row, and
/// `restart` gets the new count. The thread for it has normal priority, which the new process
/// inherits, and holds no lock.
pub fn watch(
    data_dir: AnchoredPath,
    restarts: u32,
    restart: impl FnOnce(u32) -> io::Error + Send + 'static,
) -> io::Result<()> {
    let ((reports, queue), began) = (channel::<String>(), Instant::now());
    let (path, print) = (super::path(&data_dir), panic::take_hook());
    panic::set_hook(Box::new(move |info| {
        print(info);
        if info.location().is_some_and(|at| PANICKING.iter().any(|it| at.file().contains(it))) {
            stop(&path, files::damaged("a file makes no sense"));
        }
    }));
    *REPORTS.lock() = Some(reports);
    let wait = move || {
        let Ok(reason) = queue.recv() else { return };
        let failed = format!("cannot read {}: {reason}", super::path(&data_dir).display());
        let (marked, code) = (suspect(&data_dir), ErrorCode::EngineUnreadable);
        let restarts = if began.elapsed() < SOUND_TIME { restarts.saturating_add(1) } else { 1 };
        if restarts > RESTARTS_MAX {
            tracing::error!(
                "{failed}. The engine has failed {restarts} times in a row, so this node stops: \
                 test its disk and its memory, and start it again [{code}]"
            );
            log::linger();
            std::process::exit(DaemonExit::Permanent.code().into());
        }
        let error = marked.map_or_else(std::convert::identity, |()| {
            tracing::error!("{failed}. This node restarts and verifies its engine [{code}]");
            log::linger();
            restart(restarts)
        });
        log::fatal(&format!("{failed}, and this node cannot restart: {error} [{code}]"));
    };
    thread::Builder::new().name("engine-watch".to_owned()).spawn(wait).map(drop)
}

/// Has the next start verify the engine.
pub fn suspect(data_dir: &AnchoredPath) -> io::Result<()> {
    // If the power takes it, the damage is found again.
    File::create(data_dir.join(SUSPECT)).map(drop)
}

/// Verifies the engine if it is suspect, and returns the damage that it has.
pub fn confirmed(disk: &FsDisk) -> Result<Option<io::Error>, EngineError> {
    if !disk.path().join(SUSPECT).exists() {
        return Ok(None);
    }
    tracing::info!("verifying the files of the engine");
    let path = super::path(disk.path());
    match files::list(&path).and_then(|found| found.iter().try_for_each(list::List::verify)) {
        Ok(()) => {
            tracing::info!("no file of the engine has a wrong checksum");
            acquit(disk).map(|()| None)
        }
        Err(error) if is_damage(&error) => Ok(Some(error)),
        Err(error) => Err(EngineError::Read(path, error)),
    }
}

/// Bytes that this process has read to verify the engine.
pub fn verified_bytes() -> u64 {
    list::VERIFIED_BYTES.load(Ordering::Relaxed)
}

/// Leaves an empty engine in the place of a damaged one. Returns where the files are now.
pub fn set_aside(disk: &FsDisk, damage: &io::Error) -> Result<AnchoredPath, EngineError> {
    let path = super::path(disk.path());
    let aside = files::set_aside(&path, damage).map_err(|it| EngineError::Remove(path, it))?;
    acquit(disk).map(|()| aside)
}

/// Keeps a damaged engine, because its data is nowhere else. A restart cannot help then, so a read
/// of the damage ends the process.
pub fn keep(disk: &FsDisk) -> Result<(), EngineError> {
    *REPORTS.lock() = None;
    acquit(disk)
}

fn acquit(disk: &FsDisk) -> Result<(), EngineError> {
    let path = disk.path().join(SUSPECT);
    match fs::remove_file(&path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(EngineError::Remove(path, error)),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Whether an error is about the files, and not about what the process may have or do.
pub fn is_damage(error: &io::Error) -> bool {
    use ErrorKind::{
        InvalidData, InvalidInput, IsADirectory, NotADirectory, NotFound, UnexpectedEof,
    };
    let kinds = [InvalidData, InvalidInput, IsADirectory, NotADirectory, NotFound, UnexpectedEof];
    kinds.contains(&error.kind()) || is_unreadable(error)
}

/// Has the node restart if the error may be damage, and says whether it will.
pub(super) fn report(error: &io::Error) -> bool {
    is_damage(error) && REPORTS.lock().as_ref().is_some_and(|to| to.send(error.to_string()).is_ok())
}

/// Ends the process, in one way or the other, after a failed read of the engine at `path`.
pub(super) fn stop(path: &AnchoredPath, error: io::Error) -> ! {
    fatal_entry::report();
    if report(&error) {
        loop {
            thread::park();
        }
    }
    let (error, code) = (EngineError::Read(path.clone(), error), ErrorCode::EngineUnreadable);
    log::fatal(&format!("{error} [{code}]"))
}

#[cfg(test)]
mod tests {
    use rustix::io::Errno;

    use super::*;
    use crate::backend::lsm::tests::written;

    fn is_confirmed(disk: &FsDisk) -> bool {
        suspect(disk.path()).unwrap();
        let damage = confirmed(disk).unwrap();
        acquit(disk).unwrap();
        damage.is_some()
    }

    #[test]
    fn each_file_that_is_changed_cut_or_gone_is_confirmed_as_damage() {
        let (_directory, disk, path) = written();
        for name in ["current", "v1", "tables/0", "blobs/0"] {
            assert!(!is_confirmed(&disk), "before {name}");
            let file = path.join(name);
            let whole = fs::read(&file).unwrap();
            let mut changed = whole.clone();
            changed[20] ^= 1;
            for bytes in [&changed[..], &whole[..whole.len() / 2], &[]] {
                fs::write(&file, bytes).unwrap();
                assert!(is_confirmed(&disk), "{name} with {} bytes", bytes.len());
            }
            fs::remove_file(&file).unwrap();
            assert!(is_confirmed(&disk), "without {name}");
            fs::write(&file, whole).unwrap();
        }
        fs::remove_dir_all(path.join("blobs")).unwrap();
        assert!(is_confirmed(&disk));
    }

    #[test]
    fn only_the_last_damaged_engine_is_kept() {
        let (_directory, disk, path) = written();
        let aside = set_aside(&disk, &files::damaged("first")).unwrap();
        assert!(aside.join("blobs/0").exists() && !crate::backend::lsm::exists(&disk).unwrap());
        drop(crate::backend::lsm::Lsm::open(&disk, &path, 1 << 20).unwrap());
        assert_eq!(*set_aside(&disk, &files::damaged("second")).unwrap(), *aside);
        assert!(aside.join("current").exists() && !aside.join("blobs/0").exists());
        assert_eq!(fs::read_dir(path).unwrap().count(), 1);
    }

    #[test]
    fn a_lack_of_resources_or_rights_is_no_damage() {
        for errno in [Errno::MFILE, Errno::NOMEM, Errno::ACCESS, Errno::NOSPC, Errno::ROFS] {
            assert!(!is_damage(&errno.into()), "{errno}");
        }
    }
}
