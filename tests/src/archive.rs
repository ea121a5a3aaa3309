//! An archive, and `warlock-archive` as an operator runs it.

use std::ffi::OsStr;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Command, Output};
use std::sync::atomic::{AtomicU32, Ordering};

use serde_json::Value as Json;
use tempfile::TempDir;
use warlock_support::bucket::{ARCHIVE_URL, Bucket};

use crate::node::Node;
use crate::process::Process;
use crate::programs::archiver;
use crate::wait::eventually;

/// A store with a key. Its programs see a directory of its own as their machine.
#[derive(Debug)]
pub struct Archive {
    /// The URL of the store.
    pub url: String,
    /// The variables of the store.
    pub variables: Vec<(&'static str, String)>,
    /// The public key, unless the archive is plain.
    pub recipient: Option<String>,
    directory: TempDir,
    started: AtomicU32,
}

impl Archive {
    /// An encrypted archive in a folder that does not exist yet.
    ///
    /// # Panics
    /// If no key can be made.
    #[must_use]
    pub fn in_folder() -> Self {
        let directory = TempDir::with_prefix("warlock-archive-").expect("a directory can be made");
        let url = format!("file://{}/store", directory.path().display());
        let (variables, started) = Default::default();
        let mut archive = Self { url, variables, recipient: None, directory, started };
        let made = archive.json(&["keygen", &archive.path("key")]);
        archive.recipient = made["recipient"].as_str().map(str::to_owned);
        archive
    }

    /// An encrypted archive in a bucket.
    #[must_use]
    pub fn in_bucket(bucket: &Bucket) -> Self {
        let mut archive = Self::in_folder();
        (archive.url, archive.variables) = (ARCHIVE_URL.to_owned(), bucket.variables());
        archive
    }

    /// Turns encryption off for this archive.
    #[must_use]
    pub fn plain(mut self) -> Self {
        self.recipient = None;
        self
    }

    /// The path of a file beside the key, as text.
    #[must_use]
    pub fn path(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }

    /// `warlock-archive` with the variables of the store, and of no other.
    #[must_use]
    pub fn command(&self, arguments: &[impl AsRef<OsStr>]) -> Command {
        let mut command = Command::new(archiver());
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
        command.envs(self.variables.clone()).env("_WARLOCK_MACHINE", self.path("machine"));
        command.args(arguments);
        command
    }

    /// Runs `warlock-archive` to its end.
    ///
    /// # Panics
    /// If it cannot be started.
    #[must_use]
    pub fn output(&self, arguments: &[&str]) -> Output {
        self.command(arguments).output().expect("warlock-archive can be started")
    }

    /// The result with `--json`, or the exit status and the failure.
    ///
    /// # Errors
    /// The program fails.
    ///
    /// # Panics
    /// If it prints no JSON.
    #[track_caller]
    pub fn attempt(&self, arguments: &[&str]) -> Result<Json, (i32, Json)> {
        let output = self.output(&[&["--json"], arguments].concat());
        let text = if output.status.success() { &output.stdout } else { &output.stderr };
        let last = text.trim_ascii().rsplit(|byte| *byte == b'\n').next().unwrap_or_default();
        let json = serde_json::from_slice(last).unwrap_or_else(|_| panic!("{output:?}"));
        if output.status.success() {
            Ok(json)
        } else {
            Err((output.status.code().unwrap_or(-1), json))
        }
    }

    /// The result of something that must succeed.
    ///
    /// # Panics
    /// If it fails.
    #[must_use]
    #[track_caller]
    pub fn json(&self, arguments: &[&str]) -> Json {
        self.attempt(arguments).unwrap_or_else(|failure| panic!("{arguments:?}: {failure:?}"))
    }

    /// The flags that say how to encrypt.
    #[must_use]
    pub fn sealing(&self) -> Vec<&str> {
        self.recipient.as_deref().map_or(vec!["--plain"], |it| vec!["--encrypt-to", it])
    }

    /// Starts `run` with a short interval, unless the `flags` have one.
    #[must_use]
    pub fn start(&self, node: SocketAddr, flags: &[&str]) -> Process {
        let mut command = self.command(&["run", &self.url, "--addr", &node.to_string()]);
        command.args(self.sealing()).args(flags).env("WARLOCK_ARCHIVE_INTERVAL", "50ms");
        let log = self.path(&format!("run-{}.log", self.started.fetch_add(1, Ordering::Relaxed)));
        Process::start(&mut command, &PathBuf::from(log))
    }

    /// Runs `get` or `verify` with the key.
    ///
    /// # Errors
    /// As [`attempt`](Self::attempt).
    #[track_caller]
    pub fn restore(&self, verb: &str, flags: &[&str]) -> Result<Json, (i32, Json)> {
        let key = self.path("key");
        let key = self.recipient.as_ref().map(|_| ["--key", &key]);
        self.attempt(&[&[verb, &self.url], key.as_slice().as_flattened(), flags].concat())
    }

    /// Runs `get` into the file `backup` beside the key.
    ///
    /// # Errors
    /// As [`attempt`](Self::attempt).
    ///
    /// # Panics
    /// If it fails and leaves a file.
    #[track_caller]
    pub fn get(&self, flags: &[&str]) -> Result<Json, (i32, Json)> {
        let file = self.path("backup");
        let _absent = std::fs::remove_file(&file);
        let outcome = self.restore("get", &[&[&*file], flags].concat());
        assert_eq!(std::fs::exists(&file).ok(), Some(outcome.is_ok()), "{outcome:?}");
        outcome
    }

    /// What `list` says of the cluster whose archive begins last.
    #[track_caller]
    pub fn listing(&self) -> Json {
        let all = self.attempt(&["list", &self.url]).unwrap_or_default();
        all["clusters"].as_array().and_then(|all| all.last()).cloned().unwrap_or_default()
    }

    /// Waits until `list` has a period up to what `node` has applied. Returns its slot and digest.
    #[track_caller]
    pub fn await_level(&self, node: &Node) -> (i64, String) {
        eventually("the archive has every slot", || {
            node.ask("READY")?;
            let (listing, state) = (self.listing(), node.digest()?);
            let last = listing["periods"].as_array().and_then(|periods| periods.last());
            let is_level = last.is_some_and(|last| last["last_slot"] == state.0)
                && listing["cluster_id"] == node.membership()?["cluster_id"];
            is_level.then_some(state).ok_or_else(|| format!("{listing}\n{}", self.logs()))
        })
    }

    /// Everything that its archivers have logged.
    #[must_use]
    pub fn logs(&self) -> String {
        let logs = (0..self.started.load(Ordering::Relaxed)).map(|number| {
            format!(
                "--- {number}\n{}",
                crate::process::read(self.path(&format!("run-{number}.log")).as_ref())
            )
        });
        logs.collect()
    }
}

impl Drop for Archive {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.logs());
        }
    }
}
