//! Internal crate of Warlock: its Rust interface may change in any release.
//!
//! `warlock-admin`: looks at a cluster and operates it, with nothing but the public protocol.

mod cli;
mod cluster;
mod commands;
mod import;
mod manual;
mod output;

use std::process::ExitCode;

use clap::Parser;

use crate::cli::Arguments;
use crate::output::Output;

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let output = Output::of_this_process(arguments.json);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("the system lets a process wait for sockets");
    match runtime.block_on(commands::run(&arguments, &output)) {
        Ok(status) => status,
        Err(failure) => {
            output.fail(&failure);
            failure.kind.exit_code()
        }
    }
}
