//! `verify`: a restore drill that needs no cluster.

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::{env, io};

use serde::Serialize;
use warlock_admin::shared::{Failure, Output, counted, on_thread};
use warlock_errors::{AdminExit, ErrorCode};

use super::get::{State, write_state};
use super::list::Summary;
use crate::cli::Restore;
use crate::restore::Restorer;

/// The maximum number of damaged objects that a failure names.
const NAMED_MAX: usize = 10;

/// The JSON form of the result.
#[derive(Serialize)]
struct Verified {
    #[serde(flatten)]
    state: State,
    archive: Summary,
    /// Whether the archive has the key of the built-in CA; `None` if the cluster has no such CA.
    has_ca_key: Option<bool>,
}

/// Does all that `get` does, and then reads the objects that only earlier times need.
pub(super) async fn verify(request: &Restore, output: Output) -> Result<ExitCode, Failure> {
    let mut restorer = Restorer::open(request, env::temp_dir(), output).await?;
    let (replayed, plan) = restorer.replay().await?;
    let state = State::of(&replayed, &restorer, request.at.unwrap_or(plan.end.until));
    let written = on_thread(move || write_state(replayed, io::sink(), output)).await;
    written.map_err(|error| Failure::new(ErrorCode::ArchiveDamaged, error.to_string()))?;
    let has_ca_key = match state.authorities.is_empty() {
        true => None,
        false => Some(restorer.keyring(&state.authorities).await?.is_some()),
    };
    let read = BTreeSet::from_iter(plan.objects.iter().map(|it| it.name));
    let unread = restorer.catalog.objects().filter(|it| !read.contains(&it.name)).collect();
    restorer.check(unread).await?;

    let archive = Summary::of(&restorer.folder.cluster_id, &restorer.catalog);
    if !restorer.flaws.is_empty() {
        let named = restorer.flaws.iter().take(NAMED_MAX).map(|flaw| format!("  {flaw}\n"));
        let message = format!(
            "{} cannot be used:\n{}What remains of {}",
            counted(restorer.flaws.len() as u64, "object"),
            String::from_iter(named),
            archive.text()
        );
        return Err(Failure::new(ErrorCode::ArchiveDamaged, message));
    }
    output.progress_end();
    if has_ca_key == Some(false) {
        output.warn("the archive lacks the key of the CA, so a restore makes a new one");
    }
    let key = if has_ca_key == Some(true) { "the key of the CA is there\n" } else { "" };
    let text =
        format!("restored {}{key}all objects are intact in {}", state.text(), archive.text());
    output.show(&Verified { state, archive, has_ca_key }, &text);
    Ok(if has_ca_key == Some(false) { AdminExit::LeftOut.code() } else { 0 }.into())
}
