//! One unreplicated `redis-server` that syncs its append-only file before it replies.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use tempfile::TempDir;
use warlock_support::ports::free_address;
use warlock_support::process::{OwnedProcess, version_line};
use warlock_support::redis;

use super::{System, data_directory, utf8};
use crate::client::Client;
use crate::link::{Access, trusting};
use crate::resp::RespLoad;
use crate::workload::{Load, Workload};
use crate::{Context as _, Result};

/// The server and its data.
#[derive(Debug)]
pub struct Redis {
    process: OwnedProcess,
    address: SocketAddr,
    name: &'static str,
    description: String,
    /// Where and how load connects.
    entrance: (SocketAddr, Access),
    directory: TempDir,
}

impl Redis {
    /// Starts the server with its data below `root`.
    ///
    /// The rewrite of the append-only file is off: at these data sizes its fork would fall into
    /// one run or another and slow it down.
    pub fn start(root: &Path) -> Result<Self> {
        Self::start_program(root, "Redis", PROGRAM, &[])
    }

    /// The same with Valkey: the program in the variable `VALKEY_SERVER`, or `valkey-server`.
    pub fn start_valkey(root: &Path) -> Result<Self> {
        Self::start_valkey_under(root, &[])
    }

    /// Starts Valkey with the command `wrapper` in front of it.
    pub fn start_valkey_under(root: &Path, wrapper: &[String]) -> Result<Self> {
        let program = std::env::var("VALKEY_SERVER");
        Self::start_program(root, VALKEY, program.as_deref().unwrap_or("valkey-server"), wrapper)
    }

    fn start_program(
        root: &Path,
        name: &'static str,
        program: &str,
        wrapper: &[String],
    ) -> Result<Self> {
        let directory = data_directory(root, "redis")?;
        let address = free_address()?;
        let flags = "--appendonly yes --appendfsync always --auto-aof-rewrite-percentage 0";
        let flags: Vec<&str> = flags.split(' ').collect();
        let mut launcher = PathBuf::from(program);
        if !wrapper.is_empty() {
            launcher = directory.path().join("wrapped");
            let words = wrapper.iter().map(String::as_str).chain([program]);
            let line = String::from_iter(words.map(|word| format!("'{word}' ")));
            fs::write(&launcher, format!("#!/bin/sh\nexec {line}\"$@\"\n"))?;
            fs::set_permissions(&launcher, fs::Permissions::from_mode(0o755))?;
        }
        let process = redis::start(launcher, address, directory.path(), &flags)?;
        let version_line = version_line(Path::new(program), "--version")?;
        let version = redis_version(&version_line);
        let description = format!("{name} {version}, 1 node, appendfsync always");
        let entrance = (address, Access::default());
        Ok(Self { process, address, name, description, entrance, directory })
    }

    /// Opens a port for TLS, and sends all further load there. The key is of Warlock's kind.
    pub fn use_tls(&mut self) -> Result<()> {
        let address = SocketAddr::new(self.address.ip(), self.address.port() + 1);
        let made = rcgen::generate_simple_self_signed([address.ip().to_string()]).context("TLS")?;
        let file = self.directory.path().join("server.pem");
        fs::write(&file, made.cert.pem() + &made.signing_key.serialize_pem())?;
        let (file, port) = (utf8(&file)?, address.port().to_string());
        let words = ["CONFIG", "SET", "tls-cert-file", file, "tls-key-file", file];
        let words = words.into_iter().chain(["tls-auth-clients", "no", "tls-port", &port]);
        let words: Vec<&[u8]> = words.map(str::as_bytes).collect();
        Client::connect(self.address, PATIENCE)?.request(&words)?;
        let tls = Some(trusting(made.cert.pem().as_bytes())?);
        self.entrance = (address, Access { tls, login: None });
        self.description += ", TLS";
        Ok(())
    }

    /// Saves an RDB file and starts a server from that alone; says how long the start took.
    pub fn reload(&self) -> Result<Duration> {
        Client::connect(self.address, PATIENCE)?.request(&[b"SAVE"])?;
        let (address, began) = (free_address()?, Instant::now());
        let _process = redis::start(PROGRAM, address, self.directory.path(), &[])?;
        Ok(began.elapsed())
    }

    /// `Redis` or `Valkey`.
    pub const fn name(&self) -> &'static str {
        self.name
    }

    /// Whether it is Valkey.
    pub fn is_valkey(&self) -> bool {
        self.name == VALKEY
    }

    /// Where clients reach it.
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Process id of the server.
    pub fn pid(&self) -> u32 {
        self.process.pid()
    }
}

impl System for Redis {
    fn description(&self) -> &str {
        &self.description
    }

    fn pids(&self) -> Vec<u32> {
        vec![self.process.pid()]
    }

    fn connect(&self, workload: &Workload) -> Result<Box<dyn Load>> {
        let (address, access) = &self.entrance;
        Ok(Box::new(RespLoad::connect_with(*address, workload, access)?))
    }
}

fn redis_version(line: &str) -> &str {
    line.split_whitespace().find_map(|word| word.strip_prefix("v=")).unwrap_or("unknown")
}

const PROGRAM: &str = "redis-server";

const VALKEY: &str = "Valkey";

const PATIENCE: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_is_cut_out_of_the_version_line() {
        let line = "Redis server v=7.0.15 sha=00000000:0 malloc=jemalloc-5.3.0 bits=64";
        assert_eq!(redis_version(line), "7.0.15");
    }
}
