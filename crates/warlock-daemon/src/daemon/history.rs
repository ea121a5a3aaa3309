//! Copies the lock history to `history/` in the data directory, and reads it back (H1, H2).
//!
//! Only this thread touches those files, so a disk that is full or hangs costs only history.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::DirBuilderExt;
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use tokio::sync::oneshot;
use warlock_node::statistics::lock_history::LockHistory;
use warlock_node::statistics::lock_history::saving::Mark;
use warlock_node::{LogThrottle, Shared};
use warlock_runtime::process::clock;
use warlock_settings::{Durability, Settings};
use warlock_wal::AnchoredPath;

const DIRECTORY: &str = "history";
const MARK_FILE: &str = "mark";
const TEMPORARY_FILE: &str = "next.tmp";

/// Each file has these, the checksum of its content, and the content.
const MAGIC: &[u8; 8] = b"WLKholds";
const VERSION: u32 = 1;

/// How often the thread looks for work.
const PERIOD: Duration = Duration::from_millis(250);

/// The time between two copies. After a crash, the replay of the log records the rest again, unless
/// a snapshot has replaced it. A snapshot therefore causes a copy too.
const PAUSE: Duration = Duration::from_secs(1);

/// How long a node that stops waits for the last copy.
const STOP_PATIENCE: Duration = Duration::from_secs(2);

/// The thread `history`.
pub(super) struct HistoryThread {
    running: mpsc::Sender<()>,
    ended: oneshot::Receiver<()>,
}

struct HistoryFiles {
    directory: AnchoredPath,
    syncs: bool,
    /// What the files have, once they are read.
    saved: Option<Mark>,
}

impl HistoryThread {
    pub(super) fn start(
        settings: &Settings,
        data_dir: &AnchoredPath,
        shared: Arc<Shared>,
    ) -> io::Result<Self> {
        let syncs = settings.durability == Durability::Fsync;
        let files = HistoryFiles { directory: data_dir.join(DIRECTORY), syncs, saved: None };
        let ((running, stop), (end, ended)) = (mpsc::channel(), oneshot::channel());
        thread::Builder::new().name("history".to_owned()).spawn(move || {
            run(files, &shared, &stop);
            drop(end);
        })?;
        Ok(Self { running, ended })
    }

    pub(super) async fn stop(self) {
        drop(self.running);
        let _ = tokio::time::timeout(STOP_PATIENCE, self.ended).await;
    }
}

fn run(mut files: HistoryFiles, shared: &Shared, stop: &mpsc::Receiver<()>) {
    let (history, mut trouble) = (&shared.counters.activity.locks, LogThrottle::default());
    let (mut last, mut is_stopping) = (None::<(Instant, u64)>, false);
    loop {
        // During a replay, a short hold would look old.
        if shared.recovered.load(Ordering::Acquire) {
            history.tick(shared.date_ms(clock::now()));
        }
        let snapshots = shared.counters.snapshots.load(Ordering::Relaxed);
        if is_stopping || last.is_none_or(|(at, seen)| at.elapsed() >= PAUSE || seen != snapshots) {
            last = Some((Instant::now(), snapshots));
            if let Err(error) = files.follow(history, has_room(shared))
                && trouble.lasts(clock::now())
            {
                let directory = files.directory.display();
                tracing::warn!(%directory, %error, "cannot save the lock history: trying again");
            }
        }
        if is_stopping {
            return;
        }
        is_stopping = stop.recv_timeout(PERIOD) != Err(mpsc::RecvTimeoutError::Timeout);
    }
}

/// The last free space is for the log.
fn has_room(shared: &Shared) -> bool {
    let status = Arc::clone(&shared.status.lock());
    !status.nodes.iter().any(|node| node.id == status.local && node.disk_full)
}

impl HistoryFiles {
    /// Reads the files if that has not succeeded yet, and writes what is new if it `may_write`.
    fn follow(&mut self, history: &LockHistory, may_write: bool) -> io::Result<()> {
        if self.saved.is_none() {
            self.saved = Some(self.load(history)?);
        }
        let news = self.saved.as_ref().filter(|_| may_write).and_then(|it| history.unsaved(it));
        let Some((mark, chunks)) = news else { return Ok(()) };
        match DirBuilder::new().mode(0o700).create(&self.directory) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            created => created?,
        }
        chunks.iter().try_for_each(|(name, chunk)| self.write(name, chunk))?;
        if self.syncs && !chunks.is_empty() {
            File::open(&self.directory)?.sync_all()?;
        }
        self.write(MARK_FILE, &serde_json::to_vec(&mark)?)?;
        let tidied = if chunks.is_empty() { Ok(()) } else { self.remove_unnamed(&mark) };
        self.saved = Some(mark);
        tidied
    }

    fn load(&self, history: &LockHistory) -> io::Result<Mark> {
        let mark = self.read(MARK_FILE)?.and_then(|it| serde_json::from_slice(&it).ok());
        let Some(mark) = mark else { return Ok(Mark::default()) };
        history.restore(&mark, |name| self.read(name)).map(|()| mark)
    }

    fn remove_unnamed(&self, mark: &Mark) -> io::Result<()> {
        let named = BTreeSet::from_iter(mark.names().chain([MARK_FILE.to_owned()]));
        for entry in fs::read_dir(&self.directory)? {
            let entry = entry?;
            if entry.file_name().to_str().is_some_and(|name| !named.contains(name)) {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }

    fn write(&self, name: &str, content: &[u8]) -> io::Result<()> {
        let temporary = self.directory.join(TEMPORARY_FILE);
        let numbers = [VERSION, crc32c::crc32c(content)].map(u32::to_le_bytes);
        let mut file = File::create(&temporary)?;
        file.write_all(&[MAGIC, numbers.as_flattened(), content].concat())?;
        if self.syncs {
            file.sync_data()?;
        }
        fs::rename(&temporary, self.directory.join(name))
    }

    /// The content of a file, unless it is missing or damaged.
    fn read(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        let bytes = match fs::read(self.directory.join(name)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            bytes => bytes?,
        };
        let framed = bytes.strip_prefix(MAGIC).and_then(|rest| {
            let (version, rest) = rest.split_first_chunk()?;
            let (checksum, content) = rest.split_first_chunk()?;
            let is_whole = u32::from_le_bytes(*checksum) == crc32c::crc32c(content);
            is_whole.then_some((u32::from_le_bytes(*version), content))
        });
        match framed {
            Some((VERSION, content)) => Ok(Some(content.to_vec())),
            Some((version, _)) => Err(io::Error::other(format!(
                "{name} has the unknown version {version}: upgrade this node, or remove the folder"
            ))),
            None => {
                tracing::warn!("{DIRECTORY}/{name} is damaged: the lock history has a gap");
                Ok(None)
            }
        }
    }
}
