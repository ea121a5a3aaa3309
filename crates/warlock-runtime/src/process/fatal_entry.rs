//! Names the log entry at which the process dies.
//!
//! The applying thread keeps its position in thread-local variables, which [`report`] reads after
//! a panic or the failure of a backend.
//!
//! A failed allocation, a stack overflow and the kernel's OOM killer run no code in the process.
//! If an entry causes them, they recur when the log is replayed. A replay therefore also writes its
//! slot into a file, and the next replay names that slot before it tries it again.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::panic;
use std::time::{Duration, Instant};

use warlock_node::apply::tracker::{Position, Tracker, names_at};
use warlock_paxos::{Batch, Slot};
use warlock_resp::text::{escape, escape_lines};
use warlock_wal::AnchoredPath;

use crate::process::{journal, log};

/// In the data directory: the slot that is being replayed, or 0, as 8 bytes in little-endian order.
const REPLAY_FILE: &str = "replaying";

/// The most names of commands in a report.
const NAMES_MAX: usize = 20;

/// The time between two lines about the progress of an offline replay.
const PROGRESS_PAUSE: Duration = Duration::from_secs(2);

thread_local! {
    static BATCH: RefCell<Option<(Slot, Batch)>> = const { RefCell::new(None) };
    static POSITION: Cell<Position> = const { Cell::new(Position::Upkeep) };
    /// The last command that has arrived in parts: where it is executed, and its names.
    static ASSEMBLED: RefCell<Option<(Slot, Position, BTreeSet<String>)>> =
        const { RefCell::new(None) };
}

/// Has every panic [`report`]. The hook also runs in a program that aborts on panic.
pub fn report_panics() {
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        print(info);
        let priority = journal::prefix(tracing::Level::ERROR);
        if !priority.is_empty() {
            let line = escape(info.to_string().replace('\n', " "));
            let _ = writeln!(io::stderr(), "{priority}warlockd: {line}");
        }
        report();
    }));
}

/// Logs what the calling thread is applying, if anything. The thread must not continue with it.
pub fn report() {
    let Ok(Some((slot, batch))) = BATCH.try_with(RefCell::take) else { return };
    let position = POSITION.get();
    let what = match ASSEMBLED.take().filter(|it| (it.0, it.1) == (slot, position)) {
        Some((.., names)) => commands(&names),
        None if position == Position::Upkeep => {
            format!("before or after {}", commands(&names_at(Position::From(0, 0), &batch)))
        }
        None => commands(&names_at(position, &batch)),
    };
    announce("this node has failed", slot, &what);
}

fn commands(names: &BTreeSet<String>) -> String {
    let shown = Vec::from_iter(names.iter().take(NAMES_MAX).map(String::as_str)).join(", ");
    match names.len() {
        0 => "an empty batch".to_owned(),
        1 => format!("command {shown}"),
        2..=NAMES_MAX => format!("one of the commands {shown}"),
        count => format!("one of the commands {shown} and {} others", count - NAMES_MAX),
    }
}

fn announce(event: &str, slot: Slot, what: &str) {
    let slot = slot.position();
    let text = format!(
        "{event} while applying slot {slot}, {what}. If every node fails there at every start, \
         stop all nodes, and see `warlockd log` and `warlockd recover --before {slot}`"
    );
    if log::is_started() {
        tracing::error!(slot, "{text}");
        log::linger();
    } else {
        let _ = writeln!(io::stderr(), "warlockd: {}", escape_lines(&text));
    }
}

/// The tracker of this process's state machine.
#[derive(Debug)]
pub struct EntryTracker {
    slot: Slot,
    replay: Option<Replay>,
}

impl EntryTracker {
    /// For a node whose log on disk has the slots below `end`.
    pub fn of_node(directory: &AnchoredPath, end: Slot) -> Box<Self> {
        Box::new(Self { slot: Slot::FIRST, replay: Some(Replay::new(directory, end)) })
    }

    /// For a command that replays the log of a stopped node. It also shows the progress.
    pub fn offline(directory: &AnchoredPath) -> Box<Self> {
        let mut replay = Replay::new(directory, Slot::new(u64::MAX));
        replay.progress_shown = Some(Instant::now());
        Box::new(Self { slot: Slot::FIRST, replay: Some(replay) })
    }

    fn warn_if_suspect(&self, names: impl FnOnce() -> BTreeSet<String>) {
        if self.replay.as_ref().is_some_and(|replay| replay.suspect == Some(self.slot)) {
            announce("the previous process ended", self.slot, &commands(&names()));
        }
    }
}

impl Tracker for EntryTracker {
    fn begin(&mut self, slot: Slot, batch: &Batch) {
        self.slot = slot;
        self.replay.take_if(|replay| slot >= replay.end);
        if let Some(replay) = &mut self.replay {
            replay.begin(slot);
            self.warn_if_suspect(|| names_at(Position::From(0, 0), batch));
        }
        BATCH.set(Some((slot, batch.clone())));
        POSITION.set(Position::Upkeep);
    }

    fn reach(&mut self, position: Position) {
        POSITION.set(position);
    }

    fn reach_assembled(&mut self, names: BTreeSet<String>) {
        self.warn_if_suspect(|| names.clone());
        ASSEMBLED.set(Some((self.slot, POSITION.get(), names)));
    }

    fn end(&mut self) {
        BATCH.set(None);
        if let Some(replay) = &self.replay {
            replay.write(0);
        }
    }
}

/// Keeps the [`REPLAY_FILE`]. The file only serves diagnosis, so errors are ignored.
#[derive(Debug)]
struct Replay {
    path: AnchoredPath,
    file: Option<File>,
    /// The first slot that is not replayed.
    end: Slot,
    /// The slot in which the previous replay ended.
    suspect: Option<Slot>,
    /// When the progress was last shown, if it is shown.
    progress_shown: Option<Instant>,
}

impl Replay {
    fn new(directory: &AnchoredPath, end: Slot) -> Self {
        let path = directory.join(REPLAY_FILE);
        let found = fs::read(&path).ok().and_then(|bytes| bytes.try_into().ok());
        let suspect = found.map(u64::from_le_bytes).filter(|it| *it > 0).map(Slot::new);
        Self { path, file: None, end, suspect, progress_shown: None }
    }

    fn begin(&mut self, slot: Slot) {
        if self.file.is_none() {
            // The old file belongs to root if `sudo warlockd recover` has left it.
            let _ = fs::remove_file(&self.path);
            self.file = File::create_new(&self.path).ok();
        }
        self.write(slot.position());
        if self.progress_shown.is_some_and(|shown| shown.elapsed() >= PROGRESS_PAUSE) {
            self.progress_shown = Some(Instant::now());
            let _ = writeln!(io::stderr(), "warlockd: replaying the log, now at {slot} ...");
        }
    }

    /// The page cache outlives the process, so this needs no sync.
    fn write(&self, position: u64) {
        if let Some(file) = &self.file {
            let _ = file.write_all_at(&position.to_le_bytes(), 0);
        }
    }
}

impl Drop for Replay {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

#[cfg(test)]
mod tests {
    use std::env;
    use std::process::Command;

    use warlock_paxos::{FeatureVersion, Incarnation, LogTime, NodeId, Origin, Proposal, Stamp};
    use warlock_store::entry::{self, Head};

    use super::*;

    /// Makes the test the process that panics, with this data directory.
    const CHILD: &str = "FATAL_ENTRY_DIRECTORY";

    fn panic_in_second_command(directory: &AnchoredPath) {
        let mut commands = Vec::new();
        for name in ["SET", "APPEND", "LPUSH"] {
            let words = [name, "secret", "secret"].map(str::as_bytes);
            entry::encode(Head::command(0), words.into_iter(), &mut commands);
        }
        let origin = Origin { node: NodeId::new(1), incarnation: Incarnation::new(1), sequence: 1 };
        let stamp =
            Stamp { log_time: LogTime::ZERO, seed: 1, feature_version: FeatureVersion::FIRST };
        let batch = Batch::new(stamp, &[Proposal { origin, commands: commands.into() }]);
        report_panics();
        let mut tracker = EntryTracker::of_node(directory, Slot::FIRST);
        tracker.begin(Slot::new(6), &batch);
        tracker.end();
        assert!(panic::catch_unwind(|| panic!("between two batches")).is_err());
        tracker.begin(Slot::new(7), &batch);
        tracker.reach(Position::At(0, 1));
        panic!("in a command");
    }

    #[test]
    fn a_panic_names_the_command_that_its_thread_is_applying() {
        if let Some(directory) = env::var_os(CHILD) {
            return panic_in_second_command(&AnchoredPath::plain(directory.as_ref()));
        }
        let directory = tempfile::tempdir().unwrap();
        let mut child = Command::new(env::current_exe().unwrap());
        child.arg("a_panic_names_the_command").env(CHILD, directory.path());
        let log = String::from_utf8(child.output().unwrap().stderr).unwrap();
        assert!(log.contains("while applying slot 7, command APPEND."), "{log}");
        assert!(!log.contains("slot 6") && !log.contains("secret"), "{log}");
    }
}
