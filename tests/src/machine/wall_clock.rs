//! Wall clocks that are wrong, each for one process.

use std::env::consts::ARCH;
use std::fs;
use std::path::{Path, PathBuf};

use crate::Node;

/// The library that fakes wall clocks, below the directory of the machine's architecture. Clocks
/// that count from boot stay true.
const FAKETIME: &str = "faketime/libfaketime.so.1";

/// The wall clock of one node. It starts right.
#[derive(Clone, Debug)]
pub struct WallClock {
    file: PathBuf,
    library: PathBuf,
}

impl WallClock {
    /// Where the library is, if it is installed.
    #[must_use]
    pub fn library() -> PathBuf {
        Path::new("/usr/lib").join(format!("{ARCH}-linux-gnu")).join(FAKETIME)
    }

    /// That of `node`, for processes that have [`environment`](Self::environment).
    ///
    /// # Panics
    /// If the library is not installed.
    #[must_use]
    pub fn of(node: &Node) -> Self {
        let library = Self::library();
        assert!(library.is_file(), "there is no {FAKETIME}: run scripts/setup");
        let clock = Self { file: node.settings.with_file_name("wall"), library };
        clock.set(0);
        clock
    }

    /// Puts the clock so many seconds ahead of this machine's; processes notice within a second.
    ///
    /// # Panics
    /// If the directory of the node cannot be written.
    pub fn set(&self, seconds: i64) {
        let new = self.file.with_extension("new");
        // The library must never see half a file.
        fs::write(&new, format!("{seconds:+}\n")).expect("a file can be written");
        fs::rename(new, &self.file).expect("files in one directory can be renamed");
    }

    /// The words before a program that has it see this clock.
    #[must_use]
    pub fn environment(&self) -> Vec<String> {
        let path = |path: &Path| path.display().to_string();
        vec![
            "env".to_owned(),
            format!("LD_PRELOAD={}", path(&self.library)),
            format!("FAKETIME_TIMESTAMP_FILE={}", path(&self.file)),
            "FAKETIME_CACHE_DURATION=1".to_owned(),
            "DONT_FAKE_MONOTONIC=1".to_owned(),
            // Otherwise every timed wait of jemalloc's thread ends at once, which takes a core.
            "FAKETIME_FORCE_MONOTONIC_FIX=0".to_owned(),
        ]
    }
}
