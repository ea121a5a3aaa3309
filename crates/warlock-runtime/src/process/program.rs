//! Starting the running program again, also after an upgrade has replaced or removed its file.

use std::env;
use std::ffi::CString;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Refers to the running program, whatever has happened to its path. Valgrind cannot execute it.
const OWN_FILE: &str = "/proc/self/exe";

/// A command that runs the same version of this program, under the same name.
pub fn command() -> Command {
    let file = env::current_exe().ok().filter(|file| file.exists());
    let mut command = Command::new(file.unwrap_or_else(|| OWN_FILE.into()));
    command.arg0(env::args_os().next().unwrap_or_else(|| "warlockd".into()));
    command
}

/// Gives a process that [`command`] started the name of the program, for `ps` and `pgrep`. The
/// kernel names it `exe`. Call this before any thread is started.
pub fn restore_name() {
    let first = env::args_os().next().unwrap_or_default();
    let name = Path::new(&first).file_name().and_then(|name| CString::new(name.as_bytes()).ok());
    if let Some(name) = name.filter(|_| rustix::thread::name().is_ok_and(|it| *it == *c"exe")) {
        // The name is only for people.
        let _ = rustix::thread::set_name(&name);
    }
}

/// The path at which the program is installed. The file there may be a newer version.
pub fn path() -> PathBuf {
    let path = env::current_exe().unwrap_or_default();
    path.to_str().and_then(|it| it.strip_suffix(" (deleted)")).map_or(path.clone(), PathBuf::from)
}
