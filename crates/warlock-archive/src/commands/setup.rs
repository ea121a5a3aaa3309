//! `setup`: tests the store and the cluster, makes the archive, and starts the service.

use std::fs;
use std::path::Path;

use serde_json::json;
use warlock_admin::shared::{Failure, Output, create_private};
use warlock_errors::ErrorCode;

use super::service::{Service, with_unit};
use crate::archiver::Cluster;
use crate::cli::Setup;
use crate::format::keys::{PrivateKeys, Sealing};
use crate::store::Store;
use crate::store::location::Location;

/// Runs `setup`. A second run with the same arguments changes nothing but the saved variables.
pub(super) async fn setup(request: &Setup, output: Output) -> Result<(), Failure> {
    let (location, key_out) = (Location::parse(&request.run.store)?, request.key_out.as_deref());
    let (sealing, new_key) = match (key_out, &request.run.encrypt_to) {
        (Some(path), _) if path.exists() => (existing_key(path)?.sealing(), None),
        (Some(path), _) => {
            let (keys, text) = PrivateKeys::generate();
            (keys.sealing(), Some((path, text)))
        }
        (None, Some(recipient)) => (Sealing::parse(recipient)?, None),
        (None, None) => (Sealing::Plain, None),
    };
    let service = Service::prepare(&request.run, &location, &sealing)?;
    output.progress("connecting to the cluster");
    Cluster::connect(&request.run.cluster).await?;
    output.progress("testing the store");
    let new_directory = location.directory().filter(|path| !path.exists());
    let made = make_archive(&location, &sealing, new_key, output).await;
    made.inspect_err(|_| drop(new_directory.map(fs::remove_dir)))?;
    let variables = service.variables_file();
    let is_started = service.start(output).await?;

    let recipient = sealing.recipient();
    let flag = recipient.map_or("--plain".to_owned(), |it| format!("--encrypt-to {it}"));
    // A machine with a shorter `--keep` would delete what the others are to keep.
    let [keep, interval] = [request.run.keep, request.run.interval].map(with_unit);
    let flags = format!("--keep {keep} --interval {interval} {flag}");
    let command = format!("sudo --preserve-env warlock-archive setup {location} {flags}");
    output.progress_end();
    if output.json {
        let object = json!({
            "store": location.to_string(),
            "recipient": recipient,
            "key_file": key_out.map(|path| path.display().to_string()),
            "started": is_started,
            "setup_command": command,
        });
        output.show(&object, "");
        return Ok(());
    }
    // A line that is broken to fit the terminal could not be copied.
    let print_command = |command: &str| output.print(format!("\n  {command}\n").as_bytes());
    if is_started {
        output.print_text(&format!(
            "The service warlock-archive runs, and archives to {location}.\n"
        ));
    } else {
        output.print_text("The store works. This machine has no unit for the archiver, so run:\n");
        print_command(&format!("(set -a; . {}; warlock-archive run)", variables.display()));
    }
    if let Some(path) = key_out {
        output.print_text(&format!(
            "\nThe key is in {}. Nothing can be restored without it. Move it off this machine, to \
             a place that outlasts the cluster.\n\nOn each of the other machines, run with the \
             same variables:\n",
            path.display()
        ));
        print_command(&command);
    }
    Ok(())
}

/// Creates the archive. A new key is written to disk before anything is encrypted to it.
async fn make_archive(
    location: &Location,
    sealing: &Sealing,
    new_key: Option<(&Path, String)>,
    output: Output,
) -> Result<(), Failure> {
    let store = Store::create(location.clone())?;
    let description = store.inspect(sealing).await?;
    if let Some(failure) = store.probe().await? {
        output.warn(&format!("old objects will not expire: {}", failure.message));
    }
    new_key.map_or(Ok(()), |(path, text)| create_private(path, &text))?;
    if description.is_none() {
        store.describe(sealing).await?;
    }
    Ok(())
}

fn existing_key(path: &Path) -> Result<PrivateKeys, Failure> {
    PrivateKeys::read(path).map_err(|_| {
        Failure::new(ErrorCode::FileExists, format!("{} exists, and is no key", path.display()))
            .advise("Nothing was changed. Name another file.")
    })
}
