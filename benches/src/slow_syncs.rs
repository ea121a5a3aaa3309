//! A library for `LD_PRELOAD` that makes each sync take longer, as on a network disk.

use std::fs;
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;

use crate::{Context as _, Error, Result};

const SOURCE: &str = "#include <sys/syscall.h>\n#include <unistd.h>\n\
    int fdatasync(int file) { usleep(DELAY); return syscall(SYS_fdatasync, file); }\n\
    int fsync(int file) { usleep(DELAY); return syscall(SYS_fsync, file); }\n";

/// The compiled library, which is removed when this is dropped.
#[derive(Debug)]
pub struct SlowSyncs(TempDir);

impl SlowSyncs {
    /// Compiles a library that waits so long before each sync.
    pub fn build(delay: Duration) -> Result<Self> {
        let library = Self(tempfile::tempdir()?);
        let source = library.0.path().join("slow.c");
        fs::write(&source, SOURCE)?;
        let delay = format!("-DDELAY={}", delay.as_micros());
        let words = ["-shared", "-fPIC", &delay, "-o", &library.variable().1];
        let status = Command::new("cc").args(words).arg(source).status().context("cc")?;
        status.success().then_some(library).ok_or_else(|| Error::new("cc has failed"))
    }

    /// The name and the value of the variable that loads it.
    pub fn variable(&self) -> (String, String) {
        ("LD_PRELOAD".to_owned(), self.0.path().join("slow.so").display().to_string())
    }
}
