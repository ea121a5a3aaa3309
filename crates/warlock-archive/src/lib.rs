//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! `warlock-archive` copies the log of a cluster to object storage, and makes a backup of any
//! moment from it. `docs/internals/archive.md` has the rules V1 to V9, and the format.
//!
//! Each module imports only modules below it in this list:
//!
//! - `commands`: one function for each subcommand.
//! - `archiver`: follows the log of a cluster, and writes the archive.
//! - `restore`: downloads a base and the log after it, and replays them.
//! - `catalog`: what the names in a cluster's folder allow to restore, and to delete.
//! - `store`: the bucket or folder.
//! - `format`: the names and contents of objects, and their encryption.
//! - `cli`: the command line.
//! - `time`, `limits`: points in time, and limits.

mod archiver;
mod catalog;
mod cli;
mod commands;
mod format;
mod limits;
mod restore;
mod store;
mod time;

use std::process::ExitCode;

use clap::Parser as _;
use rustix::fs::Mode;
use warlock_admin::shared::{Output, exit_with_usage};

use crate::cli::Arguments;

/// Runs the command line of this process.
pub fn main() -> ExitCode {
    let words = Vec::from_iter(std::env::args_os());
    let arguments = match Arguments::try_parse_from(&words) {
        Ok(arguments) => arguments,
        Err(error) => return exit_with_usage(&error, &words),
    };
    // A plain archive in a folder has all data of the cluster.
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
    #[expect(deprecated, reason = "ring lacks post-quantum key exchange, but is easy to build")]
    let _installed = rustls::crypto::ring::default_provider().install_default();
    let output = Output::of_this_process(arguments.json);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("the system lets a process wait for sockets");
    let outcome = runtime.block_on(commands::run(arguments.action, output));
    // A folder on a dead file server may hold a thread for ever.
    runtime.shutdown_background();
    outcome.unwrap_or_else(|failure| output.fail(&failure))
}
