//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! `warlock-admin` inspects and operates a cluster, using only the public protocol.
//!
//! Each module imports only modules below it in this list:
//!
//! - `shared`: what `warlock-archive` uses of the others.
//! - `commands`: one function for each subcommand.
//! - `import`: copies data from Redis or etcd.
//! - `cluster`: queries the nodes, finds the master, and judges the cluster's health.
//! - `machine`: the settings, unit and stored credentials of the node on this machine.
//! - `output`: results, progress and failures, as text or JSON.
//! - `cli`: the command line, and the manual pages and completions that are generated from it.

mod cli;
mod cluster;
mod commands;
mod import;
mod machine;
mod output;
pub mod shared;

use std::process::ExitCode;

use crate::output::Output;

/// Runs the command line of this process.
pub fn main() -> ExitCode {
    let words = Vec::from_iter(std::env::args_os());
    let mut arguments = match cli::parse(&words) {
        Ok(arguments) => arguments,
        Err(error) => return output::exit_with_usage(&error, &words),
    };
    let output = Output::of_this_process(arguments.json);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("the system lets a process wait for sockets");
    runtime.block_on(commands::run(&mut arguments, &output)).unwrap_or_else(|it| output.fail(&it))
}
