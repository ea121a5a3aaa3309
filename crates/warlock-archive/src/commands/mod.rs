//! Dispatches the subcommands.

mod get;
mod list;
mod service;
mod setup;
mod verify;

use std::path::Path;
use std::process::ExitCode;

use clap::CommandFactory as _;
use rustix::fs::Mode;
use serde_json::json;
use warlock_admin::shared::{
    Failure, Machine, Output, STOPPING, Signals, create_private, ended_by, unwritten,
};
use warlock_terminal::manual::{completions, write_pages};
use warlock_wal::KEYRING_FILE;

use crate::archiver::{self, Options};
use crate::cli::{Action, Arguments, Run};
use crate::format::keys::{PrivateKeys, Sealing};
use crate::store::Store;
use crate::store::location::Location;

/// Runs the subcommand, and returns the exit status.
pub(crate) async fn run(action: Action, output: Output) -> Result<ExitCode, Failure> {
    match action {
        Action::Setup(request) => setup::setup(&request, output).await?,
        Action::Run(request) => archive(request, output).await?,
        Action::List { store } => list::list(&store, output).await?,
        Action::Get(request) => return supervise(get::get(&request, output), output).await,
        Action::Verify(request) => {
            return supervise(verify::verify(&request, output), output).await;
        }
        Action::Keygen { file } => keygen(&file, output)?,
        Action::Completions { shell } => output.print(&completions(Arguments::command(), shell)),
        Action::Man { directory } => {
            rustix::process::umask(Mode::WGRP | Mode::WOTH);
            let written = write_pages(Arguments::command(), "1", &directory);
            written.map_err(|error| unwritten(&directory, &error))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn archive(request: Run, output: Output) -> Result<(), Failure> {
    let Run { store, encrypt_to, interval, keep, data_dir, cluster, .. } = request;
    let sealing = encrypt_to.as_deref().map_or(Ok(Sealing::Plain), Sealing::parse)?;
    let keyring = data_dir.unwrap_or_else(|| Machine::this().data_dir()).join(KEYRING_FILE);
    let store = Store::create(Location::parse(&store)?)?;
    archiver::run(store, Options { sealing, interval, keep, keyring, cluster }, output).await
}

fn keygen(file: &Path, output: Output) -> Result<(), Failure> {
    let (keys, text) = PrivateKeys::generate();
    create_private(file, &text)?;
    let recipient = keys.sealing().recipient().unwrap_or_default().to_owned();
    let object = json!({ "file": file.display().to_string(), "recipient": recipient });
    match output.json {
        true => output.show(&object, ""),
        false => output.print(format!("{recipient}\n").as_bytes()),
    }
    Ok(())
}

/// Ends `work` at a signal, whose default action would leave its temporary files behind.
async fn supervise(
    work: impl Future<Output = Result<ExitCode, Failure>>,
    output: Output,
) -> Result<ExitCode, Failure> {
    let mut signals = Signals::catch(&STOPPING).expect("the system lets a process catch signals");
    let outcome = tokio::select! {
        outcome = work => outcome,
        signal = signals.next() => {
            output.remark("interrupted", &json!({ "interrupted": true }));
            Ok(ended_by(signal.as_raw()).into())
        }
    };
    output.progress_end();
    outcome
}
