//! Sends one command with `redis-cli`.

use std::net::SocketAddr;
use std::process::Command;

/// What `redis-cli` prints. It is an error if the command must be sent again.
pub(super) fn run(address: SocketAddr, flags: &[String], line: &str) -> Result<String, String> {
    let mut command = Command::new("redis-cli");
    command.args(["-h", &address.ip().to_string(), "-p", &address.port().to_string()]);
    let output = command.args(flags).args(line.split(' ')).output();
    let output = output.map_err(|error| format!("redis-cli: {error}: run scripts/setup"))?;
    let reply = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    let transient = ["UNKNOWN ", "TRYAGAIN ", "CLUSTERDOWN ", "LOADING ", "UNBLOCKED "];
    let is_transient = transient.iter().any(|prefix| reply.starts_with(prefix));
    // A login that failed is reported only on standard error.
    if is_transient || !output.status.success() || !output.stderr.is_empty() {
        return Err(format!("{output:?}"));
    }
    Ok(reply)
}
