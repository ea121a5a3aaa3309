//! A real Redis or Valkey server.

use std::ffi::OsStr;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use warlock_resp::Value;

use crate::Result;
use crate::client::Client;
use crate::ports::is_listening;
use crate::process::OwnedProcess;

/// A server may need this long to load its data.
const PATIENCE: Duration = Duration::from_secs(60);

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
