//! A real Redis or Valkey server.

use std::ffi::OsStr;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use warlock_resp::Value;

use crate::Result;
use crate::client::Client;
use crate::ports::is_listening;
use crate::process::{OwnedProcess, version_line};

/// A server may need this long to load its data.
const PATIENCE: Duration = Duration::from_secs(60);

/// The server to compare Warlock with, for `needs!` and [`start`]: Redis 7.2 or later, or Valkey.
///
/// It is the first of `WARLOCK_SIDE_PROGRAM`, `REDIS7_SERVER`, the one that `scripts/setup`
/// installs, and a `redis-server` on the path that is new enough. Without any, no such file exists.
#[must_use]
pub fn oracle() -> PathBuf {
    let path = env::var_os("PATH").unwrap_or_default();
    let on_path = |name: &str| {
        let places = Vec::from_iter(env::split_paths(&path).map(|it| it.join(name)));
        places.into_iter().filter(|it| it.is_file())
    };
    if let Ok(command) = env::var("WARLOCK_SIDE_PROGRAM").or_else(|_| env::var("REDIS7_SERVER")) {
        // The command of a backing Redis may have arguments.
        let program = command.split(" --").next().unwrap_or_default();
        return on_path(program).next().unwrap_or_else(|| program.into());
    }
    let installed = crate::target().with_file_name("servers/redis7/bin/redis-server");
    if installed.exists() {
        return installed;
    }
    let is_new = |it: &PathBuf| version_line(it, "--version").is_ok_and(|it| is_new_enough(&it));
    on_path("redis-server").find(is_new).unwrap_or(installed)
}

fn is_new_enough(version_line: &str) -> bool {
    let version = version_line.split_once(" v=").unwrap_or_default().1;
    version.split('.').map(|it| it.parse::<u32>().unwrap_or(0)).ge([7, 2])
}

/// The command for a server that listens on `address` and keeps its files in `directory`.
pub fn command(
    program: impl AsRef<OsStr>,
    address: SocketAddr,
    directory: &Path,
) -> Result<Command> {
    // A Sentinel needs a file for its state.
    let settings = directory.join("redis.conf");
    fs::write(&settings, "")?;
    let mut command = Command::new(program);
    command.arg(settings).arg("--dir").arg(directory);
    command.args(["--bind", &address.ip().to_string(), "--port", &address.port().to_string()]);
    command.args(["--protected-mode", "no", "--enable-debug-command", "yes"]);
    Ok(command)
}

/// Starts a server that saves only on request, and waits until it has loaded its data.
pub fn start(
    program: impl AsRef<OsStr>,
    address: SocketAddr,
    directory: &Path,
    flags: &[&str],
) -> Result<OwnedProcess> {
    let name = program.as_ref().to_string_lossy().into_owned();
    let mut command = command(program, address, directory)?;
    command.args(["--save", "", "--repl-diskless-sync-delay", "0"]).args(flags);
    let log = directory.join("redis.log");
    let mut process = OwnedProcess::spawn(&mut command, &name, &log)?;
    process.wait_until(PATIENCE, || {
        if !is_listening(address)? {
            return Ok(None);
        }
        let Ok(mut client) = Client::connect(address) else { return Ok(None) };
        // A server that wants a password or TLS is ready too.
        let is_loading = |reply| matches!(reply, Value::Error(text) if text.starts_with("LOADING"));
        Ok((!client.call(&["PING"]).is_ok_and(is_loading)).then_some(()))
    })?;
    Ok(process)
}

#[cfg(test)]
mod tests {
    use super::is_new_enough;

    #[test]
    fn an_oracle_has_version_7_2_or_later() {
        let lines =
            ["6.2.9", "7.0.15", "7.2.0", "10.0.1"].map(|it| format!("Redis server v={it} a"));
        assert_eq!(lines.map(|line| is_new_enough(&line)), [false, false, true, true]);
        assert!(!is_new_enough(""));
    }
}
